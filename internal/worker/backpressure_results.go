package worker

import (
	"slices"
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
)

// This file applies backpressure to progressive results. When the caller's outbox is more than half
// full, the caller's worker sends a wire.Backpressure frame that names the call, and the callee's
// worker stops reading from the callee. Such a pause also delays the callee's responses to other
// callers, so the callee's worker cancels a call that has delayed them for too long. The caller's
// worker cancels the call if the caller stops reading, or if a result does not fit in the outbox.
// Neither session ends.

const (
	// maxPauseWithOtherCallers is how long one call may pause a callee, in total, while other
	// callers wait for that callee.
	maxPauseWithOtherCallers = int64(time.Second)
	// maxCallerStallTime is how long a callee stays paused for a caller that reads nothing, before
	// the call is canceled. It is more than a second, because TCP may let a slow but active reader
	// receive data only once a second.
	maxCallerStallTime = int64(2 * time.Second)
	// pausedCallCheckInterval is how often a timer checks the paused calls. Using a timer means
	// that other calls do not pay for these checks.
	pausedCallCheckInterval = int64(50 * time.Millisecond)
)

// resultBackpressure holds a worker's backpressure state for progressive results, both for its
// callers and for its callees.
type resultBackpressure struct {
	slowCallers   slowCallers
	pausedCallees pausedCallees
	pressureFrame wire.Frame
	timerSet      bool // a resultBackpressureTimer is pending
}

func newResultBackpressure(w *Worker) *resultBackpressure {
	p := &resultBackpressure{}
	p.slowCallers = slowCallers{worker: w, bySession: map[uint64]*slowCaller{}, pausedCallIDs: map[uint64]bool{}}
	p.pausedCallees = pausedCallees{
		worker:             w,
		byCall:             map[callKey]*pausedCall{},
		pauseCountByCallee: map[uint64]int{},
		otherCallersCache:  map[dealer.Slot]otherCallersCacheEntry{},
	}
	return p
}

func (b *resultBackpressure) scheduleCheck(w *Worker) {
	if !b.timerSet && len(b.slowCallers.callers)+len(b.pausedCallees.calls) > 0 {
		b.timerSet = true
		w.timers.add(timer{dueAt: w.now + pausedCallCheckInterval, kind: resultBackpressureTimer})
	}
}

func (b *resultBackpressure) onTimer(w *Worker) {
	b.timerSet = false
	b.slowCallers.cancelStalledCalls()
	b.pausedCallees.cancelLongPausingCalls()
	b.scheduleCheck(w)
}

// slowCallers tracks the callers on this worker that read progressive results too slowly, and asks
// the workers of their callees to pause those callees.
type slowCallers struct {
	worker        *Worker
	callers       []*slowCaller
	bySession     map[uint64]*slowCaller
	pausedCallIDs map[uint64]bool // the ids of the calls whose callees are paused

	// The Effect.Token and the call id of the last progressive result that was sent to a slow
	// caller.
	lastResultSendID, lastResultCallID uint64
}

// slowCaller is a session that reads progressive results so slowly that the callees of its calls
// are paused.
type slowCaller struct {
	session      uint64
	laggingSince int64
	pausedCalls  []dealer.Call // copies of the paused calls, so that a callee can be resumed after its call has ended
}

// isCallerLagging reports whether too much output waits for a session.
func (s *slowCallers) isCallerLagging(slot uint32) bool {
	w := s.worker
	return w.sessions.receivers[slot].flags&outboxCongestedFlag != 0 ||
		(len(w.transcoding.heldOutput.conversions) > 0 && w.isHeldOutputOverLimit(slot))
}

// sendProgressiveResult sends the caller the progressive result that starts at offset at of the
// arena. If the caller lags, it also pauses the callee.
func (s *slowCallers) sendProgressiveResult(c *dealer.Call, at int) {
	w := s.worker
	slot := uint32(c.Caller)
	lags := s.isCallerLagging(slot)

	// A result for a lagging caller is sent as not urgent, so that the outbox space for urgent
	// messages stays free for an ERROR.
	w.send(slot, at, !lags)
	if lags {
		s.lastResultSendID = w.stats.Sent
		s.lastResultCallID = c.ID
		w.effects[len(w.effects)-1].Token = s.lastResultSendID
		s.pauseCallee(c)
	}
}

// pauseCallee pauses the callee of c until its caller has caught up.
func (s *slowCallers) pauseCallee(c *dealer.Call) {
	w := s.worker
	if s.pausedCallIDs[c.ID] || c.State == dealer.Killing {
		return
	}
	if w.isCongested(uint32(c.Caller)) && w.pauses.waitRule.isNeverWaitedFor(uint32(c.Caller)) {
		return
	}

	id := w.sessions.sessions[c.Caller].id
	caller := s.bySession[id]
	if caller == nil {
		caller = &slowCaller{session: id}
		s.bySession[id] = caller
		s.callers = append(s.callers, caller)
	}

	if len(caller.pausedCalls) == 0 {
		caller.laggingSince = w.now
	}
	caller.pausedCalls = append(caller.pausedCalls, *c)
	s.pausedCallIDs[c.ID] = true

	s.sendPressureFrame(c, pressureOn)
	w.pauses.resultBackpressure.scheduleCheck(w)
}

