package plain

import (
	"time"

	"kleeblatt/chaos/lab/receipt"
)

// Tally holds the ledger's counters.
type Tally struct {
	Published  uint64 `json:"published"` // acknowledged publications
	Received   uint64 `json:"received"`
	Duplicates uint64 `json:"duplicates"`
	Disorder   uint64 `json:"out_of_order"`
	Missing    uint64 `json:"missing"`

	Calls           uint64 `json:"calls"`
	Answered        uint64 `json:"answered"`
	Failed          uint64 `json:"failed"`
	Gone            uint64 `json:"gone_with_their_session"`
	Unanswered      uint64 `json:"unanswered"` // calls without a reply after the timeout
	AnsweredTwice   uint64 `json:"answered_twice"`
	RunTwice        uint64 `json:"run_twice"`
	RunDisorder     uint64 `json:"run_out_of_order"`
	RunAfterFailure uint64 `json:"run_after_failure"` // informational: allowed when a CANCEL follows
}

// party identifies one session of a client. Names are never reused.
type party struct {
	name string
	node string // the node that it is connected to
}

// ledger records and checks the clients' traffic. It checks each pair of
// sessions separately, because the ordering guarantees apply per pair. It is
// not safe for concurrent use.
type ledger struct {
	tally   Tally
	sent    map[string]uint64 // party → its last acknowledged event
	gone    map[string]bool   // parties whose session has ended
	streams map[[2]string]*stream
	calls   map[callKey]*callRecord
	runs    map[[2]string]uint64 // (caller, callee) → the last call that ran
}

// stream tracks the events that one subscriber session received from one
// publisher session.
type stream struct {
	from, to party
	events   receipt.Log
}

type callKey struct {
	caller string
	seq    uint64
}

type callRecord struct {
	began   time.Duration
	ended   bool
	failed  bool
	overdue bool
	at      time.Duration
	ran     bool
}

func newLedger() *ledger {
	return &ledger{
		sent: map[string]uint64{}, gone: map[string]bool{}, streams: map[[2]string]*stream{},
		calls: map[callKey]*callRecord{}, runs: map[[2]string]uint64{},
	}
}

// published records an acknowledged event. A party numbers its events
// consecutively from 1.
func (l *ledger) published(p party, seq uint64) {
	l.tally.Published++
	l.sent[p.name] = max(l.sent[p.name], seq)
}

// received records an event, and returns a description of the violation or "".
// A stream starts at the first event received, because a new subscription or
// node takes a moment to reach the other nodes.
func (l *ledger) received(from, to party, seq uint64) string {
	l.tally.Received++
	key := [2]string{from.name, to.name}
	s := l.streams[key]
	if s == nil {
		s = &stream{from, to, receipt.From(int(seq))}
		l.streams[key] = s
	}
	before := s.events.Missing()
	arrival := s.events.Take(int(seq))
	l.tally.Missing += uint64(s.events.Missing() - before)
	switch arrival {
	case receipt.Late:
		l.tally.Disorder++
		return "out of order"
	case receipt.Duplicate:
		l.tally.Duplicates++
		return "a duplicate"
	}
	return ""
}

// left records the end of a session. Events in flight to or from it do not
// count as lost.
func (l *ledger) left(p party) { l.gone[p.name] = true }

// behind returns the number of acknowledged events that open streams have yet
// to receive after their last one.
func (l *ledger) behind() (n uint64) {
	for _, s := range l.streams {
		n += l.outstanding(s)
	}
	return n
}

// outstanding is the share of one stream in behind.
func (l *ledger) outstanding(s *stream) uint64 {
	if l.gone[s.from.name] || l.gone[s.to.name] {
		return 0
	}
	return uint64(max(0, int(l.sent[s.from.name])-s.events.Highest()))
}

// close counts the events that are still outstanding as missing. Call it when
// nothing is in flight any more.
func (l *ledger) close() {
	for _, s := range l.streams {
		if n := l.outstanding(s); n > 0 {
			l.tally.Missing += n
			s.events.Expect(int(l.sent[s.from.name]))
		}
	}
}

// missing returns the number of missing events, by publisher node and
// subscriber node.
func (l *ledger) missing() map[[2]string]uint64 {
	m := map[[2]string]uint64{}
	for _, s := range l.streams {
		if n := s.events.Missing(); n > 0 {
			m[[2]string{s.from.node, s.to.node}] += uint64(n)
		}
	}
	return m
}

// called records a CALL. Times are relative to the start of the run.
func (l *ledger) called(caller string, seq uint64, now time.Duration) {
	l.tally.Calls++
	l.calls[callKey{caller, seq}] = &callRecord{began: now}
}

// answered records a final reply. failed is true for an ERROR.
func (l *ledger) answered(caller string, seq uint64, failed bool, now time.Duration) {
	c := l.end(caller, seq, now)
	switch {
	case c == nil:
		l.tally.AnsweredTwice++
	case failed:
		c.failed = true
		l.tally.Failed++
	default:
		l.tally.Answered++
	}
}

// abandoned records that a call needs no reply, because the caller's session
// has ended.
func (l *ledger) abandoned(caller string, seq uint64, now time.Duration) {
	if l.end(caller, seq, now) != nil {
		l.tally.Gone++
	}
}

func (l *ledger) end(caller string, seq uint64, now time.Duration) *callRecord {
	c := l.calls[callKey{caller, seq}]
	if c == nil || c.ended {
		return nil
	}
	if c.overdue {
		l.tally.Unanswered--
	}
	c.ended = true
	c.at = now
	return c
}

// ran records an invocation, and returns a description of the violation or "".
func (l *ledger) ran(caller, callee string, seq uint64) string {
	key := [2]string{caller, callee}
	c := l.calls[callKey{caller, seq}]
	last := l.runs[key]
	l.runs[key] = max(last, seq)
	switch {
	case c == nil:
		return "an invocation of no call"
	case c.ran:
		l.tally.RunTwice++
		return "run twice"
	case seq < last:
		c.ran = true
		l.tally.RunDisorder++
		return "run out of order"
	}
	c.ran = true
	if c.ended && c.failed {
		l.tally.RunAfterFailure++
	}
	return ""
}

// callRetention is how long a finished call is remembered. It exceeds the
// longest fault, so that a late invocation can still be matched.
const callRetention = 3 * time.Minute

// overdue returns the number of calls that have waited longer than limit for a
// reply. It also discards calls that finished more than callRetention ago.
func (l *ledger) overdue(now, limit time.Duration) uint64 {
	for key, c := range l.calls {
		switch {
		case c.ended && now-c.at > callRetention:
			delete(l.calls, key)
		case !c.ended && !c.overdue && now-c.began > limit:
			c.overdue = true
			l.tally.Unanswered++
		}
	}
	return l.tally.Unanswered
}
