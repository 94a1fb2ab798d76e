package pertopic

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

func newEditor(limits route.TopicLimits, records ...wire.HistoryRecord) logEditor {
	e := logEditor{eventLog: new(eventLog), limits: limits}
	e.merge(nil, records)
	return e
}

func expectNumbers(t *testing.T, e logEditor, want ...uint64) {
	t.Helper()
	var got []uint64
	for _, r := range e.records {
		got = append(got, r.Key.N)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the log has %v, want %v", got, want)
	}
}

func TestCopiesWithMarksMergeInAnyOrder(t *testing.T) {
	limits := route.TopicLimits{Events: 5, Bytes: 100}
	late := record(2, 1)
	late.Stamp = 99
	copies := []logEditor{
		newEditor(limits, record(1, 1)), // an old disk, whose event would fit again
		newEditor(limits, late),         // a node that has woken up
		newEditor(limits, record(2, 1), record(3, 40), record(4, 40), record(5, 40)), // a keeper
	}
	random := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		e := newEditor(limits)
		for _, i := range random.Perm(len(copies)) {
			e.merge(copies[i].dropSummary, copies[i].records)
		}
		if e.mayLackTrimmedEvents(e.bounds().lastTrimmed) {
			t.Fatal("a read would get a notice")
		}
		e.reduceToWindow()
		expectNumbers(t, e, 4, 5)
		if cut := e.bounds().truncation(); cut != (wire.HistoryTruncation{Truncated: true}) {
			t.Fatalf("the cut is %+v", cut)
		}
	}
}

func TestOnlyEqualOrLargerLimitsDeleteOnOtherNodes(t *testing.T) {
	limits := route.TopicLimits{Events: 3, Bytes: 100, MaxAge: time.Hour}
	records := []wire.HistoryRecord{record(1, 1), record(2, 1), record(3, 1)}
	evicted := newEditor(limits, records...)
	expired := newEditor(limits, records...)
	evicted.evictOldest()
	expired.wallMillis = 2 * time.Hour.Milliseconds()
	expired.removeExpired()
	expectNumbers(t, expired)
	for _, c := range []struct {
		other   logEditor
		evicted int64
	}{{evicted, 1}, {expired, 0}, {newEditor(route.TopicLimits{Events: 1, Bytes: 100}, records...), 2}} {
		e := newEditor(limits, records...)
		e.merge(c.other.dropSummary, c.other.records)
		expectNumbers(t, e, 1, 2, 3)
		if got := e.bounds().truncation().EvictedUpToStamp; got != c.evicted {
			t.Errorf("events are evicted up to %d, want %d", got, c.evicted)
		}
	}
}

func TestSpentSequencesAreBounded(t *testing.T) {
	e := newEditor(route.TopicLimits{Events: 1, Bytes: 100})
	for i := range 2 * maxDroppedSequences {
		r := record(i+1, 1)
		r.Key.Sequence = uint64(i + 1)
		e.merge(nil, []wire.HistoryRecord{r})
	}
	if len(e.dropSummary.droppedSequences) != maxDroppedSequences ||
		e.dropSummary.droppedSequenceCovering(wire.HistoryRecord{
			Stamp: 1000,
			Key:   wire.PublicationKey{Sequence: 2*maxDroppedSequences - 1, N: 1},
		}) == nil {
		t.Errorf("the log remembers %d streams, or not the latest", len(e.dropSummary.droppedSequences))
	}
	e.wallMillis += droppedSequenceRetention.Milliseconds() + 1
	e.removeExpired()
	if e.dropSummary.memoryBytes() != dropSummaryOverheadBytes {
		t.Errorf("the marks still take %d bytes", e.dropSummary.memoryBytes())
	}
}
