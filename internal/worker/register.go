package worker

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// registration is a procedure that a session of this worker has registered.
type registration struct {
	id   uint64
	uri  string
	slot uint32
	// the indexes of the neighbors in the session's linked list; 0 means none
	prevIndexInSession, nextIndexInSession uint32
	maxConcurrency                         uint32 // the most invocations that may run at once; 0 means unlimited
	match                                  wamp.Match
	discloseCaller                         bool
	forwardTimeout                         bool  // the callee enforces the callers' timeouts
	respondsLate                           bool  // a canceled invocation keeps its place until the callee responds
	isSkippable                            bool  // calls may skip this callee while it fails
	consecutiveFailures                    uint8 // at most failuresBeforeSkipping; see failingCallees
}

func (r *registration) key() registrationKey { return registrationKey{r.id, r.slot} }

// isSkipped reports whether the callee gets only probes, and the calls that no other callee takes.
func (r *registration) isSkipped() bool { return r.consecutiveFailures >= failuresBeforeSkipping }

type registrationKey struct {
	id   uint64
	slot uint32
}

func compareRegistrationKeys(a, b registrationKey) int {
	return cmp.Or(cmp.Compare(a.slot, b.slot), cmp.Compare(a.id, b.id))
}

// registrations stores the registrations of all sessions of a worker in one slice. The
// registrations of each session form a linked list within that slice.
type registrations struct {
	byIndex     []registration // the registrations of all sessions; index 0 is unused
	freeIndexes []uint32
	indexByKey  map[registrationKey]uint32
	// caches the index of each session's last used registration; indexed by the session's slot
	// modulo the cache size
	lastUsedIndexCache [registrationCacheSize]uint32

	failing failingCallees
}

// registrationCacheSize is the number of sessions whose last used registration is cached.
const registrationCacheSize = 16

// get returns a session's registration with that id, or nil.
func (r *registrations) get(slot uint32, id uint64) *registration {
	last := &r.lastUsedIndexCache[slot%registrationCacheSize]
	if *last != 0 {
		if x := &r.byIndex[*last]; x.id == id && x.slot == slot {
			return x
		}
	}

	if at := r.indexByKey[registrationKey{id, slot}]; at != 0 {
		*last = at
		return &r.byIndex[at]
	}
	return nil
}

// add stores the registration x and links it into the list of session s.
func (r *registrations) add(s *session, x registration) {
	var at uint32
	if n := len(r.freeIndexes); n > 0 {
		at = r.freeIndexes[n-1]
		r.freeIndexes = r.freeIndexes[:n-1]
	} else {
		if r.byIndex == nil {
			r.byIndex = make([]registration, 1)
			r.indexByKey = map[registrationKey]uint32{}
		}
		at = uint32(len(r.byIndex))
		r.byIndex = append(r.byIndex, registration{})
	}

	x.nextIndexInSession = s.firstRegistrationIndex
	if x.nextIndexInSession != 0 {
		r.byIndex[x.nextIndexInSession].prevIndexInSession = at
	}

	r.byIndex[at] = x
	s.firstRegistrationIndex = at
	s.registrationCount++
	r.indexByKey[registrationKey{x.id, x.slot}] = at
}

// remove deletes the registration x of session s, and returns a copy of x.
func (r *registrations) remove(s *session, x *registration) registration {
	removed := *x
	k := registrationKey{removed.id, removed.slot}
	at := r.indexByKey[k]
	delete(r.indexByKey, k)
	if last := &r.lastUsedIndexCache[removed.slot%registrationCacheSize]; *last == at {
		*last = 0
	}

	if removed.prevIndexInSession != 0 {
		r.byIndex[removed.prevIndexInSession].nextIndexInSession = removed.nextIndexInSession
	} else {
		s.firstRegistrationIndex = removed.nextIndexInSession
	}
	if removed.nextIndexInSession != 0 {
		r.byIndex[removed.nextIndexInSession].prevIndexInSession = removed.prevIndexInSession
	}

	s.registrationCount--
	r.byIndex[at] = registration{}
	r.freeIndexes = append(r.freeIndexes, at)
	return removed
}

// authProcedureDeniedText is the error text for a refused registration of an authenticator or
// authorizer.
const authProcedureDeniedText = "this procedure is an authenticator or authorizer; " +
	"only a configured user whose role explicitly allows it can register it"

// parseInvokeOption reads Options.invoke; absent means single.
func parseInvokeOption(o *codec.Options) (wamp.Invoke, bool) {
	if o.Has&codec.OptInvoke == 0 {
		return wamp.Single, true
	}
	return wamp.ParseInvoke(o.Invoke)
}

