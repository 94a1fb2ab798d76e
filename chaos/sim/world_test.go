package sim

import (
	"strings"
	"testing"
	"time"
)

// run simulates a world and fails the test for each violation.
func run(t *testing.T, o Options) Result {
	t.Helper()
	r := NewWorld(o).Run()
	for _, v := range r.Violations {
		t.Errorf("seed %d: %s", o.Seed, v)
	}
	return r
}

// checkSameRun fails the test if two runs with the same options differ.
func checkSameRun(t *testing.T, o Options, first, second Result) {
	t.Helper()
	if first.Digest != second.Digest {
		t.Errorf("two runs with %+v have the digests %x and %x, want equal ones", o, first.Digest, second.Digest)
	}
	if first.Count != second.Count {
		t.Errorf("two runs with %+v have different counters:\n%+v\n%+v", o, first.Count, second.Count)
	}
}

// runTwice is like run, and also requires that a second run is identical.
func runTwice(t *testing.T, o Options) Result {
	t.Helper()
	first := run(t, o)
	checkSameRun(t, o, first, run(t, o))
	return first
}

// The digest of a run depends only on the seed.
func TestSameSeedSameRun(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for seed := range uint64(3) {
		o := Options{Seed: seed, Duration: 30 * time.Second}
		a := NewWorld(o).Run()
		b := NewWorld(o).Run()
		checkSameRun(t, o, a, b)

		o.Seed += 1000
		if c := NewWorld(o).Run(); c.Digest == a.Digest {
			t.Errorf("seeds %d and %d give the same run", seed, o.Seed)
		}
	}
}

// A handover times out on a link of 10 KB/s, when some events are on only one peer. The node logs
// that and exits without an error.
func TestIncompleteHandoverOnASlowLink(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	run(t, Options{Seed: 39300342, Duration: 130 * time.Second, checkHistories: true})
}

func TestDurableRun(t *testing.T) {
	r := runTwice(t, Options{Seed: 1, Nodes: 3, Durable: true, Duration: 5 * time.Minute})

	checkMinimums(t, r.Seed, []counterMinimum{
		{"checks of stored retained events", r.Count.StoredEventsChecked, 1},
		{"checks of stored deletions", r.Count.StoredDeletionsChecked, 1},
		{"checks of stored revocations", r.Count.StoredRevocationsChecked, 1},
		{"checks of stored histories", r.Count.StoredHistoryChecked, 1},
	})
}

func TestHistoriesRun(t *testing.T) {
	r := runTwice(t, Options{Seed: 1, Duration: time.Minute, checkHistories: true})

	c := r.Count.historyCounters
	checkMinimums(t, r.Seed, []counterMinimum{
		{"checks of acknowledgements", c.AcksChecked, 1},
		{"checks of events", c.EventsChecked, 1},
		{"checks of notices", c.NoticesChecked, 1},
		{"comparisons of two reads", c.AgreementsChecked, 1},
	})
}

func TestDisksRun(t *testing.T) {
	r := runTwice(t, Options{Seed: 1, Duration: 15 * time.Second, checkDisks: true})

	c := r.Count.diskCounters
	checkMinimums(t, r.Seed, []counterMinimum{
		{"checks of acknowledgements", c.AcksChecked, 1},
		{"checks of events", c.EventsChecked, 1},
	})
}

func TestSingleFaultsRun(t *testing.T) {
	r := runTwice(t, Options{Seed: 5, Duration: time.Minute, singleFaults: true})

	c := r.Count.singleFaultCounters
	checkMinimums(t, r.Seed, []counterMinimum{
		{"checks of repairs", c.RepairsChecked, 2},
		{"checks of events", c.EventsChecked, 1},
		{"checks of recoveries", c.RecoveriesChecked, 1},
	})
}

// TestReplayThatDiffersIsAViolation covers the comparison behind --twice.
func TestReplayThatDiffersIsAViolation(t *testing.T) {
	for name, c := range map[string]struct {
		again      Result
		violations int
	}{
		"equal":    {Result{Digest: 1}, 0},
		"digest":   {Result{Digest: 2}, 1},
		"counters": {Result{Digest: 1, Count: Counters{Crashes: 1}}, 1},
	} {
		r := Result{Digest: 1}
		r.checkSameAsRerun(c.again)

		if len(r.Violations) != c.violations {
			t.Errorf("%s: comparing the two runs found the violations %q, want %d of them",
				name, r.Violations, c.violations)
		}
	}
}

func TestCalmWorlds(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for seed := range uint64(3) {
		run(t, Options{Seed: seed, Duration: 40 * time.Second, Calm: true})
	}
}

// TestSim checks the output and exit status of the sim command.
func TestSim(t *testing.T) {
	for _, c := range []struct {
		words  []string
		status int
		out    string
	}{
		{
			[]string{"--calm", "--seeds", "2", "--nodes", "3", "--duration", "20s"}, 0,
			"2 runs, 0 violations, 0.0 simulated hours, 0 partitions, 0 crashes, ",
		},
		{[]string{"--calm", "--nodes", "3", "--duration", "20s", "--enough"}, 1, "not enough: 1 runs"},
		{[]string{"--twice", "--nodes", "3", "--duration", "20s"}, 0, "1 runs, 0 violations, "},
		{[]string{"--swarm", "--with", "presence,zones", "--workers", "0"}, 0, "1 runs, 0 violations, "},
		{[]string{"--swarm", "--with", "luck"}, 2, ""},
		{[]string{"--swarm", "--with", "roaming", "--calm"}, 2, ""},
		{[]string{"--with", "presence"}, 2, ""},
		{[]string{"--nodes", "2"}, 2, ""},
		{[]string{"--histories", "--durable"}, 2, ""},
		{[]string{"--disks", "--histories"}, 2, ""},
		{[]string{"--single-faults", "--disks"}, 2, ""},
		{[]string{"--mode", "hope"}, 2, ""},
		{[]string{"more"}, 2, ""},
	} {
		var out, stderr strings.Builder
		status := Command(c.words, &out, &stderr)

		if status != c.status {
			t.Errorf("sim %q exits with status %d, want %d; its output is %q", c.words, status, c.status, out.String())
		}
		if !strings.Contains(out.String(), c.out) {
			t.Errorf("sim %q prints %q, want it to contain %q", c.words, out.String(), c.out)
		}
	}
}

// Without any run, --enough reports the run count and every required counter as missing.
func TestEnough(t *testing.T) {
	var c Counters
	if got := len(c.missingCoverage(0)); got != len(requiredCounters)+1 {
		t.Errorf("without any run, %d requirements are missing, want %d", got, len(requiredCounters)+1)
	}
}

// Each feature works in a small run, and the seed determines that run.
func TestSwarmRuns(t *testing.T) {
	for i, spec := range featureSpecs() {
		if testing.Short() && i%4 != 1 {
			continue
		}

		runTwice(t, Options{Seed: uint64(i), swarm: true, forcedFeatures: string(spec.name)})
	}
}
