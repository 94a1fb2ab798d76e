package sim

import (
	"testing"
	"time"
)

func TestAThirdOfTheSwarmHasOneFault(t *testing.T) {
	const seeds = 30
	count := func(o Options) (n int) {
		o.swarm = true
		for o.Seed = range uint64(seeds) {
			if NewWorld(o).plan.has(withOneFault) {
				n++
			}
		}
		return n
	}

	if n := count(Options{}); n < seeds/3 {
		t.Errorf("%d of %d runs have one fault at a time, want at least a third", n, seeds)
	}

	for _, o := range []Options{
		{Calm: true}, {Mode: Liveness}, {Duration: time.Minute}, {forcedFeatures: "presence"}, {checkDisks: true},
	} {
		if count(o) > 0 {
			t.Errorf("one-fault overrides the options %+v", o)
		}
	}
}

// The runs with one-fault cannot have an authorizer, so the others have to make up for them.
func TestAFifthOfTheSwarmHasAnAuthorizer(t *testing.T) {
	const seeds = 500
	count := 0
	for seed := range uint64(seeds) {
		w := &World{options: Options{Seed: seed, swarm: true}}
		if w.drawFeatures()[withAuthorizer] > 0 {
			count++
		}
	}

	if count < seeds/5 {
		t.Errorf("%d of %d runs have an authorizer, want at least a fifth", count, seeds)
	}
}

func TestOneFaultRunRequiresItsDeliveriesAndCopies(t *testing.T) {
	c := run(t, Options{Seed: 1, Nodes: 3, swarm: true, forcedFeatures: "roaming,disks"}).Count.strictness

	if c.TableDeliveriesRequired*10 <= c.TableDeliveries*9 {
		t.Errorf("%d of %d deliveries during faults are required, want more than 90%%",
			c.TableDeliveriesRequired, c.TableDeliveries)
	}
	if c.ReplayCopiesChecked == 0 {
		t.Error("the run never checked the copies of a replay buffer")
	}
	if c.HistoryCopiesChecked == 0 {
		t.Error("the run never checked the copies of a history")
	}
	if c.DiskCopiesChecked == 0 {
		t.Error("the run never checked the copies on disks")
	}
	if c.FollowedEventsRequired == 0 {
		t.Error("the run never required a follower to receive an event")
	}
	if c.ReadsDuringMoves == 0 {
		t.Error("the run never read a history while it was moving")
	}
}

// The publisher's node is the victim of each fault. A notice never replaces an event that the row
// promises.
func TestTableOfFaults(t *testing.T) {
	for name, c := range map[string]struct {
		row              tableRow
		isLost, isFaulty bool
		notices          []string
	}{
		"a quiet restart":       {row: rowRollingRestart},
		"a notice in a restart": {row: rowRollingRestart, notices: []string{gapReasonNoStart}, isFaulty: true},
		"an announced kill":     {row: rowKill, notices: []string{gapReasonCrashed}},
		"a silent kill":         {row: rowKill, isFaulty: true},
		"no_start after a kill": {
			row:      rowKill,
			notices:  []string{gapReasonCrashed, gapReasonNoStart},
			isFaulty: true,
		},
		"a failed machine": {row: rowMachineFailure, notices: []string{gapReasonUnreachable}},
		"a loss despite its notice": {
			row:      rowMachineFailure,
			notices:  []string{gapReasonUnreachable},
			isLost:   true,
			isFaulty: true,
		},
	} {
		s := newScene()
		f := &tableFault{
			row:         c.row,
			sites:       []*site{{index: 1}},
			beganAt:     seconds(5),
			repairedAt:  seconds(20),
			recoveredAt: seconds(40),
		}

		s.wait(10)
		p := s.publish("t.a", true)
		if !c.isLost {
			s.get(s.exact, p)
		}
		for _, reason := range c.notices {
			s.gap(reason, "n01", s.exact)
		}

		r := &oneFaultRun{
			workload: &workload{world: &World{}, ledger: s.d.ledger, deliveryChecker: s.d},
			faults:   []*tableFault{{row: rowNoFault}, f},
		}
		r.check()

		if f.hasViolation != c.isFaulty {
			t.Errorf("%s: the check against the table reports a violation: %v, want %v",
				name, f.hasViolation, c.isFaulty)
		}
	}
}
