package client

import (
	"context"
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

// maxBarrierSubscribesInFlight limits the number of SUBSCRIBE requests in flight while the client
// moves to another node. These requests have the option x_barrier, so the router responds to each
// only when all nodes know of the subscription.
const maxBarrierSubscribesInFlight = 256

// restoreProgress tracks how far a new session has restored the client's subscriptions and
// registrations. When each has succeeded or failed, the application gets the notice Continued. The
// fields are guarded by client.mu.
type restoreProgress struct {
	done chan struct{}

	// the restoreStage values, registrations and non-kept subscriptions that have not succeeded or
	// failed yet
	unfinishedItems     map[any]struct{}
	unsentSubscriptions []*Subscription // the non-kept subscriptions for which SUBSCRIBE has not been sent yet

	// awaitingResume holds the granted ordinary subscriptions whose topic is kept for another
	// handler. The router sends no event of such a topic before the resume call, and replays none
	// if the call does not list it, so they start only with its result. The value is true if the
	// subscription has requested the retained events.
	awaitingResume map[*Subscription]bool

	// resumingByTopic holds the kept subscriptions that an earlier session has had.
	resumingByTopic map[subscribedTopic][]*Subscription

	// lostProcedures holds the registrations that no earlier session serves on this side. It never
	// changes, so it needs no lock.
	lostProcedures pattern.Map[lostProcedure]

	replayedEventCount int
	replayStillPending bool
}

type subscribedTopic struct {
	topic string
	match wamp.Match
}

// lostProcedure is a registration that has ended with an earlier session.
type lostProcedure struct {
	registration *Registration
	restored     chan struct{} // closed when the router has granted or refused its first REGISTER in the new session
}

// restoreStage is a step in restoring a client's state after a reconnect, other than a single
// subscription or registration.
type restoreStage uint8

const (
	stageSendingSubscribes restoreStage = iota // ends when restoreSubscriptions has queued its SUBSCRIBE requests
	stageResumingKept                          // resuming all kept subscriptions; ends with the action resume.Recovered
	stageMovingTestaments                      // only in a planned move with testaments; ends with testamentMove.finish
)

func newRestoreProgress(subs []*Subscription, regs []*Registration) *restoreProgress {
	p := &restoreProgress{
		done:            make(chan struct{}),
		unfinishedItems: map[any]struct{}{stageSendingSubscribes: {}, stageResumingKept: {}},
	}
	p.awaitingResume = map[*Subscription]bool{}
	p.resumingByTopic = map[subscribedTopic][]*Subscription{}

	for _, sub := range subs {
		if !sub.isKept {
			p.unfinishedItems[sub] = struct{}{}
			p.unsentSubscriptions = append(p.unsentSubscriptions, sub)
		} else if sub.session != nil {
			key := subscribedTopic{sub.topic, sub.match}
			p.resumingByTopic[key] = append(p.resumingByTopic[key], sub)
		}
	}

	for _, reg := range regs {
		p.unfinishedItems[reg] = struct{}{}
		if reg.wasEverGranted && (reg.session == nil || reg.session.isLost()) {
			p.lostProcedures = p.lostProcedures.With(reg.options.Match, reg.procedure,
				&lostProcedure{reg, make(chan struct{})})
		}
	}
	return p
}

// awaitOwnProcedure delays a call of one of the client's own procedures until the session has
// restored it, because the call would otherwise find no callee. It returns ErrNotSent if the
// session ends or is replaced first.
func (s *session) awaitOwnProcedure(ctx context.Context, procedure string) error {
	if s.restoreState == nil {
		return nil
	}
	lost := s.restoreState.lostProcedures.BestMatch(wamp.UnsafeBytes(procedure))
	if lost == nil {
		return nil
	}

	select {
	case <-lost.restored:
		return nil
	default:
	}

	stuck := s.client.backlog.beginResponseWait()
	defer s.client.backlog.endResponseWait()

	select {
	case <-lost.restored:
		return nil
	case <-s.endedSignal:
		return ErrNotSent
	case <-s.replacedSignal:
		return ErrNotSent
	case <-stuck:
		return ErrHandlerStuck
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.client.ctx.Done():
		return s.client.Err()
	}
}

// releaseCalls ends the wait of awaitOwnProcedure for a registration.
func (p *restoreProgress) releaseCalls(reg *Registration) {
	if lost := p.lostProcedures.Get(reg.options.Match, reg.procedure); lost != nil && lost.registration == reg {
		close(lost.restored)
	}
}

// isResuming reports whether the kept subscriptions have yet to be resumed. p may be nil.
func (p *restoreProgress) isResuming() bool {
	if p == nil {
		return false
	}
	_, isUnfinished := p.unfinishedItems[stageResumingKept]
	return isUnfinished
}

// awaitsReplayOf reports whether the resume has yet to replay the topic of sub for some handler. p
// may be nil.
func (p *restoreProgress) awaitsReplayOf(sub *Subscription) bool {
	return p.isResuming() && slices.ContainsFunc(p.resumingByTopic[subscribedTopic{sub.topic, sub.match}],
		func(kept *Subscription) bool { return !kept.isRemoved })
}

// completeAwaitingResume starts the subscriptions in restoreProgress.awaitingResume. client.mu is
// held.
func (s *session) completeAwaitingResume() {
	for sub := range s.restoreState.awaitingResume {
		if sub.isRemoved {
			s.markRestoredLocked(sub)
		} else {
			s.completeSubscription(sub)
		}
	}
	clear(s.restoreState.awaitingResume)
	s.restoreState.resumingByTopic = nil
}

// isRestoring reports whether s is still restoring subscriptions or registrations. s may be nil.
// client.mu is held.
func (s *session) isRestoring() bool {
	return s != nil && s.restoreState != nil && len(s.restoreState.unfinishedItems) > 0
}

func (s *session) restoreRegistrations(regs []*Registration) {
	for _, reg := range regs {
		s.register(reg)
	}
}

// restoreSubscriptions sends SUBSCRIBE in a new session for the client's subscriptions that are not
// kept.
func (s *session) restoreSubscriptions() {
	c := s.client
	p := s.restoreState
	c.mu.Lock()
	defer c.unlockAndRunDeferred()

	n := len(p.unsentSubscriptions)
	if c.activeNodeMoves.Load() > 0 {
		n = min(n, maxBarrierSubscribesInFlight)
	}
	for _, sub := range p.unsentSubscriptions[:n] {
		s.subscribe(sub)
	}
	p.unsentSubscriptions = p.unsentSubscriptions[n:]
	s.markRestoredLocked(stageSendingSubscribes)
}

// markRestored records that a new session has finished restoring item, successfully or not. item is
// a restoreStage, *Subscription or *Registration. Only the first call for an item counts.
func (s *session) markRestored(item any) {
	if s.restoreState != nil {
		s.client.mu.Lock()
		defer s.client.unlockAndRunDeferred()
		s.markRestoredLocked(item)
	}
}

func (s *session) markRestoredLocked(item any) {
	c := s.client
	p := s.restoreState
	if p == nil {
		return
	}
	if _, open := p.unfinishedItems[item]; !open {
		return
	}

	delete(p.unfinishedItems, item)
	if reg, isRegistration := item.(*Registration); isRegistration {
		p.releaseCalls(reg)
	}
	if _, isSubscription := item.(*Subscription); isSubscription && len(p.unsentSubscriptions) > 0 {
		s.subscribe(p.unsentSubscriptions[0])
		p.unsentSubscriptions = p.unsentSubscriptions[1:]
	}

	if len(p.unfinishedItems) > 0 {
		return
	}
	close(p.done)

	// If s is no longer current, the next session sends the Continued notice after its own restore.
	if c.activeSession != s {
		return
	}

	n := c.takeGapNotice(s)
	n.Kind = Continued
	n.PreviousURL = c.lastRestoredURL
	n.ReplayedEventCount = p.replayedEventCount
	n.ReplayPending = p.replayStillPending
	c.lastRestoredURL = s.url
	c.notifyAfterUnlock(n)
}
