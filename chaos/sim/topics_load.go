package sim

import (
	"slices"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

const (
	historyTopicCount = 8
	// maxDuplicateDelay is the longest delay before a publisher sends an acknowledged event again. The nodes recognize
	// retries for 10 minutes.
	maxDuplicateDelay = 2 * time.Minute
	// maxOversizedLimit is the largest limit on a history's bytes that publishers exceed with a single event.
	maxOversizedLimit = 8 << 10
)

var historyAuthRules = historyRulesWith(wamp.ProcedureForget, wamp.ProcedureHistoryClear)

// historyRulesWith returns rules that allow all topics, and calls of the given procedures.
func historyRulesWith(procedures ...string) *auth.Rules {
	list := []auth.Rule{{Match: wamp.Prefix, Allow: auth.ActionsOf(auth.Publish, auth.Subscribe)}}
	for _, uri := range procedures {
		list = append(list, auth.Rule{URI: uri, Allow: auth.ActionsOf(auth.Call)})
	}
	rules, err := auth.NewRules(list)
	if err != nil {
		panic(err)
	}
	return rules
}

// historyWorkload sets the pace of the publishers and readers of a run with --histories.
type historyWorkload struct {
	scenario              *historyScenario
	busyUntil             int64 // the clients act more often until this time, shortly after a node or fault has changed
	isStopped             bool
	pendingLateDuplicates int             // the number of acknowledged publications that are scheduled to be sent again
	lastRepeatable        *historyAttempt // the latest acknowledged attempt of a publisher that retries; may be nil
}

func (l *historyWorkload) start(r *historyScenario) {
	l.scenario = r
	for i := range 4 {
		x := r.addPublisher(r.world, r.topics, i > 0)
		x.retriesUnacked = x.retriesUnacked && !r.retryFree
		l.repeatRandomly(6*time.Second, 1200*time.Millisecond, func() { r.publishNext(x) })
	}
	for range 3 {
		x := r.newReader(r.world)
		l.repeatRandomly(6*time.Second, 250*time.Millisecond, func() { r.readNext(x) })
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
	return l.pendingLateDuplicates == 0 && l.scenario.publishersAreIdle()
}

func (r *historyScenario) siteForClient(*site) *site {
	return r.randomSiteWhere((*historyHost).acceptsClients)
}

func (r *historyScenario) publishNext(x *historyPublisher) {
	w := r.world
	if x.isStuck() && x.isConnected() && !r.hadFault(x.waitingSince) {
		w.reportViolation("%v has not acknowledged %v within %v, although there is no fault", x.client.conn.process, x.unackedEvents[0], publishRetryDelay)
	}
	x.reconnectIfDue()
	if r.workload.isStopped {
		return
	}
	t, count, reconnectProbability := x.randomTopic(), pickRandom(w.random, []int{1, 1, 1, 1, 2, 3}), 0.03
	if w.withProbability(r.burstProbability) {
		r.counters.Bursts++
		count, reconnectProbability = r.limits.Events+1+w.random.IntN(r.limits.Events+1), 0.7
	}
	for range count {
		x.publish(t)
	}
	if w.withProbability(reconnectProbability) { // move to another node while publications are in flight
		w.scheduleAfter(w.randomDuration(0, 2*w.params.maxPacketDelay), x.reconnect)
	}
}

func (r *historyScenario) onAttempt(a *historyAttempt) {
	switch w, e := r.world, a.event; {
	case a.isLateCopy:
		r.counters.LateCopies++
	case e.attemptCount > 1:
		r.counters.PublishRetries++
	case r.limits.Bytes <= maxOversizedLimit && w.withProbability(0.02):
		e.isOversized, e.paddingBytes = true, r.limits.Bytes
	default:
		e.paddingBytes = pickRandom(w.random, []int{0, 0, 0, 200, 900})
	}
	r.recordClockFaults(a)
}

func (r *historyScenario) onRefused(a *historyAttempt, uri any) {
	r.world.reportViolation("%s refuses %v with %v", a.site.name, a.event, uri)
}

func (r *historyScenario) onPublished(a *historyAttempt, details map[string]any) {
	r.recordClockFaults(a)
	r.checkNotRecordedDetail(a.event, details)
	if a.isLateCopy {
		return
	}
	r.checkAcknowledgement(a.event, r.hostAt(a.site), a.sentAt)
	if a.publisher.retriesUnacked {
		r.workload.lastRepeatable = a
	}
	if a.publisher.retriesUnacked && r.world.withProbability(0.1) {
		r.scheduleLateCopy(a)
	}
}

func (r *historyScenario) scheduleLateCopy(a *historyAttempt) {
	w := r.world
	r.workload.pendingLateDuplicates++
	maxDelay := pickRandom(w.random, []time.Duration{time.Second, 20 * time.Second, maxDuplicateDelay})
	w.scheduleAfter(w.randomDuration(0, maxDelay), func() {
		r.workload.pendingLateDuplicates--
		if s := r.siteForClient(nil); s != nil && !r.workload.isStopped {
			a.sendLateCopy(s)
		}
	})
}

// recordClockFaults logs whether the wrong clock may affect an attempt.
func (r *historyScenario) recordClockFaults(a *historyAttempt) {
	if !r.clockWasSkewed {
		return
	}
	clockError := r.clockErrorOf(r.hostAt(a.site), a.sentAt)
	if clockError != 0 {
		a.event.clockError = clockError
	} else if !r.readMayBeIncomplete(a.sentAt) {
		return
	}
	for _, e := range append(slices.Clip(a.predecessors), a.event) {
		e.hasUncertainOrder = true
		e.orderedAfter = min(e.orderedAfter, a.receipt.orderedAfter)
	}
}

// checkNotRecordedDetail checks that PUBLISHED reports exactly the oversized events of publishers that use x_once.
func (r *historyScenario) checkNotRecordedDetail(e *historyEvent, details map[string]any) {
	countIf(&r.counters.OversizedChecked, e.isOversized)
	if _, reported := details[wamp.DetailNotRecorded]; reported != (e.isOversized && e.stream.usesOnce) {
		r.world.reportViolation("PUBLISHED of %v has the details %v, although oversized is %v", e, details, e.isOversized)
	}
}

func (r *historyScenario) readNext(x *historyReader) {
	if x.isOverdue() && !r.hadFault(x.pendingRead.sentAt) {
		r.world.reportViolation("%v has no result after %v", x.pendingRead, callTimeout)
	}
	if !r.workload.isStopped {
		x.readRandomTopic(0.03)
	}
}

func (r *historyScenario) onReadStart(x *historyRead) { r.copies.beginRead(x, r.hostAt(x.site)) }

// onReadResult logs the faults that may have affected a read, and checks it.
func (r *historyScenario) onReadResult(x *historyRead) {
	h := r.hostAt(x.site)
	x.mayBeIncomplete = r.mayReportUnreachable(h, x.sentAt)
	x.missesHolder = x.missesHolder || r.copies.unknownHolders(h, x.topic, x.sentAt) != 0
	x.clockWasSkewed = r.clockWasSkewed
	x.clockError = r.clockErrorOf(h, x.sentAt)
	x.lastDiskLoadAt = r.lastDiskLoadAt
	if !r.faultFree {
		x.lastFaultAt = max(r.lastFaultAt, r.lastSlowLinkAt, x.topic.doubleLossAt)
	}
	countIf(&r.counters.NoticesChecked, !x.mayBeIncomplete)
	if x.errorURI != "" {
		r.counters.ReadsFailed++
		if !x.mayBeIncomplete || x.errorURI != wamp.ErrUnavailable && x.errorURI != wamp.ErrTimeout {
			r.world.reportViolation("%v fails needlessly: %s", x, x.errorURI)
		}
		return
	}
	x.markLiveEvents()
	r.checker.checkRead(x)
}

// clearAndRetry clears the topic of the latest event, and then sends that event again.
func (l *historyWorkload) clearAndRetry() {
	r, a := l.scenario, l.lastRepeatable
	if h := r.randomHostWhere((*historyHost).acceptsClients); h != nil && a != nil {
		r.clearHistory(a.event.topic, h)
		r.scheduleLateCopy(a)
	}
}

func (r *historyScenario) clearHistory(t *topicLog, h *historyHost) {
	r.checkClear(t, h, func() []any { return r.callInNewSession(h.site, wamp.ProcedureHistoryClear, t.name) })
}

func (l *historyWorkload) clearRandomHistory() {
	r := l.scenario
	if h := r.randomHostWhere((*historyHost).acceptsClients); h != nil {
		r.clearHistory(pickRandom(r.world.random, r.topics), h)
	}
}

// declareNodeLost declares the node on host h permanently lost, by calling the forget procedure on the host named via.
// It reports whether the call succeeded.
func (r *historyScenario) declareNodeLost(h, via *historyHost) bool {
	r.counters.NodesDeclaredLost++
	r.copies.onDeclaredLost(h)
	h.handover.strandedEvents = nil
	return callSucceeded(r.callInNewSession(via.site, wamp.ProcedureForget, h.name))
}
