package sim

import (
	"fmt"
	"io"
	"math"
	"math/bits"
	"reflect"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/wamp"
)

// The checker of runs with --histories verifies the guarantee of the histories with per_topic:
//
//  1. An acknowledged event is on two nodes, unless its node had no peer that could store it.
//  2. The event survives restarts, scaling and the loss of one node at a time, until a limit, max_age or a clear
//     removes it (see checkHandover and checkCopiesRepaired). Reads must return the event until two nodes have lost it.
//  3. A read returns every such event that any node or disk still has, once and in each publisher's order, or reports
//     that it is incomplete (see checkRead).

// topicCounters counts the faults, checks and exceptions in runs with --histories.
type topicCounters struct {
	// The numbers of injected faults and operations, by kind. NodesDeclaredLost counts the nodes that an operator declared lost,
	// and LateCopies the publications that were sent again after their acknowledgement.
	RollingRestarts, SlowLinks, NodesDeclaredLost, PublishRetries, LateCopies uint64

	// How often each check has applied.
	AcksChecked           uint64 // counts acknowledged events that had to be on two nodes
	HandoversChecked      uint64 // counts events of a leaving node that had to be on other nodes
	RepairsChecked        uint64 // counts events that had lost a copy and had to be on two nodes again
	ReadsChecked          uint64 // counts history reads that returned a complete result
	ReadsCheckedInTrouble uint64 // counts complete history reads during or soon after a fault
	NoticesChecked        uint64 // counts history reads that had to be complete, because there was no fault
	CursorsChecked        uint64 // counts complete history reads with after_publication
	EventsChecked         uint64 // counts events that a history read had to return
	OrdersChecked         uint64 // counts pairs of one publisher's events whose order was checked
	// counts events that were sent again after their acknowledgement, and that a read had to return at most once
	RetriesChecked               uint64
	ClearsChecked                uint64 // counts complete history reads after the history was cleared
	ClearsCheckedDuringPartition uint64 // counts calls of kleeblatt.history.clear that had to fail because of a partition
	// counts pairs of complete reads of one topic that had to return the same events
	AgreementsChecked uint64

	// How often an exception to the guarantee has applied. AcksAlone counts events that were acknowledged without a
	// second copy, because no peer could store one. The Excused counters count deviations that are explained by a node
	// unknown to the reader (Stranger), a wrong clock (Clock), or lost records of removed events (MarksLost).
	AcksAlone, EventsLost, ReadsIncomplete, ReadsEvicted uint64
	ExcusedStranger, ExcusedClock, ExcusedMarksLost      uint64
}

func (c *topicCounters) summary(out io.Writer) {
	fmt.Fprintf(out, "%d rolling restarts, %d slow links, %d forgets, %d retries, %d late copies\n",
		c.RollingRestarts, c.SlowLinks, c.NodesDeclaredLost, c.PublishRetries, c.LateCopies)
	fmt.Fprintf(out, "checked: %d acknowledgements, %d handovers, %d repairs, %d complete reads (%d in faults, %d after a clear) with %d events; "+
		"%d reads had to be complete\n", c.AcksChecked, c.HandoversChecked, c.RepairsChecked, c.ReadsChecked, c.ReadsCheckedInTrouble,
		c.ClearsChecked, c.EventsChecked, c.NoticesChecked)
}

// missingCoverage names the checks that have never applied.
func (c *topicCounters) missingCoverage() (texts []string) {
	v := reflect.ValueOf(c).Elem()
	for i := range v.NumField() {
		if name := v.Type().Field(i).Name; strings.Contains(name, "Checked") && v.Field(i).Uint() == 0 {
			texts = append(texts, name+" is 0")
		}
	}
	return texts
}

// mayHaveExpired reports whether any copy of an event is older than max_age, according to the timestamp stored with
// that copy.
func (l *historyLedger) mayHaveExpired(e *historyEvent) bool {
	maxAge := l.scenario.limits.MaxAge
	oldest := startUnixMillis + (l.scenario.world.now+maxRequestFlightTime-int64(maxAge))/1e6
	return maxAge != 0 && slices.ContainsFunc(e.records, func(c *eventRecord) bool { return c.wallMillis <= oldest })
}

