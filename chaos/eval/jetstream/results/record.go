package results

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/lab/jsonl"
)

// System is a product with its configuration.
type System string

// The systems. Every JetStream stream has three replicas.
const (
	Kleeblatt     System = "kleeblatt"
	Disks         System = "kleeblatt-disks" // a history per topic with disks=2
	Zones         System = "kleeblatt-zones" // a zone for each node, and TLS links
	Memory        System = "jetstream-memory"
	MemoryPerNode System = "jetstream-memory-per-node" // three streams, with one leader on each node
	RePublish     System = "jetstream-republish"       // a memory stream, with plain subscribers instead of consumers
	File          System = "jetstream-file"
	FileSync      System = "jetstream-file-sync"   // sync_interval: always
	FileMoving    System = "jetstream-file-moving" // a client changes its server when its requests fail
)

// IsKleeblatt reports whether s is kleeblatt, in any configuration.
func (s System) IsKleeblatt() bool { return s == Kleeblatt || s == Disks || s == Zones }

// Part is a group of runs with a results file, a commit and tables of its own.
type Part string

// The parts.
const (
	Recovery    Part = "" // the steady loads, the faults under a light load, and the absences
	Isolation   Part = "isolation"
	Moves       Part = "moves" // partitions in which the clients can reach all nodes
	DisksSafety Part = "disks-safety"
	DisksStall  Part = "disks-stall"
	DisksSpeed  Part = "disks-speed"
	Regions     Part = "regions"
)

// Scene is the scenario of a run.
type Scene string

// The scenes.
const (
	Steady         Scene = "steady"
	Kill           Scene = "kill"
	MachineLoss    Scene = "machine-loss"
	Pause          Scene = "pause"
	RollingRestart Scene = "rolling-restart"
	Partition      Scene = "partition"
	Destroy        Scene = "destroy"
	KillAll        Scene = "kill-all"
	PowerLoss      Scene = "power-loss"
	LostDisk       Scene = "lost-disk" // a loss of power, after which one disk is empty
	LostZone       Scene = "lost-zone"
	Split          Scene = "split" // five nodes into two, two and one
	OneKey         Scene = "one-key"
	Absence        Scene = "absence"
	Distance       Scene = "distance" // each node is in a region of its own, with its clients
)

// Load is the traffic of a run.
type Load struct {
	Topics      int `json:"topics"`      // each has one publishing connection
	Subscribers int `json:"subscribers"` // per topic
	InFlight    int `json:"in_flight"`   // publications per topic
	Rate        int `json:"rate"`        // publications per second in total; 0 saturates
	Bytes       int `json:"bytes"`       // of a payload
}

// Spec identifies a run and holds its parameters.
type Spec struct {
	Part   Part   `json:"part,omitempty"`
	Scene  Scene  `json:"scene"`
	System System `json:"system"`
	Seed   int    `json:"seed"` // the round, for a steady load
	Load   Load   `json:"load"`
	// Seconds is the duration of the fault, the longest absence, or the window of a steady load.
	Seconds int `json:"seconds"`
	// DelayMillis is the one-way delay between nodes. Clients have half of it, or none in the scene
	// Distance.
	DelayMillis int `json:"delay_ms,omitempty"`
}

// Nodes returns the size of the cluster.
func (s Spec) Nodes() int { return cmp.Or(map[Scene]int{LostZone: 6, Split: 5}[s.Scene], 3) }

// JoinsReplicas reports whether the scene Split leaves JetStream's leader with a second replica of
// the stream.
func (s Spec) JoinsReplicas() bool { return s.Seed%2 == 1 }

// HitsLeader reports whether the fault aims at the leader of the JetStream stream, and not at a
// follower.
func (s Spec) HitsLeader() bool { return s.Seed%2 == 1 }

// Conditions describes the software and the machine of a run.
type Conditions struct {
	Commit     string `json:"commit"`
	Dirty      bool   `json:"dirty"`
	Kleeblatt  string `json:"kleeblatt"`
	NATSServer string `json:"nats_server"`
	NATSClient string `json:"nats_client"`
	Go         string `json:"go"`
	Machine    string `json:"machine"`
}

// Record is the result of one run, and one line of a results file. Exactly one of Failure, Steady,
// Fault, Absences and Regions is set.
type Record struct {
	Spec       Spec       `json:"spec"`
	Conditions Conditions `json:"conditions"`
	Started    time.Time  `json:"started"`
	// IdleShare is the share of the machine's CPU time that was idle during the run.
	IdleShare float64 `json:"idle_share"`
	// Failure is why the harness could not complete the run.
	Failure string `json:"failure,omitempty"`

	// LongestLag is the longest time for which the load generator was late for a timer. Shorter
	// stalls mean nothing.
	LongestLag time.Duration `json:"longest_lag_ns"`
	// Nodes is the CPU time and the peak memory of each node, over the whole run.
	Nodes    []Usage          `json:"nodes,omitempty"`
	Steady   *SteadyResult    `json:"steady,omitempty"`
	Fault    *FaultResult     `json:"fault,omitempty"`
	Absences []*AbsenceResult `json:"absences,omitempty"`
	Regions  *RegionsResult   `json:"regions,omitempty"`
}

