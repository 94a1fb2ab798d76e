//go:build linux

package main

import (
	"fmt"
	"slices"

	"kleeblatt/chaos/internal/jetstream/results"
)

const (
	steadyRounds  = 3
	steadySeconds = 5
	// A long fault has four seeds, so that half of them hit the leader.
	shortFaultSeeds = 10
	longFaultSeeds  = 4
	absenceSeeds    = 3
)

// plan returns the runs of a part: "steady", "faults" for all other scenes, or the name of one scene.
func plan(part string) ([]results.Spec, error) {
	specs := slices.Concat(steadyRuns(), absenceRuns(), faultRuns())
	specs = slices.DeleteFunc(specs, func(spec results.Spec) bool {
		if part == "faults" {
			return spec.Scene == results.Steady
		}
		return spec.Scene != results.Scene(part)
	})
	if len(specs) == 0 {
		return nil, fmt.Errorf("unknown part %q: use steady, faults or a scene, such as kill", part)
	}
	return specs, nil
}

// shorten reduces a plan to a trial of each scene.
func shorten(specs []results.Spec) []results.Spec {
	var short []results.Spec
	for _, spec := range specs {
		spec.Seconds = min(spec.Seconds, 45)
		if spec.Scene == results.Steady {
			spec.Seconds = 1
		}
		if spec.Seed == 1 && !slices.Contains(short, spec) {
			short = append(short, spec)
		}
	}
	return short
}

// steadyRuns interleaves the systems, and rotates their order from round to round.
func steadyRuns() []results.Spec {
	var (
		pairs       = results.Load{Topics: 30, Subscribers: 1, InFlight: 16, Bytes: 128}
		largePairs  = results.Load{Topics: 30, Subscribers: 1, InFlight: 16, Bytes: 1024}
		pacedPairs  = results.Load{Topics: 30, Subscribers: 1, InFlight: 4, Rate: 1000, Bytes: 128}
		fanOut      = results.Load{Topics: 1, Subscribers: 100, InFlight: 64, Bytes: 128}
		largeFanOut = results.Load{Topics: 1, Subscribers: 100, InFlight: 64, Bytes: 1024}
		pacedRooms  = results.Load{Topics: 20, Subscribers: 10, InFlight: 4, Rate: 1000, Bytes: 128}
		// With a delay, the generator also forwards every packet, so it needs a lighter load.
		quietRooms = results.Load{Topics: 10, Subscribers: 10, InFlight: 4, Rate: 200, Bytes: 128}
	)
	cells := []struct {
		load        results.Load
		delayMillis int
		rivals      []results.System
	}{
		{pairs, 0, []results.System{results.Memory, results.MemoryPerNode, results.File, results.FileSync}},
		{largePairs, 0, []results.System{results.MemoryPerNode}},
		{fanOut, 0, []results.System{results.Memory, results.RePublish}},
		{largeFanOut, 0, []results.System{results.RePublish}},
		{pacedPairs, 0, []results.System{results.MemoryPerNode, results.FileSync}},
		{pacedPairs, 2, []results.System{results.MemoryPerNode}},
		{pacedRooms, 0, []results.System{results.Memory, results.RePublish}},
		{quietRooms, 2, []results.System{results.RePublish}},
	}
	var specs []results.Spec
	for round := range steadyRounds {
		for _, cell := range cells {
			systems := append([]results.System{results.Kleeblatt}, cell.rivals...)
			for i := range systems {
				specs = append(specs, results.Spec{
					Scene: results.Steady, System: systems[(round+i)%len(systems)], Seed: round + 1,
					Load: cell.load, Seconds: steadySeconds, DelayMillis: cell.delayMillis,
				})
			}
		}
	}
	return specs
}

// absenceRuns has one burst every 100 ms, and three subscribers for each rate and absence. At the highest rate they share
// one cluster, because three for each system would leave too little CPU time for the other scenes.
func absenceRuns() []results.Spec {
	rates := []struct{ rate, seeds, groups int }{
		{5000, 1, absenceSeeds},
		{200, absenceSeeds, 1},
		{10, absenceSeeds, 1},
	}
	var specs []results.Spec
	for _, r := range rates {
		load := results.Load{Topics: 1, Subscribers: r.groups * len(absenceSeconds), InFlight: r.rate / 10, Rate: r.rate, Bytes: 128}
		for seed := 1; seed <= r.seeds; seed++ {
			for _, system := range []results.System{results.Kleeblatt, results.File} {
				specs = append(specs, results.Spec{
					Scene: results.Absence, System: system, Seed: seed, Load: load, Seconds: slices.Max(absenceSeconds),
				})
			}
		}
	}
	return specs
}

// faultRuns uses a file stream, which is JetStream's default. The longest runs come first.
func faultRuns() []results.Spec {
	scenes := []struct {
		scene   results.Scene
		seconds int
		seeds   int
	}{
		{results.Partition, 120, longFaultSeeds},
		{results.PowerLoss, 2, shortFaultSeeds},
		{results.Partition, 45, longFaultSeeds},
		{results.RollingRestart, 0, shortFaultSeeds},
		{results.Destroy, 10, shortFaultSeeds},
		{results.OneKey, 10, shortFaultSeeds},
		{results.MachineLoss, 20, shortFaultSeeds}, // with the recovery time, long enough for the notice "unreachable"
		{results.KillAll, 2, shortFaultSeeds},
		{results.Partition, 10, shortFaultSeeds},
		{results.Pause, 10, shortFaultSeeds},
		{results.Kill, 10, shortFaultSeeds},
	}
	load := results.Load{Topics: nodeCount, Subscribers: nodeCount, InFlight: 1, Rate: 30, Bytes: 128}
	var specs []results.Spec
	for _, s := range scenes {
		systems := []results.System{results.Kleeblatt, results.File}
		if s.scene == results.PowerLoss {
			systems = append(systems, results.FileSync)
		}
		for seed := 1; seed <= s.seeds; seed++ {
			for _, system := range systems {
				specs = append(specs, results.Spec{Scene: s.scene, System: system, Seed: seed, Load: load, Seconds: s.seconds})
			}
		}
	}
	return specs
}
