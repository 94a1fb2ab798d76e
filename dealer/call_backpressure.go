package dealer

import (
	"slices"
	"time"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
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
	timerSet      bool // a session.ResultBackpressureTimer is pending
}

func newResultBackpressure(d *Dealer) *resultBackpressure {
	p := &resultBackpressure{}
	p.slowCallers = slowCallers{dealer: d, bySession: map[uint64]*slowCaller{}, pausedCallIDs: map[uint64]bool{}}
	p.pausedCallees = pausedCallees{
		dealer:             d,
		byCall:             map[callKey]*pausedCall{},
		pauseCountByCallee: map[uint64]int{},
		otherCallersCache:  map[inflight.Slot]otherCallersCacheEntry{},
	}
	return p
}

func (b *resultBackpressure) scheduleCheck(d *Dealer) {
	if !b.timerSet && len(b.slowCallers.callers)+len(b.pausedCallees.calls) > 0 {
		b.timerSet = true
		d.core.Timers.Add(session.Timer{
			DueAt: d.core.Now + pausedCallCheckInterval,
			Kind:  session.ResultBackpressureTimer,
		})
	}
}

func (b *resultBackpressure) onTimer(d *Dealer) {
	b.timerSet = false
	b.slowCallers.cancelStalledCalls()
	b.pausedCallees.cancelLongPausingCalls()
	b.scheduleCheck(d)
}

// CheckPausedCalls handles a session.ResultBackpressureTimer.
func (d *Dealer) CheckPausedCalls() { d.resultBackpressure.onTimer(d) }

// ResumeCallees resumes the callees that are paused for a caller, if that caller has caught up.
func (d *Dealer) ResumeCallees(slot uint32) { d.resultBackpressure.slowCallers.onOutboxDrained(slot) }

// OnResultRejected cancels the call whose progressive result did not fit in the outbox, and reports
// whether there was one. token is that of its FxSend.
func (d *Dealer) OnResultRejected(token uint64) bool {
	return d.resultBackpressure.slowCallers.cancelIfResultRejected(token)
}

// slowCallers tracks the callers on this worker that read progressive results too slowly, and asks
// the workers of their callees to pause those callees.
type slowCallers struct {
	dealer        *Dealer
	callers       []*slowCaller
	bySession     map[uint64]*slowCaller
	pausedCallIDs map[uint64]bool // the ids of the calls whose callees are paused

	// The session.Effect.Token and the call id of the last progressive result that was sent to a
	// slow caller.
	lastResultSendID, lastResultCallID uint64
}

// slowCaller is a session that reads progressive results so slowly that the callees of its calls
// are paused.
type slowCaller struct {
	session      uint64
	laggingSince int64
	pausedCalls  []inflight.Call // copies of the paused calls, so that a callee can be resumed after its call has ended
}

// isCallerLagging reports whether too much output waits for a session.
func (s *slowCallers) isCallerLagging(slot uint32) bool {
	d := s.dealer
	return d.core.Sessions.Receivers[slot].Flags&session.OutboxCongestedFlag != 0 ||
		(d.core.Transcoding.HeldOutput.IsConverting() && d.core.IsHeldOutputOverLimit(slot))
}

// sendProgressiveResult sends the caller the progressive result that starts at offset at of the
// arena. If the caller lags, it also pauses the callee.
func (s *slowCallers) sendProgressiveResult(c *inflight.Call, at int) {
	d := s.dealer
	slot := uint32(c.Caller)
	lags := s.isCallerLagging(slot)

	// A result for a lagging caller is sent as not urgent, so that the outbox space for urgent
	// messages stays free for an ERROR.
	d.core.Send(slot, at, !lags)
	if lags {
		s.lastResultSendID = d.core.Stats.Sent
		s.lastResultCallID = c.ID
		d.core.Effects[len(d.core.Effects)-1].Token = s.lastResultSendID
		s.pauseCallee(c)
	}
}

