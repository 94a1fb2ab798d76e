package worker

import (
	"strings"
	"time"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// maxRecordedEndedSessions is the capacity of each of a worker's two lists of recently ended
// sessions: one for slow consumers, and one for all others.
const maxRecordedEndedSessions = 128

// diagnostics records denied requests, missed events and ended sessions, and builds the reports
// from which operators learn why a client has not received a message. All records are bounded, and
// routing never reads them.
type diagnostics struct {
	denials            map[uint32]*sessionDenials // the denied requests of each session, by slot
	deniedPublications []*Denial                  // the most recently denied publications, oldest first
	missedEventsBySlot []*recentMissedEvents      // the events that each session has missed, by slot; grows on demand
	// The recently ended sessions. Slow consumers have their own ring buffer, so that ordinary
	// disconnects do not overwrite their records.
	endedSessions, endedSlowConsumers endedSessionRing

	worker *Worker
	slots  *sessionTable // the worker's sessions, which diagnostics only reads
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
	subscriptionTopicHash uint64 // the hash of the subscription and topic (missedEventKey); 0 if the topic is unknown
}

// recentMissedEvents records the events that one session has most recently missed.
type recentMissedEvents [4]MissedEvent

// missedEventKey returns a hash of a subscription id and a topic. For an exact subscription, the id
// alone identifies the topic.
func missedEventKey(id uint64, match wamp.Match, topic []byte) uint64 {
	if match != wamp.Exact {
		for _, b := range topic {
			id = (id ^ uint64(b)) * 0x100000001b3 // FNV-1a
		}
	}
	return id
}

// recordEventMiss records that a subscriber was not sent f. It is not inlined, so that the delivery
// loops stay small.
//
//go:noinline
func (diag *diagnostics) recordEventMiss(now int64, slot uint32, e *topics.Entry, f *wire.Frame, cause MissCause) {
	diag.recordMissByKey(now, slot, missedEventKey(e.ID, e.Match, f.URI), cause)
}

// recordMissByKey records that a session was not sent an event, and replaces the session's oldest
// record if necessary. It allocates only for a session's first record.
func (diag *diagnostics) recordMissByKey(now int64, slot uint32, key uint64, cause MissCause) {
	if diag.slots.sessions[slot].state != stateOpen {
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

// recordSessionEnd records the end of a session together with its last denied requests, and frees
// the session's other diagnostic records.
func (diag *diagnostics) recordSessionEnd(now int64, slot uint32, end *End) {
	e := EndedSession{End: *end, At: now}
	for _, text := range [...]*string{&e.Reason, &e.Text, &e.By} { // these strings may alias a message buffer
		*text = strings.Clone(truncateRecordedText(*text))
	}
	if e.Session == 0 {
		e.AuthID = strings.Clone(truncateRecordedText(e.AuthID))
		e.Realm = strings.Clone(truncateRecordedText(e.Realm))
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

// countDenial counts, records and logs a request that the session is not authorized to make.
func (w *Worker) countDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind denialKind, detail string) {
	w.stats.NotAuthorized[a]++
	w.trafficMeter.CountDenial()

	d := w.diagnostics.recordDenial(w.now, slot, a, match, uri, kind, detail)
	w.emitEffect(Effect{
		Kind:  FxLogDenial,
		Conn:  w.sessions.receivers[slot].conn,
		Token: d.Session,
		Level: int8(a),
		Bytes: wamp.UnsafeBytes(d.URI),
		Text:  d.Rule,
	})
}

// isResuming reports whether a session's events are held back until it resumes.
func (diag *diagnostics) isResuming(slot uint32) bool {
	s := diag.worker.resumableSessionOf(slot)
	return s != nil && s.storeReader == nil && !s.usesKeepOption
}

// describeSession returns the report on a session, without its denied requests, or nil if the
// session is not open. limit caps the number of listed subscriptions, and that of listed
// registrations.
func (diag *diagnostics) describeSession(slot uint32, limit int) (r *SessionReport) {
	w := diag.worker
	w.EachSession(int(slot), 1, func(s *OpenSession) { r = &SessionReport{OpenSession: *s} })
	if r == nil {
		return nil
	}

	s := &w.sessions.sessions[slot]
	rooms := w.presence.sortedMemberships(slot)
	if c := w.authorization.credentials.get(slot); c.expiresAt != 0 {
		issuer, leeway := s.realm.CurrentAuth().TokenIssuer(c.origin)
		r.TokenIssuer = truncateRecordedText(issuer)
		r.TokenExpires = c.expiresAt - int64(leeway)
	}

	r.SubscriptionsTotal = w.subscribers.Held(broker.Slot(slot)) + len(rooms)
	r.RegistrationsTotal = int(s.registrationCount)

	for _, m := range rooms[:min(len(rooms), limit)] {
		r.Subscriptions = append(r.Subscriptions,
			SubscriptionOrRegistration{URI: m.room.topic, Match: wamp.Exact, Presence: true})
	}

	w.subscribers.EachHeld(broker.Slot(slot), func(id uint64) bool {
		if len(r.Subscriptions) == limit {
			return false
		}

		t := w.subscriptionsByID.get(id)
		held := SubscriptionOrRegistration{URI: t.topic, Match: t.match}
		if c := w.newestSubscriptions.bySlot[slot]; c != nil {
			held.Newest = time.Duration(c.intervalsBySubscription[id])
		}
		r.Subscriptions = append(r.Subscriptions, held)
		return true
	})

	index := s.realm.Cell.Load().Dealer
	abandoned := diag.countAbandoned(slot)
	first := s.firstRegistrationIndex
	for at := first; at != 0 && len(r.Registrations) < limit; at = w.registrations.byIndex[at].nextIndexInSession {
		own := &w.registrations.byIndex[at]
		held := SubscriptionOrRegistration{URI: own.uri, Match: own.match}
		held.Abandoned = abandoned[own.id]
		held.Skipped = own.isSkipped()
		if shared := index.Get(procedures.Key{Match: own.match, Procedure: own.uri}); shared != nil {
			held.Invoke = shared.Invoke
		}
		r.Registrations = append(r.Registrations, held)
	}
	return r
}
