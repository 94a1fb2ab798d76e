package pertopic

import (
	"cmp"
	"slices"

	"kleeblatt/internal/wire"
)

// orderStreams puts the events of each x_once stream into the order of their numbers, within the places that the stream has.
//
// Stamps alone can get that wrong after a failover. A crashed node may have passed on an event but not the one before it, whose retry
// then gets a later stamp. The publisher's next node may also have a clock that is slightly behind.
func orderStreams(records []wire.Record) {
	latest := map[uint64]uint64{}
	for _, r := range records {
		switch n := latest[r.Key.Stream]; {
		case r.Key.Stream == 0:
		case r.Key.N >= n:
			latest[r.Key.Stream] = r.Key.N
		default:
			orderStream(records, r.Key.Stream)
			latest[r.Key.Stream] = 0 // the rest of it is in order now
		}
	}
}

func orderStream(records []wire.Record, stream uint64) {
	events := slices.DeleteFunc(slices.Clone(records), func(r wire.Record) bool { return r.Key.Stream != stream })
	slices.SortFunc(events, func(a, b wire.Record) int { return cmp.Compare(a.Key.N, b.Key.N) })
	for i, r := range records {
		if r.Key.Stream == stream {
			records[i] = events[0]
			records[i].Stamp = r.Stamp
			events = events[1:]
		}
	}
}