// ownerTokenBytes is the size of the secret token in options.x_owner, before its hex encoding.
const ownerTokenBytes = 16

// parseOwnerOption returns the hash of Options.x_owner, or "" if the option is absent. The token is
// a secret, so it must not be stored, logged or quoted in an error. It is random, so a plain hash
// cannot be reversed.
func parseOwnerOption(o *codec.Options) (hash string, ok bool) {
	if o.Has&codec.OptOwner == 0 {
		return "", true
	}

	var token [ownerTokenBytes]byte
	if len(o.Owner) != hex.EncodedLen(len(token)) {
		return "", false
	}
	if _, err := hex.Decode(token[:], o.Owner); err != nil {
		return "", false
	}

	digest := sha256.Sum256(token[:])
	return string(digest[:wire.OwnerTokenHashBytes]), true
}

// onRegister validates a REGISTER and proposes it to the routing tables. The worker invokes the
// session only after it has sent REGISTERED, so no INVOCATION can precede that message (CAL-07).
func (w *Worker) onRegister(slot uint32, m *codec.Message) {
	s := &w.sessions.sessions[slot]
	refuse := func(uri, reason string) { w.denyRequest(slot, m, uri, reason) }

	o := &m.Options
	match, ok := parseMatch(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.invalidOptionText("options.match is ", o.Match, validMatchPoliciesText))
		return
	}
	invoke, ok := parseInvokeOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.invalidOptionText("options.invoke is ", o.Invoke, validInvokePoliciesText))
		return
	}
	if !validURI(m.URI, match, s.realm.StrictURI) {
		refuse(wamp.ErrInvalidURI, invalidURIText(m.URI, match, s.realm.StrictURI))
		return
	}

	request := m
	if match == wamp.Exact {
		request = w.scratch.requestToAuthorize(m)
	}
	if wamp.IsReservedURI(request.URI) {
		refuse(wamp.ErrInvalidURI, reservedURIText)
		return
	}

	if _, permitted := w.authorize(slot, auth.Register, match, request); !permitted {
		return
	}
	if s.realm.FindHTTPProcedure(match, wamp.UnsafeString(request.URI)) != nil {
		w.countDenial(slot, auth.Register, match, wamp.UnsafeString(request.URI), deniedByRouter, servedOverHTTPText)
		refuse(wamp.ErrNotAuthorized, servedOverHTTPText)
		return
	}
	if !w.mayRegisterAuthProcedure(slot, match, wamp.UnsafeString(request.URI)) {
		w.countDenial(slot, auth.Register, match, wamp.UnsafeString(request.URI), deniedByRouter,
			authProcedureDeniedText)
		refuse(wamp.ErrNotAuthorized, authProcedureDeniedText)
		return
	}

	disclose := o.Has&codec.OptDiscloseCaller != 0 && o.DiscloseCaller && s.realm.Disclosure != route.DiscloseByRules
	if disclose && s.realm.Disclosure == route.DiscloseNever {
		refuse(wamp.ErrDiscloseMeDisallowed, noDisclosureText)
		return
	}
	barrier, ok := parseBarrierOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.barrierTooLongText(o.Barrier))
		return
	}
	owner, ok := parseOwnerOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument,
			"options.x_owner must be a string of 32 hexadecimal digits; generate 128 random bits once per client")
		return
	}
	shard, ok := parseShardOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument,
			"options.x_shard is empty; use a name that stays the same when this callee restarts, or omit the option")
		return
	}

	if int(s.registrationCount)+w.proposals.bySlot[slot].registrations >= s.role.Registrations {
		w.stats.Limited[route.LimitRegistrations]++
		text := w.textWithCount("this session has ", s.role.Registrations,
			" registrations, which is the limit (limits.registrations)")
		refuse(wamp.ErrUnavailable, text)
		return
	}
	if !w.mayAddPendingRequest(slot, barrier) {
		refuse(wamp.ErrUnavailable, tooManyPendingText)
		return
	}
	if !w.mayAddTableEntry(slot, route.RegistrationCost(s.realm.Name, match, wamp.UnsafeString(m.URI))) {
		refuse(wamp.ErrUnavailable, tablesFullText)
		return
	}

	op := route.Op{
		Kind:           route.OpRegister,
		Realm:          s.realm.Name,
		Match:          match,
		URI:            strings.Clone(wamp.UnsafeString(m.URI)),
		Session:        s.id,
		Invoke:         invoke,
		DiscloseCaller: disclose,
		Barrier:        barrier,
		Owner:          owner,
		Shard:          shard,
		// Timeouts are forwarded only to a callee that has announced the call timeout feature. For
		// other callees, the router enforces them (TMO-05).
		ForwardTimeout: o.Has&codec.OptForwardTimeout != 0 && o.ForwardTimeout &&
			s.wampRoles.CalleeFeatures&wamp.FeatureCallTimeout != 0,
	}
	op.Preferred = w.sessions.inProcess.has(slot) && policyAllowsSkipping(invoke) && !o.Rotate
	op.StandsBy = !s.registersAgainAfterRevocation(owner)
	op.DefaultBarrier = defaultBarrierMillis(s.realm, o)
	op.ForceReregister = o.Has&codec.OptForceReregister != 0 && o.ForceReregister
	if o.Has&codec.OptConcurrency != 0 {
		op.Concurrency = uint32(min(o.Concurrency, 1<<32-1))
	}

	origin := w.authorization.rechecks.acceptGrant(slot, auth.Register, match, request)
	p := w.openProposal(s.realm, proposalKey{}, op)
	p.waitingRequests = append(p.waitingRequests, waitingRequest{
		slot:      slot,
		sessionID: s.id,
		requestID: m.Request,
		role:      s.role.Role,
		claims:    w.authorization.credentials.claimsOf(slot),
		origin:    origin,
	})
	p.waitingRequests[0].respondsLate = o.LateResponse && op.Concurrency != 0
	if usesNearWaits(s.realm, o) {
		p.waitingRequests[0].awaitsNearPeers = true
		w.near.peers.requestTableConfirmation() // a claim waits for all peers
	}
	if op.Owner != "" || op.ForceReregister || op.Shard != 0 {
		w.callData.earlyCalls.addPendingTakeover(p)
	}

	w.addPendingRequest(slot, route.OpRegister, barrier)
	w.proposeTableChange(op, p.proposalID)
}

