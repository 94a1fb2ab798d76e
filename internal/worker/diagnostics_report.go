package worker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// SessionReport describes an open session for operators. It shares no mutable memory with the
// worker.
type SessionReport struct {
	OpenSession
	// Subscriptions and Registrations may be truncated. The two totals count all that the session
	// holds.
	Subscriptions, Registrations           []session.SubscriptionOrRegistration
	SubscriptionsTotal, RegistrationsTotal int
	Denials                                []session.Denial // the session's last denied requests, newest first
	// the number of the session's denied requests, including those that Denials omits
	DenialsTotal uint64

	TokenIssuer  string // the issuer of the session's JSON Web Token, if it has one
	TokenExpires int64  // the token's exp claim, on the worker's clock; 0 without a token
}

// TopicDeliveryState describes whether one session receives the events of one topic.
type TopicDeliveryState struct {
	Subscribed bool
	Misses     []session.MissedEvent // the recently missed events of this topic, or of an unknown topic
	Slow       bool                  // the session reads so slowly that publishers are no longer paused for it
	Resuming   bool                  // the session's events are held back until it calls kleeblatt.session.resume

	// Whether any session of the realm has a subscription that matches the topic, and whether any
	// has an exact one.
	HasSubscribers, HasExactSubscribers bool

	Permission // whether a SUBSCRIBE to the topic would be authorized now
}

// Permission predicts whether a request is authorized. It is zero if the role's rules allow the
// request.
type Permission struct {
	Forbidden  string // why the request would be denied, in the form of session.Denial.Rule
	Authorizer string // the authorizer procedure that would decide about the request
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

// describeSession returns the report on a session, without its denied requests, or nil if the
// session is not open. limit caps the number of listed subscriptions, and that of listed
// registrations.
func (w *Worker) describeSession(slot uint32, limit int) (r *SessionReport) {
	w.EachSession(int(slot), 1, func(s *OpenSession) { r = &SessionReport{OpenSession: *s} })
	if r == nil {
		return nil
	}

	s := &w.core.Sessions.BySlot[slot]

	if c := w.core.Credentials.Get(slot); c.ExpiresAt != 0 {
		issuer, leeway := s.Realm.CurrentAuth().TokenIssuer(c.Origin)
		r.TokenIssuer = session.TruncateRecordedText(issuer)
		r.TokenExpires = c.ExpiresAt - int64(leeway)
	}

	r.Subscriptions, r.SubscriptionsTotal = w.broker.DescribeSubscriptions(slot, limit)
	r.Registrations = w.dealer.DescribeRegistrations(slot, limit)
	r.RegistrationsTotal = int(s.RegistrationCount)

	return r
}

// Report returns the report on a session, or nil if the session is not open. The report lists at
// most limit subscriptions and at most limit registrations.
func (w *Worker) Report(session uint64, limit int) (r *SessionReport) {
	slot, ok := w.core.Sessions.ByID.Get(session)
	if !ok {
		return nil
	}

	r = w.describeSession(slot, limit)
	if r == nil {
		return nil
	}

	r.Denials = w.core.Diagnostics.RecentDenialsOf(slot)
	r.DenialsTotal = w.core.Diagnostics.DenialCount(slot)
	return r
}

// Delivery reports whether a session receives the events of a valid topic, and which ones it has
// missed. The result is zero if the session is not open.
func (w *Worker) Delivery(sessionID uint64, topic string) (d TopicDeliveryState) {
	slot, ok := w.core.Sessions.ByID.Get(sessionID)
	if !ok {
		return d
	}

	s := &w.core.Sessions.BySlot[slot]
	keys := []uint64{0}
	for _, e := range s.Realm.Cell.Load().Broker.Match(wamp.UnsafeBytes(topic), nil) {
		d.HasSubscribers = true
		d.HasExactSubscribers = d.HasExactSubscribers || e.Match == wamp.Exact
		if w.broker.Holds(sessionID, e.ID) {
			d.Subscribed = true
			keys = append(keys, session.MissedEventKey(e.ID, e.Match, wamp.UnsafeBytes(topic)))
		}
	}

	d.Misses = w.core.Diagnostics.MissesOf(slot, keys)

	d.Slow = w.core.Sessions.BySlot[slot].PaceFlags&session.CountsAsSlowFlag != 0
	d.Resuming = w.broker.IsResuming(slot)
	d.Permission = w.permissionOf(slot, auth.Subscribe, topic)
	return d
}

// permissionOf predicts the authorization of a request without calling an authorizer.
func (w *Worker) permissionOf(slot uint32, a auth.Action, uri string) (p Permission) {
	role := w.core.Sessions.BySlot[slot].Role
	switch v := w.authorization.verdictOf(slot, a, wamp.Exact, uri); {
	case auth.NeedsExactRule(a, uri) && (role.Rules == nil || !role.Rules.AllowsExactly(a, uri)):
		p.Forbidden = "only an exact rule can allow it, and the role has none"
	case !role.Restricted() && a == auth.Call && auth.IsPrivileged(uri):
		p.Forbidden = "only a rule can allow it, and the role has none"
	case !role.Restricted(), v.Allowed, v.Silent && w.isAlwaysPermitted(a, wamp.Exact, wamp.UnsafeBytes(uri)):
		return p
	case v.Silent && role.Authorizer != nil:
		p.Authorizer = role.Authorizer.Procedure
	default:
		p.Forbidden = w.core.Diagnostics.DescribeDenial(slot, a, wamp.Exact, uri, session.DeniedByRules, "")
	}
	return p
}

// CallRoute returns the route of a session's call to a valid procedure. It is zero if the session
// is not open.
func (w *Worker) CallRoute(session uint64, procedure string) (c CallRoute) {
	slot, ok := w.core.Sessions.ByID.Get(session)
	if !ok {
		return c
	}

	realm := w.core.Sessions.BySlot[slot].Realm
	public := wamp.PublicProcedure(procedure)
	c = CallRoute{
		Permission:     w.permissionOf(slot, auth.Call, public),
		Builtin:        IsBuiltin(procedure),
		CalledRecently: w.core.TrafficMeter.TracksProcedure(realm.Name, public),
	}

	r := realm.Cell.Load().Dealer.Match(wamp.UnsafeBytes(procedure))
	if r != nil && !wamp.IsReservedURI(wamp.UnsafeBytes(public)) {
		c.Procedure = r.Procedure
		c.Match = r.Match
		c.Callees = len(r.Called())
	}
	return c
}

// RecentEnds yields the last sessions that have ended and the last failed logins.
func (w *Worker) RecentEnds(yield func(session.EndedSession) bool) {
	w.core.Diagnostics.RecentEnds(yield)
}

// DeniedPublications yields the last publications that were denied, the newest first.
func (w *Worker) DeniedPublications(yield func(session.Denial) bool) {
	w.core.Diagnostics.DeniedPublications(yield)
}

// Denial returns the denied request that an FxLogDenial refers to.
func (w *Worker) Denial(e *session.Effect) session.Denial { return w.core.Diagnostics.Denial(e) }
