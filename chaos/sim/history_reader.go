package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/wamp"
)

// callTimeout is how long a client waits for a result.
const callTimeout = 15 * time.Second

// historyReader is a client that reads the histories of random topics, one at a time.
type historyReader struct {
	world   *World
	load    *historyLoad
	cursors map[*topicLog]*historyEvent // the last event of an earlier read, to pass as after_publication
	readerSession
}

// readerSession is the state of a historyReader that ends with its session.
type readerSession struct {
	client          *jsonClient
	usesKeep        bool // the subscriptions are kept
	hasResumed      bool
	subscriptionIDs map[*topicLog]float64
	topicsWithLast  []*topicLog // those for which the session has called kleeblatt.session.last
	pendingRead     *historyRead
}

func (l *historyLoad) newReader(w *World) *historyReader {
	return &historyReader{world: w, load: l, cursors: map[*topicLog]*historyEvent{}}
}

func (r *historyReader) isConnected() bool { return r.client != nil && !r.client.conn.isClosed }

// isOverdue reports whether the pending read has exceeded callTimeout.
func (r *historyReader) isOverdue() bool {
	return r.pendingRead != nil && r.isConnected() && r.world.now-r.pendingRead.sentAt >= int64(callTimeout)
}

// readRandomTopic starts a read of a random kind, unless one is pending and not overdue. It first
// moves to another session with the given probability.
func (r *historyReader) readRandomTopic(moveProbability float64) {
	w := r.world
	if r.isOverdue() {
		r.disconnect()
	}
	if r.pendingRead != nil && r.isConnected() {
		return
	}

	read := &historyRead{topic: pickRandom(w.random, r.load.topics)}
	switch w.random.IntN(6) {
	case 0, 1:
		read.limit = pickRandom(w.random, []int{3, 100, 100})
	case 2:
		read.cursor = r.cursors[read.topic]
	}

	// Like a real client, the reader calls kleeblatt.session.last only once for each subscription.
	repeatsLast := read.limit > 0 && slices.Contains(r.topicsWithLast, read.topic)
	if !r.isConnected() || repeatsLast || w.withProbability(moveProbability) {
		r.connect(r.load.observer.siteForClient(nil), w.withProbability(0.5))
	}

	if r.isConnected() {
		r.read(read, func() {})
	}
}

func (r *historyReader) disconnect() {
	if r.client != nil {
		r.client.conn.close()
	}
}

// connect ends the current session, and starts another unless s is nil.
func (r *historyReader) connect(s *site, usesKeep bool) {
	r.disconnect()
	if s == nil {
		return
	}

	r.readerSession = readerSession{
		client:          r.world.connectJSON(s, r.load.realm),
		usesKeep:        usesKeep,
		subscriptionIDs: map[*topicLog]float64{},
	}
	r.client.onEvent = func(event []any) {
		if _, isHistoryEvent := event[4].([]any)[0].(float64); isHistoryEvent { // otherwise it is a position
			r.load.eventOf(event[4]).recordDelivery(s)
		}
	}
}

// read subscribes if necessary, and makes the call. It never calls done if the session ends first.
func (r *historyReader) read(read *historyRead, done func()) {
	c := r.client
	t := read.topic
	r.pendingRead = read
	read.site = c.conn.site
	read.hostName = c.conn.site.name
	read.sentAt = r.world.now

	switch {
	case r.usesKeep && !r.hasResumed:
		r.hasResumed = true
		r.subscribe(wamp.TopicPosition, true, func(float64) {
			c.request(func([]any) { r.read(read, done) }, wamp.Call, `{},%q,[null,[],[]]`, wamp.ProcedureResume)
		})
	case r.subscriptionIDs[t] == 0:
		r.subscribe(t.name, r.usesKeep && !t.isNeverKept, func(id float64) {
			r.subscriptionIDs[t] = id
			r.read(read, done)
		})
	default:
		r.call(read, done)
	}
}

func (r *historyReader) subscribe(topic string, isKept bool, done func(id float64)) {
	c := r.client
	if t, ok := r.world.trafficDriver.(*workload); ok && isKept && isHistoryTopic(topic) {
		t.recordKeptSubscription(c.conn, topic)
	}

	c.request(func(reply []any) {
		if reply[0] == float64(wamp.Error) {
			r.world.reportViolation("%v refuses a subscription: %v", c.conn.process, reply)
			return
		}
		done(reply[2].(float64))
	}, wamp.Subscribe, `{"x_keep":%t},%q`, isKept, topic)
}