// mayRegisterAuthProcedure reports whether a session may register a URI or pattern that matches an
// authenticator or authorizer procedure. It returns true for all other registrations. A role
// without rules or an authorizer qualifies only if the session belongs to a configured user.
// Otherwise a rule must allow the registration. An authorizer's decision is not enough: a cached
// one would let a client replace that authorizer while it restarts.
func (w *Worker) mayRegisterAuthProcedure(slot uint32, match wamp.Match, uri string) bool {
	s := &w.sessions.sessions[slot]
	if (s.authSource == route.AuthStatic && !s.role.Restricted()) ||
		!w.config.Realms.Policy().Guards(s.realm.Name, match, uri) {
		return true
	}
	return w.authorization.verdictOf(slot, auth.Register, match, uri).Allowed
}

// registerErrorText returns the text for a registration that the tables have refused, or "" for the
// default text.
func registerErrorText(op *route.Op, err string) string {
	switch {
	case err == wamp.ErrUnavailable:
		return "too many registrations on this node are waiting for other nodes (pending barriers and claims); " +
			"retry in a second, and send fewer at a time"
	case err != wamp.ErrProcedureAlreadyExists:
		return ""
	case op.ForceReregister:
		return "already registered by a session that cannot be replaced; " +
			"force_reregister requires the same user, or the same role with the option set on both registrations"
	case op.Invoke != wamp.Single:
		return "already registered by another session with a different options.invoke"
	case op.Owner != "":
		return "already registered by another session without this options.x_owner; " +
			"use options.invoke to share the procedure, " +
			"or options.force_reregister to take it over from a session of the same user"
	}
	return "already registered by another session; use options.invoke to share the procedure, " +
		"or options.force_reregister to take it over from an old session of the same callee"
}

