package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

const (
	historyTopicCount      = 8
	maxUnackedPublications = 3 // the number of publications that one publisher may have in flight
	// publishRetryDelay is how long a publisher waits for PUBLISHED before it reconnects to a random node and retries.
	publishRetryDelay = 5 * time.Second
	// maxDuplicateDelay is the longest delay before a publisher sends an acknowledged event again. The nodes recognize
	// retries for 10 minutes.
	maxDuplicateDelay = 2 * time.Minute
	// callTimeout is how long a client waits for a result.
	callTimeout = 15 * time.Second
)

var historyAuthRules = func() *auth.Rules {
	call := auth.ActionsOf(auth.Call)
	r, err := auth.NewRules([]auth.Rule{
		{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe)},
		{URI: wamp.ProcedureForget, Allow: call},
		{URI: wamp.ProcedureHistoryClear, Allow: call},
	})
	if err != nil {
		panic(err)
	}
	return r
}()

// historyWorkload runs the publishers and readers of a run with --histories.
type historyWorkload struct {
	scenario              *historyScenario
	writers               []*historyWriter
	busyUntil             int64 // the clients act more often until this time, shortly after a node or fault has changed
	isStopped             bool
	pendingLateDuplicates int // the number of acknowledged publications that are scheduled to be sent again
}

func (l *historyWorkload) start(r *historyScenario) {
	l.scenario = r
	for i := range 3 {
		writer := &historyWriter{scenario: r, onceStreamName: fmt.Sprint("writer", i)}
		l.writers = append(l.writers, writer)
		l.repeatRandomly(4*time.Second, 800*time.Millisecond, writer.runNextAction)
		l.repeatRandomly(6*time.Second, 250*time.Millisecond, (&historyReader{scenario: r}).runNextAction)
	}
}

// repeatRandomly calls the step function at random intervals. An interval is normally at most about maxInterval, but at
// most maxBusyInterval before the time l.busyUntil.
func (l *historyWorkload) repeatRandomly(maxInterval, maxBusyInterval time.Duration, step func()) {
	w, due := l.scenario.world, int64(0)
	var tick func()
	tick = func() {
		if w.now >= due || w.now < l.busyUntil {
			due = w.now + int64(w.randomDuration(0, maxInterval))
			step()
		}
		w.scheduleAfter(w.randomDuration(0, maxBusyInterval), tick)
	}
	tick()
}

func (l *historyWorkload) isIdle() bool {
	return l.pendingLateDuplicates == 0 && !slices.ContainsFunc(l.writers, func(x *historyWriter) bool { return len(x.unacknowledgedEvents) > 0 })
}

// historyWriter is a client that publishes with x_once, and retries its unacknowledged publications in each new session.
type historyWriter struct {
	scenario       *historyScenario
	onceStreamName string
	// lastOnceNumber is the x_once number of the latest publication.
	lastOnceNumber       int
	host                 *historyHost
	client               *jsonClient
	unacknowledgedEvents []*historyEvent
	waitingSince         int64
}

func (x *historyWriter) runNextAction() {
	r, w := x.scenario, x.scenario.world
	stuck := len(x.unacknowledgedEvents) > 0 && w.now-x.waitingSince > int64(publishRetryDelay)
	if stuck && x.client != nil && !x.client.conn.isClosed && !r.hadFault(x.waitingSince) {
		w.reportViolation("%v has not acknowledged %v within %v, although there is no fault", x.client.conn.process, x.unacknowledgedEvents[0], publishRetryDelay)
	}
	if x.client == nil || x.client.conn.isClosed || stuck || w.withProbability(0.05) {
		x.reconnectToRandomHost()
	}
	if r.workload.isStopped {
		return
	}
	// Choose low-numbered topics far more often. The high-numbered ones then get so few events that new events do not
	// push a lost one out of the history before a read notices the loss.
	t := r.ledger.topics[w.random.IntN(1+w.random.IntN(1+w.random.IntN(historyTopicCount)))]
	for range pickRandom(w.random, []int{1, 1, 1, 1, 2, 3}) {
		x.publish(t)
	}
	if w.withProbability(0.03) { // move to another node while publications are in flight
		w.scheduleAfter(w.randomDuration(0, 2*w.params.maxPacketDelay), x.reconnectToRandomHost)
	}
}