// mayBeCleared reports whether a call of kleeblatt.history.clear may have removed the event.
func (e *historyEvent) mayBeCleared() bool {
	return slices.ContainsFunc(e.topic.clearCalls, func(c *historyClearCall) bool {
		return !c.hasFailed && (e.firstSentAt <= c.endedAt || e.timestampedBySlowClock)
	})
}

// mayBeRemoved reports whether a size limit, max_age or a call of kleeblatt.history.clear may have removed the event
// from its history.
func (l *historyLedger) mayBeRemoved(e *historyEvent) bool {
	return e.displacedByLimits || l.mayHaveExpired(e) || e.mayBeCleared() || slices.ContainsFunc(e.laterEventsOrderedFirst, l.mayBeRemoved)
}

// mustBeStored reports whether the guarantee requires that at least one node has the event.
func (l *historyLedger) mustBeStored(e *historyEvent) bool {
	return e.ackedAt != 0 && !e.isLost && !l.mayBeRemoved(e)
}

// onAcknowledged records that host h has acknowledged an event whose PUBLISH was sent at the given time. It checks that
// the event is on two nodes, unless no peer could store it.
func (l *historyLedger) onAcknowledged(e *historyEvent, h *historyHost, sent int64) {
	r, w := l.scenario, l.scenario.world
	w.logf("%s acknowledges %v", h.name, e)
	e.ackedAt = w.now
	holdersMask := e.hostsWithCopyMask
	for i, at := range e.droppedAt {
		if at >= sent { // the host may have confirmed the event before it dropped its copy
			holdersMask |= 1 << i
		}
	}
	if len(e.records) == 0 && r.clockWasSkewed && (r.readMayBeIncomplete(e.firstSentAt) || r.trustsWrongClock(h, e.firstSentAt)) { // Because of a wrong clock, the event's timestamp was too old for the history to accept it.
		r.counters.ExcusedClock++
		e.displacedByLimits = true
	}
	hasPeer := r.countHosts(func(peer *historyHost) bool {
		return peer.acceptsClients() && r.linkedSince(h, peer, sent-int64(time.Second))
	}) > 0
	switch {
	case l.mayBeRemoved(e):
	case bits.OnesCount8(holdersMask) > 1:
		r.counters.AcksChecked++
	case e.topic.evictedAt >= e.firstSentAt: // the memory budget of the node or of its peer has evicted the event
		e.evictedAt = w.now
		e.lostCopyCount += 2 - bits.OnesCount8(holdersMask)
	case hasPeer:
		w.reportViolation("%s has acknowledged %v while it is on %d nodes", h.name, e, bits.OnesCount8(holdersMask))
	default:
		r.counters.AcksAlone++
		e.lostCopyCount++
		e.topic.recordLoss(w.now)
	}
	e.isLost = false
	l.markLostIfNoCopy(e)
}

// checkHandover checks that a node that has shut down gracefully, with no recent fault, has handed its history events
// over to its peers.
func (l *historyLedger) checkHandover(h *historyHost) {
	r, w := l.scenario, l.scenario.world
	successors := r.countHosts(func(peer *historyHost) bool {
		return peer.acceptsClients() && peer.process.startedAt < w.now-int64(drainTimeout)
	})
	if r.lastFaultAt > w.now-int64(replicaRepairTime+drainTimeout) || successors == 0 {
		return
	}
	if err := h.process.simNode.Cluster().HandoverError(); err != nil {
		w.reportViolation("%v exits with an error: %v", h.process, err)
	}
	otherHostsMask := r.hostMaskWhere((*historyHost).isRunning) &^ h.hostBit()
	for _, held := range h.historyCopies {
		for _, e := range held.events {
			if !l.mustBeStored(e) || e.topic.evictedAt >= e.firstSentAt {
				continue
			}
			r.counters.HandoversChecked++
			if n := bits.OnesCount8(e.hostsWithCopyMask & otherHostsMask); n < min(successors, 2) {
				w.reportViolation("%v exits while %v is on %d other nodes", h.process, e, n)
			}
		}
	}
}