func (w *Worker) onRegisterApplied(p *proposal, in *Input) {
	q := &p.waitingRequests[0]
	if !w.isSessionOpen(q) {
		if in.Err == "" {
			p.op.Kind = route.OpUnregister
			w.proposeTableChange(p.op, 0)
		}
		return
	}

	s := &w.sessions.sessions[q.slot]
	w.removePendingRequest(q.slot, route.OpRegister, p.op.Barrier)
	if in.Err != "" {
		reason := registerErrorText(&p.op, in.Err)
		if w.registrations.get(q.slot, in.ID) != nil {
			reason = "already registered by this session; to change its options, unregister it first"
		}
		w.denyRequestByID(q.slot, wamp.Register, q.requestID, wamp.UnsafeBytes(p.op.URI), in.Err, reason)
		return
	}

	if reason := w.registrationRevocationReason(q, p.op.Match, p.op.URI); reason != "" {
		w.countDenial(q.slot, auth.Register, p.op.Match, wamp.PublicProcedure(p.op.URI), deniedByRouter, reason)
		w.denyRequestByID(q.slot, wamp.Register, q.requestID, wamp.UnsafeBytes(p.op.URI), wamp.ErrNotAuthorized, reason)
		p.op.Kind = route.OpUnregister
		w.proposeTableChange(p.op, 0)
		return
	}

	w.chooseInvocationIDs(q.slot)

	// A session that joins a shared registration twice has only one entry.
	if w.registrations.get(q.slot, in.ID) == nil {
		w.registrations.add(s, registration{
			id:             in.ID,
			uri:            p.op.URI,
			slot:           q.slot,
			match:          p.op.Match,
			maxConcurrency: p.op.Concurrency,
			discloseCaller: p.op.DiscloseCaller,
			forwardTimeout: p.op.ForwardTimeout,
			respondsLate:   q.respondsLate,
			isSkippable:    policyAllowsSkipping(p.op.Invoke),
		})
		w.authorization.grants.setOrigin(q.slot, holding{heldRegistration, in.ID}, q.origin)
		w.resourceUsage.tableMemory.add(q.slot, p.reservedTableBytes)
		w.disableCompressionIfAuthCallee(q.slot, in.ID)
	}

	w.tail.onGranted(tail.Register, q.slot, p.op.URI, p.op.Match.String())
	if q.awaitsNearPeers {
		w.near.responses.hold(w.sessions.receivers[q.slot].conn)
	}

	at := len(w.arena)
	w.arena = codec.AppendRegistered(w.arena, w.sessions.receivers[q.slot].serializer, q.requestID, in.ID)
	w.send(q.slot, at, true)
}

// registersAgainAfterRevocation reports whether a callee with this x_owner can be expected to
// register again if it loses a conflict. The Autobahn libraries announce registration_revocation
// but do not, so a realm like Crossbar expects it only of callees with x_owner.
func (s *session) registersAgainAfterRevocation(owner string) bool {
	isNotified := s.wampRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation != 0
	return isNotified && (owner != "" || !s.realm.LikeCrossbar)
}

// onUnregister removes a registration that the session itself holds (REG-04, P16, P19). Running
// invocations may finish.
func (w *Worker) onUnregister(slot uint32, m *codec.Message) {
	x := w.registrations.get(slot, m.ID)
	if x == nil {
		w.failRequest(slot, wamp.Unregister, m.Request, wamp.ErrNoSuchRegistration,
			w.textWithNumber("this session has no registration ", int64(m.ID), ""))
		return
	}

	if !w.sessions.sessions[slot].realm.BarrierIsOff {
		w.near.responses.hold(w.sessions.receivers[slot].conn)
	}

	at := len(w.arena)
	w.arena = codec.AppendUnregistered(w.arena, w.sessions.receivers[slot].serializer, m.Request)
	w.send(slot, at, true)
	w.unregister(slot, x)
}

// onRegistrationRevoked removes a registration that the tables have revoked. The callee is notified
// if it has announced registration_revocation (RRV-01, RRV-02). Running invocations may finish.
func (w *Worker) onRegistrationRevoked(in *Input) {
	slot, ok := w.sessionByID(in.Session)
	if !ok {
		return
	}
	x := w.registrations.get(slot, in.ID)
	if x == nil {
		return // the session has already unregistered it
	}

	w.removeRegistration(&w.sessions.sessions[slot], x)
	w.sendRegistrationRevoked(slot, in.ID, in.Err)
}

func (w *Worker) sendRegistrationRevoked(slot uint32, registration uint64, reason string) {
	if w.sessions.sessions[slot].wampRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation == 0 {
		return
	}

	at := len(w.arena)
	w.arena = codec.AppendUnregisteredRevoked(w.arena, w.sessions.receivers[slot].serializer, registration, reason)
	w.send(slot, at, true)
}

func (w *Worker) removeRegistration(s *session, x *registration) registration {
	w.resourceUsage.tableMemory.add(x.slot, -x.tableBytes(s.realm))
	w.registrations.failing.reset(x)
	return w.registrations.remove(s, x)
}

func (w *Worker) unregister(slot uint32, x *registration) {
	s := &w.sessions.sessions[slot]
	removed := w.removeRegistration(s, x)
	w.proposeTableChange(route.Op{
		Kind:    route.OpUnregister,
		Realm:   s.realm.Name,
		Match:   removed.match,
		URI:     removed.uri,
		Session: s.id,
	}, 0)
}

// unregisterAll removes all registrations of a session, newest first.
func (w *Worker) unregisterAll(slot uint32) {
	for w.sessions.sessions[slot].firstRegistrationIndex != 0 {
		w.unregister(slot, &w.registrations.byIndex[w.sessions.sessions[slot].firstRegistrationIndex])
	}
}
