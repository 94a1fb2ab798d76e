package sim

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

const (
	// maxUnackedPublications is the usual number of publications that one publisher may have in
	// flight. It is far above per_topic.
	maxUnackedPublications = 48
	// publishRetryDelay is how long a publisher waits for PUBLISHED before it reconnects to a
	// random node and retries.
	publishRetryDelay = 5 * time.Second
)

// historyPublisher is a client that publishes with acknowledgement. If it uses x_once, it follows
// the client specification: each new session starts with the latest receipt and the unacknowledged
// publications. Otherwise it abandons them.
type historyPublisher struct {
	world          *World
	load           *historyLoad
	index          int
	topics         []*topicLog
	maxUnacked     int
	retriesUnacked bool
	onSession      func(previous *jsonClient) // is called before a session's first publication; may be nil

	sequence       *eventSequence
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
	// predecessors are the sequence's earlier events that the receipt does not cover. The history
	// orders them before the event, even if that moves them back.
	predecessors []*historyEvent
	isLateCopy   bool // the event has been acknowledged already

	site   *site
	sentAt int64
}

// addPublisher adds a publisher that has not connected yet.
func (l *historyLoad) addPublisher(w *World, topics []*topicLog, usesOnce bool) *historyPublisher {
	x := &historyPublisher{
		world:          w,
		load:           l,
		index:          len(l.publishers),
		topics:         topics,
		maxUnacked:     maxUnackedPublications,
		retriesUnacked: usesOnce,
	}
	x.sequence = &eventSequence{name: fmt.Sprint("writer", x.index), usesOnce: usesOnce}
	l.publishers = append(l.publishers, x)
	return x
}

func (p *historyPublisher) isConnected() bool { return p.client != nil && !p.client.conn.isClosed }

func (p *historyPublisher) isStuck() bool {
	return len(p.unackedEvents) > 0 && p.world.now-p.waitingSince > int64(publishRetryDelay)
}

// randomTopic prefers the first topics by far. The last ones stay quiet, so that only a repair
// copies their events, and no new events displace a lost one.
func (p *historyPublisher) randomTopic() *topicLog {
	random := p.world.random
	return p.topics[random.IntN(1+random.IntN(1+random.IntN(len(p.topics))))]
}

// reconnectIfDue starts a new session if the current one has ended or is stuck, and at times
// without a reason.
func (p *historyPublisher) reconnectIfDue() {
	if !p.isConnected() || p.isStuck() || p.world.withProbability(0.05) {
		p.reconnect()
	}
}

func (p *historyPublisher) reconnect() {
	previous := p.client
	if previous != nil {
		previous.conn.close()
	}

	if !p.retriesUnacked {
		p.unackedEvents = nil
	}
	if !p.sequence.usesOnce {
		p.sequence = &eventSequence{name: p.sequence.name}
	}

	p.site = p.load.observer.siteForClient(p.site)
	if p.site == nil {
		return
	}
	p.client = p.world.connectJSON(p.site, p.load.realm)
	p.hasSentReceipt = false
	p.waitingSince = p.world.now

	if p.onSession != nil {
		p.onSession(previous)
	}
	for i := range p.unackedEvents {
		p.sendUnacked(i)
	}
}

func (p *historyPublisher) publish(t *topicLog) {
	l := p.load
	now := p.world.now
	if !p.isConnected() || len(p.unackedEvents) >= p.maxUnacked {
		return
	}

	if len(p.unackedEvents) == 0 {
		p.waitingSince = now
	}

	p.sequence.lastNumber++
	e := &historyEvent{
		topic:        t,
		sequence:     p.sequence,
		number:       p.sequence.lastNumber,
		payloadIndex: len(l.events),
		firstSentAt:  now,
		orderedAfter: now,
	}
	l.events = append(l.events, e)
	t.events = append(t.events, e)
	p.unackedEvents = append(p.unackedEvents, e)

	p.sendUnacked(len(p.unackedEvents) - 1)
}

// sendUnacked sends the unacknowledged event with the given index.
func (p *historyPublisher) sendUnacked(index int) {
	w := p.world
	e := p.unackedEvents[index]
	a := &historyAttempt{
		publisher:    p,
		event:        e,
		receipt:      p.receipt,
		predecessors: slices.Clone(p.unackedEvents[:index]),
	}

	a.send(p.client, !p.hasSentReceipt, func(reply []any) {
		p.unackedEvents = slices.DeleteFunc(p.unackedEvents, func(other *historyEvent) bool { return other == e })
		p.waitingSince = w.now
		if token, ok := publishedDetails(reply)[wamp.DetailReceipt].(string); ok {
			p.receipt = onceReceipt{token, e.orderedAfter}
		}
	})
	p.hasSentReceipt = true
}

// sendLateCopy repeats an acknowledged attempt on a site, as if it arrived late over an abandoned
// connection.
func (a *historyAttempt) sendLateCopy(s *site) {
	late := *a
	c := s.world.connectJSON(s, a.publisher.load.realm)
	late.isLateCopy = true
	late.send(c, true, func([]any) { c.conn.close() })
}

// send logs and sends the PUBLISH. It passes the response to the observer, and then to done.
func (a *historyAttempt) send(c *jsonClient, withReceipt bool, done func(reply []any)) {
	w := a.publisher.world
	observer := a.publisher.load.observer
	e := a.event

	a.site = c.conn.site
	a.sentAt = w.now
	e.attemptCount++
	if !a.isLateCopy {
		e.connections = append(e.connections, c.conn)
	}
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
		if w.scenario == nil {
			c.conn.checkReplayCopies(uint64(e.publicationID), a.sentAt)
		}
		observer.onPublished(a, publishedDetails(reply))
	}, wamp.Publish, `{%s},%q,%s`, a.options(withReceipt), e.topic.name, e.arguments())
}

// options returns the members of the options of the PUBLISH, as JSON.
func (a *historyAttempt) options(withReceipt bool) string {
	e := a.event
	options := `"acknowledge":true,"exclude_me":false`
	if e.sequence.usesOnce {
		options += fmt.Sprintf(`,"x_once":[%q,%d]`, e.sequence.name, e.number)
	}
	if withReceipt && a.receipt.token != "" {
		options += fmt.Sprintf(`,"x_after":%q`, a.receipt.token)
	}
	if e.requiredError == wamp.ErrInvalidArgument {
		options += `,"eligible":[1]`
	}
	return options
}

func publishedDetails(reply []any) map[string]any {
	details, _ := reply[len(reply)-1].(map[string]any)
	return details
}