func (x *historyWriter) reconnectToRandomHost() {
	w := x.scenario.world
	if x.client != nil {
		x.client.conn.close()
	}
	x.client = nil
	x.host = x.scenario.randomHostWhere((*historyHost).acceptsClients)
	if x.host == nil {
		return
	}
	x.client = w.connectJSON(x.host.site, durableRealm)
	x.waitingSince = w.now
	for _, e := range x.unacknowledgedEvents {
		x.scenario.counters.PublishRetries++
		x.send(e)
	}
}

func (x *historyWriter) publish(t *topicHistoryModel) {
	w := x.scenario.world
	if x.client == nil || len(x.unacknowledgedEvents) >= maxUnackedPublications {
		return
	}
	if len(x.unacknowledgedEvents) == 0 {
		x.waitingSince = w.now
	}
	x.lastOnceNumber++
	e := x.scenario.ledger.newEvent(t, x, pickRandom(w.random, []int{0, 0, 0, 200, 900}))
	x.unacknowledgedEvents = append(x.unacknowledgedEvents, e)
	x.send(e)
}

func (x *historyWriter) send(e *historyEvent) {
	r, w, h := x.scenario, x.scenario.world, x.host
	sent := w.now
	e.sendTo(h, x.client, func(reply []any) {
		if reply[0] == float64(wamp.Error) {
			w.reportViolation("%s refuses %v: %v", h.name, e, reply)
			return
		}
		x.unacknowledgedEvents = slices.DeleteFunc(x.unacknowledgedEvents, func(other *historyEvent) bool { return other == e })
		x.waitingSince = w.now
		r.ledger.onAcknowledged(e, h, sent)
		if w.withProbability(0.1) {
			r.workload.pendingLateDuplicates++
			w.scheduleAfter(w.randomDuration(0, pickRandom(w.random, []time.Duration{time.Second, 20 * time.Second, maxDuplicateDelay})), func() { r.workload.sendLateDuplicate(e) })
		}
	})
}

func (e *historyEvent) sendTo(h *historyHost, c *jsonClient, done func(reply []any)) {
	w := c.conn.world
	w.logf("%v goes to %s", e, h.name)
	e.lastSentAt = w.now
	h.retriedEvents = slices.DeleteFunc(h.retriedEvents, func(other *historyEvent) bool { return other.lastSentAt < w.now-maxRequestFlightTime })
	if len(e.records) > 0 {
		h.retriedEvents = append(h.retriedEvents, e)
	}
	c.request(done, wamp.Publish, `{"acknowledge":true,"x_once":[%q,%d]},%q,[%d,"%s"]`,
		e.writer.onceStreamName, e.onceNumber, e.topic.name, e.payloadIndex, strings.Repeat("x", e.paddingBytes))
}

// sendLateDuplicate sends an acknowledged publication again, as if it arrived late over an abandoned connection.
func (l *historyWorkload) sendLateDuplicate(e *historyEvent) {
	l.pendingLateDuplicates--
	if h := l.scenario.randomHostWhere((*historyHost).acceptsClients); h != nil && !l.isStopped {
		l.scenario.counters.LateCopies++
		c := l.scenario.world.connectJSON(h.site, durableRealm)
		e.sendTo(h, c, func([]any) { c.conn.close() })
	}
}

// historyReader is a client that reads the event histories of random topics, one at a time.
type historyReader struct {
	scenario        *historyScenario
	host            *historyHost
	client          *jsonClient
	subscriptionIDs [historyTopicCount]float64
	lastReadEvents  [historyTopicCount]*historyEvent // for each topic, the last event that an earlier read returned, to pass as after_publication
	pendingRead     *historyRead
}

func (x *historyReader) runNextAction() {
	r, w := x.scenario, x.scenario.world
	if x.pendingRead != nil && !x.client.conn.isClosed {
		if w.now-x.pendingRead.sentAt < int64(callTimeout) {
			return
		}
		if !r.hadFault(x.pendingRead.sentAt) {
			w.reportViolation("%v has no result after %v", x.pendingRead, callTimeout)
		}
		x.client.conn.close()
	}
	if x.client == nil || x.client.conn.isClosed || w.withProbability(0.1) {
		x.connect(r.randomHostWhere((*historyHost).acceptsClients))
	}
	if x.client == nil || r.workload.isStopped {
		return
	}
	read := &historyRead{topic: pickRandom(w.random, r.ledger.topics[:])}
	switch w.random.IntN(6) {
	case 0, 1:
		read.lastEventsLimit = pickRandom(w.random, []int{3, 100, 100})
	case 2:
		read.afterPublication = x.lastReadEvents[read.topic.index]
	}
	x.read(read, func() {})
}