// pauseCallee pauses the callee of c until its caller has caught up.
func (s *slowCallers) pauseCallee(c *inflight.Call) {
	d := s.dealer
	if s.pausedCallIDs[c.ID] || c.State == inflight.Killing {
		return
	}
	if d.core.IsCongested(uint32(c.Caller)) && d.core.Pauses.WaitRule.IsNeverWaitedFor(uint32(c.Caller)) {
		return
	}

	id := d.core.Sessions.BySlot[c.Caller].ID
	caller := s.bySession[id]
	if caller == nil {
		caller = &slowCaller{session: id}
		s.bySession[id] = caller
		s.callers = append(s.callers, caller)
	}

	if len(caller.pausedCalls) == 0 {
		caller.laggingSince = d.core.Now
	}
	caller.pausedCalls = append(caller.pausedCalls, *c)
	s.pausedCallIDs[c.ID] = true

	s.sendPressureFrame(c, session.PressureOn)
	d.resultBackpressure.scheduleCheck(d)
}

// sendPressureFrame sends a wire.Backpressure frame to the callee's worker, to pause or resume the
// callee of c.
func (s *slowCallers) sendPressureFrame(c *inflight.Call, level uint8) {
	d := s.dealer
	f := &s.dealer.resultBackpressure.pressureFrame
	*f = wire.Frame{
		Kind:    wire.Backpressure,
		Session: c.Callee,
		Level:   level,
		Call:    c.ID,
		Worker:  uint8(d.core.Config.Index),
	}

	if c.Node != 0 {
		d.core.ForwardToNode(c.Node, d.core.EncodeFrame(f))
	} else if owner := session.IndexOfSessionOwner(c.Callee, d.core.Config.Count); owner != d.core.Config.Index {
		d.core.PostToWorker(owner, d.core.EncodeFrame(f))
	} else {
		d.resultBackpressure.pausedCallees.onPressureFrame(f, 0)
	}
}

// onOutboxDrained resumes the callees that are paused for a caller, if that caller has caught up.
func (s *slowCallers) onOutboxDrained(slot uint32) {
	if caller := s.bySession[s.dealer.core.Sessions.BySlot[slot].ID]; caller != nil && !s.isCallerLagging(slot) {
		for i := range caller.pausedCalls {
			s.resumeCallee(&caller.pausedCalls[i])
		}
		caller.pausedCalls = nil
	}
}

func (s *slowCallers) resumeCallee(c *inflight.Call) {
	delete(s.pausedCallIDs, c.ID)
	s.sendPressureFrame(c, session.PressureOff)
}

