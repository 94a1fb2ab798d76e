package results

import (
	"compress/gzip"
	"encoding/json"
	"encoding/xml"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/chaos/eval/jetstream/ledger"
)

func killRecord(system System, seed int, stall time.Duration, lost int) Record {
	side := ledger.Timing{
		Subscribers:          1,
		AcknowledgementStall: stall,
		DeliveryStall:        stall,
		Timeline:             []int{15, 0, 30, 1},
	}
	return Record{
		Spec:  Spec{Scene: Kill, System: system, Seed: seed, Seconds: 10, Load: Load{Rate: 30}},
		Nodes: []Usage{{PeakBytes: 20 << 20}},
		Fault: &FaultResult{End: time.Second, TargetSide: side, OtherSide: side, Live: ledger.Audit{Lost: lost}},
	}
}

func blocksOf(t *testing.T, records []Record) map[string]string {
	t.Helper()
	dir := t.TempDir()
	file, err := os.Create(filepath.Join(dir, "faults.jsonl.gz"))
	if err != nil {
		t.Fatal(err)
	}
	compressed := gzip.NewWriter(file)
	for _, record := range records {
		err = errors.Join(err, json.NewEncoder(compressed).Encode(record))
	}
	if err := errors.Join(err, compressed.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
	blocks, err := Blocks(dir)
	if err != nil {
		t.Fatal(err)
	}
	return blocks
}

func TestBlocks(t *testing.T) {
	unreadable := killRecord(Kleeblatt, 3, 300*time.Millisecond, 1200)
	unreadable.Fault.ReadErrors = []string{"n1: timeout"}
	partition := killRecord(File, 2, time.Second, 0)
	partition.Spec.Scene = Partition
	partition.Fault.OtherSide.Timeline = []int{0, 15, 0, 0, 0, 30, 0}
	records := []Record{
		partition,
		killRecord(File, 1, 9*time.Second, 0),
		killRecord(File, 2, 100*time.Millisecond, 0),
		killRecord(File, 3, 5*time.Second, 0),
		killRecord(File, 5, 6*time.Second, 0),
		killRecord(Kleeblatt, 1, 100*time.Millisecond, 0),
		killRecord(Kleeblatt, 2, 200*time.Millisecond, 0),
		unreadable,
		{
			Spec: Spec{Scene: Absence, System: File, Seed: 1, Seconds: 600, Load: Load{Rate: 5000}},
			Absences: []*AbsenceResult{
				{Seconds: 25, CatchUp: time.Second}, {Seconds: 25},
				{Seconds: 120, CatchUp: time.Second, Audit: ledger.Audit{Lost: 7}},
			},
		},
		{Spec: Spec{Scene: Kill, System: Kleeblatt, Seed: 4, Seconds: 10}, Failure: "no | cluster"},
	}
	blocks := blocksOf(t, records)
	for _, want := range []struct{ what, block, text string }{
		{"leaders and followers apart", "jetstream-stalls", "|  | JetStream, file, follower | 1 | 0.1 |"},
		{
			"a loss in one run, and an unreadable node", "jetstream-losses",
			"| 0 (0–1,200) | 0 | 0; a node was unreadable in 1 of 3 runs |",
		},
		{"the median with its range", "jetstream-stalls", "| JetStream, file, leader | 3 | 6 (5–9) |"},
		{
			"the stalls before and after the heal", "jetstream-partitions",
			"| JetStream, file, follower | 1 | 0.5 | 1.5 |",
		},
		{"no time to catch up where events were lost", "jetstream-absences", "| 7 | 0 | 0 | events lost |"},
		{"the number of failed runs", "jetstream-conditions", "10, of which 1 failed"},
		{"that subscribers shared a cluster", "jetstream-absences", "| 5,000 | 25 | JetStream, file | 1 | 2 |"},
		{"a subscriber that did not catch up", "jetstream-absences", "| 1; 1 not within the time limit |"},
		{"the cause of a failed run", "jetstream-conditions", `seed 4 | no \| cluster |`},
		{"the median run", "evaluation-timeline.svg", "JetStream, file, leader (seed 5)"},
	} {
		if !strings.Contains(blocks[want.block], want.text) {
			t.Errorf("%s does not show %s, %q:\n%s", want.block, want.what, want.text, blocks[want.block])
		}
	}
	if err := xml.Unmarshal([]byte(blocks["evaluation-timeline.svg"]), new(struct{})); err != nil {
		t.Errorf("the chart is not well-formed: %v", err)
	}
	slices.Reverse(records)
	if !maps.Equal(blocks, blocksOf(t, records)) {
		t.Error("the blocks depend on the order of the records")
	}
}

func TestBlocksWithoutResults(t *testing.T) {
	blocks, err := Blocks(filepath.Join(t.TempDir(), "missing"))
	if err != nil || len(blocks) != 0 {
		t.Errorf("got %d blocks and error %v, want neither", len(blocks), err)
	}
}

func safetyRecord(seed int, fault FaultResult) Record {
	return Record{Spec: Spec{Part: DisksSafety, Scene: PowerLoss, System: Disks, Seed: seed}, Fault: &fault}
}

func TestSafetyTableShowsALossInOneRun(t *testing.T) {
	intact := FaultResult{InFlight: 480, Stored: ledger.Audit{Acknowledged: 1000}}
	damaged := FaultResult{InFlight: 300, Stored: ledger.Audit{Acknowledged: 1000, Lost: 7}}
	blocks := blocksOf(t, []Record{safetyRecord(1, intact), safetyRecord(2, damaged), safetyRecord(3, intact)})
	if want := "| 3 | 300 | 3,000 | 7 in 1 of 3 runs | 0 |"; !strings.Contains(blocks["disks-safety"], want) {
		t.Errorf("the table lacks %q:\n%s", want, blocks["disks-safety"])
	}
	if strings.Contains(blocks["jetstream-losses"], "disks=2") {
		t.Errorf("the losses have runs of another part:\n%s", blocks["jetstream-losses"])
	}
}

func TestMovesTableShowsCallsAndEvents(t *testing.T) {
	record := Record{
		Spec: Spec{Part: Moves, Scene: Partition, System: FileMoving, Seed: 1},
		Fault: &FaultResult{
			CallOutages: []time.Duration{time.Second, 2 * time.Second},
			TargetSide:  ledger.Timing{AcknowledgementLatency: ledger.Latency{Max: 3 * time.Second}},
			OtherSide:   ledger.Timing{DeliveryLatency: ledger.Latency{Max: 4 * time.Second}},
			Live:        ledger.Audit{Acknowledged: 900, Lost: 2, Duplicates: 3},
		},
	}

	got := blocksOf(t, []Record{record})["jetstream-moves"]

	if want := "reconnects, leader | 1 | 1 | 2 | 3 | 4 | 900 | 5 | 0 |"; !strings.Contains(got, want) {
		t.Errorf("the table lacks %q:\n%s", want, got)
	}
}

func TestCheckGuarantee(t *testing.T) {
	for want, fault := range map[string]FaultResult{
		"":                     {InFlight: 200, Stored: ledger.Audit{Expected: 10}},
		"1 of 10 acknowledged": {InFlight: 200, Stored: ledger.Audit{Expected: 10, Lost: 1}},
		"out of order":         {InFlight: 200, Stored: ledger.Audit{Expected: 10, OutOfOrder: 1}},
		"unreadable: n1": {
			InFlight:   200,
			Stored:     ledger.Audit{Expected: 10},
			ReadErrors: []string{"n1: timeout"},
		},
		"no event was acknowledged": {InFlight: 200},
		"only 199":                  {InFlight: 199, Stored: ledger.Audit{Expected: 10}},
	} {
		err := safetyRecord(1, fault).CheckGuarantee()
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}
}
