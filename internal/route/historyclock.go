package route

import (
	"sync/atomic"
	"time"
)

// MaxDateLeadMicros is how far a date may be ahead of a HistoryClock. A later one comes from a
// wrong clock, and would keep its event at the end of a history while newer ones are evicted.
const MaxDateLeadMicros = int64(time.Minute / time.Microsecond)

// HistoryClock dates the events of the histories without per_topic, in Unix microseconds. It is a
// hybrid logical clock: it follows the cluster's wall clock, and each date is later than those that
// the node has issued or received before. All workers of a node share it.
//
// The argument now is a reading of the monotonic clock in nanoseconds.
type HistoryClock struct {
	offsetMicros atomic.Int64 // the wall clock minus the monotonic clock
	latestDate   atomic.Int64
}

// HistoryClock returns the clock of a node.
func (r *Realms) HistoryClock() *HistoryClock { return &r.historyClock }

// SetWall tells the clock the wall-clock time in whole milliseconds. Each reading is up to a
// millisecond early, so the best one counts for as long as the others agree with it.
func (c *HistoryClock) SetWall(now, wallMillis int64) {
	offset := wallMillis*1e3 - now/1e3
	if best := c.offsetMicros.Load(); offset > best || offset <= best-1e3 {
		c.offsetMicros.Store(offset)
	}
}

// WallMicros returns the wall-clock time.
func (c *HistoryClock) WallMicros(now int64) int64 { return now/1e3 + c.offsetMicros.Load() }

// MaxDate returns the latest date that is plausible.
func (c *HistoryClock) MaxDate(now int64) int64 { return c.WallMicros(now) + MaxDateLeadMicros }

// NextDate returns the date of a new event, which is positive. Dates go back only after the wall
// clock has been set back so far that the earlier ones exceed MaxDate.
func (c *HistoryClock) NextDate(now int64) int64 {
	wall := max(c.WallMicros(now), 1)
	for {
		latest := c.latestDate.Load()
		date := wall
		if latest >= wall && latest <= wall+MaxDateLeadMicros {
			date = latest + 1
		}

		if c.latestDate.CompareAndSwap(latest, date) {
			return date
		}
	}
}

// Observe makes the following dates later than that of a received event, if that is plausible.
func (c *HistoryClock) Observe(now, date int64) {
	for date <= c.MaxDate(now) {
		latest := c.latestDate.Load()
		if date <= latest || c.latestDate.CompareAndSwap(latest, date) {
			return
		}
	}
}
