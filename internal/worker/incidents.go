package worker

import (
	"strings"

	"kleeblatt/broker"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// maxEnds is how many ended sessions a worker remembers, and how many more that it has closed as slow consumers.
const maxEnds = 128

// incidents are the records from which operators learn why a client has not received an event. All are bounded, and routing
// never reads them.
type incidents struct {
	denials      map[uint32]*denials // by slot
	publications []*Denial           // the last denied ones, the oldest first
	misses       []*misses           // by slot; it grows only for sessions that have missed an event
	// Slow consumers have their own ring, so that ordinary disconnects do not displace them.
	ends, slowEnds endRing
}

// MissCause is why a subscriber was not sent an event.
type MissCause uint8

const (
	MissOutboxFull MissCause = iota + 1 // the topic is unknown
	MissLists                           // the publisher's exclude or eligible lists
	MissTooLarge
	MissSerializer
	MissNewest // a newer event replaced it
	MissOwn    // exclude_me
)

// Miss is the last time that a session was not sent an event of a topic for one cause.
type Miss struct {
	At    int64 // on the worker's clock
	Cause MissCause
	key   uint64
}

// misses has the latest misses of one session.
type misses [4]Miss

// missKey identifies a topic of a subscription. The id of an exact subscription already does.
func missKey(id uint64, match wamp.Match, topic []byte) uint64 {
	if match != wamp.Exact {
		for _, b := range topic {
			id = (id ^ uint64(b)) * 0x100000001b3 // FNV-1a
		}
	}
	return id
}

// recordEventMiss is not inlined, so that it adds nothing to the loops that deliver events.
//
//go:noinline
func (w *Worker) recordEventMiss(slot uint32, e *broker.Entry, f *wire.Frame, cause MissCause) {
	w.recordMiss(slot, missKey(e.ID, e.Match, f.URI), cause)
}

// recordMiss allocates only for a session's first miss.
func (w *Worker) recordMiss(slot uint32, key uint64, cause MissCause) {
	if w.slots.sessions[slot].state != stateOpen {
		return
	}
	x := &w.slots.incidents
	if more := int(slot) + 1 - len(x.misses); more > 0 {
		x.misses = append(x.misses, make([]*misses, more)...)
	}
	all := x.misses[slot]
	if all == nil {
		all = new(misses)
		x.misses[slot] = all
	}
	oldest := &all[0]
	for i := range all {
		m := &all[i]
		if m.key == key && m.Cause == cause {
			m.At = w.now
			return
		}
		if m.At < oldest.At {
			oldest = m
		}
	}
	*oldest = Miss{w.now, cause, key}
}

// Ended is a session that has ended, or a failed login.
type Ended struct {
	End
	At      int64     // on the worker's clock
	Denials []*Denial // the oldest first; they no longer change
}

type endRing struct {
	all  []Ended
	next int
}

func (r *endRing) add(e Ended) {
	if len(r.all) < maxEnds {
		r.all = append(r.all, e)
		return
	}
	r.all[r.next] = e
	r.next = (r.next + 1) % maxEnds
}

// recordEnd remembers the end of a session, and frees its other records.
func (w *Worker) recordEnd(slot uint32, end *End) {
	x, e := &w.slots.incidents, Ended{End: *end, At: w.now}
	for _, text := range [...]*string{&e.Reason, &e.Text, &e.By} { // they may alias a message
		*text = strings.Clone(clip(*text))
	}
	if e.Session == 0 {
		e.AuthID, e.Realm = strings.Clone(clip(e.AuthID)), strings.Clone(clip(e.Realm))
	}
	if d := x.denials[slot]; d != nil {
		e.Denials = d.last
		delete(x.denials, slot)
	}
	if int(slot) < len(x.misses) {
		x.misses[slot] = nil
	}
	if e.Cause == EndSlow {
		x.slowEnds.add(e)
	} else {
		x.ends.add(e)
	}
}
