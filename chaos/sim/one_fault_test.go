package sim

import (
	"maps"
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
		{Calm: true}, {Mode: Liveness}, {Duration: time.Minute}, {forcedFeatures: "churn"}, {checkDisks: true},
	} {
		if count(o) > 0 {
			t.Errorf("one-fault overrides the options %+v", o)
		}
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

// A feature proves nothing in these runs if its checks never apply there.
func TestOneFaultRunChecksTheFeaturesOfProduction(t *testing.T) {
	const maxSeeds = 8
	var c Counters
	counts := map[string]*uint64{
		"a scene of causality":                 &c.strictness.CausalScenesJudged,
		"such a scene beside a slow node":      &c.strictness.CausalScenesBesideSlowNode,
		"a list":                               &c.ConfirmedListReads,
		"the order of a replay":                &c.strictness.ReplaysJudged,
		"the state of a member":                &c.MemberStates,
		"a renewal":                            &c.Renewals,
		"a busy service":                       &c.BusyJudged,
		"an outage that outlasts forget_after": &c.strictness.TableNodesForgotten,
	}

	for seed := uint64(1); seed <= maxSeeds && len(counts) > 0; seed++ {
		c = run(t, Options{Seed: seed, Nodes: 3, swarm: true, forcedFeatures: "slow-node," + productionFeatures}).Count
		maps.DeleteFunc(counts, func(_ string, count *uint64) bool { return *count > 0 })
	}

	for name := range counts {
		t.Errorf("none of %d runs has checked %s", maxSeeds, name)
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
