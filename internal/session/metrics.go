package session

import (
	"time"

	"kleeblatt/internal/route"
)

// In addition to its plain counters, a worker measures the durations of calls and logins, and
// counts by realm. These metrics have a fixed size and use the step's timestamp, so they need no
// allocation, lock or clock read per message.

// DurationBucketBounds are the upper bounds of the buckets of Durations. An operation that begins
// and ends in one loop iteration has the duration 0.
var DurationBucketBounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second,
}

// DurationHistogram is a histogram of durations.
type DurationHistogram struct {
	// Counts has one entry per bound, and a last one for durations above all bounds. It is not
	// cumulative.
	Counts [len(DurationBucketBounds) + 1]uint64
	Total  uint64 // the sum of all durations, in nanoseconds
}

func (d *DurationHistogram) Add(ns int64) {
	i := 0
	for i < len(DurationBucketBounds) && ns > int64(DurationBucketBounds[i]) {
		i++
	}
	d.Counts[i]++
	d.Total += uint64(ns)
}

// MaxRealmsWithOwnCounters is how many realms of a node have counters of their own. These are the
// realms with the lowest indexes. A realm therefore always uses the same counters, and clients that
// create realms cannot increase the number of counters.
const MaxRealmsWithOwnCounters = 100

// RealmStats are the counters of one realm.
type RealmStats struct {
	Events uint64 // events queued for subscribers
	Calls  uint64 // calls by sessions of this worker
}

// RealmStatsOf returns a realm's counters. All realms beyond MaxRealmsWithOwnCounters share the
// last entry.
func (c *Core) RealmStatsOf(r *route.Realm) *RealmStats {
	return &c.Stats.Realms[min(uint(r.Index), MaxRealmsWithOwnCounters)]
}
