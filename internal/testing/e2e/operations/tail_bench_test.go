//go:build unix

package operations

import (
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/testing/testutil"
)

// BenchmarkTail runs kleeblatt bench with and without kleeblatt tail, in pairs of alternating
// order, and reports the median ratio of the throughputs. Single pairs vary widely, so use
// -benchtime 61x. KLEEBLATT_BINARY selects another binary.
func BenchmarkTail(b *testing.B) {
	binary := os.Getenv("KLEEBLATT_BINARY")
	if binary == "" {
		var err error
		binary, err = e2e.Build()
		if err != nil {
			b.Fatal(err)
		}
	}
	start := func(b *testing.B, awaited string, args ...string) (stop func()) {
		cmd := exec.Command(binary, args...)
		log := new(testutil.Log)
		cmd.Stdout = log
		cmd.Stderr = log
		p, err := child.Start(cmd)
		if err != nil {
			b.Fatal(err)
		}
		stop = func() { p.Stop(os.Interrupt) }
		b.Cleanup(stop)
		testutil.Eventually(b, e2e.Patience, 10*time.Millisecond, awaited, func() bool {
			return strings.Contains(log.String(), awaited)
		})
		return stop
	}
	url, admin, token := "ws://"+ports.Address(b)+"/ws", ports.Address(b),
		testutil.TempFile(b, "token", e2e.ArchiveToken)
	start(b, "listening for clients",
		"serve", "--listen", url, "--gossip", ports.Address(b), "--link", ports.Address(b), "--data", b.TempDir(),
		"--admin", admin, "--admin-token-file", token)
	measure := func(b *testing.B, flow string, isWatched bool) float64 {
		if isWatched {
			defer start(b, "watching", "tail", "--admin", admin, "--token-file", token)()
		}
		out, err := e2e.Execute("", binary, "bench", flow, "--url", url,
			"--in-flight", "64", "--warmup", "250ms", "--duration", "1s", "-o", "json")
		var report struct {
			Rate float64 `json:"received_per_second"`
		}
		if err != nil || json.Unmarshal([]byte(out), &report) != nil {
			b.Fatalf("bench gave error %v and the output %q, want a JSON report", err, out)
		}
		return report.Rate
	}
	for _, flow := range []string{"pubsub", "rpc"} {
		b.Run(flow, func(b *testing.B) {
			var ratios []float64
			for b.Loop() {
				first := len(ratios)%2 == 0
				rates := map[bool]float64{first: measure(b, flow, first), !first: measure(b, flow, !first)}
				b.Logf("%.0f/s watched, %.0f/s unwatched", rates[true], rates[false])
				ratios = append(ratios, rates[true]/rates[false])
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "watched/unwatched")
		})
	}
}