func (r *historyReader) call(read *historyRead, done func()) {
	w := r.world
	c := r.client
	subscription := r.subscriptionIDs[read.topic]
	w.logf("%v begins, with keep: %v", read, r.usesKeep)
	r.load.observer.onReadStart(read)

	finish := func(reply []any) {
		r.pendingRead = nil
		r.parseResponse(read, reply)
		if w.tracer.output != nil {
			w.logf("%v returns %v %v", read, read.payloadIndexes(), reply[2])
		}

		r.load.observer.onReadResult(read)
		if n := len(read.returned); n > 0 && w.withProbability(0.5) {
			r.cursors[read.topic] = read.returned[n-1].historyEvent
		}
		done()
	}

	switch {
	case read.limit > 0:
		r.topicsWithLast = append(r.topicsWithLast, read.topic)
		c.request(finish, wamp.Call, `{},%q,[%.0f,%d]`, wamp.ProcedureLast, subscription, read.limit)
	case read.cursor != nil:
		c.request(finish, wamp.Call, `{},%q,[%.0f],{"after_publication":%.0f}`,
			wamp.ProcedureGetEvents, subscription, read.cursor.publicationID)
	default:
		c.request(finish, wamp.Call, `{},%q,[%.0f]`, wamp.ProcedureGetEvents, subscription)
	}
}

// parseResponse sets the result of a read. An ERROR counts as the notice unreachable.
func (r *historyReader) parseResponse(read *historyRead, reply []any) {
	read.receivedAt = r.world.now
	if !callSucceeded(reply) {
		read.notice = noticeUnreachable
		read.errorURI = reply[4].(string)
		return
	}

	details := reply[2].(map[string]any)
	read.hasMore = details["more"] == true
	if details["reason"] == string(noticeEvicted) {
		read.notice = noticeEvicted
	} else if details["complete"] == false {
		read.notice = noticeUnreachable
	}

	if len(reply) <= 3 {
		return
	}
	for _, item := range reply[3].([]any) {
		fields := item.(map[string]any)
		e := r.load.eventOf(fields["args"])
		r.world.checkPublicationID(e, fields["publication"].(float64))

		at, _ := time.Parse(time.RFC3339, fields["timestamp"].(string))
		read.returned = append(read.returned,
			returnedEvent{historyEvent: e, timestamp: (at.UnixMilli() - startUnixMillis) * 1e6})
	}
}

// markLiveEvents sets returnedEvent.isLive. It needs mayBeIncomplete.
func (h *historyRead) markLiveEvents() {
	// Concurrent calls on one node share the live events, and a fault can prolong an earlier call.
	since := h.sentAt - maxRequestFlightTime
	if h.mayBeIncomplete {
		since = h.sentAt - int64(callTimeout)
	}

	for i, e := range h.returned {
		h.returned[i].isLive = h.limit > 0 && (e.deliveredAt[h.site] >= since || h.followsOutage(e, since))
	}
}

// followsOutage reports whether an event may have waited in a link that has resumed during the
// read. It is then live, although a kept subscription that has not started on its node skips it.
func (h *historyRead) followsOutage(e returnedEvent, since int64) bool {
	for _, times := range h.site.peerReachedTimes {
		for _, at := range times {
			if at >= h.sentAt-maxRequestFlightTime && e.firstSentAt < at &&
				e.timestamp >= max(since, at-wallClockTolerance) {
				return true
			}
		}
	}
	return false
}

// readOnce starts to read a whole topic in a session of its own.
func (l *historyLoad) readOnce(s *site, t *topicLog) *historyRead {
	x := l.newReader(s.world)
	read := &historyRead{topic: t}
	x.connect(s, false)
	x.read(read, x.disconnect)
	return read
}

// awaitReads reports whether all reads get their responses within callTimeout.
func (w *World) awaitReads(reads ...*historyRead) bool {
	return w.waitFor(callTimeout, func() bool {
		return !slices.ContainsFunc(reads, func(x *historyRead) bool { return x.receivedAt == 0 })
	})
}

// compareNodes reads each history on all serving nodes at once, and checks that they agree.
func (l *historyLoad) compareNodes(w *World, checker *historyChecker) {
	readsByTopic := make([][]*historyRead, len(l.topics))
	for _, s := range w.sites {
		for i, t := range l.topics {
			if s.process != nil && s.process.isServing {
				readsByTopic[i] = append(readsByTopic[i], l.readOnce(s, t))
			}
		}
	}

	for i, reads := range readsByTopic {
		allResponded := w.awaitReads(reads...)
		if allResponded {
			checker.checkReadsAgree(reads, w.now)
		} else if !w.isAborted() {
			w.reportViolation("a read of %s has no result", l.topics[i].name)
		}
	}
}
