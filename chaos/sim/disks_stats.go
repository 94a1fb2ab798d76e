package sim

import (
	"fmt"
	"io"
)

// diskCounters counts the faults, checks and exceptions in runs with --disks.
type diskCounters struct {
	// The runs in which all, some and none of the nodes have a zone.
	RunsWithZones, RunsWithSomeZones, RunsWithoutZones uint64

	// The numbers of injected faults and operations, by kind.
	Rounds, KillsOfAll, PowerLossesOfAll, PowerLossesWithLostDisk, DestroyedIsolatedNodes, LostZones uint64
	FullDisks, NearlyFullDisks, SlowDisks, StuckDisks                                                uint64
	GracefulStops, ScaleDowns, ScaleUps, ForgottenNodes                                              uint64

	CrashesUnderBurst  uint64 // counts crashes with at least 200 publications in flight
	InterruptedCommits uint64 // counts crashes during a commit
	DroppedWrites      uint64 // counts the unsynced records that power losses have dropped
	MovesAfterGoodbye  uint64 // counts sessions that ended with wamp.CloseDisksUnavailable
	Resends            uint64 // counts further attempts of publications with x_once
	BudgetRefusals     uint64 // counts publications that limits.synced_history_bytes has refused

	// How often each check has applied. The Ordinary counters are for the topics without the option
	// disks.
	AcksChecked            uint64 // counts events that were in two zones at their PUBLISHED
	DeletionsChecked       uint64 // counts acknowledged events that were in enough zones after a node had deleted them
	LostCopiesChecked      uint64 // counts the same after a disk was destroyed or removed
	RepairsChecked         uint64 // counts events that had lost a disk, and were in two zones again
	OrdinaryRepairsChecked uint64
	RefusalsChecked        uint64 // counts publications that had to have no effect
	WaitsInFaultsChecked   uint64 // counts acknowledgements that had a deadline in a round with faults
	OrdinaryWaitsChecked   uint64 // counts acknowledgements that a faulty disk was not allowed to delay
	ReadsChecked           uint64 // counts reads without the notice unreachable
	ReadsInFaultsChecked   uint64
	EventsChecked          uint64 // counts acknowledged events that reads had to return
	OrdinaryEventsChecked  uint64

	// ExcusedDisplacements counts reads with the notice evicted that lacked an event which retries
	// or unacknowledged events had displaced. ExcusedUnknownNodes counts reads during faults whose
	// node may not have met any node with an event.
	ExcusedDisplacements, ExcusedUnknownNodes uint64
}

func (c *diskCounters) summary(out io.Writer) {
	fmt.Fprintf(
		out,
		"%d kills and %d power losses of all nodes, %d more with a lost disk, %d destroyed isolated nodes, %d lost zones\n",
		c.KillsOfAll,
		c.PowerLossesOfAll,
		c.PowerLossesWithLostDisk,
		c.DestroyedIsolatedNodes,
		c.LostZones,
	)
	fmt.Fprintf(out,
		"%d full, %d slow and %d stuck disks, %d unsynced records dropped, %d graceful stops, %d moves after GOODBYE\n",
		c.FullDisks+c.NearlyFullDisks, c.SlowDisks, c.StuckDisks, c.DroppedWrites, c.GracefulStops, c.MovesAfterGoodbye)

	fmt.Fprintf(
		out,
		"checked: %d acknowledgements, %d deletions, %d repairs, %d refusals, %d reads with %d events; excused: %d reads\n",
		c.AcksChecked,
		c.DeletionsChecked,
		c.RepairsChecked+c.OrdinaryRepairsChecked,
		c.RefusalsChecked,
		c.ReadsChecked,
		c.EventsChecked+c.OrdinaryEventsChecked,
		c.ExcusedDisplacements+c.ExcusedUnknownNodes,
	)
}
