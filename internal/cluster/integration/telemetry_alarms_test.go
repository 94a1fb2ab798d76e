package integration

import (
	"math/rand/v2"
	"testing"
	"time"

	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/testing/simnode/simtest"
)

// The alarm lasts until the peer's clock is corrected.
func TestClockAheadAlarm(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b")
	a := w.Nodes[0]
	var list alarm.Tracker
	for _, ahead := range []time.Duration{0, 5 * time.Minute, 0} {
		w.Skew = map[string]time.Duration{"b": ahead}
		a.Later(0, func() { a.Cluster().CompareSettings(true) })
		w.Advance(time.Second)
		list.Update(a.Sample().Facts())
		var texts []string
		for _, x := range list.Alarms() {
			texts = append(texts, x.Name+": "+x.Text)
		}
		switch {
		case ahead == 0 && len(texts) > 0:
			t.Errorf("the clocks agree, and there are alarms: %q", texts)
		case ahead > 0 &&
			(len(texts) != 1 || texts[0] != "clock_ahead: the clock of node b is 5 min ahead of this node's"):
			t.Errorf("the clock of b is %v ahead, and the alarms are %q", ahead, texts)
		}
	}
}

// A peer that acknowledges no events is reported within two seconds, long before membership
// declares it dead. A brief silence is not reported, and neither is a pause of this node.
func TestSilentPeerIsReportedEarly(t *testing.T) {
	t.Parallel()
	w, a, _, pub, _ := simtest.NewLinkedPair(t, nil)
	w.Latency = 5 * time.Millisecond
	w.Advance(10 * time.Second)
	changed := make(chan struct{}, 1)
	a.PeersChanged = func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	peer := func() alarm.Node { return a.Sample().Facts().Nodes[0] }
	expectReached := func(after string, d time.Duration) {
		t.Helper()
		for range d / (50 * time.Millisecond) {
			w.Advance(50 * time.Millisecond)
			if x := peer(); x.State != alarm.Reachable {
				t.Fatalf("%s, b is %+v", after, x)
			}
		}
	}
	silent := func(d time.Duration) {
		w.Isolated["b"] = true
		for range d / (50 * time.Millisecond) {
			pub.PublishOne()
			w.Advance(50 * time.Millisecond)
		}
		w.Isolated["b"] = false
	}

	silent(1200 * time.Millisecond)
	expectReached("after a moment of silence", 5*time.Second)

	w.Now += int64(3 * time.Second) // while no loop runs
	w.Run()
	// for 10 s, links are patient with nodes that have stalled
	expectReached("after a time in which no node ran", 15*time.Second)

	cut := w.Now
	silent(1200 * time.Millisecond)
	<-changed // because the link has become suspect
	silent(700 * time.Millisecond)
	x := peer()
	if since := time.Duration(x.Since.UnixNano() - cut); x.State != alarm.Unreachable || since < 0 ||
		since > 1200*time.Millisecond {
		t.Errorf("1.9 s after the cut b is %+v, since %v after it", x, since)
	}
	select {
	case <-changed:
	default:
		t.Error("the monitor was not notified")
	}
	w.Advance(500 * time.Millisecond)
	expectReached("after the cut", 5*time.Second)

	w.Isolated["b"] = true // while the link is idle
	w.Advance(simtest.IdleDetection)
	if x := peer(); x.State != alarm.Unreachable {
		t.Errorf("%v after a cut at rest b is %+v", simtest.IdleDetection, x)
	}
}

// One call in six fails, about every 10 s, so the number of errors in the window keeps crossing the
// threshold.
func TestCallsFailingIsStableAtALowRate(t *testing.T) {
	t.Parallel()
	const failingSeconds = 1800
	meter := traffic.NewMeter(traffic.Config{})
	random := rand.New(rand.NewPCG(1, 2))
	realm := traffic.Realm{Name: "realm1"}
	var list alarm.Tracker
	var raised, resolved []int64
	for second := range int64(failingSeconds + 90) {
		meter.StartPeriodIfDue(second * int64(time.Second))
		if random.IntN(10) < 6 {
			ref := meter.FindProcedure(realm, []byte("charge"))
			ticket := ref.BeginCall()
			if second < failingSeconds && random.IntN(6) == 0 {
				meter.FailCall(ticket, realm, &traffic.CallFailure{URI: "app.declined"})
			}
			meter.EndCall(ticket, 0)
		}
		s := telemetry.Sample{Workers: make([]telemetry.WorkerSample, 1)}
		s.Workers[0].Traffic.Outcomes = meter.RecentCallOutcomes()
		f := s.Facts()
		f.Now = time.Unix(second, 0)
		began, ended := list.Update(f)
		if len(began) > 0 {
			raised = append(raised, second)
		}
		for _, a := range ended {
			resolved = append(resolved, second)
			if a.Raised.Unix() != raised[0] {
				t.Errorf("the alarm was raised at %v s, but its duration counts from %d s", raised, a.Raised.Unix())
			}
		}
	}
	if len(raised) != 1 || len(resolved) != 1 || resolved[0] < failingSeconds {
		t.Errorf("raised at %v s, resolved at %v s", raised, resolved)
	}
}

// reload --all ends with GatherSettings. The same comparison covers settings and clocks.
func TestGatherSettingsMakesEveryNodeCompareAgain(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a", "b", "c")
	for _, n := range w.Nodes {
		n.Later(0, func() { n.Cluster().CompareSettings(true) })
	}
	w.Advance(time.Second)
	w.Skew = map[string]time.Duration{"c": 5 * time.Minute}
	w.Nodes[0].Later(0, func() { w.Nodes[0].Cluster().GatherSettings(func(map[string]map[string]uint64) {}) })
	w.Advance(time.Second)
	for _, n := range w.Nodes[:2] {
		if f := n.Sample().Facts(); f.Nodes[0].ClockAhead+f.Nodes[1].ClockAhead == 0 {
			t.Errorf("%s has not compared again: %+v", f.Name, f.Nodes)
		}
	}
}
