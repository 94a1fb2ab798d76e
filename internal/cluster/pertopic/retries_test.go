package pertopic

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

const (
	noon = 1_800_000_000_000 // a wall clock in milliseconds
	hour = 3_600_000
)

// attempt returns the record of publication n of a sequence, which a node has stamped some
// milliseconds after noon.
func attempt(millis int64, sequence, n uint64, bytes int) wire.HistoryRecord {
	return wire.HistoryRecord{
		Stamp: (noon + millis) * 1e3,
		At:    noon + millis,
		ID:    sequence*1000 + n,
		Key:   wire.PublicationKey{Sequence: sequence, N: n},
		Frame: strings.Repeat("x", bytes),
	}
}

func newCopy(limits route.TopicLimits, records ...wire.HistoryRecord) logEditor {
	e := logEditor{eventLog: new(eventLog), limits: limits, wallMillis: noon}
	e.merge(nil, records)
	return e
}

func (e logEditor) receive(from logEditor) { e.merge(from.dropSummary, from.records) }

// readCopies returns the result of a read that gets these copies in each of its attempts.
func readCopies(copies ...logEditor) Result {
	r := new(historyRead)
	e := copies[0]
	e.eventLog = &r.mergedEvents
	e.isPartial = true
	e.isRead = true
	for {
		for _, c := range copies {
			e.receive(c)
		}
		if r.selectEvents(e, false) {
			return r.result
		}
	}
}

func hasPublication(records []wire.HistoryRecord, r wire.HistoryRecord) bool {
	return slices.ContainsFunc(records, func(x wire.HistoryRecord) bool { return x.Key == r.Key })
}

func describe(records []wire.HistoryRecord) (text string) {
	for _, r := range records {
		text += fmt.Sprintf("%c%d@%d ", 'a'+rune(r.Key.Sequence), r.Key.N, r.Stamp/1e3-noon)
	}
	return text
}

// outcomes counts how reads compare with the newest publications that fit the limits, each counted
// once.
type outcomes struct{ Reads, AnnouncedLosses, NeedlessNotices int }

func (o *outcomes) check(t *testing.T, attempts []wire.HistoryRecord, limits route.TopicLimits, got Result) {
	t.Helper()
	var want []wire.HistoryRecord
	bytes := 0
	for _, r := range attempts {
		if !hasPublication(want, r) {
			want = append(want, r)
			bytes += len(r.Frame)
		}
	}
	hasRetries := len(want) < len(attempts)
	for len(want) > limits.Events || bytes > limits.Bytes {
		bytes -= len(want[0].Frame)
		want = want[1:]
	}
	lacksEvent := slices.ContainsFunc(want, func(r wire.HistoryRecord) bool { return !hasPublication(got.Records, r) })
	hasNotice := got.Truncation.EvictedUpToStamp != 0
	o.Reads++
	switch {
	case (lacksEvent && !hasNotice) || (hasNotice && !hasRetries):
		t.Fatalf("with the limits %v, the attempts %sgive %s(notice: %v)",
			limits, describe(attempts), describe(got.Records), hasNotice)
	case lacksEvent:
		o.AnnouncedLosses++
	case hasNotice:
		o.NeedlessNotices++
	}
}

// TestNoPlacementOfRetriesLosesAnEventSilently places every sequence of up to five attempts of two
// sequences on three replicas in every way.
func TestNoPlacementOfRetriesLosesAnEventSilently(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	var o outcomes
	var extend func(attempts []wire.HistoryRecord, latest [2]uint64, placements int)
	extend = func(attempts []wire.HistoryRecord, latest [2]uint64, placements int) {
		for way := range 3 * placements {
			limits := route.TopicLimits{Events: 1 + way%3, Bytes: 100}
			placement := way / 3
			copies := [...]logEditor{newCopy(limits), newCopy(limits), newCopy(limits)}
			for i := range attempts {
				copies[placement%3].merge(nil, attempts[i:i+1])
				placement /= 3
			}
			copies[0].receive(copies[1])
			copies[0].receive(copies[2])
			o.check(t, attempts, limits, readCopies(copies[0]))
		}
		for s := 0; s < min(2, len(attempts)+1) && len(attempts) < 5; s++ {
			for n := uint64(1); n <= latest[s]+1; n++ {
				next := latest
				next[s] = max(n, latest[s])
				extend(append(slices.Clip(attempts), attempt(int64(len(attempts)), uint64(s+1), n, 1)), next,
					3*placements)
			}
		}
	}
	extend(nil, [2]uint64{}, 1)
	t.Logf("%+v", o)
}

