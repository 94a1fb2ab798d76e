package client

import (
	"sync"
	"time"
)

const (
	// handoverBarrier is how long a response may wait in a planned move, until all nodes know of the subscription or registration.
	handoverBarrier = 2 * time.Second
	// readOutTimeout is how long a silent old session may delay a handover.
	readOutTimeout = 2 * time.Second
	// During a planned move the client remembers delivered publications for at least rememberTime, and at most maxRemembered.
	rememberTime  = time.Minute
	maxRemembered = 1 << 16
	// maxHeldBytes bounds the events of all subscriptions that wait for the end of a handover.
	maxHeldBytes = 16 << 20
	// eventBytes is about what an event takes beside its payload.
	eventBytes = 200
)

// delivery identifies a publication that a handler has had.
type delivery struct {
	flow        *flow
	publication uint64
}

// memory is the set of recent deliveries, in two generations.
type memory struct {
	mu         sync.Mutex
	young, old map[delivery]struct{}
	rotated    time.Duration
}

// add records a delivery and returns whether it is new.
func (m *memory) add(now time.Duration, d delivery) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, young := m.young[d]
	if _, old := m.old[d]; young || old {
		return false
	}
	if m.young == nil || len(m.young) >= maxRemembered/2 || now-m.rotated > rememberTime {
		m.young, m.old, m.rotated = map[delivery]struct{}{}, m.young, now
	}
	m.young[d] = struct{}{}
	return true
}

// flow orders the events of one subscription while two sessions overlap in a planned move. The old session's events are
// delivered as they come. The new session's are held until the old one has been read out, and duplicates are dropped.
type flow struct {
	mu   sync.Mutex
	from *session // its events are delivered; nil: none yet
	next *session // its events are held
	// resumed: the subscription is kept and moves between sessions with x_resume. resume.Session.Event selects the events then.
	resumed bool
	held    []Event
	bytes   int // of held
}

// meet starts the handover to s, which has granted the subscription.
func (u *Subscription) meet(s *session, resumed bool) {
	f := u.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.next != nil { // an earlier handover has not finished
		u.settle()
	}
	if f.resumed = resumed; resumed || f.from == nil || f.from.ended() {
		f.from = s
	} else {
		f.next = s
	}
}

// takeOver finishes the handover to s in the background, once s receives all events of the subscription.
func (s *session) takeOver(u *Subscription) {
	var old *session
	if f := u.flow; f != nil {
		f.mu.Lock()
		if f.next == s {
			old = f.from
		}
		f.mu.Unlock()
	}
	if old == nil {
		s.passed(u)
		return
	}
	s.client.done.Go(func() {
		old.readOut(readOutTimeout)
		u.flow.mu.Lock()
		if u.flow.next == s {
			u.settle()
		}
		u.flow.mu.Unlock()
		s.passed(u)
	})
}

// bring takes an event from the reader of s.
func (u *Subscription) bring(s *session, e Event) {
	f := u.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case u.ended.Load():
	case s == f.next:
		n := e.size()
		f.held = append(f.held, e)
		f.bytes += n
		if u.client.held.Add(int64(n)) > maxHeldBytes {
			u.settle()
		}
	case (s == f.from || f.resumed && s.resumable) && u.isNew(e):
		u.deliver(e)
	}
}

// isNew returns whether the handler has not had this event.
func (u *Subscription) isNew(e Event) bool {
	c := u.client
	return c.moving.Load() == 0 || c.memory.add(c.now(), delivery{u.flow, e.Publication})
}

// settle ends a handover: it delivers the held events and switches to the new session. If that session has ended and the old
// one has not, an ordinary subscription stays with the old one. A kept one cannot, because the position includes the held
// events. flow.mu is held.
func (u *Subscription) settle() {
	f := u.flow
	if u.keep || !f.next.ended() || f.from.ended() {
		f.from = f.next
		for _, e := range f.held {
			if !u.ended.Load() && u.isNew(e) {
				u.deliver(e)
			}
		}
	}
	u.client.held.Add(-int64(f.bytes))
	f.next, f.held, f.bytes = nil, nil, 0
}
