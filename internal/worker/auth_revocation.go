package worker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// This file enforces the revocation of users and tokens. The cluster loop first makes a revocation
// visible to the workers, and then has each worker search its open sessions for affected ones (a
// RevocationSweep). A login's token is checked in the step that sends WELCOME, so every affected
// session is either refused at login or found by that search.
//
// The same search discards the cached decisions of authorizers, and finds the sessions for
// kleeblatt.user.recheck. It discards them in its first step, so a session that it misses has been
// authorized by newer decisions.

const (
	// sessionsPerSweepStep is the number of sessions that one step of the search for revoked
	// sessions may check. Ending a session uses up sweepSessionEndCost of this budget, plus
	// sweepSessionEndCost for each of its subscriptions and registrations.
	sessionsPerSweepStep = 8192
	sweepSessionEndCost  = sessionsPerSweepStep / maxCleanupOpsPerStep

	tokenRevokedText   = "this token has been revoked; log in with a new one"
	sessionRevokedText = "this session's user or token has been revoked"

	tokenBeforeHorizonFormat = "this token is from %v before the router started without its revocations; " +
		"log in with a new one. If that fails too, the issuer caches or backdates tokens, or its clock is behind"
)

// RevocationSweep is one worker's search for the open sessions that new revocations or a recheck
// apply to. Only that worker may access it until the search is done.
type RevocationSweep struct {
	revocationsByID map[string][]revocation.Entry // the new revocations by authid or token id; shared by all workers
	// the realm and revocation.RecheckName of the new stored rechecks; shared too
	recheckedUsers map[session.User]bool
	rechecksAll    bool // the node may have missed stored rechecks
	// the users of a discard or recheck; an empty authID or role selects all
	selectedUsers    *session.User
	recheckID        uint64                      // 0 unless the sweep is for kleeblatt.user.recheck
	quarantineNumber uint64                      // 0 unless the sweep ends a quarantine
	forgottenFor     time.Duration               // see NewQuarantineSweep
	step             func(*Worker) (isDone bool) // if set, it replaces the search; see auth_strangers.go

	hasStarted           bool
	recheck              *recheckRequest
	nextSessionSlot      int // the slot of the next session to check
	isDone               bool
	latestTokenIssueTime int64
	signedOutUsers       []session.User // the users with an authorizer whose sessions a revoked token has ended
}

// NewDiscardSweep returns a sweep that only discards the cached decisions about the users of a
// realm that have the given authid and role. An empty authid or role selects all.
func NewDiscardSweep(realm, authID, role string) *RevocationSweep {
	return &RevocationSweep{selectedUsers: &session.User{Realm: realm, AuthID: authID, Role: role}}
}

// NewRecheckSweep returns a sweep that discards the cached decisions about a user, and starts to
// authorize the grants of the user's sessions again. Within RecheckTimeout, the worker reports
// route.OpRecheckDone or route.OpRecheckFailed with the given id, which must not be 0.
func NewRecheckSweep(realm, authID string, id uint64) *RevocationSweep {
	return &RevocationSweep{selectedUsers: &session.User{Realm: realm, AuthID: authID}, recheckID: id}
}

// NewRevocationSweeps returns, for each of a node's workers, a search for the sessions that the
// given revocations and stored rechecks apply to.
func NewRevocationSweeps(entries []revocation.Entry, workers int) []*RevocationSweep {
	byID := make(map[string][]revocation.Entry, len(entries))
	sweep := RevocationSweep{revocationsByID: byID, recheckedUsers: map[session.User]bool{}}

	for _, e := range entries {
		switch e.Kind {
		case revocation.Recheck:
			sweep.recheckedUsers[session.User{Realm: e.Realm, AuthID: e.Key.RecheckedName()}] = true
		case revocation.RecheckNode:
			sweep.rechecksAll = true
		default:
			byID[e.ID] = append(byID[e.ID], e)
		}
	}

	sweeps := make([]*RevocationSweep, workers)
	for i := range sweeps {
		sweeps[i] = new(sweep)
	}
	return sweeps
}

// Done reports whether all sessions have been checked. Until then the worker needs another
// InRevocationSweep.
func (s *RevocationSweep) Done() bool { return s.isDone }

// Latest returns the latest issue time among the tokens of those sessions whose authid or token id
// is named by one of the revocations.
func (s *RevocationSweep) Latest() int64 { return s.latestTokenIssueTime }

