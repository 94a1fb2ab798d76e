package sim

import (
	"fmt"
	"slices"
	"strings"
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

// diskPublisher is a client that publishes with acknowledgement. With x_once, it resends the unacknowledged publications in
// each new session. Otherwise it abandons them.
type diskPublisher struct {
	scenario   *diskScenario
	topics     []*diskTopic
	usesDisks  bool // some of the topics have the option disks
	canMove    bool // the client subscribes to wamp.TopicDrain, so a node that lacks disks sends it away
	subscribes bool // the client receives the events of the topics with disks
	stream     *eventStream

	host           *diskHost
	client         *jsonClient
	receipt        string
	hasSentReceipt bool // in the current session
	unackedEvents  []*diskEvent
	lastUnableAt   int64 // when the faults last allowed the node to withhold an acknowledgement
}

func (r *diskScenario) startPublishers() {
	synced := slices.DeleteFunc(slices.Clone(r.topics), func(t *diskTopic) bool { return !t.isSynced })
	ordinary := r.topics[len(synced):]
	r.publishers = []*diskPublisher{
		{topics: synced, stream: &eventStream{usesOnce: true}, canMove: true},
		{topics: r.topics, stream: &eventStream{usesOnce: true}, canMove: true},
		{topics: synced, stream: &eventStream{}, canMove: true},
		{topics: synced, stream: &eventStream{}, subscribes: true},
		{topics: ordinary, stream: &eventStream{usesOnce: r.world.withProbability(0.5)}, canMove: true},
	}
	for i, x := range r.publishers {
		x.scenario = r
		x.stream.name = fmt.Sprint("publisher", i)
		x.usesDisks = x.topics[0].isSynced
		x.actRepeatedly()
	}
	r.checkWaitsRepeatedly()
}

func (x *diskPublisher) isConnected() bool { return x.client != nil && !x.client.conn.isClosed }

func (x *diskPublisher) actRepeatedly() {
	r, w := x.scenario, x.scenario.world
	w.scheduleAfter(w.randomDuration(0, maxDiskPublishInterval), x.actRepeatedly)
	if !x.isConnected() {
		x.reconnect()
	}
	if !r.isLoaded {
		return
	}
	x.publish()
	if w.withProbability(0.03) { // move while publications are in flight
		w.scheduleAfter(w.randomDuration(0, healthyCommitLatency), x.reconnect)
	}
}

// reconnect starts a session, on another node if there is one.
func (x *diskPublisher) reconnect() {
	r, previous := x.scenario, x.host
	if x.client != nil {
		countIf(&r.counters.MovesAfterGoodbye, x.client.closeReason == wamp.CloseDisksUnavailable)
		x.client.conn.close()
		x.client = nil
	}
	if !x.stream.usesOnce {
		x.unackedEvents = nil
		x.stream = &eventStream{name: x.stream.name}
	}
	x.host = r.randomHostWhere(func(h *diskHost) bool { return h != previous && h.acceptsClients() })
	if x.host == nil {
		return
	}
	x.client = r.world.connectJSON(x.host.site, durableRealm)
	x.client.onEvent = func(event []any) {
		if x.canMove { // its only subscription is wamp.TopicDrain
			x.reconnect()
		} else {
			r.observeEffect(r.eventOf(event[4]), "delivered")
		}
	}
	if x.canMove {
		x.client.request(func([]any) {}, wamp.Subscribe, `{},%q`, wamp.TopicDrain)
	}
	if x.subscribes {
		x.client.request(func([]any) {}, wamp.Subscribe, `{"match":"prefix"},%q`, syncedTopicPrefix)
	}
	x.hasSentReceipt = false
	for _, e := range x.unackedEvents {
		r.counters.Resends++
		x.send(e)
	}
}

// publishBurst sends many publications within a few commits, and returns while most are still in flight.
func (r *diskScenario) publishBurst() {
	w := r.world
	pause := pickRandom(w.random, []time.Duration{0, time.Millisecond, 5 * time.Millisecond})
	for i := range burstEvents {
		pickRandom(w.random, r.publishers).publish()
		if i%30 == 0 {
			w.advanceRandomTime(0, pause)
		}
	}
	w.advanceRandomTime(0, pickRandom(w.random, []time.Duration{5 * time.Millisecond, 2 * healthyCommitLatency}))
}

func (r *diskScenario) unackedCount() (n int) {
	for _, x := range r.publishers {
		n += len(x.unackedEvents)
	}
	return n
}

func (r *diskScenario) publishersAreIdle() bool { return r.unackedCount() == 0 }

func (x *diskPublisher) publish() {
	r, w := x.scenario, x.scenario.world
	if !x.isConnected() || len(x.unackedEvents) >= burstEvents/2 {
		return
	}
	x.stream.lastNumber++
	t := pickRandom(w.random, x.topics)
	e := &diskEvent{index: len(r.events), topic: t, stream: x.stream, number: x.stream.lastNumber, firstSentAt: w.now}
	switch {
	case !t.isSynced || !w.withProbability(0.02):
	case t.limits.Bytes == maxDiskEventBytes:
		e.requiredError = wamp.ErrPayloadSizeExceeded
	case !x.stream.usesOnce:
		e.requiredError = wamp.ErrInvalidArgument
	}
	r.events = append(r.events, e)
	t.events = append(t.events, e)
	x.unackedEvents = append(x.unackedEvents, e)
	x.send(e)
}

func (x *diskPublisher) send(e *diskEvent) {
	r, w, h := x.scenario, x.scenario.world, x.host
	e.attemptCount++
	e.lastSentAt = w.now
	options := x.stream.publishOptions(e.number, x.receipt, !x.hasSentReceipt) + `,"exclude_me":false`
	padding := ""
	x.hasSentReceipt = true
	switch e.requiredError {
	case wamp.ErrPayloadSizeExceeded:
		padding = strings.Repeat("x", maxDiskEventBytes)
	case wamp.ErrInvalidArgument:
		options += `,"exclude":[1]`
	}
	w.logf("%v goes to %s", e, h.name)
	x.client.request(func(reply []any) {
		i := slices.Index(x.unackedEvents, e)
		x.unackedEvents = slices.Delete(x.unackedEvents, i, i+1)
		if reply[0] == float64(wamp.Error) {
			r.checkRefusal(e, h, reply[4])
			return
		}
		w.logf("%s acknowledges %v", h.name, e)
		if receipt, ok := publishedDetails(reply)[wamp.DetailReceipt].(string); ok {
			x.receipt = receipt
		}
		r.checkAcknowledgement(e, x, reply[2].(float64))
	}, wamp.Publish, `{%s},%q,["%s%d;%s"]`, options, e.topic.name, eventIndexPrefix, e.index, padding)
}

// read reads a topic in a new session, checks the result, and passes it to done. It never calls done if the session ends.
func (r *diskScenario) read(h *diskHost, t *diskTopic, done func(*diskRead)) *jsonClient {
	w, c := r.world, r.world.connectJSON(h.site, durableRealm)
	c.onEvent = func([]any) {}
	c.request(func(subscribed []any) {
		x := &diskRead{host: h, topic: t, sentAt: w.now, isDuringFaults: r.isLoaded && r.outageCount > 0}
		c.request(func(reply []any) {
			c.conn.close()
			r.parseRead(x, reply)
			r.checkRead(x)
			done(x)
		}, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, subscribed[2])
	}, wamp.Subscribe, `{},%q`, t.name)
	return c
}

func (r *diskScenario) parseRead(x *diskRead, reply []any) {
	if !callSucceeded(reply) {
		x.notice = noticeUnreachable
		return
	}
	if details := reply[2].(map[string]any); details["reason"] == string(noticeEvicted) {
		x.notice = noticeEvicted
	} else if details["complete"] == false {
		x.notice = noticeUnreachable
	}
	if len(reply) > 3 {
		for _, item := range reply[3].([]any) {
			fields := item.(map[string]any)
			e := r.eventOf(fields["args"])
			r.checkPublicationID(e, fields["publication"].(float64))
			x.events = append(x.events, e)
		}
	}
}

func (r *diskScenario) eventOf(args any) *diskEvent { return r.eventIn(args.([]any)[0].(string)) }

func (r *diskScenario) readRepeatedly() {
	w := r.world
	w.scheduleAfter(w.randomDuration(0, 2*time.Second), r.readRepeatedly)
	if h := r.randomHostWhere((*diskHost).acceptsClients); h != nil && r.isLoaded {
		r.read(h, pickRandom(w.random, r.topics), func(*diskRead) {})
	}
}

// readIsComplete reports whether a read on h has a result without the notice unreachable.
func (r *diskScenario) readIsComplete(h *diskHost) (isComplete bool) {
	shortTopic := r.topics[slices.IndexFunc(r.topics, func(t *diskTopic) bool { return t.limits.Bytes == maxDiskEventBytes })]
	c := r.read(h, shortTopic, func(x *diskRead) { isComplete = x.notice != noticeUnreachable })
	r.world.waitFor(callTimeout, func() bool { return c.conn.isClosed })
	return isComplete
}

// readAllTopics reads each topic on some node. All nodes must be connected.
func (r *diskScenario) readAllTopics() {
	pending := len(r.topics)
	for _, t := range r.topics {
		r.read(r.randomHostWhere((*diskHost).acceptsClients), t, func(x *diskRead) {
			pending--
			if x.notice == noticeUnreachable {
				r.world.reportViolation("%v has the notice unreachable, although all faults were repaired", x)
			}
			for _, e := range x.events { // an ordinary event that has survived several outages has to survive the next one
				e.isGuaranteed = e.isGuaranteed || e.ackedAt != 0 && r.zoneCountOf(e) >= 2
			}
		})
	}
	r.require(callTimeout, "reads have no result", func() bool { return pending == 0 })
}