func (x *historyReader) connect(h *historyHost) {
	if x.client != nil {
		x.client.conn.close()
	}
	*x = historyReader{scenario: x.scenario, host: h, lastReadEvents: x.lastReadEvents}
	if h != nil {
		x.client = x.scenario.world.connectJSON(h.site, durableRealm)
	}
}

func (x *historyReader) read(read *historyRead, done func()) {
	r, c, t := x.scenario, x.client, read.topic
	x.pendingRead = read
	read.host = x.host
	read.sentAt = r.world.now
	subscription := x.subscriptionIDs[t.index]
	if subscription == 0 {
		c.request(func(reply []any) {
			if reply[0] == float64(wamp.Error) {
				r.world.reportViolation("%s refuses a subscription: %v", x.host.name, reply)
				return
			}
			x.subscriptionIDs[t.index] = reply[2].(float64)
			x.read(read, done)
		}, wamp.Subscribe, `{},%q`, t.name)
		return
	}
	r.ledger.beginRead(read)
	finish := func(reply []any) {
		x.pendingRead = nil
		c.events = nil
		r.ledger.checkRead(read, reply)
		if n := len(read.returnedEvents); n > 0 && r.world.withProbability(0.5) {
			x.lastReadEvents[t.index] = read.returnedEvents[n-1].historyEvent
		}
		done()
	}
	switch {
	case read.lastEventsLimit > 0:
		c.request(finish, wamp.Call, `{},%q,[%.0f,%d]`, wamp.ProcedureLast, subscription, read.lastEventsLimit)
	case read.afterPublication != nil:
		c.request(finish, wamp.Call, `{},%q,[%.0f],{"after_publication":%.0f}`, wamp.ProcedureGetEvents, subscription, read.afterPublication.publicationID)
	default:
		c.request(finish, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, subscription)
	}
}

// readHistoriesOnAllNodes reads each history on all nodes at once.
func (l *historyWorkload) readHistoriesOnAllNodes() {
	r := l.scenario
	for _, t := range r.ledger.topics {
		var reads []*historyRead
		pending := 0
		for _, h := range r.shuffledHostsWhere((*historyHost).acceptsClients) {
			x, read := &historyReader{scenario: r}, &historyRead{topic: t}
			reads = append(reads, read)
			pending++
			x.connect(h)
			x.read(read, func() { pending-- })
		}
		if r.world.waitFor(callTimeout, func() bool { return pending == 0 }) {
			r.ledger.checkReadsAgree(reads)
		} else if !r.world.isAborted() {
			r.world.reportViolation("%d reads of %s have no result", pending, t.name)
		}
	}
}

// callInNewSession calls a procedure on host h in a new session, and returns the response, or nil if none arrives.
func (r *historyScenario) callInNewSession(h *historyHost, procedure, argument string) (reply []any) {
	c := r.world.connectJSON(h.site, durableRealm)
	c.request(func(m []any) { reply = m }, wamp.Call, `{},%q,[%q]`, procedure, argument)
	r.world.waitFor(callTimeout, func() bool { return reply != nil || c.conn.isClosed })
	c.conn.close()
	r.world.logf("%s(%s) on %s returns %v", procedure, argument, h.name, reply)
	return reply
}

func callSucceeded(reply []any) bool { return reply != nil && reply[0] == float64(wamp.Result) }

func (l *historyWorkload) clearRandomHistory() {
	r := l.scenario
	if h := r.randomHostWhere((*historyHost).acceptsClients); h != nil {
		t := pickRandom(r.world.random, r.ledger.topics[:])
		c := r.ledger.beginClear(t, h)
		r.ledger.endClear(c, r.callInNewSession(h, wamp.ProcedureHistoryClear, t.name))
	}
}

// declareNodeLost declares the node on host h permanently lost, by calling the forget procedure on the host named via.
// It reports whether the call succeeded.
func (r *historyScenario) declareNodeLost(h, via *historyHost) bool {
	r.counters.NodesDeclaredLost++
	r.ledger.recordNodeDeclaredLost(h)
	return callSucceeded(r.callInNewSession(via, wamp.ProcedureForget, h.name))
}