// MinInFlight is the number of publications that must be in flight when a fault of the part
// DisksSafety begins.
const MinInFlight = 200

// CheckGuarantee returns an error if a run of disks=2 with a fault does not show that the
// acknowledged events have survived.
func (r Record) CheckGuarantee() error {
	if r.Spec.System != Disks || r.Fault == nil {
		return nil
	}
	switch f := r.Fault; {
	case f.ReadErrors != nil:
		return fmt.Errorf("a node was unreadable: %s", f.ReadErrors[0])
	case f.Stored.Expected == 0:
		return errors.New("no event was acknowledged")
	case f.Stored.Lost > 0:
		return fmt.Errorf("%d of %d acknowledged events are missing from storage", f.Stored.Lost, f.Stored.Expected)
	case anomalies(f.Stored) > 0:
		return fmt.Errorf("%d stored events are duplicated, out of order or unexpected", anomalies(f.Stored))
	case r.Spec.Part == DisksSafety && r.Spec.Scene != Split && f.InFlight < MinInFlight:
		return fmt.Errorf("only %d publications were in flight", f.InFlight)
	}
	return nil
}

// Usage is the resource usage of one node's processes.
type Usage struct {
	CPU       time.Duration `json:"cpu_ns"`
	PeakBytes int64         `json:"peak_resident_bytes"`
}

// SteadyResult describes a run without faults. Audit covers the whole run, and the other fields
// cover the window.
type SteadyResult struct {
	Window       time.Duration   `json:"window_ns"`
	NodeCPU      []time.Duration `json:"node_cpu_ns"`
	GeneratorCPU time.Duration   `json:"generator_cpu_ns"`
	Timing       ledger.Timing   `json:"timing"`
	Audit        ledger.Audit    `json:"audit"`
}

// FaultResult describes a run with a fault. Its times count from the start of the load.
type FaultResult struct {
	// Target is the node that the fault hit, or hit first.
	Target int `json:"target"`
	// StreamLeader and MetaLeader are JetStream's leaders just before the fault, or -1.
	StreamLeader int `json:"stream_leader"`
	MetaLeader   int `json:"meta_leader"`

	Start time.Duration `json:"start_ns"`
	End   time.Duration `json:"end_ns"`
	// TimelineStart is when the period of TargetSide and OtherSide begins. It ends with the load.
	TimelineStart time.Duration `json:"timeline_start_ns"`
	// TargetSide describes the clients that were first connected to the target, and OtherSide all
	// others.
	TargetSide ledger.Timing `json:"target_side"`
	OtherSide  ledger.Timing `json:"other_side"`
	// TargetAcknowledgements counts the acknowledgements on the target's side between Start and
	// End.
	TargetAcknowledgements int `json:"target_acknowledgements"`
	// Unsent counts the publications that were due, but still waited behind a stalled one when the
	// run ended.
	Unsent int `json:"unsent"`
	// InFlight counts the publications that had no outcome yet at Start, in the part DisksSafety.
	InFlight int `json:"in_flight,omitempty"`
	// SideAcknowledgements counts the acknowledgements on each side of the scene Split, between
	// Start and End.
	SideAcknowledgements []int `json:"side_acknowledgements,omitempty"`
	// CallOutages is how long calls have failed in the part Moves: those from the target's side to
	// the other, and those in the opposite direction.
	CallOutages []time.Duration `json:"call_outages_ns,omitempty"`

	// Live audits the subscribers, and Stored audits the reads through each running node at the
	// end.
	Live   ledger.Audit `json:"live"`
	Stored ledger.Audit `json:"stored"`
	// ReadErrors has one entry for each running node that could not be read. Stored does not cover
	// those.
	ReadErrors []string `json:"read_errors,omitempty"`
	// Values is the key's final value on each node in the scene OneKey, as the node on which it was
	// written, or -1.
	Values []int `json:"values,omitempty"`
}

// AbsenceResult describes one absent subscriber. Its audit expects the events that were due during
// the absence.
type AbsenceResult struct {
	Seconds int          `json:"seconds"`
	Audit   ledger.Audit `json:"audit"`
	// CatchUp is the time from the end of the absence to the first event that was published after
	// it, including the reconnect delay. It is 0 if the subscriber did not catch up within the time
	// limit.
	CatchUp time.Duration `json:"catch_up_ns"`
	// AcknowledgementLatency shows whether the publisher kept its schedule during the absence.
	AcknowledgementLatency ledger.Latency `json:"acknowledgement_latency"`
}

// Read returns the records of all files in dir whose names end in .jsonl or .jsonl.gz.
func Read(dir string) ([]Record, error) {
	paths, err := jsonl.Files(dir)
	var all []Record
	for _, path := range paths {
		records, err := jsonl.Read(path, func(in io.Reader) ([]Record, error) {
			return jsonl.Records[Record](json.NewDecoder(in))
		})
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
	}
	return all, err
}
