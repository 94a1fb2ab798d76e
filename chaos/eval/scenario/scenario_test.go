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
		Scenario: "latency", System: "gossip", Parameters: Parameters{Nodes: 3, Duration: time.Second},
		Seed: 2, Commit: "abc",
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
	c := Cell{Scenario: "paper-availability", System: system, Parameters: Parameters{Nodes: 5}}
	if err := Run(t.Context(), c, dir); !errors.Is(err, systems.ErrMissing) {
		t.Fatalf("Run with a missing system: %v", err)
	}
	r, err := raw.Read(filepath.Join(dir, c.File()))
	if err != nil || r.Counts() || r.Header.System != system ||
		r.Void != "skipped, peer is not installed; to install it: get peer" {
		t.Errorf("its file: %+v, %v", r, err)
	}
}

// An outage lasts until the start of its last failed attempt. An attempt that
// was in flight at a kill is attributed to that kill, not to the previous one.
func TestRecoveries(t *testing.T) {
	faults := []fault{{10}, {20}}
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

// Kills that cause outages of 2 s and 0.5 s are reported as 1.25 s, regardless of the run's length
// and the attempt rate. Failures before the first fault are not attributed to any.
func TestLost(t *testing.T) {
	for _, c := range []struct{ over, period float64 }{{20, 1}, {110, 1}, {20, 0.25}} {
		var tries []try
		for k := range 2 * int(c.over/c.period) {
			at := float64(k/2)*c.period + float64(k%2)*c.period/2
			down := (at >= 10 && at < 12) || (at >= 15 && at < 15.5) || at < 1
			tries = append(tries, try{at, 0.5, !down})
		}
		if s := lost(tries, []fault{{10}, {14.9}}, c.over); math.Abs(s-1.25) > 1e-9 {
			t.Errorf("%+v: %v s lost per kill, want 1.25", c, s)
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

// A retry replaces neither the first failure nor the second.
func TestKeepFailure(t *testing.T) {
	dir := t.TempDir()
	c := Cell{Scenario: "latency", System: "gossip", Commit: "abc"}
	for _, void := range []string{"first", "second", ""} {
		w, err := raw.Create(filepath.Join(dir, c.File()), c.header())
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(w.End(void), c.KeepFailure(dir)); err != nil {
			t.Fatal(err)
		}
	}

	var reasons []string
	for _, r := range c.Results(dir) {
		reasons = append(reasons, r.Void)
	}
	if want := []string{"first", "second", ""}; !slices.Equal(reasons, want) {
		t.Errorf("the runs have the reasons %q, want %q", reasons, want)
	}
}

func TestSaturation(t *testing.T) {
	for name, c := range map[string]struct {
		idle, foreign float64
		loadSaturates bool
		isValid       bool
	}{
		"idle machine":                        {idle: 85, foreign: 12, isValid: true},
		"busy machine":                        {idle: 0, foreign: 97},
		"too many nodes for a light load":     {idle: 5, foreign: 1},
		"saturating load":                     {idle: 2, foreign: 3, loadSaturates: true, isValid: true},
		"saturating load beside another load": {idle: 0, foreign: 40, loadSaturates: true},
	} {
		if err := saturation(c.idle, c.foreign, c.loadSaturates); (err == nil) != c.isValid {
			t.Errorf("%s: got %v, want valid: %v", name, err, c.isValid)
		}
	}
}
