package gossip

import (
	"slices"
	"testing"
	"time"
)

// After a partition has healed, SWIM can still report a failure until the peer has refuted it. A
// reconnect of the link during that time must not remove the peer's procedures.
func TestFailureReportWaitsForAReconnect(t *testing.T) {
	failure := Input{Kind: InMember, Name: "a", Incarnation: incarnation(1)}
	linkBreaks := Input{Kind: InLinkSuspect, Name: "a"}

	for name, inputs := range map[string][]Input{
		"report first": {failure, linkBreaks},
		"break first":  {linkBreaks, failure},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSolo(t)
			s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})
			s.up("a", incarnation(1), 0)

			if hides(s.step(inputs[0])) {
				t.Fatal("the first of the report and the break hides the peer at once")
			}
			if hides(s.step(inputs[1])) {
				t.Fatal("the second of the report and the break hides the peer at once")
			}
			if hides(s.after(200 * time.Millisecond)) {
				t.Fatal("the peer is hidden before its link can reconnect")
			}

			s.up("a", incarnation(1), 0)
			if hides(s.after(time.Minute)) {
				t.Fatal("the peer is hidden although its link has reconnected")
			}

			if hides(s.step(linkBreaks)) {
				t.Fatal("the peer is hidden as soon as its link breaks again")
			}

			if !hides(s.after(250 * time.Millisecond)) {
				t.Fatal("the peer is not hidden although SWIM reports its failure and its link stays down")
			}
		})
	}
}

// A restarted peer can link and crash again before SWIM has reported its new incarnation. SWIM then
// never reports its failure.
func TestFailureReportOfAnEarlierIncarnationHidesAnUnreportedOne(t *testing.T) {
	report := Input{Kind: InMember, Name: "a", Incarnation: incarnation(1)}
	restart := Input{Kind: InLink, Name: "a", Incarnation: incarnation(2), Up: true}
	restartReport := Input{Kind: InMember, Name: "a", Incarnation: incarnation(2), Alive: true}
	// A peer that restarts with an earlier clock first appears with an outdated incarnation.
	outdatedReport := Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true}

	for name, c := range map[string]struct {
		inputs   []Input
		isHidden bool
	}{
		"report before the restart":   {[]Input{report, restart}, true},
		"report after the restart":    {[]Input{restart, report}, true},
		"no report":                   {[]Input{restart}, false},
		"the restart is reported":     {[]Input{report, restart, restartReport}, false},
		"the report follows that one": {[]Input{restart, restartReport, report}, false},
		"the name is alive again":     {[]Input{report, restart, outdatedReport}, false},
		"the name fails again":        {[]Input{report, restart, outdatedReport, report}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSolo(t)
			s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})
			s.up("a", incarnation(1), 0)

			for _, in := range c.inputs {
				s.step(in)
			}
			s.step(Input{Kind: InLinkSuspect, Name: "a"})

			isHidden := hides(s.after(time.Second))
			if isHidden != c.isHidden {
				t.Errorf("a second after the link broke, the peer has hidden=%v, want %v", isHidden, c.isHidden)
			}
		})
	}
}

func hides(fx []Effect) bool {
	return slices.ContainsFunc(fx, func(e Effect) bool { return e.Kind == FxHide })
}
