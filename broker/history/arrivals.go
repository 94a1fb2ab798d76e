package history

import (
	"hash/crc32"
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/route/wire"
)

const (
	// RecentArrivals remembers the last maxRecentArrivals publications of each source for
	// recentArrivalTime.
	maxRecentArrivals = 1024
	recentArrivalTime = time.Minute
)

var topicHashTable = crc32.MakeTable(crc32.Castagnoli)

// RecentArrivals remembers the x_once publications for per-topic histories that have reached a
// worker. A node that crashes may have delivered one without recording it. A reader then gets a
// notice, because its session may have had the event, and delivering the retry would repeat it for
// a handler that shares the subscription. All times are in Unix milliseconds.
type RecentArrivals struct {
	bySource map[wire.Source]*arrivalRing
}

type arrivalRing struct {
	arrivals []recentArrival
	oldest   int // the index that is overwritten next, once the ring is full
	lastAt   int64
}

type recentArrival struct {
	key       wire.PublicationKey
	at        int64
	topicHash uint32 // a collision can only cause a needless notice
}

func hashTopic(realm, topic []byte) uint32 {
	return crc32.Update(crc32.Checksum(realm, topicHashTable), topicHashTable, topic)
}

// Add remembers a publication if it has x_once.
func (r *RecentArrivals) Add(now int64, f *wire.Frame) {
	if f.Flags&wire.FlagOnceSequence == 0 || f.IsHeldCopy() {
		return
	}

	ring := r.bySource[f.Source()]
	if ring == nil {
		if r.bySource == nil {
			r.bySource = map[wire.Source]*arrivalRing{}
		}
		maps.DeleteFunc(r.bySource, func(_ wire.Source, old *arrivalRing) bool {
			return now-old.lastAt > recentArrivalTime.Milliseconds()
		})
		ring = new(arrivalRing)
		r.bySource[f.Source()] = ring
	}

	ring.lastAt = now
	a := recentArrival{f.Key(), now, hashTopic(f.Realm, f.URI)}
	if len(ring.arrivals) < maxRecentArrivals {
		ring.arrivals = append(ring.arrivals, a)
		return
	}
	ring.arrivals[ring.oldest] = a
	ring.oldest = (ring.oldest + 1) % maxRecentArrivals
}

// FromLostSources returns the keys of a topic's publications that have arrived after since, from
// sources that are now lost.
func (r *RecentArrivals) FromLostSources(
	now, since int64,
	realm, topic []byte,
	isLost func(wire.Source) bool,
) (keys []wire.PublicationKey) {
	since = max(since, now-recentArrivalTime.Milliseconds())
	for source, ring := range r.bySource {
		if ring.lastAt <= since || !isLost(source) {
			continue
		}

		topicHash := hashTopic(realm, topic)
		for _, a := range ring.arrivals {
			if a.topicHash == topicHash && a.at > since {
				keys = append(keys, a.key)
			}
		}
	}

	slices.SortFunc(keys, wire.PublicationKey.Compare)
	return keys
}
