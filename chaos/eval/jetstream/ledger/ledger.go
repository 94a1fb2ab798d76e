package ledger

import (
	"math"
	"sync"
	"time"
)

// ID identifies a publication. Each publisher numbers its publications from 0.
type ID struct {
	Publisher int32
	Sequence  int32
}

// Outcome is the result of a publication, as far as its publisher knows.
type Outcome uint8

const (
	// Unknown means that at least one attempt got no response, and none was acknowledged.
	Unknown Outcome = iota
	// Acknowledged means that the system has confirmed the publication.
	Acknowledged
	// Refused means that every attempt was rejected.
	Refused
)

// Period is the time from Start up to, but not including, End.
type Period struct {
	Start time.Duration
	End   time.Duration
}

func (p Period) contains(t time.Duration) bool { return p.Start <= t && t < p.End }

// Ledger is the record of one run. Add all publishers and subscribers from one goroutine, before
// the first publication. They may then record concurrently, also during an audit.
type Ledger struct {
	publishers  []*Publisher
	subscribers []*Subscriber
}

// AddPublisher adds a publisher that is first connected to node.
func (l *Ledger) AddPublisher(node int) *Publisher {
	p := &Publisher{index: int32(len(l.publishers)), node: node}
	l.publishers = append(l.publishers, p)
	return p
}

// AddSubscriber adds a subscriber that is first connected to node, and must receive the events of
// the given publishers.
func (l *Ledger) AddSubscriber(node int, publishers []*Publisher) *Subscriber {
	s := &Subscriber{node: node, publishers: publishers, expected: Period{End: math.MaxInt64}}
	l.subscribers = append(l.subscribers, s)
	return s
}

// Only returns a view of the ledger with s as its only subscriber, which must receive the events
// that were due in expected.
func (l *Ledger) Only(s *Subscriber, expected Period) *Ledger {
	deliveries, notices := s.snapshot()
	view := &Subscriber{
		node:       s.node,
		publishers: s.publishers,
		expected:   expected,
		deliveries: deliveries,
		notices:    notices,
	}
	return &Ledger{publishers: l.publishers, subscribers: []*Subscriber{view}}
}

// Publication is one event, with all its retries.
type Publication struct {
	Due     time.Duration // when the schedule called for it; latency counts from here
	Done    time.Duration // when the outcome was known
	Outcome Outcome
}

// Publisher has one publication in flight at a time, so the order of its publications is defined.
type Publisher struct {
	index int32
	node  int

	mu           sync.Mutex
	publications []Publication // by sequence number
}

// Next returns the id of the publication that Record will add next.
func (p *Publisher) Next() ID {
	return ID{Publisher: p.index, Sequence: int32(len(p.snapshot()))}
}

// Record adds a finished publication.
func (p *Publisher) Record(publication Publication) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.publications = append(p.publications, publication)
}

func (p *Publisher) snapshot() []Publication {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.publications
}

type delivery struct {
	id ID
	at time.Duration
}

type notice struct {
	reason   string
	complete bool
	at       time.Duration
}

// Subscriber records the events and gap notices of one subscription, or of one read of stored
// events.
type Subscriber struct {
	node       int
	publishers []*Publisher
	expected   Period

	mu         sync.Mutex
	deliveries []delivery
	notices    []notice
}

// Deliver records that an event has arrived.
func (s *Subscriber) Deliver(id ID, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deliveries = append(s.deliveries, delivery{id, at})
}

// Notify records a gap notice. A complete notice claims that no acknowledged event is missing, so
// it announces no loss.
func (s *Subscriber) Notify(reason string, complete bool, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notices = append(s.notices, notice{reason, complete, at})
}

func (s *Subscriber) snapshot() ([]delivery, []notice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deliveries, s.notices
}

// WithoutSubscribers returns a ledger with the same publishers. Use it to audit reads of stored
// events.
func (l *Ledger) WithoutSubscribers() *Ledger {
	return &Ledger{publishers: l.publishers}
}

// Publishers returns all publishers.
func (l *Ledger) Publishers() []*Publisher { return l.publishers }