// checkCopiesRepaired checks that each event is stored on two nodes again once replicaRepairTime has passed. For each event that has
// two copies, it resets the count of lost copies.
func (l *historyLedger) checkCopiesRepaired() {
	r, w := l.scenario, l.scenario.world
	runningMask := r.hostMaskWhere((*historyHost).isRunning)
	for _, t := range l.topics {
		if bits.OnesCount8(runningMask) < 2 {
			t.lostCopyCount = max(t.lostCopyCount, 1)
		} else if w.now-t.lastLossAt > int64(replicaRepairTime) && !r.readMayBeIncomplete(w.now) && t.evictedAt == 0 {
			t.lostCopyCount = 0
		}
		for _, c := range t.recordsWithinLimits {
			e := c.historyEvent
			n := bits.OnesCount8(e.hostsWithCopyMask & runningMask)
			switch {
			case e.ackedAt == 0 || w.now-max(e.ackedAt, e.lastLossAt) < int64(time.Second):
			case n > 1:
				countIf(&r.counters.RepairsChecked, e.lostCopyCount > 0 && !l.mayBeRemoved(e))
				e.lostCopyCount = 0
				if e.isLost {
					e.isLost = false
					e.lostAt = w.now
				}
			case !l.mustBeStored(e) || t.evictedAt >= e.firstSentAt || e.lastLossAt > max(r.lastFaultAt, r.lastStartOrExitAt):
			case e.hostsWithCopyMask == 0:
				w.reportViolation("no node or disk has %v, although only %d of its copies were lost", e, e.lostCopyCount)
			case n == 1 && bits.OnesCount8(runningMask) > 1:
				w.reportViolation("%v is still on one node, %v after the last change", e, replicaRepairTime)
			}
		}
	}
}

// historyClearCall is a call of kleeblatt.history.clear.
type historyClearCall struct {
	topic                   *topicHistoryModel
	host                    *historyHost
	sentAt, endedAt         int64 // when the call was sent, and the latest time at which it may take effect
	wasConfirmed, hasFailed bool
	unreachableProcesses    []*process // the known nodes that the clearing node could not reach when the call began
}

func (l *historyLedger) beginClear(t *topicHistoryModel, h *historyHost) *historyClearCall {
	c := &historyClearCall{topic: t, host: h, sentAt: l.scenario.world.now, endedAt: math.MaxInt64, unreachableProcesses: l.scenario.unreachablePeersOf(h)}
	t.clearCalls = append(t.clearCalls, c)
	return c
}

// unreachablePeersOf returns the processes whose response host h needs in order to clear a history, but which h cannot
// reach directly or through a relay.
func (r *historyScenario) unreachablePeersOf(h *historyHost) (cutOff []*process) {
	for _, peer := range r.hosts {
		direct := func(a, b *historyHost) bool { return a == b || !r.world.network.isTCPBlocked(a.site, b.site) }
		if peer.isRunningAndNotDraining() && !h.isUnknownPeer(peer) && r.countHosts(func(via *historyHost) bool { return direct(h, via) && direct(via, peer) }) == 0 {
			cutOff = append(cutOff, peer.process)
		}
	}
	return cutOff
}

