package mesh

import (
	"time"

	"kleeblatt/transport/link"
)

const (
	// lateReviewInterval is the least time between two reviews. They wake the loop only while a
	// peer is late.
	lateReviewInterval = int64(200 * time.Millisecond)

	// A late peer's allowance is at most maxAllowanceBytes. All allowances together take at most
	// Config.WindowBytes / allowanceBudgetDivisor, so that they displace no events.
	maxAllowanceBytes      = 8 << 20
	allowanceBudgetDivisor = 8

	// minBusyLinkBytes is the backlog from which a link's rate shows its capacity.
	minBusyLinkBytes = 128 << 10
	// capacityPeriod is the longest time over which that rate is averaged.
	capacityPeriod = int64(8 * time.Second)
)

// Lateness is the verdict about a peer. The zero value means that the peer is not late.
type Lateness struct {
	IsLate         bool
	AllowanceBytes int64 // how much the senders of small messages may add to the link while it is full
	AckedBytes     int64 // what the peer has acknowledged since the previous report
	BytesPerSecond int64 // the link's rate while it had a backlog, or 0
}

// IsLate reports whether the peer keeps responding late, while at least as many other peers do not.
func (p *Peer) IsLate() bool { return p.lateness.IsLate }

// reviewLatePeers decides which peers are late. If most are delayed, the cause is this node or the
// load of the whole cluster, so none counts as late.
func (m *Mesh) reviewLatePeers(now int64) {
	m.lateReviewAt = now + lateReviewInterval

	var late, doubtful, punctual int64
	for p := range m.peers {
		switch punctuality := p.punctuality(now); {
		case punctuality == link.Late:
			late++
		case punctuality == link.DelayedRepeatedly:
			doubtful++
		case p.State() == link.Up:
			punctual++
		}
	}

	for p := range m.peers {
		// Doubtful peers prevent a verdict, because one of several busy peers is always the first
		// to be late. A verdict that stands also survives the restart of another peer.
		isException := late+doubtful <= punctual
		if p.IsLate() {
			isException = late <= max(punctual+doubtful, 1)
		}

		punctuality := p.punctuality(now)
		if punctuality == link.OnTime {
			p.capacity = capacityMeter{}
			p.setLateness(Lateness{})
			continue
		}

		acked := p.capacity.sample(now, p.Stats())
		if punctuality != link.Late || !isException {
			p.setLateness(Lateness{})
			continue
		}
		p.setLateness(Lateness{
			IsLate:         true,
			AllowanceBytes: min(maxAllowanceBytes, m.config.WindowBytes/allowanceBudgetDivisor/late),
			AckedBytes:     acked,
			BytesPerSecond: p.capacity.bytesPerSecond(),
		})
	}
}

func (p *Peer) punctuality(now int64) link.Punctuality {
	if p.State() >= link.Down { // no client waits for such a peer
		return link.OnTime
	}
	return p.link.Punctuality(now)
}

func (p *Peer) setLateness(l Lateness) {
	if !l.IsLate && !p.IsLate() {
		return
	}

	p.lateness = l
	p.handler.Lateness(l)
}

// capacityMeter measures the rate of a link during the times in which it has a backlog.
type capacityMeter struct {
	sampledAt, ackedTotal int64
	wasBusy               bool
	busyNanos, busyBytes  int64
}

// sample returns the bytes that the peer has acknowledged since the previous sample.
func (c *capacityMeter) sample(now int64, s link.Stats) (acked int64) {
	total := max(int64(s.BytesOut)-int64(s.InflightBytes), c.ackedTotal)
	if c.sampledAt != 0 {
		acked = total - c.ackedTotal
	}

	if c.wasBusy {
		c.busyNanos += now - c.sampledAt
		c.busyBytes += acked
	}
	if c.busyNanos > capacityPeriod {
		c.busyNanos /= 2
		c.busyBytes /= 2
	}

	c.sampledAt = now
	c.ackedTotal = total
	c.wasBusy = s.WindowBytes >= minBusyLinkBytes
	return acked
}

func (c *capacityMeter) bytesPerSecond() int64 {
	return c.busyBytes * 1000 / max(c.busyNanos/int64(time.Millisecond), 1)
}
