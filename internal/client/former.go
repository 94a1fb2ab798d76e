package client

import (
	"context"
	"slices"
	"time"

	"kleeblatt/internal/client/resume"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A former session is one that the client has left in a minority. It counts as lost, but stays open
// for the clients that cannot move. It serves their calls, keeps the user in their rooms, and takes
// the calls for which the current session finds no callee (fallback.go). Its subscriptions make the
// minority's nodes buffer their events for the client, which gets them after the partition.

// formerResponseTimeout is how long the client waits for former sessions, whose nodes it may no longer
// reach.
const formerResponseTimeout = time.Second

// replacementPeriod is how long after a move each new session calls wamp.ProcedureReplace, because
// an earlier call may have reached only a minority too. By then, the other nodes have decided about
// the testaments.
const replacementPeriod = time.Minute

// formerState is the state of a former session. Client.mu guards it.
type formerState struct {
	roomIDs map[*Room]uint64 // the subscription ids of its memberships
	// Its node still has testaments that a later session has taken over.
	hasTestaments bool
	leftAt        time.Duration // on the clock of Client.now
	wasReplaced   bool          // a later session has called wamp.ProcedureReplace for it
}

// isLost reports whether the session can hand nothing over to a later one.
func (s *session) isLost() bool { return s.isFormer.Load() || s.hasEnded() }

// isInPlannedMove reports whether the client has left the session for a later one, to which it hands
// over. The caller holds client.mu.
func (s *session) isInPlannedMove() bool { return s.isReplaced && !s.isFormer.Load() }

// becomeFormer is called for the current session, just before the next one replaces it. The caller
// holds client.mu.
func (s *session) becomeFormer() {
	c := s.client
	s.isReplaced = true
	close(s.replacedSignal)
	s.isMuted.Store(true)
	s.isFormer.Store(true)
	s.minority.endSearch()
	s.resumeState.End()

	// When the nodes meet again, a registration of s may displace that of a later session.
	c.hasLostRegister = true

	s.former.roomIDs = map[*Room]uint64{}
	for _, r := range c.rooms {
		if r.session == s {
			s.former.roomIDs[r] = r.subscriptionID
			r.session = nil
		}
	}

	if len(s.testaments) > 0 {
		s.former.hasTestaments = true
		s.former.leftAt = c.now()
		earlier := c.testaments.formers
		c.testaments.formers = append([]*session{s}, earlier[:min(len(earlier), resume.MaxFormerSessions)]...)
	}

	sessions := append([]*session{s}, c.formerSessions()...)
	c.formers.Store(&sessions)
	c.openFormerCount.Add(1)
	if len(sessions) > resume.MaxFormerSessions {
		sessions[len(sessions)-1].retire()
	}
}

// formerSessions returns the former sessions that are not retired, newest first. The caller must not
// modify the result, and needs no lock.
func (c *Client) formerSessions() []*session {
	if sessions := c.formers.Load(); sessions != nil {
		return *sessions
	}
	return nil
}

// unlistFormer reports whether s was among the formerSessions. The caller holds c.mu.
func (c *Client) unlistFormer(s *session) bool {
	i := slices.Index(c.formerSessions(), s)
	if i < 0 {
		return false
	}

	remaining := slices.Delete(slices.Clone(c.formerSessions()), i, i+1)
	c.formers.Store(&remaining)
	return true
}

// onFormerEnded is called when a former session has ended. The caller holds client.mu.
func (s *session) onFormerEnded() {
	c := s.client
	c.unlistFormer(s)
	c.openFormerCount.Add(-1)

	// Its node publishes the testaments that it still has.
	current := c.activeSession
	if s.former.hasTestaments && current != nil && current.userEpoch == s.userEpoch && c.checkOpen() == nil {
		c.afterUnlock(current.repeatValues)
	}
}

// retireAfterWithdrawal retires a former session, unless another notice follows soon. The caller
// holds client.mu.
func (s *session) retireAfterWithdrawal() {
	if !s.isFormer.Load() {
		return
	}

	c := s.client
	noticeCount := s.minority.noticeCount
	time.AfterFunc(resume.RetireDelay, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.minority.noticeCount == noticeCount {
			s.retire()
		}
	})
}

// retire ends a former session when its calls and invocations have finished. It has no effect on
// any other session. The caller holds client.mu.
func (s *session) retire() {
	c := s.client
	if !c.unlistFormer(s) {
		return
	}

	// Another user's testaments stay, and are published.
	mustFlush := s.former.hasTestaments && s.userEpoch == c.UserEpoch()
	c.goroutines.Go(func() {
		ctx, cancel := s.untilEnded()
		defer cancel()

		if mustFlush {
			s.flushFormerTestaments()
		}
		s.awaitIdle(ctx)
		s.sendGoodbyeAndWait(ctx)
	})
}