func (l *historyLedger) endClear(c *historyClearCall, reply []any) {
	r, w := l.scenario, l.scenario.world
	c.endedAt = w.now
	c.wasConfirmed = callSucceeded(reply)
	c.hasFailed = reply != nil && !c.wasConfirmed
	if reply == nil {
		c.endedAt += int64(replicaRepairTime)
	}
	if c.wasConfirmed && r.countHosts(func(peer *historyHost) bool { return peer.acceptsClients() && r.linkedSince(c.host, peer, c.sentAt) }) == 0 {
		c.topic.recordLoss(w.now) // only one node has recorded that the history was cleared
	}
	stillCutOff := r.unreachablePeersOf(c.host)
	c.unreachableProcesses = slices.DeleteFunc(c.unreachableProcesses, func(p *process) bool { return !slices.Contains(stillCutOff, p) })
	switch {
	case len(c.unreachableProcesses) > 0 && c.wasConfirmed:
		w.reportViolation("%s has cleared %s, although %v is cut off", c.host.name, c.topic.name, c.unreachableProcesses[0])
	case len(c.unreachableProcesses) > 0:
		r.counters.ClearsCheckedDuringPartition++
	// With a memory budget, clearing a history may fail, because the records of cleared histories may use only an
	// eighth of the budget.
	case c.hasFailed && !r.readMayBeIncomplete(c.sentAt) && c.host.acceptsClients() && r.historyBudgetBytes == 0:
		w.reportViolation("%s cannot clear %s, although there is no fault: %v", c.host.name, c.topic.name, reply)
	}
}

// historyRead is a call of kleeblatt.session.last or wamp.subscription.get_events.
type historyRead struct {
	topic            *topicHistoryModel
	host             *historyHost
	lastEventsLimit  int           // the number of events requested from kleeblatt.session.last; 0 for a get_events call
	afterPublication *historyEvent // the event passed as after_publication, or nil
	sentAt           int64

	// A read does not wait for unknown nodes. These are the nodes that the reading node has not learned of, and those
	// that an operator has declared lost.
	unknownNodeHasHistory bool            // an unknown node had a copy of the topic's history when the read began
	onlyOnUnknownNodes    []*historyEvent // the events that only unknown nodes had when the read began

	returnedEvents []returnedEvent
	isComplete     bool
}

type returnedEvent struct {
	*historyEvent
	timestampMillis int64 // the event's timestamp in the result, in Unix milliseconds
}

func (x *historyRead) String() string {
	call := "get_events"
	if x.lastEventsLimit > 0 {
		call = fmt.Sprintf("last(%d)", x.lastEventsLimit)
	} else if x.afterPublication != nil {
		call += fmt.Sprint(" after event ", x.afterPublication.payloadIndex)
	}
	return fmt.Sprintf("%s of %s on %s", call, x.topic.name, x.host.name)
}

func (x *historyRead) payloadValues() (values []int) {
	for _, e := range x.returnedEvents {
		values = append(values, e.payloadIndex)
	}
	return values
}

func (x *historyRead) containsEvent(e *historyEvent) bool {
	return slices.ContainsFunc(x.returnedEvents, func(got returnedEvent) bool { return got.historyEvent == e })
}

func (h *historyHost) isUnknownPeer(peer *historyHost) bool {
	return peer != h && (peer.declaredLost || h.knownRollGenerations[peer.index] < peer.rollGeneration)
}

// knowsOtherNodes reports whether the node knows of any other node, either from its current process or from its disk.
func (h *historyHost) knowsOtherNodes() bool {
	others := h.knownRollGenerations
	others[h.index] = 0
	return others != rollGenerationsByHost{}
}

// unknownHostsWithHistory returns the mask of the nodes that have a copy of the topic's history, but that a read does not wait for.
func (l *historyLedger) unknownHostsWithHistory(x *historyRead) uint8 {
	r := l.scenario
	return r.hostMaskWhere(func(peer *historyHost) bool {
		return x.host.isUnknownPeer(peer) && (peer.declaredLost || r.readMayBeIncomplete(x.sentAt)) && peer.historyCopies[x.topic.index].exists
	})
}

func (l *historyLedger) beginRead(x *historyRead) {
	r, h := l.scenario, x.host
	r.world.logf("%v begins", x)
	if h.isDown() || !h.process.hasReachedPeer && !h.knowsOtherNodes() { // A node that is down or knows no other node must report the read as incomplete.
		return
	}
	unknownHostsMask := l.unknownHostsWithHistory(x)
	x.unknownNodeHasHistory = unknownHostsMask != 0
	for _, c := range x.topic.recordsWithinLimits {
		if c.hostsWithCopyMask != 0 && c.hostsWithCopyMask&^unknownHostsMask == 0 {
			x.onlyOnUnknownNodes = append(x.onlyOnUnknownNodes, c.historyEvent)
		}
	}
}

