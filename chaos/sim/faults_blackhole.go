package sim

import (
	"fmt"
	"slices"
	"time"
)

const (
	// packetHeaderBytes is what IP and TCP add to a segment.
	packetHeaderBytes = 40
	// maxCallTimeInBlackHole is how long a caller may wait for a call or a response that no link
	// delivers: the link suspects its peer, tries one connection, and then fails its calls.
	maxCallTimeInBlackHole = int64(10 * time.Second)
)

// blackHoleMTUs are the sizes above which a path may drop packets. Handshakes fit into all of them.
// No TCP segment is small enough for the first, and the others need the link's two segment limits.
var blackHoleMTUs = []int{320, 320, 600, 1280}

// blackHoleHooks adds paths that pass handshakes and heartbeats, but no large frames.
func blackHoleHooks(*World) featureHooks {
	return featureHooks{faults: []faultKind{{16, (*faultInjector).dropLargePackets}}}
}

func (f *faultInjector) dropLargePackets() string {
	w := f.world
	a, b := f.splitSitesRandomly()
	if w.withProbability(0.3) { // a third node may relay the link
		a = a[:1]
		b = b[:1]
	}
	isOneWay := w.withProbability(0.3)
	mtu := pickRandom(w.random, blackHoleMTUs)

	var paths [][2]*site
	for _, x := range a {
		for _, y := range b {
			if w.network.hasBlackHole(x, y) {
				return ""
			}
			paths = append(paths, [2]*site{x, y})
			if !isOneWay {
				paths = append(paths, [2]*site{y, x})
			}
		}
	}

	w.counters.BlackHoles++
	d := w.randomDuration(2*time.Second, 25*time.Second)
	f.applyNetworkFaultFor(d, func(on bool) {
		for _, p := range paths {
			w.network.setBlackHole(p[0], p[1], mtu, on)
		}
	})

	if t, ok := w.trafficDriver.(*workload); ok {
		t.useBlackHole(a[0])
		t.useBlackHole(b[0])
		from := w.now
		w.scheduleAfter(d, func() { t.ledger.checkCallsHaveEnded(from, w.sites) })
	}

	return fmt.Sprintf("packets above %d bytes are dropped from %s to %s, one way: %v",
		mtu, joinSiteNames(a), joinSiteNames(b), isOneWay)
}

// useBlackHole publishes events that exceed each of blackHoleMTUs, which few clients do by
// themselves, and makes calls that queue behind them.
func (w *workload) useBlackHole(at *site) {
	if w.clients.isStopped || at.isDuplicateNode || !w.acceptsClients(at.index) {
		return
	}

	s := w.clients.newSession(at.index)
	s.afterWelcome = func() {
		for _, topic := range []string{pickRandom(at.world.random, resumingClientTopics), patternWithHistory.uri} {
			s.publish(topic, 1500, publication{})
		}
		for _, uri := range callableURIs {
			s.call(uri, 0)
		}
	}
}

func (n *network) hasBlackHole(a, b *site) bool {
	return n.path(a, b).mtu != 0 || n.path(b, a).mtu != 0
}

// setBlackHole makes one direction of a path drop the TCP packets above mtu. If on is false, it
// ends that.
func (n *network) setBlackHole(from, to *site, mtu int, on bool) {
	n.world.faultJournal.recordPartition(from, to, on)
	if on {
		n.path(from, to).mtu = mtu
		return
	}

	n.path(from, to).mtu = 0
	n.resumeBlockedPipes(from, to)
}

// exceedsMTU reports whether the pipe's path drops the packets of a write, and thus holds up all
// later ones.
func (p *pipe) exceedsMTU(x *packet) bool {
	if p.client != nil {
		return false
	}

	segmentBytes := len(x.bytes)
	if p.maxSegmentBytes != 0 {
		segmentBytes = min(segmentBytes, p.maxSegmentBytes)
	}

	mtu := p.world.network.path(p.senderEnd.loop.process.site, p.receiverEnd.loop.process.site).mtu
	return mtu != 0 && segmentBytes+packetHeaderBytes > mtu
}

// checkCallsHaveEnded checks that no call has been stuck between nodes since the given time. It
// skips the calls that a callee is working on, and those that a stalled client or node may delay.
func (l *ledger) checkCallsHaveEnded(from int64, sites []*site) {
	now := l.clock()
	for _, s := range sites {
		if !s.isDuplicateNode && l.faultLevel(s.index, s.index, from, now) != faultLevelHealthy {
			return
		}
	}

	for _, c := range l.calls {
		inTransitSince := c.sentAt
		if c.invocation != nil {
			inTransitSince = c.invocation.respondedAt
		}
		if inTransitSince < from || c.session.state != sessionOpen || c.session.stalledWithin(c.sentAt, now) {
			continue
		}

		limit := maxCallTimeInBlackHole
		mayBeStalledCallee := func(s *session) bool {
			return len(s.registrations) > 0 && s.stalledWithin(c.sentAt, now)
		}
		if c.invocation == nil && slices.ContainsFunc(l.sessions, mayBeStalledCallee) {
			limit += maxStallNanos
		}
		if now-inTransitSince <= limit {
			continue
		}

		l.counters.BlackHoleCalls++
		if c.respondedAt == 0 {
			l.reportViolation("calls end on a link that carries nothing",
				"call %v of session %v has been in transit since %v",
				c.messageTag, c.session, timeSinceRunStart(inTransitSince))
		}
	}
}
