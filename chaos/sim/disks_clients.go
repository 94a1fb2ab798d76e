package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

const (
	syncedTopicPrefix = "synced."
	// burstEvents is the number of publications that the publishers send together before a fault.
	burstEvents = 300
	// maxDiskPublishInterval is the longest pause between two actions of a publisher.
	maxDiskPublishInterval = 800 * time.Millisecond
)

// diskPublisher is a publisher in a run with --disks.
type diskPublisher struct {
	*historyPublisher
	// canMove is set if the client subscribes to wamp.TopicDrain, so that a node that lacks disks
	// sends it away. Otherwise it subscribes to the topics with disks.
	canMove      bool
	lastUnableAt int64 // when the faults last allowed the node to withhold an acknowledgement
}

// usesDisks reports whether some of the publisher's topics have the option disks.
func (p *diskPublisher) usesDisks() bool { return p.topics[0].isSynced }

func (d *diskScenario) startPublishers() {
	w := d.world
	synced := slices.DeleteFunc(slices.Clone(d.topics), func(t *topicLog) bool { return !t.isSynced })
	d.diskPublishers = []*diskPublisher{
		{historyPublisher: d.addPublisher(w, synced, true), canMove: true},
		{historyPublisher: d.addPublisher(w, d.topics, true), canMove: true},
		{historyPublisher: d.addPublisher(w, synced, false), canMove: true},
		{historyPublisher: d.addPublisher(w, synced, false)},
		{historyPublisher: d.addPublisher(w, d.topics[len(synced):], w.withProbability(0.5)), canMove: true},
	}

	for _, x := range d.diskPublishers {
		x.maxUnacked = burstEvents / 2
		x.onSession = func(previous *jsonClient) {
			countIf(&d.counters.MovesAfterGoodbye,
				previous != nil && previous.closeReason == wamp.CloseDisksUnavailable)
			d.subscribe(x)
		}
		w.repeat(maxDiskPublishInterval, func() { d.runNextAction(x) })
	}

	d.checkWaitsRepeatedly()
}

func (d *diskScenario) subscribe(x *diskPublisher) {
	if x.canMove {
		x.client.onEvent = func([]any) { x.reconnect() }
		x.client.request(func([]any) {}, wamp.Subscribe, `{},%q`, wamp.TopicDrain)
		return
	}

	x.client.onEvent = func(event []any) { d.observeEffect(d.eventOf(event[4]), "delivered") }
	x.client.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},%q`, syncedTopicPrefix)
}

func (d *diskScenario) runNextAction(x *diskPublisher) {
	w := d.world
	if !x.isConnected() {
		x.reconnect()
	}
	if !d.isLoaded {
		return
	}

	x.publish(pickRandom(w.random, x.topics))
	if w.withProbability(0.03) { // move while publications are in flight
		w.scheduleAfter(w.randomDuration(0, healthyCommitLatency), x.reconnect)
	}
}

// publishBurst sends many publications within a few commits, and returns while most are still in
// flight.
func (d *diskScenario) publishBurst() {
	w := d.world
	pause := pickRandom(w.random, []time.Duration{0, time.Millisecond, 5 * time.Millisecond})
	for i := range burstEvents {
		x := pickRandom(w.random, d.publishers)
		x.publish(pickRandom(w.random, x.topics))
		if i%30 == 0 {
			w.advanceRandomTime(0, pause)
		}
	}

	w.advanceRandomTime(0, pickRandom(w.random, []time.Duration{5 * time.Millisecond, 2 * healthyCommitLatency}))
}

func (d *diskScenario) siteForClient(previous *site) *site {
	return d.randomSiteWhere(func(h *diskHost) bool { return h.site != previous && h.acceptsClients() })
}

func (d *diskScenario) onAttempt(a *historyAttempt) {
	switch e := a.event; {
	case e.attemptCount > 1:
		d.counters.Resends++
	case !e.topic.isSynced || !d.world.withProbability(0.02):
	case e.topic.limits.Bytes == maxDiskEventBytes:
		e.requiredError = wamp.ErrPayloadSizeExceeded
		e.paddingBytes = maxDiskEventBytes
	case !e.sequence.usesOnce:
		e.requiredError = wamp.ErrInvalidArgument
	}
}

func (d *diskScenario) onReadStart(x *historyRead) {
	x.mayBeIncomplete = d.isLoaded && d.outageCount > 0
}

func (d *diskScenario) readRandomTopic() {
	s := d.siteForClient(nil)
	if s != nil && d.isLoaded {
		d.readOnce(s, pickRandom(d.world.random, d.topics))
	}
}

// readIsComplete reports whether a read on h has a result without the notice unreachable.
func (d *diskScenario) readIsComplete(h *diskHost) bool {
	shortTopic := d.topics[slices.IndexFunc(d.topics, func(t *topicLog) bool {
		return t.limits.Bytes == maxDiskEventBytes
	})]
	x := d.readOnce(h.site, shortTopic)
	return d.world.awaitReads(x) && x.notice != noticeUnreachable
}

// readAllTopics reads each topic on some node. All nodes must be connected.
func (d *diskScenario) readAllTopics() {
	var reads []*historyRead
	for _, t := range d.topics {
		reads = append(reads, d.readOnce(d.siteForClient(nil), t))
	}

	for _, x := range reads {
		d.require(callTimeout, "a read has no result", func() bool { return x.receivedAt != 0 })
		if x.notice == noticeUnreachable {
			d.world.reportViolation("%v has the notice unreachable, although all faults were repaired", x)
		}

		// An ordinary event that has survived several outages has to survive the next one.
		for _, e := range x.returned {
			e.isGuaranteed = e.isGuaranteed || (e.ackedAt != 0 && d.zoneCountOf(e.historyEvent) >= 2)
		}
	}
}