// checkRead checks that a history read returns every guaranteed event once and in order, or reports that it is
// incomplete. It also checks that such a report has a cause.
func (l *historyLedger) checkRead(x *historyRead, reply []any) {
	r, w := l.scenario, l.scenario.world
	mayBeIncomplete := r.readMayBeIncomplete(x.sentAt)
	countIf(&r.counters.NoticesChecked, !mayBeIncomplete)
	if !callSucceeded(reply) {
		r.counters.ReadsIncomplete++
		if !mayBeIncomplete || reply[4] != wamp.ErrUnavailable && reply[4] != wamp.ErrTimeout {
			w.reportViolation("%v fails needlessly: %v", x, reply[4:])
		}
		return
	}
	if len(reply) > 3 && !l.parseEvents(x, reply[3].([]any)) {
		return
	}
	details := reply[2].(map[string]any)
	w.logf("%v returns %v %v", x, x.payloadValues(), details)
	switch {
	case details["reason"] == "evicted":
		r.counters.ReadsEvicted++
		hadRetry := slices.ContainsFunc(x.topic.events, func(e *historyEvent) bool { return e.lastSentAt > e.firstSentAt })
		if !hadRetry && !r.clockWasSkewed && x.topic.evictedAt == 0 && (x.afterPublication == nil || l.readMustReturn(x, x.afterPublication) && !l.mayBeRemoved(x.afterPublication) && !l.mayFilterByWrongClock(x)) {
			w.reportViolation("%v has the notice evicted, although nothing was evicted", x)
		}
	case details["complete"] == false:
		r.counters.ReadsIncomplete++
		if !mayBeIncomplete {
			w.reportViolation("%v is incomplete, although there is no fault", x)
		}
	default:
		x.isComplete = true
		r.counters.ReadsChecked++
		countIf(&r.counters.ReadsCheckedInTrouble, mayBeIncomplete)
		countIf(&r.counters.CursorsChecked, x.afterPublication != nil)
		l.checkNoneMissing(x, details["more"] == true)
		l.checkNoRemovedEvents(x)
		l.checkEventOrder(x)
	}
}

// parseEvents appends the events of a read's result to x.returnedEvents. It reports whether the result has only events of the
// requested topic, each at most once, and no more than the limit.
func (l *historyLedger) parseEvents(x *historyRead, list []any) bool {
	for _, item := range list {
		fields := item.(map[string]any)
		e := l.events[firstArgumentAsInt(fields["args"])]
		at, _ := time.Parse(time.RFC3339, fields["timestamp"].(string))
		if e.topic != x.topic || x.containsEvent(e) {
			l.scenario.world.reportViolation("%v returns %v twice, or for the wrong topic", x, e)
			return false
		}
		x.returnedEvents = append(x.returnedEvents, returnedEvent{e, at.UnixMilli()})
	}
	if x.lastEventsLimit == 0 && len(list) > l.scenario.limits.Events || x.lastEventsLimit > 0 && len(list) > x.lastEventsLimit {
		l.scenario.world.reportViolation("%v returns too many events: %v", x, x.payloadValues())
		return false
	}
	return true
}

// mayFilterByWrongClock reports whether the reader's node may apply max_age with a wrong clock.
func (l *historyLedger) mayFilterByWrongClock(x *historyRead) bool {
	return l.scenario.limits.MaxAge != 0 && l.scenario.trustsWrongClock(x.host, x.sentAt)
}

