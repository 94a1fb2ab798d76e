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
	// canMove is set if the client subscribes to wamp.TopicDrain, so that a node that lacks disks sends it away. Otherwise it
	// subscribes to the topics with disks.
	canMove      bool
	lastUnableAt int64 // when the faults last allowed the node to withhold an acknowledgement
}

// usesDisks reports whether some of the publisher's topics have the option disks.
func (x *diskPublisher) usesDisks() bool { return x.topics[0].isSynced }

func (r *diskScenario) startPublishers() {
	w := r.world
	synced := slices.DeleteFunc(slices.Clone(r.topics), func(t *topicLog) bool { return !t.isSynced })
	r.diskPublishers = []*diskPublisher{
		{historyPublisher: r.addPublisher(w, synced, true), canMove: true},
		{historyPublisher: r.addPublisher(w, r.topics, true), canMove: true},
		{historyPublisher: r.addPublisher(w, synced, false), canMove: true},
		{historyPublisher: r.addPublisher(w, synced, false)},
		{historyPublisher: r.addPublisher(w, r.topics[len(synced):], w.withProbability(0.5)), canMove: true},
	}
	for _, x := range r.diskPublishers {
		x.maxUnacked = burstEvents / 2
		x.onSession = func(previous *jsonClient) {
			countIf(&r.counters.MovesAfterGoodbye, previous != nil && previous.closeReason == wamp.CloseDisksUnavailable)
			r.subscribe(x)
		}
		w.repeat(maxDiskPublishInterval, func() { r.runNextAction(x) })
	}
	r.checkWaitsRepeatedly()
}

func (r *diskScenario) subscribe(x *diskPublisher) {
	if x.canMove {
		x.client.onEvent = func([]any) { x.reconnect() }
		x.client.request(func([]any) {}, wamp.Subscribe, `{},%q`, wamp.TopicDrain)
		return
	}
	x.client.onEvent = func(event []any) { r.observeEffect(r.eventOf(event[4]), "delivered") }
	x.client.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},%q`, syncedTopicPrefix)
}

func (r *diskScenario) runNextAction(x *diskPublisher) {
	w := r.world
	if !x.isConnected() {
		x.reconnect()
	}
	if !r.isLoaded {
		return
	}
	x.publish(pickRandom(w.random, x.topics))
	if w.withProbability(0.03) { // move while publications are in flight
		w.scheduleAfter(w.randomDuration(0, healthyCommitLatency), x.reconnect)
	}
}

// publishBurst sends many publications within a few commits, and returns while most are still in flight.
func (r *diskScenario) publishBurst() {
	w := r.world
	pause := pickRandom(w.random, []time.Duration{0, time.Millisecond, 5 * time.Millisecond})
	for i := range burstEvents {
		x := pickRandom(w.random, r.publishers)
		x.publish(pickRandom(w.random, x.topics))
		if i%30 == 0 {
			w.advanceRandomTime(0, pause)
		}
	}
	w.advanceRandomTime(0, pickRandom(w.random, []time.Duration{5 * time.Millisecond, 2 * healthyCommitLatency}))
}

func (r *diskScenario) siteForClient(previous *site) *site {
	return r.randomSiteWhere(func(h *diskHost) bool { return h.site != previous && h.acceptsClients() })
}

func (r *diskScenario) onAttempt(a *historyAttempt) {
	switch e := a.event; {
	case e.attemptCount > 1:
		r.counters.Resends++
	case !e.topic.isSynced || !r.world.withProbability(0.02):
	case e.topic.limits.Bytes == maxDiskEventBytes:
		e.requiredError, e.paddingBytes = wamp.ErrPayloadSizeExceeded, maxDiskEventBytes
	case !e.stream.usesOnce:
		e.requiredError = wamp.ErrInvalidArgument
	}
}

func (r *diskScenario) onReadStart(x *historyRead) {
	x.mayBeIncomplete = r.isLoaded && r.outageCount > 0
}

func (r *diskScenario) readRandomTopic() {
	if s := r.siteForClient(nil); s != nil && r.isLoaded {
		r.readOnce(s, pickRandom(r.world.random, r.topics))
	}
}

// readIsComplete reports whether a read on h has a result without the notice unreachable.
func (r *diskScenario) readIsComplete(h *diskHost) bool {
	shortTopic := r.topics[slices.IndexFunc(r.topics, func(t *topicLog) bool { return t.limits.Bytes == maxDiskEventBytes })]
	x := r.readOnce(h.site, shortTopic)
	return r.world.awaitReads(x) && x.notice != noticeUnreachable
}

// readAllTopics reads each topic on some node. All nodes must be connected.
func (r *diskScenario) readAllTopics() {
	var reads []*historyRead
	for _, t := range r.topics {
		reads = append(reads, r.readOnce(r.siteForClient(nil), t))
	}
	for _, x := range reads {
		r.require(callTimeout, "a read has no result", func() bool { return x.receivedAt != 0 })
		if x.notice == noticeUnreachable {
			r.world.reportViolation("%v has the notice unreachable, although all faults were repaired", x)
		}
		for _, e := range x.returned { // an ordinary event that has survived several outages has to survive the next one
			e.isGuaranteed = e.isGuaranteed || e.ackedAt != 0 && r.zoneCountOf(e.historyEvent) >= 2
		}
	}
}
