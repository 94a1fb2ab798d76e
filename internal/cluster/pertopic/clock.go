package pertopic

import "strings"

// hybridClock orders the events of all nodes. It runs at the rate of the local monotonic clock, and
// is never behind the median wall clock or a peer's clock as last observed. Its unit is the
// microsecond.
type hybridClock struct {
	offsetMicros  int64
	lastTimestamp int64 // the latest timestamp that was issued
}

// timeAt returns the time for a reading of the monotonic clock in nanoseconds.
func (c *hybridClock) timeAt(now int64) int64 { return max(now/1e3+c.offsetMicros, c.lastTimestamp) }

// advanceTo advances the clock so that it is not behind other, a reading of another clock in
// microseconds.
func (c *hybridClock) advanceTo(now, other int64) {
	c.offsetMicros = max(c.offsetMicros, other-now/1e3)
}

// nextTimestamp returns a timestamp that is later than all that this clock has issued before.
func (c *hybridClock) nextTimestamp(now int64) int64 {
	c.lastTimestamp = max(c.timeAt(now), c.lastTimestamp+1)
	return c.lastTimestamp
}

// timestampAfterObserved is like nextTimestamp, but the result is also later than every timestamp
// of another clock that was passed to advanceTo.
func (c *hybridClock) timestampAfterObserved(now int64) int64 {
	c.lastTimestamp = c.timeAt(now) + 1
	return c.lastTimestamp
}

// clockHost is the part of Host that an orderingClock uses.
type clockHost interface {
	Now() int64
	WallMillis() int64
	StampLead() (millis int64, isProvisional bool)
}

// orderingClock is this node's hybridClock, which it advances by the wall clock and by the messages
// of its peers.
type orderingClock struct {
	hybridClock
	host  clockHost
	nodes *nodeSet
}

// nowMicros returns the time of the clock that orders events.
func (c *orderingClock) nowMicros() int64 {
	c.advanceAndAnnounce(c.host.WallMillis() * 1e3)
	return c.timeAt(c.host.Now())
}

// latestTimestamp returns an ordering timestamp that no stored change exceeds.
func (c *orderingClock) latestTimestamp() int64 { return c.timeAt(c.host.Now()) }

// leadMicros returns how many microseconds the clock that orders events is ahead of the wall clock.
func (c *orderingClock) leadMicros() int64 { return c.nowMicros() - c.host.WallMillis()*1e3 }

func (c *orderingClock) advanceAndAnnounce(micros int64) {
	before := c.offsetMicros
	c.advanceTo(c.host.Now(), micros)
	if c.offsetMicros-before >= minAnnouncedClockJumpMicros {
		for _, k := range c.nodes.peers {
			k.clockExchanged = false
		}
	}
}

// decodePeerMessage decodes a peer's message, and advances this node's clock to the peer's. It does
// nothing if ok is false.
func (c *orderingClock) decodePeerMessage(message []byte, ok bool) ([]topicSection, bool) {
	sections, ok := c.decodeWithoutCopy(message, ok)
	for _, s := range sections {
		for i := range s.records {
			s.records[i].Frame = strings.Clone(s.records[i].Frame)
		}
	}
	return sections, ok
}

// decodeWithoutCopy is like decodePeerMessage, but the frames of the records alias the message.
func (c *orderingClock) decodeWithoutCopy(message []byte, ok bool) ([]topicSection, bool) {
	if !ok {
		return nil, false
	}
	clock, sections, ok := parseMessage(message)
	if ok {
		c.advanceTo(c.host.Now(), clock)
	}
	return sections, ok
}
