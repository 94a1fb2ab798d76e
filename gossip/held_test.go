package gossip

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/crdt"
)

// joining is a machine that fetches the OR-Set of a, whose 2,000 elements take about 260 KB.
type joining struct {
	*solo
	owner    *crdt.Part
	snapshot *crdt.Snapshot
	offset   int
}

const joiningPortion = 16

func newJoining(t *testing.T) *joining {
	j := &joining{solo: newSolo(t), owner: partOf(incarnation(1))}
	j.m.cfg.BufferedBytes = 1000
	j.m.cfg.Portion = joiningPortion

	for range 2000 {
		j.grow()
	}
	j.up("a", incarnation(1), j.owner.Version())
	return j
}

func (j *joining) grow() {
	_, _ = j.owner.Add(fmt.Sprint(strings.Repeat("x", 96), 1000+j.owner.Version()))
}

// change sends that many deltas within one loop iteration.
func (j *joining) change(deltas int) {
	for range deltas {
		j.grow()
		j.control("a", deltaOf("a", j.owner, j.owner.Version()-1))
	}
}

// transfer sends the snapshot up to an offset, one chunk per loop iteration.
func (j *joining) transfer(upTo int) {
	if j.snapshot == nil {
		j.snapshot = j.owner.Snapshot()
	}

	for j.offset < min(upTo, j.snapshot.Len()) {
		entries := j.snapshot.Chunk(j.offset, 1000)
		j.now++
		j.control("a", appendSnapshotChunk(nil, "a", j.snapshot, j.offset, entries))
		j.offset += len(entries)
	}
}

func (j *joining) version() uint64 { return j.m.nodes["a"].set.Version() }

func (j *joining) wantCaughtUpWithOneRequest() {
	j.t.Helper()
	if j.version() != j.owner.Version() {
		j.t.Errorf("the replica is at version %d, want the owner's %d", j.version(), j.owner.Version())
	}
	if got := j.m.Stats().Asks; got != 1 {
		j.t.Errorf("the transfer took %d requests, want 1", got)
	}
}

func TestChangesDuringSnapshotNeedNoSecondOne(t *testing.T) {
	j := newJoining(t)

	j.change(50) // these overflow the buffer before the snapshot begins
	j.transfer(1000)
	j.change(800)
	j.transfer(crdt.EntriesMax)

	for range 1000 {
		before := j.version()
		j.after(time.Microsecond)
		if applied := j.version() - before; applied > entryInsertsPerBudgetUnit*joiningPortion {
			t.Fatalf("%v changes were applied in one loop iteration, want at most %v",
				applied, entryInsertsPerBudgetUnit*joiningPortion)
		}
	}

	j.wantCaughtUpWithOneRequest()
	if got := j.m.Stats().Overflows; got != 0 {
		t.Errorf("%v buffer overflows were counted, want none", got)
	}
	if !j.m.Settled() {
		t.Error("the machine is not settled after the transfer")
	}
	if held := j.m.HeldBytes(); held != 0 {
		t.Errorf("%v bytes are buffered after the transfer, want none", held)
	}
}

func TestBufferShrinksHoweverFastDeltasArrive(t *testing.T) {
	j := newJoining(t)
	j.transfer(1000)
	j.change(1000)
	j.transfer(crdt.EntriesMax)

	before := j.m.HeldBytes()
	j.change(3000)
	if before == 0 {
		t.Error("no deltas were buffered during the transfer")
	}
	if held := j.m.HeldBytes(); held > before {
		t.Errorf("after the transfer, the buffer grew from %v to %v bytes", before, held)
	}

	for range 1000 {
		j.after(time.Microsecond)
	}
	j.wantCaughtUpWithOneRequest()
}

func TestBufferIsBoundedByTheSnapshot(t *testing.T) {
	j := newJoining(t)

	j.transfer(1000)
	j.change(5000)

	const size = 2000 * (100 + opOverheadBytes)
	held := j.m.HeldBytes()
	if held > size || held < size*9/10 {
		t.Errorf("%v bytes are buffered, want %v to %v", held, size*9/10, size)
	}
	if got := j.m.Backlog().HeldBytes; got != held {
		t.Errorf("the backlog reports %v buffered bytes, want %v", got, held)
	}
	if got := j.m.Stats().Overflows; got != 1 {
		t.Errorf("%v buffer overflows were counted, want 1", got)
	}

	j.after(defaultRequestTimeout)
	if held := j.m.HeldBytes(); held != 0 {
		t.Errorf("%d bytes are buffered after the transfer has failed", held)
	}
}

// A joining node receives chunks from several peers faster than it inserts them.
func TestQueuedTransfersTakeTurnsAndDoNotExpire(t *testing.T) {
	s := newSolo(t)
	s.m.cfg.Portion = 1

	names := []string{"a", "b", "c"}
	for i, name := range names {
		owner := partOf(incarnation(uint64(i + 1)))
		for n := range 2 * snapshotChunksPerRequest {
			_, _ = owner.Add(fmt.Sprint(strings.Repeat("x", 96), 1000+n))
		}

		s.up(name, owner.Incarnation(), owner.Version())
		snapshot := owner.Snapshot()
		for offset := 0; offset < snapshot.Len(); {
			entries := snapshot.Chunk(offset, 250)
			s.control(name, appendSnapshotChunk(nil, name, snapshot, offset, entries))
			offset += len(entries)
		}
	}

	for range 2 * len(names) {
		s.after(defaultRequestTimeout)
	}
	for _, name := range names {
		if s.m.nodes[name].fetch.snapshotBuilder == nil {
			t.Errorf("the transfer from %s has not begun, or was given up", name)
		}
	}

	for range 100 {
		s.after(time.Microsecond)
	}
	if got := s.m.Stats().SnapshotsIn; got != 3 {
		t.Errorf("%v snapshots were completed, want 3", got)
	}
	if got := s.m.Stats().Asks; got != 3 {
		t.Errorf("the transfers took %v requests, want 3", got)
	}
}

func TestDeltasBehindAQueuedFirstChunkAreBuffered(t *testing.T) {
	j := newJoining(t)
	j.change(50) // these overflow the buffer before the snapshot begins
	j.snapshot = j.owner.Snapshot()
	entries := j.snapshot.Chunk(0, 1000)

	// other transfers have used this loop iteration up
	j.m.entriesInsertedThisIteration = entryInsertsPerBudgetUnit * joiningPortion
	j.control("a", appendSnapshotChunk(nil, "a", j.snapshot, 0, entries))
	j.offset = len(entries)

	j.change(2)
	j.after(time.Microsecond)
	j.transfer(crdt.EntriesMax)
	j.after(time.Microsecond)

	j.wantCaughtUpWithOneRequest()
}