// TestRetriedBurstsLoseNoEventSilently has two replicas, two forwarding nodes, byte limits and an
// old disk.
func TestRetriedBurstsLoseNoEventSilently(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, pushesAreDelayed := range []bool{false, true} {
		var o outcomes
		for seed := range uint64(5000) {
			random := rand.New(rand.NewPCG(seed, 1))
			limits := route.TopicLimits{Events: 1 + random.IntN(8), Bytes: []int{1000, 12}[random.IntN(2)]}
			nodes, disk := []logEditor{newCopy(limits), newCopy(limits), newCopy(limits), newCopy(limits)},
				newCopy(limits)
			nodes[2].isPartial = true
			nodes[3].isPartial = true
			push := func(from int) {
				for to := range replicaCount {
					if to != from {
						nodes[to].receive(nodes[from])
					}
				}
				if nodes[from].isPartial {
					nodes[from].eventLog = new(eventLog)
				}
			}
			var attempts []wire.HistoryRecord
			var latest [4]uint64 // sequence 0 has no x_once
			for range 2 + random.IntN(8) {
				s := uint64(random.IntN(4))
				node := random.IntN(4)
				first := latest[s] + 1
				latest[s] += uint64(random.IntN(6))
				if s != 0 && random.IntN(2) == 0 {
					first -= uint64(random.IntN(int(first)))
				}
				for n := first; n <= latest[s]; n++ {
					attempts = append(attempts,
						attempt(int64(len(attempts)), s, n, []int{1, 1, 2, 5, 1, 7, 3}[(seed+s*3+n*n)%7]))
					nodes[node].merge(nil, attempts[len(attempts)-1:])
				}
				if other := random.IntN(8); !pushesAreDelayed {
					push(node)
				} else if other < len(nodes) {
					push(other)
				}
				if random.IntN(5) == 0 {
					disk = newCopy(limits)
					disk.receive(nodes[0])
				}
			}
			for _, node := range random.Perm(len(nodes)) {
				push(node)
			}
			nodes[1].receive(disk)
			o.check(t, attempts, limits, readCopies(nodes...))
		}
		t.Logf("delayed pushes: %v, %+v", pushesAreDelayed, o)
		if !pushesAreDelayed && o.AnnouncedLosses+o.NeedlessNotices > 0 {
			t.Error("there are notices, although every replica had the originals before their retries")
		}
	}
}

// rewriteRecorder is a ChangeListener that expects only rewritten events.
type rewriteRecorder struct {
	ChangeListener
	rewritten []wire.HistoryRecord
}

func (r *rewriteRecorder) EventRewritten(_ Key, e wire.HistoryRecord) {
	r.rewritten = append(r.rewritten, e)
}