// readMustReturn reports whether a history read must either return an event or report that it is incomplete.
func (l *historyLedger) readMustReturn(x *historyRead, e *historyEvent) bool {
	if e.ackedAt == 0 || e.ackedAt >= x.sentAt || slices.Contains(x.onlyOnUnknownNodes, e) {
		return false
	}
	if e.hostsWithCopyMask != 0 && e.hostsWithCopyMask&^l.scenario.hostMaskWhere((*historyHost).isExiting) == 0 && (e.topic.evictedAt >= e.firstSentAt || !l.scenario.isDurable && l.scenario.readMayBeIncomplete(x.sentAt)) {
		return false // Every remaining copy of the event is in a process that is exiting.
	}
	if e.isLost && e.evictionRecorded && e.topic.lastLossAt < e.evictedAt && !x.unknownNodeHasHistory { // a node has a record of the eviction, so the read must report it
		return true
	}
	return !e.isLost && e.lostAt < x.sentAt && (e.lostCopyCount < 2 || e.lastLossAt < x.sentAt || l.scenario.faultFree)
}

func (l *historyLedger) checkNoneMissing(x *historyRead, more bool) {
	r, t := l.scenario, x.topic
	if l.mayFilterByWrongClock(x) && r.clockSkew > 0 {
		r.counters.ExcusedClock++
		return
	}
	// Find the timestamp after which the result must contain every event.
	from := int64(math.MaxInt64)
	for _, e := range x.returnedEvents {
		if !l.mayBeDeliveredLive(x, e.historyEvent) {
			from = min(from, e.lastRecordTimestamp())
		}
	}
	if x.afterPublication != nil {
		from = x.afterPublication.lastRecordTimestamp()
	}
	for _, e := range t.events {
		inReturnedRange := len(e.records) > 0 && e.records[0].orderingTimestampMicros > from
		if e.displacedByLimits && !inReturnedRange || x.afterPublication != nil && !inReturnedRange {
			continue
		}
		switch {
		case !l.readMustReturn(x, e):
			countIf(&r.counters.ExcusedStranger, slices.Contains(x.onlyOnUnknownNodes, e) && !x.containsEvent(e))
		case x.containsEvent(e):
			countIf(&r.counters.EventsChecked, !l.mayBeRemoved(e))
		case x.lastEventsLimit == len(x.returnedEvents) && x.lastEventsLimit > 0 && !inReturnedRange:
			if !more && !l.mayBeRemoved(e) {
				r.world.reportViolation("%v lacks more: true, although there is %v", x, e)
			}
		case len(e.laterEventsOrderedFirst) > 0 && (x.afterPublication != nil || x.lastEventsLimit == len(x.returnedEvents) && x.lastEventsLimit > 0): // a wrong clock has placed the event further back in the history
			r.counters.ExcusedClock++
		case !l.mayBeRemoved(e):
			r.world.reportViolation("%v is complete, but lacks %v: %v", x, e, x.payloadValues())
			return
		case !inReturnedRange || l.mayHaveExpired(e) || e.mayBeCleared() || e.timestampedBySlowClock || len(e.laterEventsOrderedFirst) > 0:
		case x.unknownNodeHasHistory || max(t.dropRecordsLostAt, t.onlyCopyLostAt) >= e.firstSentAt:
			r.counters.ExcusedMarksLost++
		default:
			r.world.reportViolation("%v has a hole, where %v was displaced: %v", x, e, x.payloadValues())
			return
		}
	}
}

func (e *historyEvent) lastRecordTimestamp() int64 {
	if len(e.records) == 0 {
		return math.MaxInt64
	}
	return e.records[len(e.records)-1].orderingTimestampMicros
}

// mayBeDeliveredLive reports whether kleeblatt.session.last may have returned an event because it was delivered during the call,
// and not because it is in the history.
func (l *historyLedger) mayBeDeliveredLive(x *historyRead, e *historyEvent) bool {
	return x.lastEventsLimit > 0 && (e.lastSentAt >= x.sentAt-maxRequestFlightTime || l.scenario.hadFault(x.sentAt) && e.lastSentAt >= x.sentAt-int64(2*time.Minute))
}

// mayBeLostWithoutRecord reports whether the nodes that read x reached may have lost both the event and every record of its
// removal.
func (l *historyLedger) mayBeLostWithoutRecord(x *historyRead, e *historyEvent) bool {
	t := e.topic
	return x.unknownNodeHasHistory || max(t.dropRecordsLostAt, e.lostAt) >= e.firstSentAt || t.emptiedAt >= e.firstSentAt && l.mayHaveExpired(e)
}