// sendPressureFrame sends a wire.Backpressure frame to the callee's worker, to pause or resume the
// callee of c.
func (s *slowCallers) sendPressureFrame(c *dealer.Call, level uint8) {
	w := s.worker
	f := &s.worker.pauses.resultBackpressure.pressureFrame
	*f = wire.Frame{Kind: wire.Backpressure, Session: c.Callee, Level: level, Call: c.ID, Worker: uint8(w.config.Index)}

	if c.Node != 0 {
		w.forwardToNode(c.Node, w.encodeFrame(f))
	} else if owner := IndexOfSessionOwner(c.Callee, w.config.Count); owner != w.config.Index {
		w.postToWorker(owner, w.encodeFrame(f))
	} else {
		w.pauses.resultBackpressure.pausedCallees.onPressureFrame(f, 0)
	}
}

// onOutboxDrained resumes the callees that are paused for a caller, if that caller has caught up.
func (s *slowCallers) onOutboxDrained(slot uint32) {
	if caller := s.bySession[s.worker.sessions.sessions[slot].id]; caller != nil && !s.isCallerLagging(slot) {
		for i := range caller.pausedCalls {
			s.resumeCallee(&caller.pausedCalls[i])
		}
		caller.pausedCalls = nil
	}
}

func (s *slowCallers) resumeCallee(c *dealer.Call) {
	delete(s.pausedCallIDs, c.ID)
	s.sendPressureFrame(c, pressureOff)
}

// cancelStalledCalls cancels the calls of callers that have stopped reading, and removes the calls
// that have ended.
func (s *slowCallers) cancelStalledCalls() {
	w := s.worker
	s.callers = slices.DeleteFunc(s.callers, func(caller *slowCaller) bool {
		caller.pausedCalls = slices.DeleteFunc(caller.pausedCalls, func(saved dealer.Call) bool {
			if c := w.outgoingCalls.FindByID(saved.ID); c != nil && s.calleeStaysPaused(caller, c) {
				return false
			}
			s.resumeCallee(&saved)
			return true
		})

		if len(caller.pausedCalls) == 0 {
			delete(s.bySession, caller.session)
		}
		return len(caller.pausedCalls) == 0
	})
}

// calleeStaysPaused reports whether the callee of c stays paused. It cancels c if the caller has
// read nothing for too long.
func (s *slowCallers) calleeStaysPaused(caller *slowCaller, c *dealer.Call) bool {
	w := s.worker
	slot := uint32(c.Caller)
	if c.State == dealer.Killing || !s.isCallerLagging(slot) {
		return false
	}

	// The caller's outbox is not congested. The delay comes from transcoding, so it does not count
	// against the caller.
	if w.sessions.receivers[slot].flags&outboxCongestedFlag == 0 {
		caller.laggingSince = w.now
	}

	stalledFor := w.now - max(caller.laggingSince, w.sessions.sessions[slot].outputLastReadAt)
	if stalledFor >= max(maxCallerStallTime, w.slowReaderPauseNanos()) {
		s.cancelCall(c, "was canceled because the caller stopped reading its progressive results (limits.outbox); "+
			"read them as they arrive")
		return false
	}

	w.outgoingCalls.Touch(c, w.now) // the pause must not count towards the call's timeout
	return true
}

// cancelIfResultRejected cancels the call whose progressive result, identified by token, did not
// fit in the outbox. It returns false and cancels nothing if the worker has sent other messages
// since, because the caller could then receive later results without noticing that one is missing.
func (s *slowCallers) cancelIfResultRejected(token uint64) bool {
	c := s.worker.outgoingCalls.FindByID(s.lastResultCallID)
	if c == nil || token != s.lastResultSendID || token != s.worker.stats.Sent {
		return false
	}

	s.cancelCall(c, "was canceled because its progressive results have filled the caller's send queue "+
		"(limits.outbox); read them faster, or request less")
	return true
}

func (s *slowCallers) cancelCall(c *dealer.Call, reason string) {
	s.worker.stats.Limited[route.LimitSlowCaller]++
	s.worker.abortCall(c, true, wamp.ErrCanceled, s.worker.callErrorText(c, "", reason))
}

// pausedCallees tracks the callees on this worker that are paused because a caller reads their
// progressive results too slowly.
type pausedCallees struct {
	worker *Worker
	calls  []*pausedCall
	byCall map[callKey]*pausedCall
	// the number of calls that pause each callee, by session id
	pauseCountByCallee map[uint64]int
	otherCallersCache  map[dealer.Slot]otherCallersCacheEntry // a cache for hasOtherCallers
}