// replaceFormerSessions keeps the testaments of former sessions from being published, now that s
// has their copies. If s is lost first, the next session continues.
func (s *session) replaceFormerSessions() {
	c := s.client
	c.mu.Lock()
	c.testaments.formers = slices.DeleteFunc(c.testaments.formers, func(o *session) bool {
		return o.former.wasReplaced && c.now()-o.former.leftAt > replacementPeriod
	})
	formers := slices.Clone(c.testaments.formers)
	c.mu.Unlock()

	for _, old := range formers {
		if !s.callReplace(old) {
			return
		}

		c.mu.Lock()
		old.former.wasReplaced = true
		if old.former.hasTestaments {
			c.goroutines.Go(old.flushFormerTestaments)
		}
		c.mu.Unlock()
	}
}

// callReplace calls wamp.ProcedureReplace for a former session. It returns false if a later session
// has to do that.
func (s *session) callReplace(old *session) (isDone bool) {
	c := s.client
	c.mu.Lock()
	token := old.minority.token
	c.mu.Unlock()
	if token == nil {
		return true
	}

	_, p := codec.AppendPayload(nil, s.serializer, []any{token}, nil)
	for refusals := 0; s.routerSupportsRepeats; refusals++ {
		err := s.sendAndWait(c.ctx, func(dst []byte, request uint64) []byte {
			return codec.AppendCall(dst, s.serializer, request, nil, wamp.ProcedureReplace, p)
		})
		switch {
		case endedWithSession(err) || c.Err() != nil:
			return false
		case !mayRetryRestore(err) || refusals == maxTestamentRetries:
			return true
		}
		c.sleep(c.ctx, c.backoff(refusals, maxBackoff))
	}
	return false
}

func (s *session) flushFormerTestaments() {
	if s.flushTestaments() {
		s.client.mu.Lock()
		defer s.client.mu.Unlock()
		s.former.hasTestaments = false
	}
}

// unregisterInFormerSessions sends UNREGISTER wherever a former session has the registration. The
// caller holds client.mu.
func (r *Registration) unregisterInFormerSessions() {
	for _, s := range r.client.formerSessions() {
		s.mu.Lock()
		for id, reg := range s.registrationsByID {
			if reg == r && s.pendingRequests != nil {
				response := newResponse()
				r.formerResponses = append(r.formerResponses, response)
				s.enqueueLocked(response.complete, s.unregisterBuilder(id))
			}
		}
		s.mu.Unlock()
	}
}

// awaitFormerSessions waits briefly for the responses to unregisterInFormerSessions, which
// invocations may still precede.
func (r *Registration) awaitFormerSessions(ctx context.Context) {
	c := r.client
	c.mu.Lock()
	responses := r.formerResponses
	r.formerResponses = nil
	c.mu.Unlock()
	if len(responses) == 0 {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, formerResponseTimeout)
	defer cancel()
	for _, response := range responses {
		c.awaitResponse(ctx, response)
	}
}

// onFormerRegistered handles a REGISTERED that arrives after the move. The caller holds client.mu.
func (s *session) onFormerRegistered(reg *Registration, id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.registrationsByID[id] = reg
	if reg.isRemoved {
		s.enqueueLocked(ignoreResponse, s.unregisterBuilder(id))
	}
}

// takeConcurrencySlot counts an invocation towards RegisterOptions.Concurrency, and reports whether
// it may run. Each node counts only the invocations of its own session, so the client enforces the
// limit while it has a former one.
func (inv *Invocation) takeConcurrencySlot(reg *Registration) bool {
	limit := reg.options.Concurrency
	if limit == 0 || reg.isResumable { // package stream has its own limit
		return true
	}

	inv.slotOwner.Store(reg)
	return uint64(reg.takenSlots.Add(1)) <= limit || reg.client.openFormerCount.Load() == 0
}

func (r *Registration) busyText() string {
	return "the callee of " + r.procedure + " has reached its concurrency; try again later"
}

// freeConcurrencySlot must precede the response, because the next invocation can follow that at
// once. Further calls have no effect.
func (inv *Invocation) freeConcurrencySlot() {
	if inv.slotOwner.Load() == nil {
		return
	}
	if reg := inv.slotOwner.Swap(nil); reg != nil {
		reg.takenSlots.Add(-1)
	}
}

// leaveInFormerSessions ends the room's memberships there. The caller holds client.mu.
func (r *Room) leaveInFormerSessions() {
	for _, s := range r.client.formerSessions() {
		if id, isMember := s.former.roomIDs[r]; isMember {
			delete(s.former.roomIDs, r)
			s.leaveRoom(id)
		}
	}
}

// updateInFormerSessions repeats a call of wamp.ProcedurePresenceUpdate there. The caller holds
// client.mu.
func (r *Room) updateInFormerSessions(call requestBuilder) {
	for _, s := range r.client.formerSessions() {
		if _, isMember := s.former.roomIDs[r]; isMember {
			s.enqueueRequest(ignoreResponse, call)
		}
	}
}

// enqueueUnlessRetired is like enqueueRequest, and reports whether the session has taken the request.
func (s *session) enqueueUnlessRetired(r request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isRetired := s.isFormer.Load() && !slices.Contains(s.client.formerSessions(), s)
	if s.pendingRequests == nil || isRetired {
		return false
	}

	s.enqueueLocked(r.onResponse, r.buildMessage)
	return true
}
