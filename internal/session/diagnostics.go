package session

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// maxRecordedEndedSessions is the capacity of each of a worker's two lists of recently ended
// sessions: one for slow consumers, and one for all others.
const maxRecordedEndedSessions = 128

// Diagnostics records denied requests, missed events and ended sessions, and builds the reports
// from which operators learn why a client has not received a message. All records are bounded, and
// routing never reads them.
type Diagnostics struct {
	denials            map[uint32]*sessionDenials // the denied requests of each session, by slot
	deniedPublications []*Denial                  // the most recently denied publications, oldest first
	missedEventsBySlot []*recentMissedEvents      // the events that each session has missed, by slot; grows on demand
	// The recently ended sessions. Slow consumers have their own ring buffer, so that ordinary
	// disconnects do not overwrite their records.
	endedSessions, endedSlowConsumers endedSessionRing

	core  *Core
	slots *Table // the worker's sessions, which diagnostics only reads
}

// MissCause is the reason that a subscriber was not sent an event.
type MissCause uint8

const (
	MissOutboxFull       MissCause = iota + 1 // the subscriber's outbox was full; the topic is not recorded
	MissExcludedByFilter                      // the publisher's exclude or eligible lists ruled the subscriber out
	MissTooLarge                              // the event exceeded the subscriber's maximum message size
	MissUnrepresentable                       // the subscriber's serializer cannot represent the payload
	// the node had rejoined its cluster, and the subscription was not authorized again yet
	MissQuarantined
	MissReplacedByNewer // a newer event replaced the event (x_newest)
	MissOwnPublication  // the subscriber published the event itself, with exclude_me
)

// MissedEvent records the last time that a session was not sent an event of a topic for one cause.
type MissedEvent struct {
	At                    int64 // when the event was missed, on the worker's clock
	Cause                 MissCause
	subscriptionTopicHash uint64 // the hash of the subscription and topic (MissedEventKey); 0 if the topic is unknown
}

// recentMissedEvents records the events that one session has most recently missed.
type recentMissedEvents [4]MissedEvent

// MissedEventKey returns a hash of a subscription id and a topic. For an exact subscription, the id
// alone identifies the topic.
func MissedEventKey(id uint64, match wamp.Match, topic []byte) uint64 {
	if match != wamp.Exact {
		for _, b := range topic {
			id = (id ^ uint64(b)) * 0x100000001b3 // FNV-1a
		}
	}
	return id
}

// RecordEventMiss records that a subscriber was not sent f. It is not inlined, so that the delivery
// loops stay small.
//
//go:noinline
func (diag *Diagnostics) RecordEventMiss(now int64, slot uint32, e *topics.Entry, f *wire.Frame, cause MissCause) {
	diag.RecordMissByKey(now, slot, MissedEventKey(e.ID, e.Match, f.URI), cause)
}

// RecordMissByKey records that a session was not sent an event, and replaces the session's oldest
// record if necessary. It allocates only for a session's first record.
func (diag *Diagnostics) RecordMissByKey(now int64, slot uint32, key uint64, cause MissCause) {
	if diag.slots.BySlot[slot].State != StateOpen {
		return
	}

	if more := int(slot) + 1 - len(diag.missedEventsBySlot); more > 0 {
		diag.missedEventsBySlot = append(diag.missedEventsBySlot, make([]*recentMissedEvents, more)...)
	}
	all := diag.missedEventsBySlot[slot]
	if all == nil {
		all = new(recentMissedEvents)
		diag.missedEventsBySlot[slot] = all
	}

	oldest := &all[0]
	for i := range all {
		m := &all[i]
		if m.subscriptionTopicHash == key && m.Cause == cause {
			m.At = now
			return
		}
		if m.At < oldest.At {
			oldest = m
		}
	}
	*oldest = MissedEvent{now, cause, key}
}

