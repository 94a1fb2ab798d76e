package continuity

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"kleeblatt/chaos/faults/continuity/plain"
)

func testPlan(cfg Config) []*scene {
	cfg.Clients = 32
	cfg.Topics = 16
	cfg.Rate = 300
	cfg.NodeJS = "node"
	return plan(&cfg, newCast(&cfg, new(ledger), func(int, int) string { return "" }))
}

func TestPlanFollowsFromTheSeed(t *testing.T) {
	cfg := Config{Nodes: 5, Restarts: 5, Kills: 2, Faults: 50, Seed: 1}
	first := testPlan(cfg)
	if len(first) != 53 || !reflect.DeepEqual(first, testPlan(cfg)) {
		t.Errorf("%d scenes, want the same 53 twice", len(first))
	}
	for _, kind := range cfg.SceneKinds() {
		if !slices.ContainsFunc(first, func(s *scene) bool { return s.kind == kind }) {
			t.Errorf("50 faults include no %s", kind)
		}
	}
	cfg.Seed++
	if reflect.DeepEqual(first, testPlan(cfg)) {
		t.Error("two seeds give the same plan")
	}
}

// Strict scenes stay within the limits of the delivery guarantee, and faults do
// not undo each other.
func TestPlanRespectsTheLimits(t *testing.T) {
	for seed := range uint64(100) {
		for _, s := range testPlan(Config{Nodes: 3 + int(seed%3), Faults: 50, Seed: seed}) {
			cuts := 0
			signaled := map[int]bool{}
			for _, f := range s.faults {
				if s.guarantee != guaranteeAnnounced && f.duration >= 25*time.Second {
					t.Errorf("seed %d: strict scene %s has %v", seed, s.kind, &f)
				}
				switch f.action {
				case actPartition, actDropInbound, actDropOutbound:
					cuts++
				case actKill, actRestart, actSuspendNode:
					for _, node := range f.nodes {
						if signaled[node] {
							t.Errorf("seed %d: scene %s signals node %d twice", seed, s.kind, node)
						}
						signaled[node] = true
					}
				}
			}
			if cuts > 1 || (cuts > 0 && s.guarantee != guaranteeAnnounced &&
				slices.ContainsFunc(s.faults[1:], func(f fault) bool { return f.action != actDelay })) {
				t.Errorf("seed %d: scene %s combines a partition with other faults: %v", seed, s.kind, s.faults)
			}
		}
	}
}

func TestPlainPlanHasEveryKindOfFault(t *testing.T) {
	for seed := range uint64(100) {
		cfg := &Config{Plain: true, Nodes: 3 + int(seed%5), Faults: 50, Seed: seed}
		scenes := planPlain(cfg)

		if !reflect.DeepEqual(scenes, planPlain(cfg)) {
			t.Errorf("seed %d gives two plans", seed)
		}
		for _, kind := range cfg.SceneKinds() {
			if !slices.ContainsFunc(scenes, func(s *scene) bool { return s.kind == kind }) {
				t.Errorf("seed %d: 50 faults include no %s", seed, kind)
			}
		}
		for _, s := range scenes {
			if side := s.plainFault().Side; len(side) == 0 || len(side) >= cfg.Nodes {
				t.Errorf("seed %d: scene %s hits the nodes %v of %d, want some of them", seed, s.kind, side, cfg.Nodes)
			}
		}
	}
}

func TestViolationOfThePlainWorkloadFailsTheRun(t *testing.T) {
	for _, violations := range [][]plain.Violation{nil, {{Scene: 2, What: "an event came twice"}}} {
		report := newReport(&Config{Plain: true})

		report.takePlain(&plain.Report{Violations: violations})

		if got, want := report.Good(), violations == nil; got != want {
			t.Errorf("with the violations %v, Good is %v, want %v", violations, got, want)
		}
	}
}