// SignedOutUsers yields the realm and authid of each user with an authorizer who has lost a session
// to a revoked token. Other nodes cannot tell these users from the revocation.
func (s *RevocationSweep) SignedOutUsers(yield func(realm, authID string) bool) {
	for _, u := range s.signedOutUsers {
		if !yield(u.Realm, u.AuthID) {
			return
		}
	}
}

// selectsUser reports whether the sweep discards the decisions about a user.
func (s *RevocationSweep) selectsUser(u session.User) bool {
	if x := s.selectedUsers; x != nil {
		return (x.AuthID == "" || x.AuthID == u.AuthID) && x.Realm == u.Realm && (x.Role == "" || x.Role == u.Role)
	}
	return s.rechecksAll || s.rechecksUser(u) ||
		slices.ContainsFunc(s.revocationsByID[u.AuthID], func(e revocation.Entry) bool {
			return e.Kind == revocation.User && e.Realm == u.Realm
		})
}

func (s *RevocationSweep) rechecksUser(u session.User) bool {
	return s.recheckedUsers[session.User{Realm: u.Realm, AuthID: revocation.RecheckName(u.AuthID)}]
}

// revokesToken reports whether a revocation of the given realm, kind and id applies to a token with
// that issue time. A session without a token has no issue time, so any revocation of its user
// applies to it.
func (s *RevocationSweep) revokesToken(realm *route.Realm, kind revocation.Kind, id string, issued int64) bool {
	for _, e := range s.revocationsByID[id] {
		if e.Kind == kind && e.Realm == realm.Name {
			s.latestTokenIssueTime = max(s.latestTokenIssueTime, issued)
			return e.Covers(issued)
		}
	}
	return false
}

// continueRevocationSweep checks the next sessions and ends or rechecks the affected ones, until
// the budget of this step is spent.
func (w *Worker) continueRevocationSweep(x *RevocationSweep) {
	if x.step != nil {
		x.isDone = x.step(w)
		return
	}
	if x.quarantineNumber != 0 {
		w.continueQuarantineSweep(x)
		return
	}

	if !x.hasStarted {
		x.hasStarted = true
		w.authorization.rechecks.discardDecisions(x.selectsUser)
		if x.recheckID != 0 {
			x.recheck = w.authorization.rechecks.beginRequest(x.recheckID)
		} else if x.revocationsByID == nil {
			x.isDone = true
			return
		}
	}

	budget := cmp.Or(w.core.Config.StepLimit, sessionsPerSweepStep)
	for ; budget > 0 && x.nextSessionSlot < len(w.core.Sessions.BySlot); x.nextSessionSlot++ {
		budget--
		slot := uint32(x.nextSessionSlot)
		s := &w.core.Sessions.BySlot[x.nextSessionSlot]
		if s.State != session.StateOpen {
			continue
		}

		if x.recheck != nil {
			if x.selectsUser(s.User()) {
				w.core.Tail.OnRecheck(slot)
				budget -= sweepSessionEndCost * (1 + w.authorization.rechecks.recheckSession(slot, x.recheck))
			}
			continue
		}

		t := w.core.Credentials.OriginOf(slot).Token
		isUserRevoked := x.revokesToken(s.Realm, revocation.User, s.AuthID, t.Issued)
		if isUserRevoked || x.revokesToken(s.Realm, revocation.Token, t.ID, t.Issued) {
			if !isUserRevoked && s.Role.Authorizer != nil {
				x.signedOutUsers = append(x.signedOutUsers, s.User())
			}

			budget -= sweepSessionEndCost * (1 + w.broker.HeldCount(slot) + int(s.RegistrationCount))
			w.broker.DiscardUnretainedTestaments(slot)
			w.core.NotifyTables(route.Op{Kind: route.OpSessionRevoked, Realm: s.Realm.Name, Session: s.ID})
			w.core.SetEndReason(session.End{
				Cause:  session.EndKilled,
				Reason: wamp.ErrRevoked,
				Text:   sessionRevokedText,
			})
			w.core.SendGoodbyeWithText(slot, wamp.ErrRevoked, sessionRevokedText, session.StateAwaitingGoodbye)
			w.core.AwaitGoodbye(slot)
		} else if x.rechecksUser(s.User()) {
			w.core.Tail.OnRecheck(slot)
			budget -= sweepSessionEndCost * (1 + w.authorization.rechecks.recheckUnawaited(slot))
		} else if x.rechecksAll && s.Role.Authorizer != nil {
			budget -= sweepSessionEndCost * (1 + w.broker.HeldCount(slot))
			w.authorization.rechecks.recheckInBackground(slot)
		}
	}

	x.isDone = x.nextSessionSlot >= len(w.core.Sessions.BySlot)
	if x.isDone && x.recheck != nil {
		w.authorization.rechecks.finishWork(x.recheck)
	}
}