// Two nodes stamp a publication and its retry in the same microsecond, but with different times and
// frames. Their copies, their disks and all reads must end with the same attempt.
func TestCopiesKeepTheSameOfTwoSimultaneousAttempts(t *testing.T) {
	limits := route.TopicLimits{Events: 5, Bytes: 100}
	winner := attempt(1, 1, 1, 10)
	loser := attempt(1, 1, 1, 14)
	loser.At--
	want := []wire.HistoryRecord{winner}

	for _, c := range []struct {
		name             string
		stored, received wire.HistoryRecord
		wantRewritten    []wire.HistoryRecord
	}{
		{"the winner is first", winner, loser, nil},
		{"the winner is second", loser, winner, want},
		{"the winner is repeated", winner, winner, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			local := newCopy(limits, c.stored)
			remote := newCopy(limits, c.received)
			disk := new(rewriteRecorder)

			read := readCopies(local, remote)
			local.changeListener = disk
			local.receive(remote)

			if !slices.Equal(read.Records, want) {
				t.Errorf("a read of both copies returns %+v, want %+v", read.Records, want)
			}
			if !slices.Equal(local.records, want) {
				t.Errorf("the merged copy has %+v, want %+v", local.records, want)
			}
			if got := local.eventBytes(); got != len(winner.Frame) {
				t.Errorf("the merged copy counts %d bytes, want %d", got, len(winner.Frame))
			}
			if !slices.Equal(disk.rewritten, c.wantRewritten) {
				t.Errorf("the merge rewrites %+v on disk, want %+v", disk.rewritten, c.wantRewritten)
			}
		})
	}
}

func TestEventThatADiscardedRetryHasDisplacedIsReported(t *testing.T) {
	limits := route.TopicLimits{Events: 1, Bytes: 100, MaxAge: time.Hour}
	cleared := newCopy(limits, attempt(-10, 1, 1, 1))
	expired := newCopy(limits, attempt(-hour-10, 1, 1, 1))
	cleared.merge(&dropSummary{Bounds: Bounds{clearedAt: noon * 1e3}}, nil)
	expired.removeExpired()
	for _, original := range []logEditor{cleared, expired} {
		got := readCopies(original, newCopy(limits, attempt(1, 2, 1, 1), attempt(2, 1, 1, 1)))
		if len(got.Records) != 0 || got.Truncation.EvictedUpToStamp == 0 {
			t.Errorf("got %s%+v", describe(got.Records), got.Truncation)
		}
	}
}

func TestSlowClockDeletesNoEarlierEventSilently(t *testing.T) {
	limits := route.TopicLimits{Events: 5, Bytes: 100, MaxAge: 30 * time.Minute}
	earlier := []wire.HistoryRecord{attempt(-9000, 2, 1, 1), attempt(-8000, 1, 1, 1), attempt(-7000, 1, 2, 1)}
	slow := attempt(-hour, 1, 3, 1)
	for name, drop := range map[string]func(logEditor){
		"max_age":  logEditor.removeExpired,
		"eviction": logEditor.evictOldest,
		"clear":    func(e logEditor) { e.merge(&dropSummary{Bounds: Bounds{clearedAt: (noon - 10_000) * 1e3}}, nil) },
	} {
		replica := newCopy(limits, earlier...)
		other := newCopy(limits, earlier...)
		replica.merge(nil, []wire.HistoryRecord{slow})
		drop(replica)
		other.receive(replica)
		if got := readCopies(other); !slices.Equal(got.Records, earlier) {
			t.Errorf("%s leaves %s", name, describe(got.Records))
		}

		// A node that drops the event before it has seen the earlier ones cannot tell them from
		// retries.
		alone := newCopy(limits, slow)
		drop(alone)
		if got := readCopies(alone, newCopy(limits, earlier...)); got.Truncation.EvictedUpToStamp < earlier[2].Stamp {
			t.Errorf("%s on another node leaves %s%+v", name, describe(got.Records), got.Truncation)
		}
	}

	full := newCopy(route.TopicLimits{Events: 3, Bytes: 100}, earlier...)
	for _, r := range []wire.HistoryRecord{slow, attempt(1, 3, 1, 1), attempt(2, 3, 2, 1)} {
		full.merge(nil, []wire.HistoryRecord{r})
		if got := readCopies(full); got.Truncation.EvictedUpToStamp < earlier[1].Stamp {
			t.Errorf("the limit leaves %s%+v", describe(got.Records), got.Truncation)
		}
	}
}

