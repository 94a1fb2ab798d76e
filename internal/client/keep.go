package client

import (
	"slices"
	"sync"
	"time"
)

const (
	// rememberTime is how long the client remembers what the application has had, rememberMax how many
	// publications in all.
	rememberTime = time.Minute
	rememberMax  = 1 << 16
	// heldBytesMax bounds the events of all subscriptions that wait for the end of a switch.
	heldBytesMax = 16 << 20
	// latestMax is how many of the latest events of a topic the router is told at a switch.
	latestMax = 16
	// idsMax is how many of its sessions a client names, when it asks for what it has missed.
	idsMax = 16
	// eventBytes is about what an event takes beside its payload.
	eventBytes = 200
)

// had names a publication that the handler of a subscription has had.
type had struct{ flow, publication uint64 }

// memory knows what the application has had of late, so that nothing comes twice. It forgets by halves.
type memory struct {
	mu         sync.Mutex
	young, old map[had]struct{}
	turned     time.Duration // when young was begun
	since      time.Duration // from then on nothing is forgotten
}

// add notes a publication and reports whether it is new.
func (m *memory) add(now time.Duration, h had) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.knows(h) {
		return false
	}
	if m.young == nil {
		m.young, m.old = map[had]struct{}{}, map[had]struct{}{}
	}
	if len(m.young) >= rememberMax/2 || now-m.turned > rememberTime {
		m.young, m.old = m.old, m.young
		clear(m.young)
		m.since, m.turned = m.turned, now
	}
	m.young[h] = struct{}{}
	return true
}

func (m *memory) knows(h had) bool {
	_, young := m.young[h]
	_, old := m.old[h]
	return young || old
}

// forgotten returns how many of the events the application has had although the memory does not know them any more. The
// events are in order and not older than since. If some of that time is forgotten, those are meant that stand in front of
// the first one that is known.
func (m *memory) forgotten(f *flow, events []Event, since time.Duration) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.since <= since {
		return 0
	}
	return max(0, slices.IndexFunc(events, func(e Event) bool {
		return m.knows(had{f.number, e.Publication}) || slices.Contains(f.latest(), e.Publication)
	}))
}

// flow is what one subscription gets over all its sessions: each event once, and each publisher's in their order.
// During a switch two sessions bring events. The old one's are handed over as they come. The new one's wait until
// the old one has brought all that it had, and the router has told what came in between.
type flow struct {
	number uint64 // in the memory
	keep   bool

	mu    sync.Mutex
	began time.Duration // when the topic was first granted
	from  *session      // whose events are handed over as they come; nil: none yet
	next  *session      // whose events wait
	held  []Event
	bytes int               // of held
	ring  [latestMax]uint64 // of a kept topic: the latest publications that the application has had
	had   int               // how many it has had
}

// latest are the last publications that the application has had, in any order. f.mu is held.
func (f *flow) latest() []uint64 { return f.ring[:min(f.had, latestMax)] }

// meet makes the events of s wait, and returns the session whose place it takes. Without one there is nothing to
// wait for.
func (u *Subscription) meet(s *session) (old *session) {
	f := u.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.from == nil {
		f.from, f.began = s, u.client.now()
		return nil
	}
	u.forgetHeld() // of a session that was lost before it had taken over
	f.next = s
	return f.from
}

// position is how far the old session has brought the application: since when something may be missing, and the latest
// publications that have come.
func (u *Subscription) position(old *session) (since time.Duration, latest []uint64) {
	f := u.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(f.began, old.alive()-pastMargin), slices.Clone(f.latest())
}

// bring takes an event of s. It is called by the session's reader.
func (u *Subscription) bring(s *session, e Event) {
	f, c := u.flow, u.client
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case u.ended.Load():
	case s == f.next:
		n := eventBytes + len(e.Payload.Raw)
		f.held = append(f.held, e)
		f.bytes += n
		if c.held.Add(int64(n)) > heldBytesMax {
			u.handOver(s, nil) // whoever waits for the rest finds that the switch is over
		}
	case s == f.from && u.news(e):
		u.deliver(e)
	}
}

// news reports whether the application has not had this event.
func (u *Subscription) news(e Event) bool {
	f, c := u.flow, u.client
	if !f.keep && c.moving.Load() == 0 {
		return true
	}
	if !c.memory.add(c.now(), had{f.number, e.Publication}) {
		return false
	}
	f.ring[f.had%latestMax] = e.Publication
	f.had++
	return true
}

// arrival is how a switch has ended.
type arrival uint8

const (
	arrived    arrival = iota
	overrun            // too many events waited, so it ended before the router's answer
	superseded         // the client has gone on to another session meanwhile
)

// arrive ends the switch to s. late is what was published since then, as far as the router has it. arrive returns how much of
// it was new.
func (u *Subscription) arrive(s *session, late []Event, since time.Duration) (came int, how arrival) {
	f := u.flow
	f.mu.Lock()
	defer f.mu.Unlock()
	switch s {
	case f.next:
		return u.handOver(s, late[u.client.memory.forgotten(f, late, since):]), arrived
	case f.from:
		return 0, overrun
	}
	return 0, superseded
}

// handOver gives the application late and what was held, and from now on what s brings. f.mu is held.
func (u *Subscription) handOver(s *session, late []Event) (came int) {
	f := u.flow
	var all []Event
	bytes := 0
	wasLate := map[uint64]bool{}
	for _, e := range late {
		wasLate[e.Publication] = true
	}
	for _, e := range inOrder(late, f.held) {
		if !u.news(e) {
			continue
		}
		if all = append(all, e); wasLate[e.Publication] {
			came++
		}
		bytes += eventBytes + len(e.Payload.Raw)
	}
	u.forgetHeld()
	f.from, f.next = s, nil
	if len(all) > 0 && !u.ended.Load() {
		u.client.queue.put(job{func() {
			for _, e := range all {
				u.handler(e)
			}
		}, bytes})
	}
	return came
}

// inOrder merges what the keepers had with what has come live meanwhile. An event that is not kept came live alone,
// between others: so what both have stands where it stood there, behind all that came before it.
func inOrder(late, live []Event) []Event {
	at := make(map[uint64]int, len(live))
	for i, e := range live {
		at[e.Publication] = i
	}
	out := make([]Event, 0, len(late)+len(live))
	next := 0 // live[:next] is in out
	for _, e := range late {
		switch i, both := at[e.Publication]; {
		case !both:
			out = append(out, e)
		case i >= next:
			out = append(out, live[next:i+1]...)
			next = i + 1
		}
	}
	return append(out, live[next:]...)
}

// giveUp ends a switch to s that came to nothing, because s has ended.
func (u *Subscription) giveUp(s *session) {
	u.flow.mu.Lock()
	defer u.flow.mu.Unlock()
	if u.flow.next == s {
		u.flow.next = nil
		u.forgetHeld()
	}
}

func (u *Subscription) forgetHeld() {
	u.client.held.Add(-int64(u.flow.bytes))
	u.flow.held, u.flow.bytes = nil, 0
}
