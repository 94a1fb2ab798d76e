package cluster

import (
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
	"kleeblatt/transport/link"
)

// Retained events expire by the median of the members' wall clocks, so that one wrong clock neither
// deletes events nor stamps them with a wrong time. With an even number of clocks the earlier
// median applies, because a late expiry does less harm. Clocks before tables.MinValidWallMillis do
// not count. clock_majority.go has the exception for stamps.
//
// Times in this file are in milliseconds, and an offset is a wall clock minus the loop's monotonic
// clock.

const (
	// minClockJumpMillis is the smallest change of an offset that counts as a jump.
	minClockJumpMillis = int64(time.Minute / time.Millisecond)
	// jumpConfirmMillis is how long a forward jump of the local clock has to last before events
	// expire by it.
	jumpConfirmMillis = int64(10 * time.Minute / time.Millisecond)
	// maxExpiryWaitMillis caps the expiry timer, so that its conversion to nanoseconds cannot
	// overflow.
	maxExpiryWaitMillis = int64(time.Hour / time.Millisecond)
)

// clockOffsetRange is the range that contains the offset between a peer's wall clock and this
// loop's monotonic clock. It is zero if the peer's clock is unknown or not set.
type clockOffsetRange struct{ minOffset, maxOffset int64 }

// expiryClock computes the wall-clock time by which retained events expire: the median of all
// nodes' clocks.
type expiryClock struct {
	localOffset  int64 // the local wall clock minus the monotonic clock, ignoring a recent forward jump
	wallClockSet bool  // whether localOffset comes from a wall clock that has been set
	jumpedAt     int64 // when a forward jump of the wall clock was noticed; 0 if there is none
	isOutvoted   bool  // the wall clock was far from the median at the last check

	// The median of all nodes' clock offsets equals localOffset clamped to this range. The zero
	// range means no clamping.
	localOffsetBounds clockOffsetRange
	peerMedianRange   clockOffsetRange // the range of the peers' median, for a local clock that has not been set

	vote clockVote
}

func toMillis(now int64) int64 { return now / int64(time.Millisecond) }

// observeWallClock records the local wall clock. It ignores a forward jump of the clock until the
// jump has lasted for jumpConfirmMillis, unless the clock only catches up with the median.
func (c *expiryClock) observeWallClock(now, wall int64) {
	now = toMillis(now)
	if c.wallClockSet && wall-now-max(c.localOffset, c.clusterOffset()) > minClockJumpMillis {
		if c.jumpedAt == 0 {
			c.jumpedAt = max(now, 1)
		}
		if now-c.jumpedAt < jumpConfirmMillis {
			return
		}
	}

	c.localOffset = wall - now
	c.wallClockSet = wall >= tables.MinValidWallMillis
	c.jumpedAt = 0
}

// setPeerOffsets computes localOffsetBounds and peerMedianRange from the lower and upper bounds of
// the peers' clock offsets. It sorts both slices.
func (c *expiryClock) setPeerOffsets(lows, highs []int64) {
	n := len(lows)
	c.localOffsetBounds = clockOffsetRange{}
	c.peerMedianRange = clockOffsetRange{}
	if n == 0 {
		return
	}

	slices.Sort(lows)
	slices.Sort(highs)
	c.peerMedianRange = clockOffsetRange{lows[(n-1)/2], highs[(n-1)/2]}
	c.localOffsetBounds = clockOffsetRange{math.MinInt64, highs[n/2]}
	if n > 1 {
		c.localOffsetBounds.minOffset = lows[n/2-1]
	}
}

func (c *expiryClock) clusterOffset() int64 {
	r := c.localOffsetBounds
	if !c.wallClockSet {
		r = c.peerMedianRange
	}
	if r == (clockOffsetRange{}) {
		return c.localOffset
	}
	return min(max(c.localOffset, r.minOffset), r.maxOffset)
}

func (c *expiryClock) isFarFromMedian(offset int64) bool {
	difference := offset - c.clusterOffset()
	return max(difference, -difference) > minClockJumpMillis
}

// tick observes the wall clock, and passes the time for new events to the workers. When a wrong
// clock has been corrected, the peers measure it again at once. Otherwise its old reading and the
// next wrong clock could form a majority.
func (cc *clusterClock) tick(now, wall int64) {
	cc.observeWallClock(now, wall)
	lead, _ := cc.stampLead()
	cc.realms.HistoryClock().SetWall(now, toMillis(now)+cc.clusterOffset()+lead)

	wasOutvoted := cc.isOutvoted
	cc.isOutvoted = cc.isFarFromMedian(wall - toMillis(now))
	if wasOutvoted && !cc.isOutvoted {
		cc.gatherSettings(func(map[string]map[string]uint64) {})
	}
}

