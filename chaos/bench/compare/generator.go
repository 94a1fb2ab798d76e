package compare

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"kleeblatt/chaos/bench/app"
	"kleeblatt/chaos/bench/lockstep"
	"kleeblatt/chaos/bench/nats"
	"kleeblatt/chaos/bench/rooms"
	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
)

// GeneratorCommand is the subcommand of kleeblatt-chaos that calls [Generate].
const GeneratorCommand = "compare-load"

// generatorGrace is the time that an interrupted generator has to wait for its messages in flight
// and to report.
const generatorGrace = 30 * time.Second

// Generate is the main function of the generator process. It reads a load from in, runs it until it
// ends or ctx does, and writes the report to out.
func Generate(ctx context.Context, in io.Reader, out io.Writer) error {
	var l load
	input := json.NewDecoder(in)
	if err := input.Decode(&l); err != nil {
		return fmt.Errorf("reading the load: %w", err)
	}
	if l.Rooms != nil {
		g, err := rooms.Open(ctx, *l.Rooms)
		if err != nil {
			return err
		}
		defer g.Close()
		return serveSteps(ctx, input, out, g.Run)
	}
	if l.App != nil {
		g := app.New(*l.App)
		defer g.Close()
		return serveSteps(ctx, input, out, g.Run)
	}
	if l.Lockstep != nil {
		lockstep.PrepareProcess()
		return serveSteps(ctx, input, out, lockstep.New(*l.Lockstep).Run)
	}
	cfg := bench.Config{
		Flow: l.Flow, Client: client.Config{URLs: l.URLs, Realm: l.Realm, Serializer: l.Serializer},
		ReceiverURLs: l.ReceiverURLs, PIDs: l.PIDs,
		Duration: l.Duration, Warmup: warmup, Rate: l.Rate,
		Senders: l.Senders, Receivers: l.Receivers, Topics: l.Topics, InFlight: l.InFlight,
		Sessions: l.Sessions, Concurrency: cmp.Or(l.Concurrency, 16),
		PayloadBytes: cmp.Or(l.Payload, 128), TableRows: l.TableRows, Acknowledge: l.Acknowledge,
		KeptSubscriptions: l.Keep, Once: l.Once,
	}
	if l.CA != "" {
		cert, err := os.ReadFile(l.CA)
		if err != nil {
			return err
		}
		cfg.Client.TLS = trust(string(cert))
	}
	if len(l.URLs) > 0 && strings.HasPrefix(l.URLs[0], "nats:") {
		cfg.Dial = func(ctx context.Context, url string) (bench.Session, error) {
			if l.Keep {
				return nats.DialJetStream(ctx, url, cfg.Client.TLS)
			}
			return nats.DialTLS(ctx, url, cfg.Client.TLS)
		}
	}
	report, err := bench.Run(ctx, cfg)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(report)
}

// trust returns the TLS configuration for clients of a node with this certificate.
func trust(cert string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(cert))
	return &tls.Config{RootCAs: roots, ServerName: "localhost"}
}

// generatorCommand returns a generator process for the last CPU.
func (r *run) generatorCommand(ctx context.Context) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "taskset", "-c", fmt.Sprint(runtime.NumCPU()-1), r.generator, GeneratorCommand)
	cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	return cmd
}

// generate runs a load in a generator process. If ctx ends first, the report covers the time until
// then.
func (r *run) generate(ctx context.Context, l load) (*bench.Report, error) {
	l.Duration = cmp.Or(l.Duration, r.Duration)
	input, err := json.Marshal(l)
	if err != nil {
		return nil, err
	}
	var stderr strings.Builder
	cmd := r.generatorCommand(ctx)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, generatorGrace
	output, err := cmd.Output()
	var report bench.Report
	if unreadable := json.Unmarshal(output, &report); unreadable != nil {
		return nil, fmt.Errorf("the load generator failed: %s (%w)",
			strings.TrimSpace(stderr.String()), cmp.Or(err, unreadable))
	}
	return &report, nil
}
