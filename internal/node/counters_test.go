package node

import (
	"testing"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp"
)

// TestMetricsAreCounted checks that activity increases the counters behind /metrics.
func TestMetricsAreCounted(t *testing.T) {
	nodes := sharedCluster(t, 2)
	n := nodes[0]
	before := string(n.Metrics())
	a := join(t, n)
	b := join(t, nodes[1])
	b.register("t.counted", nil)
	a.subscribe("t.counted", wamp.Exact)
	settle(t, nodes...)
	if m := a.call("t.nobody", 1); m.Type != wamp.Error {
		t.Fatalf("got %v", m.Type)
	}
	after := string(n.Metrics())

	for _, series := range []string{
		`kleeblatt_messages_in_total{type="hello"}`,
		`kleeblatt_messages_in_total{type="call"}`,
		"kleeblatt_messages_out_total",
		`kleeblatt_calls_failed_total{reason="no_such_procedure"}`,
		"kleeblatt_call_duration_seconds_count",
		"kleeblatt_join_duration_seconds_count",
		`kleeblatt_realm_calls_total{realm="realm1"}`,
		"kleeblatt_gossip_deltas_out_total",
		"kleeblatt_gossip_deltas_in_total",
		"kleeblatt_loop_busy_seconds_total", // each loop has at least run the first sample
	} {
		was := scrape.Values(before, series)
		now := scrape.Values(after, series)
		if len(now) == 0 {
			t.Errorf("%s has no value", series)
		}
		for i := range was {
			if now[i] <= was[i] {
				t.Errorf("%s: %v before, %v after", series, was, now)
			}
		}
	}

	if scrape.Sum([]byte(after), `kleeblatt_realm_sessions{realm="realm1"}`) == 0 {
		t.Error("the realm has no sessions")
	}
	for _, name := range []string{"kleeblatt_loop_busy_seconds_total", "kleeblatt_loop_lateness_seconds"} {
		if got := len(scrape.Values(after, name)); got != len(n.executors) {
			t.Errorf("%s has %d loops, want %d", name, got, len(n.executors))
		}
	}
}
