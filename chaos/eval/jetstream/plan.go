//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/eval/jetstream/results"
)

const (
	steadyRounds  = 3
	steadySeconds = 5
	// A long fault has four seeds, so that half of them hit the leader.
	shortFaultSeeds = 10
	longFaultSeeds  = 4
	absenceSeeds    = 3

	safetySeeds      = 20
	rivalSafetySeeds = 4
	disksRounds      = 5
	disksSeconds     = 3
)

var (
	pairs      = results.Load{Topics: 30, Subscribers: 1, InFlight: 16, Bytes: 128}
	pacedPairs = results.Load{Topics: 30, Subscribers: 1, InFlight: 4, Rate: 1000, Bytes: 128}
	lightLoad  = results.Load{Topics: nodeCount, Subscribers: nodeCount, InFlight: 1, Rate: 30, Bytes: 128}
)

// plan returns the runs that an argument of the command line selects: a part, followed by any
// number of /SCENE and /SYSTEM.
func plan(argument string) ([]results.Spec, error) {
	words := strings.Split(argument, "/")
	specs := slices.Concat(steadyRuns(), absenceRuns(), faultRuns(), isolationRuns(), moveRuns(), safetyRuns(),
		stallRuns(), speedRuns(), regionRuns())
	specs = slices.DeleteFunc(specs, func(spec results.Spec) bool {
		excludes := func(word string) bool { return word != string(spec.Scene) && word != string(spec.System) }
		return !isInPart(spec, words[0]) || slices.ContainsFunc(words[1:], excludes)
	})
	if len(specs) == 0 {
		return nil, fmt.Errorf("%q selects no run: --help lists the parts", argument)
	}
	return specs, nil
}

func isInPart(spec results.Spec, part string) bool {
	if spec.Part != results.Recovery {
		return part == string(spec.Part)
	}
	return part == string(spec.Scene) || (part == "faults" && spec.Scene != results.Steady)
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
		largePairs  = results.Load{Topics: 30, Subscribers: 1, InFlight: 16, Bytes: 1024}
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

// absenceRuns has one burst every 100 ms, and three subscribers for each rate and absence. At the
// highest rate they share one cluster, because three for each system would leave too little CPU
// time for the other scenes.
func absenceRuns() []results.Spec {
	rates := []struct{ rate, seeds, groups int }{
		{5000, 1, absenceSeeds},
		{200, absenceSeeds, 1},
		{10, absenceSeeds, 1},
	}
	var specs []results.Spec
	for _, r := range rates {
		load := results.Load{
			Topics:      1,
			Subscribers: r.groups * len(absenceSeconds),
			InFlight:    r.rate / 10,
			Rate:        r.rate,
			Bytes:       128,
		}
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
	var specs []results.Spec
	for _, s := range scenes {
		systems := []results.System{results.Kleeblatt, results.File}
		if s.scene == results.PowerLoss {
			systems = append(systems, results.FileSync)
		}
		for seed := 1; seed <= s.seeds; seed++ {
			for _, system := range systems {
				specs = append(specs,
					results.Spec{Scene: s.scene, System: system, Seed: seed, Load: lightLoad, Seconds: s.seconds})
			}
		}
	}
	return specs
}

// seeded returns spec for a system, with the seeds from 1 to count.
func seeded(spec results.Spec, system results.System, count int) (specs []results.Spec) {
	spec.System = system
	for spec.Seed = 1; spec.Seed <= count; spec.Seed++ {
		specs = append(specs, spec)
	}
	return specs
}

// isolationRuns has the partitions in which a publisher fills more than one topic of kleeblatt.
func isolationRuns() []results.Spec {
	long := results.Spec{Part: results.Isolation, Scene: results.Partition, Load: lightLoad, Seconds: 120}
	busy := results.Spec{Part: results.Isolation, Scene: results.Partition, Load: lightLoad, Seconds: 45}
	busy.Load.Rate = 200 * nodeCount
	busy.Load.InFlight = 10
	return slices.Concat(seeded(long, results.Kleeblatt, longFaultSeeds), seeded(busy, results.Kleeblatt, 2),
		seeded(busy, results.File, 2))
}

// moveRuns has a partition that outlasts JetStream's longest election timeout.
func moveRuns() []results.Spec {
	spec := results.Spec{Part: results.Moves, Scene: results.Partition, Load: lightLoad, Seconds: 15}
	return slices.Concat(seeded(spec, results.File, longFaultSeeds), seeded(spec, results.FileMoving, longFaultSeeds),
		seeded(spec, results.Kleeblatt, longFaultSeeds))
}

func safetyRuns() []results.Spec {
	var specs []results.Spec
	for _, scene := range []results.Scene{
		results.Destroy, results.KillAll, results.PowerLoss, results.LostDisk, results.LostZone,
	} {
		spec := results.Spec{
			Part:  results.DisksSafety,
			Scene: scene,
			Load:  results.Load{Topics: 30, InFlight: 16, Bytes: 128},
		}
		if scene == results.Destroy {
			spec.Seconds = 6 // longer than a node needs to find that it is alone
		}
		specs = slices.Concat(specs, seeded(spec, results.Disks, safetySeeds),
			seeded(spec, results.FileSync, rivalSafetySeeds))
	}
	// The split outlasts JetStream's longest election timeout.
	split := results.Spec{
		Part:    results.DisksSafety,
		Scene:   results.Split,
		Load:    results.Load{Topics: 10, InFlight: 1, Rate: 100, Bytes: 128},
		Seconds: 12,
	}
	return slices.Concat(specs, seeded(split, results.Disks, rivalSafetySeeds),
		seeded(split, results.FileSync, rivalSafetySeeds))
}

// stallRuns loses each node of kleeblatt twice. Each node has four topics, so that some have the
// lost node as a replica.
func stallRuns() []results.Spec {
	load := results.Load{Topics: 4 * nodeCount, Subscribers: nodeCount, InFlight: 1, Rate: 40 * nodeCount, Bytes: 128}
	spec := results.Spec{Part: results.DisksStall, Scene: results.MachineLoss, Load: load}
	return slices.Concat(seeded(spec, results.Disks, 2*nodeCount), seeded(spec, results.FileSync, 4))
}

// speedRuns interleaves the two systems, and swaps their order from round to round.
func speedRuns() []results.Spec {
	systems := []results.System{results.Disks, results.FileSync}
	var specs []results.Spec
	for round := range disksRounds {
		for _, load := range []results.Load{pairs, pacedPairs} {
			for i := range systems {
				specs = append(specs, results.Spec{
					Part: results.DisksSpeed, Scene: results.Steady, System: systems[(round+i)%len(systems)],
					Seed: round + 1,
					Load: load, Seconds: disksSeconds,
				})
			}
		}
	}
	return specs
}

func regionRuns() []results.Spec {
	spec := results.Spec{
		Part:        results.Regions,
		Scene:       results.Distance,
		Load:        results.Load{Topics: 2 * roomCount, Bytes: 128},
		DelayMillis: 100,
	}
	return slices.Concat(seeded(spec, results.Kleeblatt, steadyRounds), seeded(spec, results.Zones, steadyRounds),
		seeded(spec, results.File, steadyRounds))
}
