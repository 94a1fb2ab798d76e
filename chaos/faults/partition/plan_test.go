package partition

import (
	"reflect"
	"slices"
	"testing"

	"kleeblatt/chaos/faults/partition/plain"
)

func TestPlanHasEveryKindOfFault(t *testing.T) {
	for seed := range uint64(100) {
		cfg := &Config{Nodes: 3 + int(seed%5), Faults: 50, Seed: seed}
		scenes := plan(cfg)

		if !reflect.DeepEqual(scenes, plan(cfg)) {
			t.Errorf("seed %d gives two plans", seed)
		}
		for _, kind := range SceneKinds() {
			if !slices.ContainsFunc(scenes, func(s *scene) bool { return s.kind == kind }) {
				t.Errorf("seed %d: 50 faults include no %s", seed, kind)
			}
		}
		for _, s := range scenes {
			if side := s.describe().Side; len(side) == 0 || len(side) >= cfg.Nodes {
				t.Errorf("seed %d: scene %s hits the nodes %v of %d, want some of them", seed, s.kind, side, cfg.Nodes)
			}
		}
	}
}

func TestViolationFailsTheRun(t *testing.T) {
	for _, violations := range [][]plain.Violation{nil, {{Scene: 2, What: "an event came twice"}}} {
		report := new(Report)

		report.take(&plain.Report{Violations: violations})

		if got, want := report.Good(), violations == nil; got != want {
			t.Errorf("with the violations %v, Good is %v, want %v", violations, got, want)
		}
	}
}