// MissesOf returns the events that a session has recently missed, and that have one of the keys.
func (diag *Diagnostics) MissesOf(slot uint32, keys []uint64) (misses []MissedEvent) {
	if all := diag.missedEventsBySlot; int(slot) < len(all) && all[slot] != nil {
		for _, m := range all[slot] {
			if m.Cause != 0 && slices.Contains(keys, m.subscriptionTopicHash) {
				misses = append(misses, m)
			}
		}
	}
	return misses
}

// EndedSession is a session that has ended, or a failed login.
type EndedSession struct {
	End
	At      int64     // when the session ended, on the worker's clock
	Denials []*Denial // the session's last denied requests, oldest first; immutable
}

// endedSessionRing is a ring buffer of the last maxRecordedEndedSessions ended sessions.
type endedSessionRing struct {
	sessions       []EndedSession
	nextWriteIndex int // the index to overwrite once the ring is full
}

func (r *endedSessionRing) add(e EndedSession) {
	if len(r.sessions) < maxRecordedEndedSessions {
		r.sessions = append(r.sessions, e)
		return
	}
	r.sessions[r.nextWriteIndex] = e
	r.nextWriteIndex = (r.nextWriteIndex + 1) % maxRecordedEndedSessions
}

// RecordSessionEnd records the end of a session together with its last denied requests, and frees
// the session's other diagnostic records.
func (diag *Diagnostics) RecordSessionEnd(now int64, slot uint32, end *End) {
	e := EndedSession{End: *end, At: now}
	for _, text := range [...]*string{&e.Reason, &e.Text, &e.By} { // these strings may alias a message buffer
		*text = strings.Clone(TruncateRecordedText(*text))
	}
	if e.Session == 0 {
		e.AuthID = strings.Clone(TruncateRecordedText(e.AuthID))
		e.Realm = strings.Clone(TruncateRecordedText(e.Realm))
	}

	if d := diag.denials[slot]; d != nil {
		e.Denials = d.recentDenials
		delete(diag.denials, slot)
	}
	if int(slot) < len(diag.missedEventsBySlot) {
		diag.missedEventsBySlot[slot] = nil
	}

	if e.Cause == EndSlowConsumer {
		diag.endedSlowConsumers.add(e)
	} else {
		diag.endedSessions.add(e)
	}
}

// CountDenial counts, records and logs a request that the session is not authorized to make.
func (c *Core) CountDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind DenialKind, detail string) {
	c.Stats.NotAuthorized[a]++
	c.TrafficMeter.CountDenial()

	d := c.Diagnostics.RecordDenial(c.Now, slot, a, match, uri, kind, detail)
	c.EmitEffect(Effect{
		Kind:  FxLogDenial,
		Conn:  c.Sessions.Receivers[slot].Conn,
		Token: d.Session,
		Level: int8(a),
		Bytes: wamp.UnsafeBytes(d.URI),
		Text:  d.Rule,
	})
}

// SubscriptionOrRegistration describes one subscription or registration of a session.
type SubscriptionOrRegistration struct {
	URI   string
	Match wamp.Match
	// the invocation policy; only for a registration
	Invoke wamp.Invoke
	// the minimum interval between a topic's events (x_newest); 0 without that option
	Newest time.Duration
	// the subscription is a presence membership (x_presence)
	Presence bool
	// Only for a registration: the results of CalleeState.
	Abandoned int
	Skipped   bool
}

// RecentEnds yields the last sessions that have ended and the last failed logins, in no particular
// order.
func (diag *Diagnostics) RecentEnds(yield func(EndedSession) bool) {
	for _, ring := range [...]*endedSessionRing{&diag.endedSlowConsumers, &diag.endedSessions} {
		for _, e := range ring.sessions {
			if !yield(e) {
				return
			}
		}
	}
}

// DeniedPublications yields the last publications that were denied, the newest first.
func (diag *Diagnostics) DeniedPublications(yield func(Denial) bool) {
	for _, d := range slices.Backward(diag.deniedPublications) {
		if !yield(*d) {
			return
		}
	}
}
