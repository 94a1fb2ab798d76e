package worker

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
)

// countDenial counts, records and logs a request that the session is not authorized to make.
func (w *Worker) countDenial(slot uint32, a auth.Action, match wamp.Match, uri string, kind denialKind, detail string) {
	w.stats.NotAuthorized[a]++
	w.trafficMeter.CountDenial()
	d := w.diagnostics.recordDenial(w.now, slot, a, match, uri, kind, detail)
	w.emitEffect(Effect{Kind: FxLogDenial, Conn: w.sessions.receivers[slot].conn, Token: d.Session, Level: int8(a), Bytes: wamp.UnsafeBytes(d.URI), Text: d.Rule})
}

// workerDiagnosticsHost implements diagnosticsHost.
type workerDiagnosticsHost struct{ worker *Worker }

func (h workerDiagnosticsHost) claimsOf(slot uint32) auth.Claims {
	return h.worker.authorization.credentials.claimsOf(slot)
}

func (h workerDiagnosticsHost) subjectOf(slot uint32) auth.Subject {
	return h.worker.authorization.credentials.subjectOf(slot)
}

func (h workerDiagnosticsHost) evaluateRules(slot uint32, a auth.Action, uri string) auth.Verdict {
	return h.worker.authorization.verdictOf(slot, a, wamp.Exact, uri)
}

func (h workerDiagnosticsHost) allowedByDefault(a auth.Action, uri string) bool {
	return h.worker.isAlwaysPermitted(a, wamp.Exact, wamp.UnsafeBytes(uri))
}

func (h workerDiagnosticsHost) isSubscribed(slot uint32, id uint64) bool {
	return h.worker.subscribers.Has(id, broker.Slot(slot))
}

func (h workerDiagnosticsHost) isResuming(slot uint32) bool {
	x := h.worker.resumableSessionOf(slot)
	return x != nil && x.storeReader == nil && !x.usesKeepOption
}

func (h workerDiagnosticsHost) calledRecently(realm, procedure string) bool {
	return h.worker.trafficMeter.TracksProcedure(realm, procedure)
}

func (h workerDiagnosticsHost) describeSession(slot uint32, limit int) (r *SessionReport) {
	w := h.worker
	w.EachSession(int(slot), 1, func(s *OpenSession) { r = &SessionReport{OpenSession: *s} })
	if r == nil {
		return nil
	}
	s, rooms := &w.sessions.sessions[slot], w.presence.sortedMemberships(slot)
	if c := w.authorization.credentials.get(slot); c.expiresAt != 0 {
		issuer, leeway := s.realm.CurrentAuth().TokenIssuer(c.origin)
		r.TokenIssuer = truncateRecordedText(issuer)
		r.TokenExpires = c.expiresAt - int64(leeway)
	}
	r.SubscriptionsTotal, r.RegistrationsTotal = w.subscribers.Held(broker.Slot(slot))+len(rooms), int(s.registrationCount)
	for _, m := range rooms[:min(len(rooms), limit)] {
		r.Subscriptions = append(r.Subscriptions, SubscriptionOrRegistration{URI: m.room.topic, Match: wamp.Exact, Presence: true})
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
	procedures := s.realm.Cell.Load().Dealer
	for at := s.firstRegistrationIndex; at != 0 && len(r.Registrations) < limit; at = w.registrations.byIndex[at].nextIndexInSession {
		x := &w.registrations.byIndex[at]
		held := SubscriptionOrRegistration{URI: x.uri, Match: x.match}
		if shared := procedures.Get(dealer.Key{Match: x.match, Procedure: x.uri}); shared != nil {
			held.Invoke = shared.Invoke
		}
		r.Registrations = append(r.Registrations, held)
	}
	return r
}