func TestExpiryOfAMisdatedEventKeepsTheEvictionNotice(t *testing.T) {
	misdated := attempt(3, 1, 3, 1)
	misdated.At -= hour
	e := newCopy(route.TopicLimits{Events: 9, Bytes: 99, MaxAge: time.Minute}, attempt(1, 1, 1, 1), attempt(2, 1, 2, 1),
		misdated)
	e.evictOldest()
	e.removeExpired()
	if got := readCopies(e); len(got.Records) != 1 || got.Truncation.EvictedUpToStamp == 0 {
		t.Errorf("got %s%+v", describe(got.Records), got.Truncation)
	}
	e.wallMillis += 2 * time.Minute.Milliseconds()
	if got := readCopies(e); got.Truncation.EvictedUpToStamp != 0 {
		t.Errorf("the notice outlives max_age: %+v", got.Truncation)
	}
}

// Until a node is ready, its wall clock is the time of its last commit, or 0.
func TestRetryOfAnEventThatAStartingNodeHasDroppedIsNotRecorded(t *testing.T) {
	limits := route.TopicLimits{Events: 1, Bytes: 100}
	for name, drop := range map[string]func(logEditor){
		"limit": func(e logEditor) { e.merge(nil, []wire.HistoryRecord{attempt(0, 2, 1, 1)}) },
		"clear": func(e logEditor) { e.merge(&dropSummary{Bounds: Bounds{clearedAt: noon * 1e3}}, nil) },
	} {
		starting := newCopy(limits, attempt(-hour, 1, 1, 1))
		next := newCopy(limits)
		retry := attempt(1, 1, 1, 1)
		starting.wallMillis = 0
		drop(starting)
		next.receive(starting)
		next.merge(nil, []wire.HistoryRecord{retry})
		if hasPublication(next.records, retry) {
			t.Errorf("%s: the retry is recorded", name)
		}
	}
}

// The node's ordering clock is right, because the publisher's receipt has advanced it.
func TestRetryOfAnEventThatANodeWithASlowClockHasDroppedIsNotRecorded(t *testing.T) {
	limits := route.TopicLimits{Events: 1, Bytes: 100}
	first := attempt(-2, 1, 1, 1)
	second := attempt(-1, 2, 1, 1)
	retry := attempt(1, 1, 1, 1)
	first.At -= hour
	second.At -= hour
	slow := newCopy(limits)
	peer := newCopy(limits)
	slow.wallMillis -= hour
	slow.merge(nil, []wire.HistoryRecord{first, second})
	peer.receive(slow)
	slow.wallMillis = noon
	for _, e := range []logEditor{slow, peer} {
		e.removeExpired()
		e.merge(nil, []wire.HistoryRecord{retry})
		if hasPublication(e.records, retry) {
			t.Error("the retry is recorded")
		}
		e.wallMillis += hour
		e.removeExpired()
		if len(e.dropSummary.droppedSequences) > 0 {
			t.Error("the record of the drop does not expire")
		}
	}
}

func TestNodeWhoseClockHasJumpedAheadRecognizesRetries(t *testing.T) {
	limits := route.TopicLimits{Events: 1, Bytes: 100}
	want := []wire.HistoryRecord{attempt(2, 2, 1, 1)}
	peer := newCopy(limits, attempt(1, 1, 1, 1), want[0])
	fast := newCopy(limits, attempt(3, 1, 1, 1))
	reader := newCopy(limits)
	fast.wallMillis += hour
	reader.wallMillis += hour
	for _, got := range []Result{readCopies(fast, peer), readCopies(reader, peer, fast)} {
		if !slices.Equal(got.Records, want) {
			t.Errorf("a read returns %s", describe(got.Records))
		}
	}
	fast.receive(peer)
	if !slices.Equal(fast.records, want) {
		t.Errorf("the node stores %s", describe(fast.records))
	}

	recordedAgain := attempt(hour, 1, 1, 1)
	fast.merge(nil, []wire.HistoryRecord{recordedAgain})
	fast.receive(peer)
	if !hasPublication(fast.records, recordedAgain) {
		t.Error("an outdated copy has deleted an event that was recorded after the time for retries")
	}
}