// cancelStalledCalls cancels the calls of callers that have stopped reading, and removes the calls
// that have ended.
func (s *slowCallers) cancelStalledCalls() {
	d := s.dealer
	s.callers = slices.DeleteFunc(s.callers, func(caller *slowCaller) bool {
		caller.pausedCalls = slices.DeleteFunc(caller.pausedCalls, func(saved inflight.Call) bool {
			if c := d.outgoingCalls.FindByID(saved.ID); c != nil && s.calleeStaysPaused(caller, c) {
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
func (s *slowCallers) calleeStaysPaused(caller *slowCaller, c *inflight.Call) bool {
	d := s.dealer
	slot := uint32(c.Caller)
	if c.State == inflight.Killing || !s.isCallerLagging(slot) {
		return false
	}

	// The caller's outbox is not congested. The delay comes from transcoding, so it does not count
	// against the caller.
	if d.core.Sessions.Receivers[slot].Flags&session.OutboxCongestedFlag == 0 {
		caller.laggingSince = d.core.Now
	}

	stalledFor := d.core.Now - max(caller.laggingSince, d.core.Sessions.BySlot[slot].OutputLastReadAt)
	if stalledFor >= max(maxCallerStallTime, d.core.SlowReaderPauseNanos()) {
		s.cancelCall(c, "was canceled because the caller stopped reading its progressive results (limits.outbox); "+
			"read them as they arrive")
		return false
	}

	d.outgoingCalls.Touch(c, d.core.Now) // the pause must not count towards the call's timeout
	return true
}

// cancelIfResultRejected cancels the call whose progressive result, identified by token, did not
// fit in the outbox. It returns false and cancels nothing if the worker has sent other messages
// since, because the caller could then receive later results without noticing that one is missing.
func (s *slowCallers) cancelIfResultRejected(token uint64) bool {
	c := s.dealer.outgoingCalls.FindByID(s.lastResultCallID)
	if c == nil || token != s.lastResultSendID || token != s.dealer.core.Stats.Sent {
		return false
	}

	s.cancelCall(c, "was canceled because its progressive results have filled the caller's send queue "+
		"(limits.outbox); read them faster, or request less")
	return true
}

func (s *slowCallers) cancelCall(c *inflight.Call, reason string) {
	s.dealer.core.Stats.Limited[route.LimitSlowCaller]++
	s.dealer.abortCall(c, true, wamp.ErrCanceled, s.dealer.callErrorText(c, "", reason))
}

// pausedCallees tracks the callees on this worker that are paused because a caller reads their
// progressive results too slowly.
type pausedCallees struct {
	dealer *Dealer
	calls  []*pausedCall
	byCall map[callKey]*pausedCall
	// the number of calls that pause each callee, by session id
	pauseCountByCallee map[uint64]int
	otherCallersCache  map[inflight.Slot]otherCallersCacheEntry // a cache for hasOtherCallers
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
	d := p.dealer
	key := callKey{uint8(node), f.Worker, f.Call}
	x := p.byCall[key]
	v := d.openInvocations.FindByOrigin(key.node, key.worker, key.callID)

	if f.Level == session.PressureOff {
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
		x = &pausedCall{key: key, calleeSessionID: d.core.Sessions.BySlot[v.Callee].ID}
		p.byCall[key] = x
		p.calls = append(p.calls, x)
	}

	x.isPaused = true
	x.checkedAt = d.core.Now
	p.pauseCountByCallee[x.calleeSessionID]++
	if p.pauseCountByCallee[x.calleeSessionID] == 1 {
		d.core.PauseSession(uint32(v.Callee), crossing.SlowCaller)
	}

	d.resultBackpressure.scheduleCheck(d)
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
	if slot, ok := p.dealer.core.SessionByID(x.calleeSessionID); ok {
		p.dealer.core.UnpauseSession(slot, 1)
	}
}

// addTimeBlockingOthers reports whether other callers are waiting for the paused callee. If so, it
// adds the time since the last check to x.timeBlockingOthers. Periodic checks miss no waiting
// caller: a paused callee cannot respond, so every call that has arrived since the last check is
// still in flight.
func (p *pausedCallees) addTimeBlockingOthers(x *pausedCall, v *inflight.Invocation) bool {
	shared := x.isPaused && v != nil && p.hasOtherCallers(v)
	if shared {
		x.timeBlockingOthers += p.dealer.core.Now - x.checkedAt
	}
	x.checkedAt = p.dealer.core.Now
	return shared
}

// hasOtherCallers reports whether the callee of v has an invocation from another caller.
func (p *pausedCallees) hasOtherCallers(v *inflight.Invocation) bool {
	d := p.dealer
	cached := p.otherCallersCache[v.Callee]
	current := otherCallersCacheEntry{
		calleeSessionID:    d.core.Sessions.BySlot[v.Callee].ID,
		issuedInvocations:  d.openInvocations.Issued(v.Callee),
		pendingInvocations: d.openInvocations.Pending(v.Callee),
		hasOtherCallers:    cached.hasOtherCallers,
	}

	if current != cached {
		d.openInvocations.EachOfSession(v.Callee, func(other *inflight.Invocation) bool {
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
	d := p.dealer
	p.calls = slices.DeleteFunc(p.calls, func(x *pausedCall) bool {
		v := d.openInvocations.FindByOrigin(x.key.node, x.key.worker, x.key.callID)
		if v != nil && !v.Interrupted {
			if !p.addTimeBlockingOthers(x, v) ||
				x.timeBlockingOthers+pausedCallCheckInterval <= maxPauseWithOtherCallers {
				return false
			}

			d.core.Stats.Limited[route.LimitSlowCaller]++
			d.abortInvocation(v, wamp.ErrCanceled,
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