// dropWrongClocksOfDepartedPeers removes the outvoted clocks of the nodes that have left or were
// forgotten from the median. The earlier of two clocks stays, because the remaining node cannot
// determine whether its own clock is ahead. The later one stays too if the node withholds
// acknowledgements until a peer is back.
func (cc *clusterClock) dropWrongClocksOfDepartedPeers() {
	if needsPeerToAcknowledge(cc.realms.Policy()) && !cc.clocksAgree() {
		return
	}

	for p := range cc.peers.all {
		absence, _ := cc.roll.AbsenceOf(p.name)
		hasDeparted := p.hiddenState.isUnrouted && !absence.IsCutOff
		if hasDeparted && p.clockOffset != (clockOffsetRange{}) && cc.isFarFromMedian(p.clockOffset.minOffset) {
			p.clockOffset = clockOffsetRange{}
			cc.applyPeerClocks()
		}
	}
}

func (cc *clusterClock) applyPeerClocks() {
	var lows, highs []int64
	for p := range cc.peers.all {
		if p.clockOffset != (clockOffsetRange{}) {
			lows = append(lows, p.clockOffset.minOffset)
			highs = append(highs, p.clockOffset.maxOffset)
		}
	}
	cc.setPeerOffsets(lows, highs)
	cc.reviewClocks()
}

// requestClockAndSettings requests the peer's clock and settings, updates the peer's clock offset,
// and passes the response to the callback, which may be nil. The offset stays valid while the peer
// is unreachable.
func (p *Peer) requestClockAndSettings(then func(response []byte)) {
	c := p.cluster
	sentAtMillis := toMillis(c.Now())
	p.link.Call(wire.RequestSettingsChecksums, nil, peer.RequestTimeout, func(response []byte, err error) {
		wall, _, parseErr := msgp.ReadInt64Bytes(response)
		if err != nil || parseErr != nil {
			return
		}

		p.clockReportedBy = p.incarnation()
		p.clockOffset = clockOffsetRange{}
		if wall >= tables.MinValidWallMillis && wall < 1<<47 {
			p.clockOffset = clockOffsetRange{wall - toMillis(c.Now()) - 1, wall - sentAtMillis + 1}
		}
		c.clock.applyPeerClocks()
		if then != nil {
			then(response)
		}
	})
}

func (cc *clusterClock) hasClocksOfLinkedPeers() bool {
	for p := range cc.peers.all {
		if p.link.State() == link.Up && p.clockReportedBy != p.incarnation() {
			return false
		}
	}
	return true
}

// updateExpiryClock returns the wall-clock time by which retained events expire, and passes it to
// tables.Retention. It does not pass the time on until the node serves clients, because the peers'
// clocks may be unknown before that.
func (cc *clusterClock) updateExpiryClock() int64 {
	now := cc.Now()
	cc.observeWallClock(now, cc.config.WallMillis())
	wall := toMillis(now) + cc.clusterOffset()
	if cc.readiness.isServing {
		cc.retention.SetWall(wall)
	}
	return wall
}

// startExpiry drops all expired retained events, before the first client can receive one.
func (re *retainedEvents) startExpiry() {
	re.clock.updateExpiryClock()
	re.appliedOffset = re.clock.clusterOffset()
	re.clock.reviewClocks()
	for re.expire() {
	}
}

func (re *retainedEvents) expire() (more bool) {
	re.retention.SetTime(re.Now())
	re.pendingEdits.effects, more = re.retention.Expire(re.pendingEdits.effects)
	re.replication.execTableEffects()
	return more
}

func (re *retainedEvents) tickExpiry(now int64) {
	if !re.readiness.isServing {
		return
	}

	before := re.appliedOffset
	offset := re.clock.clusterOffset()
	re.appliedOffset = offset
	wall := toMillis(now) + offset
	re.retention.SetWall(wall)

	if before-offset > minClockJumpMillis {
		re.recoverDropped()
	}
	if at := re.retention.ExpiresAt(); at != 0 && at <= wall {
		re.expire()
	}
}

// recoverDropped recovers the peers' events that this node dropped or refused while its clock was
// ahead.
func (re *retainedEvents) recoverDropped() {
	for p := range re.peers.all {
		if !p.isRoutable() {
			continue
		}
		for _, e := range re.replication.Gossip().Elements(p.name) {
			if wire.IsRetained(e.Element) {
				re.replication.applyElement(p, e.Element, true)
			}
		}
	}
	re.replication.execTableEffects()
}

// expiryWakeAt returns when tickExpiry is due, or 0.
func (re *retainedEvents) expiryWakeAt(now int64) int64 {
	at := re.retention.ExpiresAt()
	if at == 0 || !re.readiness.isServing {
		return 0
	}
	return now + int64(millisToDuration(min(max(at-toMillis(now)-re.clock.clusterOffset(), 1), maxExpiryWaitMillis)))
}