// whyRevoked returns the reason for refusing a token that is or may be revoked, or "".
func whyRevoked(realms *route.Realms, realm *route.Realm, p *auth.Principal) string {
	if realms.Revoked(realm.Name, p) {
		return tokenRevokedText
	}

	horizon, mayBeRevoked := realms.MayBeRevoked(realm, p)
	if !mayBeRevoked {
		return ""
	}
	age := time.Duration(horizon-p.Origin.Token.Issued) * time.Millisecond
	return fmt.Sprintf(tokenBeforeHorizonFormat, age)
}

// refuseRevokedLogin aborts a login whose token is or may be revoked, and reports whether it did.
func (w *Worker) refuseRevokedLogin(slot uint32, realm *route.Realm, p *auth.Principal) bool {
	text := whyRevoked(w.core.Config.Realms, realm, p)
	if text == "" {
		return false
	}

	w.core.Stats.Denied++
	w.core.Sessions.BySlot[slot].AuthID = p.AuthID // for the log
	w.core.AbortSession(slot, wamp.ErrRevoked, text)
	return true
}

// namesTokenAsUser reports whether the caller of a procedure that takes an authid has passed a
// token. The call would succeed, as it does for any unknown user, and leave the token's sessions
// open.
func namesTokenAsUser(realm *route.Realm, kind route.QueryKind, args []any) bool {
	if kind != route.QueryRevokeUser && kind != route.QueryRecheckUser && kind != route.QueryKillAuthID {
		return false
	}

	authID, _ := session.StringArgumentAt(args, 0)
	return realm.CurrentAuth().IsSignedToken(authID)
}

// parseRecheckArgs reads the arguments of kleeblatt.user.recheck.
func parseRecheckArgs(q *route.Query, args []any, kwargs codec.Dict) (err, text string) {
	q.Wait = RecheckTimeout
	for _, e := range kwargs {
		if e.Key != "wait" || e.Value == nil {
			continue
		}
		waits, ok := e.Value.(bool)
		if !ok {
			return keywordError(e.Key, e.Value, "a boolean")
		}
		q.InBackground = !waits
	}

	return parseRevokeArgs(q, args, kwargs)
}

// parseRevokeArgs reads the authid or jti to revoke.
func parseRevokeArgs(q *route.Query, args []any, _ codec.Dict) (err, text string) {
	q.Name, _ = session.StringArgumentAt(args, 0)
	if q.Name == "" && len(args) > 0 {
		if n, ok := args[0].(uint64); ok { // a token's subject and jti may be integers
			q.Name = fmt.Sprint(n)
		}
	}

	if q.Kind == route.QueryRevokeToken && auth.IsWholeToken(q.Name) { // the error must not quote a credential
		return wamp.ErrInvalidArgument,
			"nothing was revoked because the argument is a whole token: pass only its jti claim"
	}

	if q.Name != "" && len(q.Name) <= revocation.MaxIDBytes {
		q.IgnoredArguments = describeSurplusArguments(args)
		return "", ""
	}

	description := "an authid"
	if q.Kind == route.QueryRevokeToken {
		description = "a token's jti"
	}
	return argumentError(args, 0, fmt.Sprintf("%s of 1 to %d bytes", description, revocation.MaxIDBytes))
}

// describeSurplusArguments lists the arguments after the first that are not null.
func describeSurplusArguments(args []any) string {
	const namedCount = 10
	var texts []string
	for i, value := range args[1:] {
		if len(texts) == namedCount {
			return fmt.Sprintf("%s and %d more", strings.Join(texts, ", "), len(args)-1-i)
		}
		if value != nil {
			texts = append(texts, fmt.Sprintf("argument %d (%s)", i+2, describeValue(value)))
		}
	}
	return strings.Join(texts, ", ")
}
