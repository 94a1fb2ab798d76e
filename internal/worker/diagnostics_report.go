package worker

import (
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// SessionReport describes an open session for operators. It shares no mutable memory with the
// worker.
type SessionReport struct {
	OpenSession
	// Subscriptions and Registrations may be truncated. The two totals count all that the session
	// holds.
	Subscriptions, Registrations           []SubscriptionOrRegistration
	SubscriptionsTotal, RegistrationsTotal int
	Denials                                []Denial // the session's last denied requests, newest first
	// the number of the session's denied requests, including those that Denials omits
	DenialsTotal uint64

	TokenIssuer  string // the issuer of the session's JSON Web Token, if it has one
	TokenExpires int64  // the token's exp claim, on the worker's clock; 0 without a token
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

// Report returns the report on a session, or nil if the session is not open. The report lists at
// most limit subscriptions and at most limit registrations.
func (diag *diagnostics) Report(session uint64, limit int) (r *SessionReport) {
	slot, ok := diag.slots.byID.get(session)
	if !ok {
		return nil
	}

	r = diag.describeSession(slot, limit)
	if r == nil {
		return nil
	}

	if d := diag.denials[slot]; d != nil {
		r.DenialsTotal = diag.denialCount(slot)
		for _, denial := range slices.Backward(d.recentDenials) {
			r.Denials = append(r.Denials, *denial)
		}
	}
	return r
}

// TopicDeliveryState describes whether one session receives the events of one topic.
type TopicDeliveryState struct {
	Subscribed bool
	Misses     []MissedEvent // the recently missed events of this topic, or of an unknown topic
	Slow       bool          // the session reads so slowly that publishers are no longer paused for it
	Resuming   bool          // the session's events are held back until it calls kleeblatt.session.resume

	// Whether any session of the realm has a subscription that matches the topic, and whether any
	// has an exact one.
	HasSubscribers, HasExactSubscribers bool

	Permission // whether a SUBSCRIBE to the topic would be authorized now
}

// Delivery reports whether a session receives the events of a valid topic, and which ones it has
// missed. The result is zero if the session is not open.
func (diag *diagnostics) Delivery(session uint64, topic string) (d TopicDeliveryState) {
	slot, ok := diag.slots.byID.get(session)
	if !ok {
		return d
	}

	s := &diag.slots.sessions[slot]
	keys := []uint64{0}
	for _, e := range s.realm.Cell.Load().Broker.Match(wamp.UnsafeBytes(topic), nil) {
		d.HasSubscribers = true
		d.HasExactSubscribers = d.HasExactSubscribers || e.Match == wamp.Exact
		if diag.worker.subscribers.Has(e.ID, broker.Slot(slot)) {
			d.Subscribed = true
			keys = append(keys, missedEventKey(e.ID, e.Match, wamp.UnsafeBytes(topic)))
		}
	}

	if all := diag.missedEventsBySlot; int(slot) < len(all) && all[slot] != nil {
		for _, m := range all[slot] {
			if m.Cause != 0 && slices.Contains(keys, m.subscriptionTopicHash) {
				d.Misses = append(d.Misses, m)
			}
		}
	}

	d.Slow = diag.slots.sessions[slot].paceFlags&countsAsSlowFlag != 0
	d.Resuming = diag.isResuming(slot)
	d.Permission = diag.permissionOf(slot, auth.Subscribe, topic)
	return d
}

// Permission predicts whether a request is authorized. It is zero if the role's rules allow the
// request.
type Permission struct {
	Forbidden  string // why the request would be denied, in the form of Denial.Rule
	Authorizer string // the authorizer procedure that would decide about the request
}

// permissionOf predicts the authorization of a request without calling an authorizer.
func (diag *diagnostics) permissionOf(slot uint32, a auth.Action, uri string) (p Permission) {
	role := diag.slots.sessions[slot].role
	switch v := diag.worker.authorization.verdictOf(slot, a, wamp.Exact, uri); {
	case auth.NeedsExactRule(a, uri) && (role.Rules == nil || !role.Rules.AllowsExactly(a, uri)):
		p.Forbidden = "only an exact rule can allow it, and the role has none"
	case !role.Restricted() && a == auth.Call && auth.IsPrivileged(uri):
		p.Forbidden = "only a rule can allow it, and the role has none"
	case !role.Restricted(), v.Allowed, v.Silent && diag.worker.isAlwaysPermitted(a, wamp.Exact, wamp.UnsafeBytes(uri)):
		return p
	case v.Silent && role.Authorizer != nil:
		p.Authorizer = role.Authorizer.Procedure
	default:
		p.Forbidden = diag.describeDenial(slot, a, wamp.Exact, uri, deniedByRules, "")
	}
	return p
}

// CallRoute describes how the worker would route a call if a given session made it now.
type CallRoute struct {
	Permission
	Builtin        bool // the procedure is a meta procedure, which the router implements
	CalledRecently bool // a session of this worker has recently called the procedure

	// The registration that matches the procedure, and the number of its callees.
	Procedure string
	Match     wamp.Match
	Callees   int
}

// CallRoute returns the route of a session's call to a valid procedure. It is zero if the session
// is not open.
func (diag *diagnostics) CallRoute(session uint64, procedure string) (c CallRoute) {
	slot, ok := diag.slots.byID.get(session)
	if !ok {
		return c
	}

	realm := diag.slots.sessions[slot].realm
	public := wamp.PublicProcedure(procedure)
	c = CallRoute{
		Permission:     diag.permissionOf(slot, auth.Call, public),
		Builtin:        IsBuiltin(procedure),
		CalledRecently: diag.worker.trafficMeter.TracksProcedure(realm.Name, public),
	}

	r := realm.Cell.Load().Dealer.Match(wamp.UnsafeBytes(procedure))
	if r != nil && !wamp.IsReservedURI(wamp.UnsafeBytes(public)) {
		c.Procedure = r.Procedure
		c.Match = r.Match
		c.Callees = len(r.Called())
	}
	return c
}

// CalleeState returns how many places of a registration's concurrency limit are held by handlers
// whose calls have ended, and whether the callee is skipped because it fails.
func (diag *diagnostics) CalleeState(session, registration uint64) (abandoned int, isSkipped bool) {
	slot, ok := diag.slots.byID.get(session)
	if !ok {
		return 0, false
	}
	x := diag.worker.registrations.get(slot, registration)
	if x == nil {
		return 0, false
	}
	return diag.countAbandoned(slot)[registration], x.isSkipped()
}

// countAbandoned returns the number of a session's abandoned invocations by registration id.
func (diag *diagnostics) countAbandoned(slot uint32) map[uint64]int {
	invocations := diag.worker.openInvocations
	if invocations.Abandoned() == 0 {
		return nil
	}

	counts := map[uint64]int{}
	invocations.EachOfSession(dealer.Slot(slot), func(v *dealer.Invocation) bool {
		if v.Abandoned {
			counts[v.Registration]++
		}
		return true
	})
	return counts
}

// PatternMatchesTopic reports whether a subscription to a pattern matches a topic.
func PatternMatchesTopic(match wamp.Match, pattern, topic string) bool {
	return (&subscription{topic: pattern, match: match}).matchesTopic(wamp.UnsafeBytes(topic))
}

// RecentEnds yields the last sessions that have ended and the last failed logins, in no particular
// order.
func (diag *diagnostics) RecentEnds(yield func(EndedSession) bool) {
	for _, ring := range [...]*endedSessionRing{&diag.endedSlowConsumers, &diag.endedSessions} {
		for _, e := range ring.sessions {
			if !yield(e) {
				return
			}
		}
	}
}

// DeniedPublications yields the last publications that were denied, the newest first.
func (diag *diagnostics) DeniedPublications(yield func(Denial) bool) {
	for _, d := range slices.Backward(diag.deniedPublications) {
		if !yield(*d) {
			return
		}
	}
}
