package worker

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// SessionReport describes an open session for operators. It shares no mutable memory with the worker.
type SessionReport struct {
	OpenSession
	Subscriptions, Registrations           []Holding
	SubscriptionsTotal, RegistrationsTotal int
	Denials                                []Denial // the newest first
	DenialsTotal                           uint64

	TokenIssuer  string
	TokenExpires int64 // its exp claim on the worker's clock; 0 without a token
}

// Holding is a subscription or registration.
type Holding struct {
	URI      string
	Match    wamp.Match
	Invoke   wamp.Invoke
	Newest   time.Duration
	Presence bool
}

// Report returns a session with up to limit subscriptions and as many registrations, or nil if it is not open.
func (w *Worker) Report(session uint64, limit int) (r *SessionReport) {
	slot, ok := w.sessionByID(session)
	if !ok {
		return nil
	}
	w.EachSession(int(slot), 1, func(s *OpenSession) { r = &SessionReport{OpenSession: *s} })
	if r == nil {
		return nil
	}
	s, rooms := &w.slots.sessions[slot], w.slots.rooms.sorted(slot)
	if c := w.credentialOf(slot); c.endsAt != 0 {
		issuer, leeway := s.realm.CurrentAuth().TokenIssuer(c.origin)
		r.TokenIssuer = clip(issuer)
		r.TokenExpires = c.endsAt - int64(leeway)
	}
	r.SubscriptionsTotal, r.RegistrationsTotal = w.local.Held(broker.Slot(slot))+len(rooms), int(s.registered)
	for _, m := range rooms[:min(len(rooms), limit)] {
		r.Subscriptions = append(r.Subscriptions, Holding{URI: m.room.topic, Match: wamp.Exact, Presence: true})
	}
	w.local.EachHeld(broker.Slot(slot), func(id uint64) bool {
		if len(r.Subscriptions) == limit {
			return false
		}
		t := w.topics.get(id)
		h := Holding{URI: t.topic, Match: t.match}
		if c := w.newest.of[slot]; c != nil {
			h.Newest = time.Duration(c.every[id])
		}
		r.Subscriptions = append(r.Subscriptions, h)
		return true
	})
	procedures := s.realm.Cell.Load().Dealer
	for at := s.registrations; at != 0 && len(r.Registrations) < limit; at = w.registrations.all[at].next {
		x := &w.registrations.all[at]
		h := Holding{URI: x.uri, Match: x.match}
		if shared := procedures.Get(dealer.Key{Match: x.match, Procedure: x.uri}); shared != nil {
			h.Invoke = shared.Invoke
		}
		r.Registrations = append(r.Registrations, h)
	}
	if d := w.slots.incidents.denials[slot]; d != nil {
		r.DenialsTotal = w.denialsOf(slot)
		for _, x := range slices.Backward(d.last) {
			r.Denials = append(r.Denials, *x)
		}
	}
	return r
}

// Delivery is what a worker knows about one session and the events of one topic.
type Delivery struct {
	Subscribed bool
	Misses     []Miss // of this topic, and those whose topic is unknown
	Slow       bool   // publishers have stopped waiting for the session
	Resuming   bool   // its events are held back until it calls kleeblatt.session.resume

	// These apply to all sessions of the realm.
	HasSubscribers, HasExactSubscribers bool

	Permission // for a SUBSCRIBE that it would send now
}

// Delivery checks an open session against a valid topic.
func (w *Worker) Delivery(session uint64, topic string) (d Delivery) {
	slot, ok := w.sessionByID(session)
	if !ok {
		return d
	}
	s, keys := &w.slots.sessions[slot], []uint64{0}
	for _, e := range s.realm.Cell.Load().Broker.Match(wamp.Octets(topic), nil) {
		d.HasSubscribers = true
		d.HasExactSubscribers = d.HasExactSubscribers || e.Match == wamp.Exact
		if w.local.Has(e.ID, broker.Slot(slot)) {
			d.Subscribed, keys = true, append(keys, missKey(e.ID, e.Match, wamp.Octets(topic)))
		}
	}
	if all := w.slots.incidents.misses; int(slot) < len(all) && all[slot] != nil {
		for _, m := range all[slot] {
			if m.Cause != 0 && slices.Contains(keys, m.key) {
				d.Misses = append(d.Misses, m)
			}
		}
	}
	x := w.resumableOf(slot)
	d.Slow, d.Resuming = w.slots.receivers[slot].flags&slow != 0, x != nil && x.reader == nil && !x.declared
	d.Permission = w.permissionOf(slot, auth.Subscribe, topic)
	return d
}

// Permission predicts whether a request is authorized. It is zero if the role's rules allow the request.
type Permission struct {
	Forbidden  string // what would deny it, like Denial.Rule
	Authorizer string // the procedure that would decide
}

func (w *Worker) permissionOf(slot uint32, a auth.Action, uri string) (p Permission) {
	role := w.slots.sessions[slot].role
	switch v := w.verdictOf(slot, a, wamp.Exact, uri); {
	case auth.NeedsExactRule(a, uri) && (role.Rules == nil || !role.Rules.AllowsExactly(a, uri)):
		p.Forbidden = "only an exact rule can allow it, and the role has none"
	case !role.Restricted() && a == auth.Call && auth.Ends(uri):
		p.Forbidden = "only a rule can allow it, and the role has none"
	case !role.Restricted(), v.Allowed, v.Silent && w.everySessionMay(a, wamp.Exact, wamp.Octets(uri)):
	case v.Silent && role.Authorizer != nil:
		p.Authorizer = role.Authorizer.Procedure
	default:
		p.Forbidden = w.describeDenial(slot, a, wamp.Exact, uri, deniedByRules, "")
	}
	return p
}

// CallRoute is what a worker knows about a call that one session would make now.
type CallRoute struct {
	Permission
	Builtin        bool // the router implements the procedure
	CalledRecently bool // by any session of this worker

	// The registration that matches.
	Procedure string
	Match     wamp.Match
	Callees   int
}

// CallRoute checks an open session against a valid procedure.
func (w *Worker) CallRoute(session uint64, procedure string) (c CallRoute) {
	slot, ok := w.sessionByID(session)
	if !ok {
		return c
	}
	realm := w.slots.sessions[slot].realm
	c = CallRoute{Permission: w.permissionOf(slot, auth.Call, procedure), Builtin: IsBuiltin(procedure), CalledRecently: w.meter.Tracks(realm.Name, procedure)}
	if r := realm.Cell.Load().Dealer.Match(wamp.Octets(procedure)); r != nil && !wamp.Reserved(wamp.Octets(procedure)) {
		c.Procedure = r.Procedure
		c.Match = r.Match
		c.Callees = len(r.Called())
	}
	return c
}

// Covers reports whether a subscription to a pattern matches a topic.
func Covers(match wamp.Match, pattern, topic string) bool {
	return (&subscription{topic: pattern, match: match}).covers(wamp.Octets(topic))
}

// RecentEnds yields the last sessions that have ended and the last failed logins, in no particular order.
func (w *Worker) RecentEnds(yield func(Ended) bool) {
	for _, ring := range [...]*endRing{&w.slots.incidents.slowEnds, &w.slots.incidents.ends} {
		for _, e := range ring.all {
			if !yield(e) {
				return
			}
		}
	}
}

// DeniedPublications yields the last publications that were denied, the newest first.
func (w *Worker) DeniedPublications(yield func(Denial) bool) {
	for _, d := range slices.Backward(w.slots.incidents.publications) {
		if !yield(*d) {
			return
		}
	}
}
