package continuity

import (
	"fmt"
	"time"

	"kleeblatt/chaos/lab/receipt"
)

// ledger holds the applications' observations. All times are relative to the
// start of the run.
type ledger struct {
	epoch      time.Time
	clients    []*account
	publishers []*account
	scenes     []*scene // those that have begun
	received   uint64
	calls      CallTally
	found      []violation // while records arrive; audit finds the rest
	inversions []inversion
}

// account is the state of one client across all its sessions.
type account struct {
	spec
	kind    Kind
	history []entry // all records except those about single events or calls
	ready   bool
	node    int  // the node of its latest session
	offline bool // it has lost its session and has no new one yet

	publications []publication  // of a publisher, by n
	inboxes      map[int]*inbox // of a subscriber, by publisher
	calls        callLog        // of a caller
}

// entry is a record with its time.
type entry struct {
	at time.Duration
	record
}

// publication is one event. Records of different processes arrive in any order, so it can be
// received before it is sent.
type publication struct {
	sentAt, doneAt time.Duration // doneAt: acknowledged or failed; 0: neither
	sent           bool
	acked          bool
	received       bool // by any subscriber
}

// accepted reports whether a node is known to have had the event. Only then
// must subscribers receive it.
func (p *publication) accepted() bool { return p.acked || p.received }

// inbox tracks the events that one subscriber has received from one publisher.
type inbox struct {
	latest    int            // the highest n on any subscription; -1: none
	bySession map[uint64]int // the same for each session of a publisher without once
	streams   []stream       // by subscription
}

// stream is the part of an inbox that belongs to one subscription.
type stream struct {
	matches []bool // by index in the publisher's topics
	events  receipt.Log
	session uint64 // that published the highest n
	holes   []hole
}

// hole is a range of events that a stream skipped between two events of one publisher session. They
// had one source, so the notice is due before the later event.
type hole struct {
	after, before int
	closedAt      time.Duration
}

// inversion is an event of a publisher without once that followed one of a later session. Only a
// drain forbids that.
type inversion struct {
	client, subscription, publisher, n, after int
	at                                        time.Duration
}

func (s *stream) wants(n int) bool { return s.matches[n%len(s.matches)] }

// add creates a client's account, and returns the spec with the client's index.
func (l *ledger) add(kind Kind, s spec) spec {
	s.Client = len(l.clients)
	a := &account{spec: s, kind: kind, inboxes: map[int]*inbox{}}
	a.calls.lastResult = map[int]time.Duration{}
	l.clients = append(l.clients, a)
	if len(s.Topics) > 0 {
		l.publishers = append(l.publishers, a)
	}
	return s
}

func (a *account) publication(n int) *publication {
	for n >= len(a.publications) {
		a.publications = append(a.publications, publication{})
	}
	return &a.publications[n]
}

func (a *account) inbox(from *account) *inbox {
	in := a.inboxes[from.Client]
	if in == nil {
		in = &inbox{latest: -1, bySession: map[uint64]int{}}
		for _, p := range a.Patterns {
			var s stream
			for _, topic := range from.Topics {
				s.matches = append(s.matches, p.matches(topic))
			}
			in.streams = append(in.streams, s)
		}
		a.inboxes[from.Client] = in
	}
	return in
}

func (a *account) role() string {
	switch {
	case a.Once:
		return "publisher with once"
	case len(a.Topics) > 0:
		return "publisher without once"
	}
	return "subscriber"
}

func (a *account) String() string {
	return fmt.Sprintf("client %d (%s, %s)", a.Client, a.kind, a.role())
}

// take processes a record. The records of one client must arrive in the order
// in which it produced them.
func (l *ledger) take(r record) {
	a, at := l.clients[r.Client], time.UnixMilli(r.Millis).Sub(l.epoch)
	switch r.Type {
	case recordEvent:
		l.takeEvent(a, r, at)
		return
	case recordInvoked:
		l.takeInvocation(a, r, at)
		return
	case recordResult:
		l.takeResult(a, r, at)
		return
	case recordCallFailed:
		l.calls.Failed++
		return
	case recordSent:
		p := a.publication(r.N)
		p.sent = true
		p.sentAt = at
		return
	case recordAcked:
		p := a.publication(r.N)
		p.acked = true
		p.doneAt = at
		return
	case recordFailed:
		a.publication(r.N).doneAt = at
		if a.Once {
			l.found = append(l.found,
				violation{rule: ruleOnceFailed, at: at, client: a.Client, publisher: a.Client, text: r.String()})
		}
	case recordReady:
		a.ready = true
	case recordLost:
		a.offline = true
	case recordConnected:
		a.offline, a.node = false, nodeOfURL(r.URL)
	}
	a.history = append(a.history, entry{at, r})
}

func (l *ledger) takeEvent(a *account, r record, at time.Duration) {
	l.received++
	report := func(rule rule, format string, args ...any) {
		text := fmt.Sprintf("event %d of session %d on %v ", r.N, r.Session, a.Patterns[r.Subscription]) +
			fmt.Sprintf(format, args...)
		l.found = append(l.found, violation{rule: rule, at: at, client: a.Client, publisher: r.Publisher, text: text})
	}
	from := l.clients[r.Publisher]
	from.publication(r.N).received = true
	in := a.inbox(from)
	s := &in.streams[r.Subscription]
	switch {
	case !s.wants(r.N):
		report(ruleStray, "was published to %s", from.Topics[r.N%len(from.Topics)])
		return
	case s.events.Has(r.N):
		report(ruleDuplicate, "arrived again")
		return
	case from.Once && r.N < in.latest:
		report(ruleOrder, "arrived after event %d", in.latest)
	case !from.Once && r.N < in.bySession[r.Session]:
		report(ruleOrder, "arrived after event %d of the same session", in.bySession[r.Session])
	case r.N < in.latest:
		l.inversions = append(l.inversions, inversion{a.Client, r.Subscription, r.Publisher, r.N, in.latest, at})
	}
	in.latest = max(in.latest, r.N)
	if !from.Once {
		in.bySession[r.Session] = max(in.bySession[r.Session], r.N)
	}
	s.take(r.N, r.Session, at)
}

func (s *stream) take(n int, session uint64, at time.Duration) {
	last := s.events.Highest()
	if s.events.Take(n) != receipt.InOrder {
		return
	}
	if last >= 0 && s.session == session {
		for skipped := last + 1; skipped < n; skipped++ {
			if s.wants(skipped) {
				s.holes = append(s.holes, hole{last, n, at})
				break
			}
		}
	}
	s.session = session
}

// lagging describes a client that has not caught up with the events published
// at the given time, or returns "". A subscriber has caught up when it has a
// later event of every publisher, and a callee when each caller has a later
// result.
func (l *ledger) lagging(since time.Duration) (client, publisher int, why string) {
	for _, a := range l.clients {
		if a.offline {
			return a.Client, noClient, "has no session"
		}
	}
	for _, from := range l.publishers {
		for _, a := range l.clients {
			if len(a.Patterns) == 0 {
				continue
			}
			if n := a.inbox(from).latest; n < 0 || from.publications[n].sentAt < since {
				return a.Client, from.Client,
					fmt.Sprintf("has received nothing after event %d, of %d published", n, len(from.publications))
			}
		}
	}
	return l.silentCallee(since)
}