// checkNoRemovedEvents checks that the result of a history read has no event that was cleared or has expired. It also
// checks that the result has no duplicate that was stored after its event had been acknowledged.
func (l *historyLedger) checkNoRemovedEvents(x *historyRead) {
	r, w := l.scenario, l.scenario.world
	var cleared int64
	for _, c := range x.topic.clearCalls {
		if c.wasConfirmed && c.endedAt < x.sentAt {
			cleared = c.sentAt
		}
	}
	countIf(&r.counters.ClearsChecked, cleared != 0)
	for _, e := range x.topic.events[max(len(x.topic.events)-50, 0):] {
		countIf(&r.counters.RetriesChecked, e.ackedAt != 0 && e.lastSentAt > e.ackedAt && e.lastSentAt < x.sentAt && !l.mayBeLostWithoutRecord(x, e))
	}
	for _, e := range x.returnedEvents {
		switch c := e.matchingRecord(); {
		case l.mayBeDeliveredLive(x, e.historyEvent):
		case r.limits.MaxAge != 0 && !l.mayFilterByWrongClock(x) && e.timestampMillis < startUnixMillis+(x.sentAt-maxRequestFlightTime-int64(r.limits.MaxAge))/1e6:
			w.reportViolation("%v returns %v, which has expired", x, e)
		case e.ackedAt == 0 || e.ackedAt >= cleared && (c == nil || c.observedAt <= e.ackedAt):
		case l.mayBeLostWithoutRecord(x, e.historyEvent):
			r.counters.ExcusedMarksLost++
		case e.ackedAt >= x.sentAt && l.unknownHostsWithHistory(x) != 0: // an unknown node may have stored the first copy during the read
			r.counters.ExcusedStranger++
		case e.timestampedBySlowClock:
			r.counters.ExcusedClock++
		case e.ackedAt < cleared:
			w.reportViolation("%v returns %v, which was cleared: %v", x, e, x.payloadValues())
		default:
			w.reportViolation("%v returns a late copy of %v: %v", x, e, x.payloadValues())
		}
	}
}

// matchingRecord returns the earliest copy that has the event's timestamp, or nil.
func (e returnedEvent) matchingRecord() *eventRecord {
	if i := slices.IndexFunc(e.records, func(c *eventRecord) bool { return c.wallMillis == e.timestampMillis }); i >= 0 {
		return e.records[i]
	}
	return nil
}

func (l *historyLedger) checkEventOrder(x *historyRead) {
	r := l.scenario
	latest := map[*historyWriter]*historyEvent{}
	for _, e := range x.returnedEvents {
		before := latest[e.writer]
		if e.ackedAt == 0 {
			continue
		}
		if before != nil && before.onceNumber > e.onceNumber {
			r.world.reportViolation("%v returns %v after %v: %v", x, e, before, x.payloadValues())
			return
		}
		countIf(&r.counters.OrdersChecked, before != nil)
		latest[e.writer] = e.historyEvent
	}
}

// checkReadsAgree checks that complete reads of one topic return the same events on all nodes of an idle cluster.
func (l *historyLedger) checkReadsAgree(reads []*historyRead) {
	unexpiredEvents := func(x *historyRead) []returnedEvent {
		return slices.DeleteFunc(slices.Clone(x.returnedEvents), func(e returnedEvent) bool { return l.mayHaveExpired(e.historyEvent) })
	}
	reads = slices.DeleteFunc(reads, func(x *historyRead) bool { return !x.isComplete || l.mayFilterByWrongClock(x) })
	for i := 1; i < len(reads); i++ {
		l.scenario.counters.AgreementsChecked++
		if !slices.Equal(unexpiredEvents(reads[0]), unexpiredEvents(reads[i])) {
			l.scenario.world.reportViolation("%v returns %v, but %v returns %v", reads[0], reads[0].payloadValues(), reads[i], reads[i].payloadValues())
		}
	}
}
