package scenario

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/systems"
)

func TestComplete(t *testing.T) {
	dir := t.TempDir()
	c := Cell{
		Spec:   Find("L1"),
		System: "gossip",
		Nodes:  3,
		Seed:   2,
		Repeat: 2,
		Length: raw.Short,
		For:    time.Second,
		Commit: "abc",
	}
	write := func(end func(*raw.Writer) error) {
		w, err := raw.Create(dir+"/"+c.File(), raw.Header{Commit: "abc", Seed: 2, Seconds: 1})
		if err != nil {
			t.Fatal(err)
		}
		if err := end(w); err != nil {
			t.Fatal(err)
		}
	}
	if c.Complete(dir) {
		t.Error("a cell without a file is complete")
	}
	write((*raw.Writer).Break)
	if c.Complete(dir) {
		t.Error("an interrupted run is complete")
	}
	write(func(w *raw.Writer) error { return w.End("a client") })
	if c.Complete(dir) {
		t.Error("a void run is complete")
	}
	write(func(w *raw.Writer) error { return w.End("") })
	if !c.Complete(dir) {
		t.Error("a finished run is not complete")
	}
	c.Commit = "abd"
	if c.Complete(dir) {
		t.Error("a run of another commit is complete")
	}
}

// The raw file of a missing system names the system and explains how to install
// it.
func TestSkipped(t *testing.T) {
	dir := t.TempDir()
	system := filepath.Join(dir, "peer.yaml")
	text := "name: peer\nprogram: no-such-program\ninstall: get peer\ncommand: [a]\nurl: ws://{host}:{port}/ws\nrealm: realm1\n"
	if err := os.WriteFile(system, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	c := Cell{Spec: Find("L1"), System: system, Nodes: 5, Repeat: 1, Length: raw.Short}
	if err := Run(t.Context(), c, dir); !errors.Is(err, systems.ErrMissing) {
		t.Fatalf("Run with a missing system: %v", err)
	}
	r, err := raw.Read(filepath.Join(dir, c.File()))
	if err != nil || r.Counts() || r.Header.System != "peer" ||
		r.Void != "skipped, peer is not installed; to install it: get peer" {
		t.Errorf("its file: %+v, %v", r, err)
	}
}

// A scenario that needs registrations refuses to run with NATS.
func TestOtherProtocol(t *testing.T) {
	c := Cell{Spec: Find("A4"), System: "nats", Nodes: 3, Repeat: 1, Length: raw.Short}
	if err := Run(t.Context(), c, t.TempDir()); err == nil || errors.Is(err, systems.ErrMissing) {
		t.Errorf("A4 with nats: %v", err)
	}
}

// An outage lasts until the start of its last failed attempt. An attempt that
// was in flight at a kill is attributed to that kill, not to the previous one.
func TestRecoveries(t *testing.T) {
	faults := []fault{{10, byKill}, {20, byStop}}
	for name, c := range map[string]struct {
		tries []try
		want  []float64
	}{
		"nothing failed":   {[]try{{1, 5, true}, {12, 5, true}}, []float64{0, 0}},
		"before any fault": {[]try{{9, 3, false}}, []float64{0, 0}},
		"the last one counts": {
			[]try{{10.5, 0.1, false}, {12, 400, false}, {11, 2, false}, {12.5, 1, true}}, []float64{2, 0},
		},
		"in flight at the next fault":    {[]try{{11.6, 50, false}, {19.975, 30, false}}, []float64{1.6, 0}},
		"long before the next one":       {[]try{{19.5, 400, false}}, []float64{9.5, 0}},
		"lost with the node":             {[]try{{10.2, 0, false}, {19.92, 0, false}}, []float64{0.2, 0}},
		"lost for another reason":        {[]try{{19.8, 0, false}}, []float64{9.8, 0}},
		"at the time of the first fault": {[]try{{10, 5, false}, {9.999, 5, false}}, []float64{0, 0}},
		"one failure in each outage":     {[]try{{13, 1, false}, {24, 1000, false}}, []float64{3, 4}},
	} {
		got := recoveries(c.tries, faults)
		if !slices.EqualFunc(got, c.want, func(a, b float64) bool { return math.Abs(a-b) < 1e-9 }) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// A kill that causes a 2 s outage for both clients is reported as 2 s,
// regardless of the run's length and the attempt rate. Graceful stops are
// reported separately, and failures before the first fault are not attributed
// to any.
func TestLost(t *testing.T) {
	for _, c := range []struct{ over, period float64 }{{20, 1}, {110, 1}, {20, 0.25}} {
		var tries []try
		for k := range 2 * int(c.over/c.period) {
			at := float64(k/2)*c.period + float64(k%2)*c.period/2
			down := (at >= 10 && at < 12) || (at >= 15 && at < 15.5) || at < 1
			tries = append(tries, try{at, 0.5, !down})
		}
		faults := []fault{{10, byKill}, {14.9, byStop}}
		if s, n := lost(tries, faults, byKill, c.over); math.Abs(s-2) > 1e-9 || n != 1 {
			t.Errorf("%+v: %v s lost by %d kills", c, s, n)
		}
		if s, n := lost(tries, faults, byStop, c.over); math.Abs(s-0.5) > 1e-9 || n != 1 {
			t.Errorf("%+v: %v s lost by %d stops", c, s, n)
		}
		if _, n := lost(tries, faults[:1], byStop, c.over); n != 0 {
			t.Errorf("%+v: %d stops, want 0", c, n)
		}
	}
}

// Traffic is summed over all links.
func TestTraffic(t *testing.T) {
	var sum traffic
	for range 2 {
		sum.read(
			"# HELP kleeblatt_relay_out_total Frames.\nkleeblatt_relay_out_total{node=\"n1\"} 3\nkleeblatt_relay_out_total{node=\"n2\"} 4\n" +
				"kleeblatt_link_written_bytes_total{node=\"n1\"} 1.5e+06\nkleeblatt_link_read_bytes_total{node=\"n1\"} 9\nkleeblatt_sessions 5\n",
		)
	}
	if sum != (traffic{frames: 14, links: 3e6}) {
		t.Errorf("two scrapes add up to %+v, want 14 frames and 3e6 link bytes", sum)
	}
}

// Only an attempt that failed by timing out is late. An immediate rejection is
// not.
func TestLate(t *testing.T) {
	x := tally{of: map[string][]try{"connect": {{0, 1000.2, false}, {1, 0.2, false}, {2, 999, true}}}}
	if n := x.late(); n != 1 {
		t.Errorf("%d are late", n)
	}
}
