package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

const (
	// maxUnackedPublications is the usual number of publications that one publisher may have in flight. It is far above per_topic.
	maxUnackedPublications = 48
	// publishRetryDelay is how long a publisher waits for PUBLISHED before it reconnects to a random node and retries.
	publishRetryDelay = 5 * time.Second
)

// historyPublisher is a client that publishes with acknowledgement. If it uses x_once, it follows the client specification:
// each new session starts with the latest receipt and the unacknowledged publications. Otherwise it abandons them.
type historyPublisher struct {
	world          *World
	load           *historyLoad
	index          int
	topics         []*topicLog
	maxUnacked     int
	retriesUnacked bool
	onSession      func(previous *jsonClient) // is called before a session's first publication; may be nil

	stream         *eventStream
	receipt        onceReceipt
	site           *site // nil if no node has accepted clients at the last attempt
	client         *jsonClient
	hasSentReceipt bool // in the current session
	unackedEvents  []*historyEvent
	waitingSince   int64
}

// onceReceipt is the receipt of an acknowledged publication.
type onceReceipt struct {
	token        string
	orderedAfter int64 // historyEvent.orderedAfter of that publication
}

// historyAttempt is one PUBLISH of an event.
type historyAttempt struct {
	publisher *historyPublisher
	event     *historyEvent
	receipt   onceReceipt
	// predecessors are the stream's earlier events that the receipt does not cover. The history orders them before the
	// event, even if that moves them back.
	predecessors []*historyEvent
	isLateCopy   bool // the event has been acknowledged already

	site   *site
	sentAt int64
}

// addPublisher adds a publisher that has not connected yet.
func (l *historyLoad) addPublisher(w *World, topics []*topicLog, usesOnce bool) *historyPublisher {
	x := &historyPublisher{world: w, load: l, index: len(l.publishers), topics: topics, maxUnacked: maxUnackedPublications, retriesUnacked: usesOnce}
	x.stream = &eventStream{name: fmt.Sprint("writer", x.index), usesOnce: usesOnce}
	l.publishers = append(l.publishers, x)
	return x
}

func (x *historyPublisher) isConnected() bool { return x.client != nil && !x.client.conn.isClosed }

func (x *historyPublisher) isStuck() bool {
	return len(x.unackedEvents) > 0 && x.world.now-x.waitingSince > int64(publishRetryDelay)
}

// randomTopic prefers the first topics by far. The last ones stay quiet, so that only a repair copies their events, and no
// new events displace a lost one.
func (x *historyPublisher) randomTopic() *topicLog {
	random := x.world.random
	return x.topics[random.IntN(1+random.IntN(1+random.IntN(len(x.topics))))]
}

// reconnectIfDue starts a new session if the current one has ended or is stuck, and at times without a reason.
func (x *historyPublisher) reconnectIfDue() {
	if !x.isConnected() || x.isStuck() || x.world.withProbability(0.05) {
		x.reconnect()
	}
}

func (x *historyPublisher) reconnect() {
	previous := x.client
	if previous != nil {
		previous.conn.close()
	}
	if !x.retriesUnacked {
		x.unackedEvents = nil
	}
	if !x.stream.usesOnce {
		x.stream = &eventStream{name: x.stream.name}
	}
	x.site = x.load.observer.siteForClient(x.site)
	if x.site == nil {
		return
	}
	x.client = x.world.connectJSON(x.site, x.load.realm)
	x.hasSentReceipt = false
	x.waitingSince = x.world.now
	if x.onSession != nil {
		x.onSession(previous)
	}
	for i := range x.unackedEvents {
		x.sendUnacked(i)
	}
}

func (x *historyPublisher) publish(t *topicLog) {
	l, now := x.load, x.world.now
	if !x.isConnected() || len(x.unackedEvents) >= x.maxUnacked {
		return
	}
	if len(x.unackedEvents) == 0 {
		x.waitingSince = now
	}
	x.stream.lastNumber++
	e := &historyEvent{topic: t, stream: x.stream, number: x.stream.lastNumber, payloadIndex: len(l.events), firstSentAt: now, orderedAfter: now}
	l.events = append(l.events, e)
	t.events = append(t.events, e)
	x.unackedEvents = append(x.unackedEvents, e)
	x.sendUnacked(len(x.unackedEvents) - 1)
}

// sendUnacked sends the unacknowledged event with the given index.
func (x *historyPublisher) sendUnacked(index int) {
	w, e := x.world, x.unackedEvents[index]
	a := &historyAttempt{publisher: x, event: e, receipt: x.receipt, predecessors: slices.Clone(x.unackedEvents[:index])}
	a.send(x.client, !x.hasSentReceipt, func(reply []any) {
		x.unackedEvents = slices.DeleteFunc(x.unackedEvents, func(other *historyEvent) bool { return other == e })
		x.waitingSince = w.now
		if token, ok := publishedDetails(reply)[wamp.DetailReceipt].(string); ok {
			x.receipt = onceReceipt{token, e.orderedAfter}
		}
	})
	x.hasSentReceipt = true
}

// sendLateCopy repeats an acknowledged attempt on a site, as if it arrived late over an abandoned connection.
func (a *historyAttempt) sendLateCopy(s *site) {
	late, c := *a, s.world.connectJSON(s, a.publisher.load.realm)
	late.isLateCopy = true
	late.send(c, true, func([]any) { c.conn.close() })
}

// send logs and sends the PUBLISH. It passes the response to the observer, and then to done.
func (a *historyAttempt) send(c *jsonClient, withReceipt bool, done func(reply []any)) {
	w, observer, e := a.publisher.world, a.publisher.load.observer, a.event
	a.site, a.sentAt = c.conn.site, w.now
	e.attemptCount++
	e.lastSentAt = w.now
	if e.attemptCount > 1 {
		e.topic.lastRetryAt = w.now
	}
	observer.onAttempt(a)
	w.logf("%v goes to %s, with %d bytes", e, a.site.name, e.paddingBytes)
	c.request(func(reply []any) {
		defer done(reply)
		if reply[0] == float64(wamp.Error) {
			observer.onRefused(a, reply[4])
			return
		}
		w.logf("%s acknowledges %v", a.site.name, e)
		if !a.isLateCopy {
			e.ackedAt = w.now
		}
		w.checkPublicationID(e, reply[2].(float64))
		observer.onPublished(a, publishedDetails(reply))
	}, wamp.Publish, `{%s},%q,%s`, a.options(withReceipt), e.topic.name, e.arguments())
}

// options returns the members of the options of the PUBLISH, as JSON.
func (a *historyAttempt) options(withReceipt bool) string {
	e, options := a.event, `"acknowledge":true,"exclude_me":false`
	if e.stream.usesOnce {
		options += fmt.Sprintf(`,"x_once":[%q,%d]`, e.stream.name, e.number)
	}
	if withReceipt && a.receipt.token != "" {
		options += fmt.Sprintf(`,"x_after":%q`, a.receipt.token)
	}
	if e.requiredError == wamp.ErrInvalidArgument {
		options += `,"exclude":[1]`
	}
	return options
}

func publishedDetails(reply []any) map[string]any {
	details, _ := reply[len(reply)-1].(map[string]any)
	return details
}
