package pertopic

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

func TestEvictionTableMissesNoTopicAndSeparatesRealmsAndEntries(t *testing.T) {
	inboxes := route.TopicHistory{Match: wamp.Prefix, Pattern: "inbox.", TopicLimits: fifty}
	entries := route.TopicHistories{rooms, inboxes}
	realms, err := route.NewRealms(route.RealmConfig{Name: "a", TopicHistories: entries},
		route.RealmConfig{Name: "b", TopicHistories: entries})
	if err != nil {
		t.Fatal(err)
	}
	var table evictionTable
	evict := func(realm string, entry route.TopicHistory, count int) {
		for i := range count {
			table.merge(cellOfTopic(Key{realm, fmt.Sprint(entry.Pattern, i)}, entryHashOf(entry.Match, entry.Pattern),
				0, int64(i+1)), 1<<20)
		}
	}
	check := func(realm string, entry route.TopicHistory, count, maxFalsePositives int) {
		t.Helper()
		falsePositives := 0
		for i := range count + 10_000 {
			switch upTo := table.evictedUpTo(Key{realm, fmt.Sprint(entry.Pattern, i)}, realms.Policy()); {
			case i < count && upTo <= int64(i):
				t.Fatalf("topic %d is evicted up to %d", i, upTo)
			case i >= count && upTo != 0:
				falsePositives++
			}
		}
		t.Logf("%s %s: after %d evictions, %d of 10,000 new topics get a notice",
			realm, entry.Pattern, count, falsePositives)
		if falsePositives > maxFalsePositives || table.size > minEvictionCells {
			t.Errorf("%d false positives with %d cells", falsePositives, table.size)
		}
	}
	evict("a", rooms, 1500)
	check("a", rooms, 1500, 0)
	evict("a", rooms, 8000)
	check("a", rooms, 8000, 100)

	table = evictionTable{}
	evict("a", rooms, 500)
	evict("b", inboxes, 500)
	evict("a", inboxes, 50_000)
	check("a", inboxes, 50_000, 10_000)
	check("a", rooms, 500, 10)
	check("b", inboxes, 500, 10)
}

func TestEvictionTableIsBoundedAndExpires(t *testing.T) {
	var table evictionTable
	for i := range 3000 {
		table.merge(cellOfTopic(Key{fmt.Sprint(i), "t"}, 0, time.Minute, noon*1e3+int64(i)), 0)
	}
	if table.size > minEvictionCells || table.evictedUpTo(Key{"2999", "t"}, nil) == 0 {
		t.Errorf("the table has %d cells, or lacks the latest eviction", table.size)
	}
	table.removeExpired(noon + hour)
	if table.size != 0 || len(table.filtersByRealm) != 0 {
		t.Errorf("%d cells remain", table.size)
	}
}

// Release 0.4 sets Bounds.lastTrimmed to the event that crosses the byte limit, and does not keep
// that event.
func TestLogThatRelease04HasTrimmedByBytesIsComplete(t *testing.T) {
	limits := route.TopicLimits{Events: 5, Bytes: 100}
	e := newCopy(limits)
	e.merge(&dropSummary{Bounds: Bounds{lastTrimmed: positionOf(attempt(1, 1, 1, 60)), eventLimit: 5, byteLimit: 100}},
		[]wire.HistoryRecord{attempt(2, 1, 2, 60)})
	if got := readCopies(e); len(got.Records) != 1 || got.Truncation != (wire.HistoryTruncation{Truncated: true}) {
		t.Errorf("got %s%+v", describe(got.Records), got.Truncation)
	}
}

func TestReadIsRepeatedIfANodeLeavesWithoutResponding(t *testing.T) {
	a, _ := newPair(1 << 20)
	a.Startup.Finish()
	a.SetPeers([]Peer{{Name: "b"}})
	var results []Result
	a.Read(Key{"tenant", "t"}, "", func(r Result) { results = append(results, r) })
	a.failsFetches = true
	a.Tick()
	a.deliver()
	a.failsFetches = false
	a.elapsed += readRestartDelay
	a.Tick()
	a.deliver()
	if len(results) != 1 || !results[0].Complete {
		t.Errorf("got %+v", results)
	}
}
