package main

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/internal/wamp"
)

// server is a running server. Its clients reconnect by themselves, and end with their context.
type server interface {
	connectViewer(ctx context.Context, user, topic string, bytesPerSecond int, onEvent func()) error
	connectBackend(ctx context.Context) (publisher, error)
	stop()
}

type publisher func(topic, text string) error

// starter starts a server in dir. The index separates the ports of servers that run at the same
// time. Only kleeblatt applies the settings.
type starter func(ctx context.Context, dir string, index int, settings string) (server, error)

func firstPort(index int) int { return 21000 + 100*index }

type kleeblattServer struct {
	cluster               *systems.Cluster
	password, tokenSecret string
}

var minReadRateLine = regexp.MustCompile(`(?m)^ *min_read_rate:.*\n`)

func kleeblattStarter(binary string, keepsMinReadRate bool) starter {
	return func(ctx context.Context, dir string, index int, settings string) (server, error) {
		generated := filepath.Join(dir, "init")
		if output, err := exec.CommandContext(ctx, binary, "init", generated).CombinedOutput(); err != nil {
			return nil, fmt.Errorf("kleeblatt init: %w: %s", err, output)
		}

		files := map[string]string{"kleeblatt.yaml": "", "secrets/backend.password": "", "secrets/token.secret": ""}
		for name := range files {
			content, err := os.ReadFile(filepath.Join(generated, name))
			if err != nil {
				return nil, err
			}
			files[name] = strings.TrimSpace(string(content))
		}

		// The settings from data on describe a cluster with fixed ports.
		config, _, _ := strings.Cut(files["kleeblatt.yaml"], "\ndata:")
		config = strings.ReplaceAll(config, "file: secrets/", "file: "+generated+"/secrets/")
		if !keepsMinReadRate {
			config = minReadRateLine.ReplaceAllString(config, "")
		}

		cluster, err := testbed.Start(ctx, testbed.Config{
			Binary: binary, Nodes: 1, Dir: dir, FirstPort: firstPort(index), Await: testbed.AwaitReady,
			Settings: config + "\n" + settings, Flags: []string{"--data", "{dir}/data"},
		})
		return &kleeblattServer{cluster, files["secrets/backend.password"], files["secrets/token.secret"]}, err
	}
}

func (s *kleeblattServer) stop() { s.cluster.Kill() }

func (s *kleeblattServer) connect(ctx context.Context, l line, credentials *auth.Credentials) (*client.Client, error) {
	address, err := url.Parse(s.cluster.URLs[0])
	if err != nil {
		return nil, err
	}

	c, err := client.Dial(ctx, client.Config{
		Serializer:  wamp.MsgPack,
		Credentials: credentials,
		Dial:        func(context.Context) (net.Conn, error) { return l.Dial("tcp", address.Host) },
	})
	if err == nil {
		context.AfterFunc(ctx, func() { c.Close() })
	}
	return c, err
}

func (s *kleeblattServer) connectViewer(
	ctx context.Context,
	user, topic string,
	bytesPerSecond int,
	onEvent func(),
) error {
	expiry := time.Now().Add(30 * time.Minute).Unix()
	token := certs.Token(s.tokenSecret, fmt.Sprintf(`{"sub":%q,"iss":"app","aud":"kleeblatt","exp":%d}`, user, expiry))
	credentials := &auth.Credentials{Method: auth.MethodTicket, AuthID: user, Secret: auth.Secret(token)}
	c, err := s.connect(ctx, line{bytesPerSecond}, credentials)
	if err != nil {
		return err
	}

	_, err = c.Subscribe(ctx, topic, wamp.Exact, func(client.Event) { onEvent() })
	return err
}

func (s *kleeblattServer) connectBackend(ctx context.Context) (publisher, error) {
	credentials := &auth.Credentials{Method: auth.MethodScram, AuthID: "backend", Secret: auth.Secret(s.password)}
	c, err := s.connect(ctx, line{}, credentials)
	return func(topic, text string) error {
		_, err := c.Publish(ctx, topic, client.Args(text), nil)
		return err
	}, err
}

type natsServer struct{ cluster *systems.Cluster }

func startNATS(ctx context.Context, dir string, index int, _ string) (server, error) {
	system, err := systems.Load("nats")
	if err != nil {
		return nil, err
	}
	system.Command = system.Command[:slices.Index(system.Command, "--cluster_name")]

	cluster, err := testbed.Start(ctx, testbed.Config{
		System: system, Nodes: 1, Dir: dir, FirstPort: firstPort(index), Await: testbed.AwaitReady,
	})
	return natsServer{cluster}, err
}

func (s natsServer) stop() { s.cluster.Kill() }

func (s natsServer) connect(ctx context.Context, l line) (*nats.Conn, error) {
	ignoreErrors := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	c, err := nats.Connect(s.cluster.URLs[0], nats.SetCustomDialer(l), nats.MaxReconnects(-1), ignoreErrors)
	if err == nil {
		context.AfterFunc(ctx, c.Close)
	}
	return c, err
}

func (s natsServer) connectViewer(ctx context.Context, _, topic string, bytesPerSecond int, onEvent func()) error {
	c, err := s.connect(ctx, line{bytesPerSecond})
	if err != nil {
		return err
	}

	if _, err := c.Subscribe(topic, func(*nats.Msg) { onEvent() }); err != nil {
		return err
	}
	return c.Flush()
}

func (s natsServer) connectBackend(ctx context.Context) (publisher, error) {
	c, err := s.connect(ctx, line{})
	return func(topic, text string) error { return c.Publish(topic, []byte(text)) }, err
}