// pausedCall is an invocation that pauses its callee, or has done so.
type pausedCall struct {
	key             callKey
	calleeSessionID uint64
	isPaused        bool
	// how long this call has paused the callee while other callers waited; see
	// maxPauseWithOtherCallers
	timeBlockingOthers int64
	checkedAt          int64
}

// otherCallersCacheEntry caches whether a callee has invocations from several callers. The entry is
// valid while the callee's session id and its numbers of issued and pending invocations stay the
// same.
type otherCallersCacheEntry struct {
	calleeSessionID, issuedInvocations uint64
	pendingInvocations                 int
	hasOtherCallers                    bool
}

// onPressureFrame pauses or resumes the callee of the call that a wire.Backpressure frame names.
func (p *pausedCallees) onPressureFrame(f *wire.Frame, node route.NodeSlot) {
	w := p.worker
	key := callKey{uint8(node), f.Worker, f.Call}
	x := p.byCall[key]
	v := w.openInvocations.FindByOrigin(key.node, key.worker, key.callID)

	if f.Level == pressureOff {
		if x != nil {
			p.addTimeBlockingOthers(x, v)
			p.resumeCallee(x)
		}
		return
	}

	if v == nil || v.Interrupted || (x != nil && x.isPaused) {
		return
	}

	if x == nil {
		x = &pausedCall{key: key, calleeSessionID: w.sessions.sessions[v.Callee].id}
		p.byCall[key] = x
		p.calls = append(p.calls, x)
	}

	x.isPaused = true
	x.checkedAt = w.now
	p.pauseCountByCallee[x.calleeSessionID]++
	if p.pauseCountByCallee[x.calleeSessionID] == 1 {
		w.pauseSession(uint32(v.Callee), crossing.SlowCaller)
	}

	w.pauses.resultBackpressure.scheduleCheck(w)
}

func (p *pausedCallees) resumeCallee(x *pausedCall) {
	if !x.isPaused {
		return
	}

	x.isPaused = false
	p.pauseCountByCallee[x.calleeSessionID]--
	if p.pauseCountByCallee[x.calleeSessionID] > 0 {
		return
	}

	delete(p.pauseCountByCallee, x.calleeSessionID)
	if slot, ok := p.worker.sessionByID(x.calleeSessionID); ok {
		p.worker.unpauseSession(slot, 1)
	}
}

// addTimeBlockingOthers reports whether other callers are waiting for the paused callee. If so, it
// adds the time since the last check to x.timeBlockingOthers. Periodic checks miss no waiting
// caller: a paused callee cannot respond, so every call that has arrived since the last check is
// still in flight.
func (p *pausedCallees) addTimeBlockingOthers(x *pausedCall, v *dealer.Invocation) bool {
	shared := x.isPaused && v != nil && p.hasOtherCallers(v)
	if shared {
		x.timeBlockingOthers += p.worker.now - x.checkedAt
	}
	x.checkedAt = p.worker.now
	return shared
}

// hasOtherCallers reports whether the callee of v has an invocation from another caller.
func (p *pausedCallees) hasOtherCallers(v *dealer.Invocation) bool {
	w := p.worker
	d := p.otherCallersCache[v.Callee]
	current := otherCallersCacheEntry{
		calleeSessionID:    w.sessions.sessions[v.Callee].id,
		issuedInvocations:  w.openInvocations.Issued(v.Callee),
		pendingInvocations: w.openInvocations.Pending(v.Callee),
		hasOtherCallers:    d.hasOtherCallers,
	}

	if current != d {
		w.openInvocations.EachOfSession(v.Callee, func(other *dealer.Invocation) bool {
			current.hasOtherCallers = !other.Abandoned && (other.Caller != v.Caller || other.Node != v.Node)
			return !current.hasOtherCallers
		})
		p.otherCallersCache[v.Callee] = current
	}
	return current.hasOtherCallers
}

// cancelLongPausingCalls cancels the calls that would exceed maxPauseWithOtherCallers before the
// next check, and removes the calls that have ended.
func (p *pausedCallees) cancelLongPausingCalls() {
	w := p.worker
	p.calls = slices.DeleteFunc(p.calls, func(x *pausedCall) bool {
		v := w.openInvocations.FindByOrigin(x.key.node, x.key.worker, x.key.callID)
		if v != nil && !v.Interrupted {
			if !p.addTimeBlockingOthers(x, v) ||
				x.timeBlockingOthers+pausedCallCheckInterval <= maxPauseWithOtherCallers {
				return false
			}

			w.stats.Limited[route.LimitSlowCaller]++
			w.abortInvocation(v, wamp.ErrCanceled,
				"the call was canceled because the caller reads its progressive results too slowly, "+
					"and has paused the callee for 1 s while other callers were waiting; "+
					"read faster, or request the data in several calls")
		}

		p.resumeCallee(x)
		delete(p.byCall, x.key)
		return true
	})

	clear(p.otherCallersCache)
}
