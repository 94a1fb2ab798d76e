package worker

import (
	"fmt"

	"kleeblatt/broker"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/revocation"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file enforces the revocation of users and tokens. The cluster loop first makes a revocation visible to the
// workers, and then has each worker search its open sessions for affected ones (a RevocationSweep). A login's token is
// checked in the step that sends WELCOME, so every affected session is either refused at login or found by that search.

const (
	// sessionsPerSweepStep is the number of sessions that one step of the search for revoked sessions may check. Ending a
	// session uses up sweepSessionEndCost of this budget, plus sweepSessionEndCost for each of its subscriptions and registrations.
	sessionsPerSweepStep = 8192
	sweepSessionEndCost  = sessionsPerSweepStep / maxCleanupOpsPerStep

	tokenRevokedText   = "this token has been revoked; log in with a new one"
	sessionRevokedText = "this session's user or token has been revoked"
)

// RevocationSweep is one worker's search for the open sessions that new revocations apply to. Only that worker may access it
// until the search is done.
type RevocationSweep struct {
	revocationsByID      map[string][]revocation.Entry // the new revocations by authid or token id; shared by all workers
	nextSessionSlot      int                           // the slot of the next session to check
	isDone               bool
	latestTokenIssueTime int64
}

// NewRevocationSweeps returns, for each of a node's workers, a search for the sessions that the given revocations apply
// to.
func NewRevocationSweeps(entries []revocation.Entry, workers int) []*RevocationSweep {
	byID := make(map[string][]revocation.Entry, len(entries))
	for _, e := range entries {
		byID[e.ID] = append(byID[e.ID], e)
	}
	sweeps := make([]*RevocationSweep, workers)
	for i := range sweeps {
		sweeps[i] = &RevocationSweep{revocationsByID: byID}
	}
	return sweeps
}

// Done reports whether all sessions have been checked. Until then the worker needs another InRevocationSweep.
func (s *RevocationSweep) Done() bool { return s.isDone }

// Latest returns the latest issue time among the tokens of those sessions whose authid or token id is named by one of
// the revocations.
func (s *RevocationSweep) Latest() int64 { return s.latestTokenIssueTime }

// revokesToken reports whether a revocation of the given realm, kind and id applies to a token with that issue time. A
// session without a token has no issue time, so any revocation of its user applies to it.
func (s *RevocationSweep) revokesToken(realm *route.Realm, kind revocation.Kind, id string, issued int64) bool {
	for _, e := range s.revocationsByID[id] {
		if e.Kind == kind && e.Realm == realm.Name {
			s.latestTokenIssueTime = max(s.latestTokenIssueTime, issued)
			return e.Covers(issued)
		}
	}
	return false
}

// continueRevocationSweep checks the next sessions against the sweep's revocations and ends the affected ones, until the budget of this
// step is spent.
func (w *Worker) continueRevocationSweep(x *RevocationSweep) {
	for budget := sessionsPerSweepStep; budget > 0 && x.nextSessionSlot < len(w.sessions.sessions); x.nextSessionSlot++ {
		budget--
		slot, s := uint32(x.nextSessionSlot), &w.sessions.sessions[x.nextSessionSlot]
		if s.state != stateOpen {
			continue
		}
		t := w.originOf(slot).Token
		if x.revokesToken(s.realm, revocation.User, s.authID, t.Issued) || x.revokesToken(s.realm, revocation.Token, t.ID, t.Issued) {
			budget -= sweepSessionEndCost * (1 + w.subscribers.Held(broker.Slot(slot)) + int(s.registrationCount))
			w.testaments.discardUnretained(slot)
			w.notifyTables(route.Op{Kind: route.OpSessionRevoked, Realm: s.realm.Name, Session: s.id})
			w.setEndReason(End{Cause: EndKilled, Reason: wamp.ErrRevoked, Text: sessionRevokedText})
			w.sendGoodbyeWithText(slot, wamp.ErrRevoked, sessionRevokedText, stateAwaitingGoodbye)
			w.awaitGoodbye(slot)
		}
	}
	x.isDone = x.nextSessionSlot >= len(w.sessions.sessions)
}

// refuseRevokedLogin aborts a login whose token is revoked, and reports whether it did.
func (w *Worker) refuseRevokedLogin(slot uint32, realm *route.Realm, p *auth.Principal) bool {
	if !w.config.Realms.Revoked(realm.Name, p) {
		return false
	}
	w.stats.Denied++
	w.sessions.sessions[slot].authID = p.AuthID // for the log
	w.abortSession(slot, wamp.ErrRevoked, tokenRevokedText)
	return true
}

// parseRevokeArgs reads the authid or jti to revoke.
func parseRevokeArgs(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	q.Name, _ = stringArgumentAt(args, 0)
	if q.Name == "" && len(args) > 0 {
		if n, ok := args[0].(uint64); ok { // a token's subject and jti may be integers
			q.Name = fmt.Sprint(n)
		}
	}
	if q.Name != "" && len(q.Name) <= revocation.MaxIDBytes {
		return "", ""
	}
	description := "an authid"
	if q.Kind == route.QueryRevokeToken {
		description = "a token's jti"
	}
	return argumentError(args, 0, fmt.Sprintf("%s of 1 to %d bytes", description, revocation.MaxIDBytes))
}
