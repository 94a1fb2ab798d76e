package main

import (
	"encoding/json"
	"flag"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/golden"
)

// TestBench runs each benchmark flow against a real node. Only messages from the measured period
// have latencies, so that period has to outlast a pause of the node.
func TestBench(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	for _, line := range []string{
		"pubsub --subscribers 2 --in-flight 4 --warmup 0s --duration 1s",
		"pubsub --subscribers 2 --rate 200 --ack --duration 1s --warmup 10ms",
		"rpc --callers 2 --rate 200 --duration 1s --warmup 10ms --serializer json",
		"connect --clients 2 --rate 200 --duration 1s --warmup 10ms",
		"idle --sessions 5 --duration 10ms",
	} {
		words := append([]string{"bench", "--url", url + "," + url}, strings.Fields(line)...)
		status, out, complaints := ask(t.Context(), append(words, "-o", "json")...)
		var rep bench.Report
		if err := json.Unmarshal([]byte(out), &rep); err != nil || status != exitOK || complaints != "" {
			t.Errorf("bench %s exited with %d, stdout %q and stderr %q, want success and only JSON (decoding: %v)",
				line, status, out, complaints, err)
			continue
		}
		if rep.Sent == 0 || rep.Received == 0 || len(rep.URLs) != 2 || rep.Latency.Max <= 0 ||
			strings.Count(out, "\n") != 1 {
			t.Errorf("bench %s printed %q, want one line with traffic, latencies and both URLs", line, out)
		}
	}
	if status, out, complaints := ask(t.Context(), "bench", "pubsub", "--url", url,
		"--duration", "50ms", "--warmup", "0s"); status != exitOK ||
		!strings.Contains(out, "received") || complaints != "" {
		t.Errorf("bench pubsub exited with %d, stdout %q and stderr %q, want success and only a text report",
			status, out, complaints)
	}
	if status, out, complaints := ask(t.Context(), "bench", "rpc", "--url", url, "--realm", "nowhere"); status !=
		exitFailed || out != "" ||
		!strings.Contains(complaints, "wamp.error.no_such_realm") {
		t.Errorf("bench in an unknown realm exited with %d, stdout %q and stderr %q, want only no_such_realm",
			status, out, complaints)
	}
}

// TestBenchTexts compares the help, the tables and the progress line with golden files. Update them
// with -rewrite.
func TestBenchTexts(t *testing.T) {
	_, help, _ := ask(t.Context(), "bench", "--help")
	help = withoutShared(help)
	good := bench.Latency{Count: 9, P50: 83.21, P90: 120, P99: 812.5, P999: 1234.567, Max: 12345.678}
	fine := bench.Generator{Processors: 2, Busy: 0.47, Waiting: 90}
	texts := []string{help,
		benchTable(&bench.Report{Flow: bench.PubSub, URLs: []string{"ws://127.0.0.1:8080/ws"}, Serializer: "msgpack",
			Payload: 128, Senders: 1, Receivers: 100, InFlight: 64,
			Seconds: 10.0001, Sent: 1234567, Received: 123456700, SentRate: 123456.7, ReceivedRate: 12345670,
			Latency: good, Generator: fine,
			Routers: &bench.RouterUsage{CPUSeconds: 9.87, PerCPUSecond: 12508277.6, Memory: 31415926, Grown: 1000}}),
		benchTable(&bench.Report{Flow: bench.PubSub, URLs: []string{"ws://a/ws", "rs://b"}, Serializer: "cbor",
			Payload: 64, Senders: 10, Receivers: 20, Rate: 500,
			Seconds: 5, Sent: 2500, Received: 49996, Lost: 4, OutOfOrder: 3, Duplicates: 2, Unanswered: 1,
			LostSessions: 1, SentRate: 500, ReceivedRate: 9999, Latency: good, Second: &good,
			Generator:  bench.Generator{Processors: 2, Busy: 0.97},
			Bottleneck: "the load generator was the bottleneck: …"}),
		benchTable(&bench.Report{Flow: bench.RPC, URLs: []string{"ws://a/ws"}, Serializer: "json", Payload: 128,
			Senders: 10, Receivers: 4, InFlight: 1, Seconds: 1, Sent: 10, Received: 9, Failed: 1,
			SentRate: 10, ReceivedRate: 9, Latency: good, Generator: bench.Generator{Processors: 2, Busy: -1}}),
		benchTable(&bench.Report{
			Flow:         bench.Connect,
			URLs:         []string{"ws://a/ws"},
			Serializer:   "json",
			Seconds:      1,
			Sent:         10,
			Received:     10,
			SentRate:     10,
			ReceivedRate: 10,
			Latency:      good,
			Generator:    fine,
		}),
		benchTable(&bench.Report{Flow: bench.Idle, URLs: []string{"ws://a/ws"}, Serializer: "json", Seconds: 2.5,
			Sessions: 50000, Sent: 50000, Received: 50000, ReceivedRate: 20000,
			Latency: good, Second: &good, Generator: fine,
			Routers: &bench.RouterUsage{CPUSeconds: 1.5, PerCPUSecond: 33333, Memory: 120e6, Grown: 102e6}}),
		progressLine(bench.Progress{Phase: "opening", Elapsed: 900 * time.Millisecond, Sessions: 1234}) + "\n",
		progressLine(bench.Progress{
			Phase:    "measuring",
			Elapsed:  12 * time.Second,
			Sessions: 101,
			Sent:     123456,
			Received: 12345678,
			P50:      83 * time.Microsecond,
			P99:      1234 * time.Microsecond,
		}) + "\n",
	}
	golden.ExpectFileContent(t, filepath.Join("testdata", "bench.txt"), strings.Join(texts, "\n----\n"))
}

// withoutShared removes the common connection flags from a help text.
func withoutShared(help string) string {
	var d dialFlags
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	d.addFlags(fs)
	lines := strings.SplitAfter(help, "\n")
	var out strings.Builder
	for i := 0; i < len(lines); i++ {
		name, _, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(lines[i], "  --")), " ")
		if strings.HasPrefix(lines[i], "  --") && fs.Lookup(name) != nil {
			i++ // skips the flag's description
			continue
		}
		out.WriteString(lines[i])
	}
	return out.String()
}
