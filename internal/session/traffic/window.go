package traffic

import "time"

// MeasurementPeriod is the length of one measurement period. Rates cover the current period and the
// two before it.
const MeasurementPeriod = 5 * time.Second

// recentPeriods holds the counts of the current period, at index 0, and of the two before it.
type recentPeriods[T comparable] [3]T

// startNewPeriod starts a new period, and reports whether any counts remain.
func (p *recentPeriods[T]) startNewPeriod() bool {
	var zero T
	p[2] = p[1]
	p[1] = p[0]
	p[0] = zero
	return p[1] != zero || p[2] != zero
}

// periodClock numbers the measurement periods and records when they began.
type periodClock struct {
	periodNumber     uint32
	periodStartTimes [4]int64 // the start times of the current period and the three before it, in nanoseconds
}

func (c *periodClock) startPeriodIfDue(now int64) bool {
	// A tick that comes a little early must not extend the period.
	if now-c.periodStartTimes[0] < int64(MeasurementPeriod-MeasurementPeriod/50) {
		return false
	}
	c.periodNumber++
	c.periodStartTimes = [4]int64{now, c.periodStartTimes[0], c.periodStartTimes[1], c.periodStartTimes[2]}
	return true
}

// measuredSeconds returns the time that the rates cover: the current period and the two before it.
func (c *periodClock) measuredSeconds(now int64) float64 {
	return secondsSince(c.periodStartTimes[2], now)
}

// secondsSince returns the seconds from start to now, but at least 1, so that a single message does
// not look like a high rate.
func secondsSince(start, now int64) float64 { return max(time.Duration(now-start).Seconds(), 1) }

// inexactFlag records whether sampling or an evicted table entry has made the counts of the last
// three periods inexact.
type inexactFlag struct{ untilPeriod uint32 }

func (f *inexactFlag) markInexact(c *periodClock) { f.untilPeriod = c.periodNumber + 3 }
func (f *inexactFlag) affectsRecentPeriods(c *periodClock) bool {
	return c.periodNumber < f.untilPeriod
}
