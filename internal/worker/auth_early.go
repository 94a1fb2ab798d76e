package worker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
)

// While a SUBSCRIBE waits for an HTTP authorizer, the decisions about the SUBSCRIBEs that directly
// follow it are requested early. The messages are still handled in order. At its turn, each uses
// its early decision, or waits for the call in flight.

const (
	// maxEarlyDecisionsPerSession limits the decisions that one session requests early. The others
	// are requested later.
	maxEarlyDecisionsPerSession = 7
	// maxEarlyDecisionsPerEntry limits a worker's early decisions from one entry of
	// http_procedures. A wave of reconnects thus falls back to one decision per session.
	maxEarlyDecisionsPerEntry = 256
)

// earlyDecision is the callout for a queued SUBSCRIBE.
type earlyDecision struct {
	entry   route.HTTPProcedureKey
	handle  calloutHandle
	result  *authorizerResult    // nil while the call is in flight
	adopter func(*calloutResult) // receives the outcome if the message's turn has come first
}

// earlyDecisions requests the early decisions of a worker's sessions.
type earlyDecisions struct {
	worker       *Worker
	countByEntry map[route.HTTPProcedureKey]int
	current      *queuedMessage // the message that is being handled, if its early call is in flight
}

// request calls the authorizer for the next SUBSCRIBEs of an inbox, and reports whether it could
// do so for a further one.
func (e *earlyDecisions) request(b *inbox) (wantsMore bool) {
	w := e.worker
	z := &e.worker.authorization
	s := &w.core.Sessions.BySlot[b.slot]

	for i, m := range b.messages[:min(len(b.messages), maxEarlyDecisionsPerSession)] {
		p := m.permission
		if m.kind != queuedSubscribe || p.URI == "" {
			return false
		}

		key := z.authorizerKeyOf(b.slot, p)
		switch {
		case m.early != nil, z.cache.decision(w.core.Now, &key) != nil:
			continue
		case !z.verdictOf(b.slot, p.Action, p.Match, p.URI).Silent, !s.DefersToAuthorizer(p),
			w.isAlwaysPermitted(p.Action, p.Match, wamp.UnsafeBytes(p.URI)):
			continue
		case p == b.waiting.permission, slices.ContainsFunc(b.messages[:i], m.isBeingDecidedFor):
			continue // that decision may be cacheable
		case !e.trySend(b.slot, m, key, s.Role.Authorizer):
			return false
		}
	}

	return len(b.messages) < maxEarlyDecisionsPerSession
}

func (m *queuedMessage) isBeingDecidedFor(other *queuedMessage) bool {
	return other.permission == m.permission && other.early != nil && other.early.result == nil
}

func (e *earlyDecisions) trySend(
	slot uint32,
	m *queuedMessage,
	key crossbarAuthorizerCacheKey,
	authorizer *route.Authorizer,
) bool {
	w := e.worker
	call, readResult := w.authorization.authorizerCall(slot, key.claims, m.permission,
		session.MatchOption(m.permission.Match))
	entry := call.httpProcedure()
	if entry == nil || e.countByEntry[entry.HTTPProcedureKey] >= maxEarlyDecisionsPerEntry {
		return false
	}

	early := &earlyDecision{entry: entry.HTTPProcedureKey}
	m.early = early
	e.countByEntry[early.entry]++

	w.callouts.send(call, &early.handle, func(r *calloutResult) {
		if early.adopter != nil {
			early.adopter(r)
		} else if m.early == early {
			d, isCacheable := readResult(r)
			early.result = &d
			if isCacheable {
				w.authorization.cache.store(w.core.Now, key, authorizer, d)
			}
			w.inboxes.updateReading(slot)
		}
	})
	return true
}

// offer makes the early decision of a message available for its turn. A failed call is repeated,
// because its time may have gone to the session's other decisions.
func (e *earlyDecisions) offer(m *queuedMessage) {
	z := &e.worker.authorization
	switch early := m.early; {
	case early == nil:
		// The message has no early decision to use.
	case early.result == nil:
		e.current = m
	case !early.result.hasFailed:
		z.currentDecisions = []authorizerResult{*early.result}
	}
}

// withdraw ends the turn of a message.
func (e *earlyDecisions) withdraw(m *queuedMessage) {
	e.current = nil
	e.worker.authorization.currentDecisions = nil
	e.drop(m)
}

// tryAdopt lets a new suspension wait for the early call of the current message, and reports
// whether there is one.
func (e *earlyDecisions) tryAdopt(slot uint32, call callout, x *suspendedSession, callback func(*calloutResult)) bool {
	if e.current == nil || e.current.permission != call.permission {
		return false
	}

	q := &e.worker.callouts
	early := e.detach(e.current)
	x.calloutHandle = early.handle
	early.adopter = func(r *calloutResult) {
		switch {
		case q.suspendedBySlot[slot] != x:
			return
		case r.failureReason != "":
			q.send(call, &x.calloutHandle, callback)
		default:
			callback(r)
		}
	}
	return true
}

func (e *earlyDecisions) detach(m *queuedMessage) *earlyDecision {
	early := m.early
	m.early = nil
	e.countByEntry[early.entry]--
	if e.countByEntry[early.entry] == 0 {
		delete(e.countByEntry, early.entry)
	}
	return early
}

// drop forgets the early decision of a message, and cancels its call.
func (e *earlyDecisions) drop(m *queuedMessage) {
	if m.early != nil {
		e.worker.dealer.CancelHTTPCall(e.detach(m).handle.httpCallToken)
	}
}

// discard drops the early decisions of an inbox. The session's next wait requests them again.
func (e *earlyDecisions) discard(b *inbox) {
	b.requestsEarly = false
	for _, m := range b.messages[:min(len(b.messages), maxEarlyDecisionsPerSession)] {
		e.drop(m)
	}
}
