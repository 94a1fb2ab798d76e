package pertopic

import (
	"slices"
	"testing"

	"kleeblatt/internal/route/wire"
)

func TestReadMergesCopiesFromReusedBuffers(t *testing.T) {
	key := Key{"tenant", "t"}
	var all []wire.HistoryRecord
	for id := uint64(1); id <= 4; id++ {
		all = append(all,
			wire.HistoryRecord{Stamp: int64(id), Frame: string(publication(nil, key.Topic, id, []byte("[1]")))})
	}
	for name, copies := range map[string][][]wire.HistoryRecord{
		"equal":       {all, all},
		"overlapping": {all[1:], all[:3], all[1:]},
		"empty":       {nil, all, nil},
	} {
		a, _ := newPair(1 << 20)
		f := peerFetch{reader: &a.reader, read: &historyRead{key: key}}
		for i, records := range copies {
			clock := int64(i+1) << 40
			message := appendSection(appendClock(nil, clock), topicSection{Key: key, records: records})
			if got, ok := f.mergeEvents(message, true); !ok || len(got) != len(records) {
				t.Errorf("%s: copy %d has %d events, want %d", name, i, len(got), len(records))
			}
			if a.clock.nowMicros() < clock { // Clear relies on the clocks of all responses
				t.Errorf("%s: copy %d has not advanced the clock", name, i)
			}
			clear(message)
		}
		if got := f.read.mergedEvents.records; !slices.EqualFunc(got, all, func(a, b wire.HistoryRecord) bool {
			return a.Frame == b.Frame
		}) {
			t.Errorf("%s: got %v, want %v", name, got, all)
		}
	}
}
