package dealer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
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
func (r *registrations) add(s *session.Session, x registration) {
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

	x.nextIndexInSession = s.FirstRegistrationIndex
	if x.nextIndexInSession != 0 {
		r.byIndex[x.nextIndexInSession].prevIndexInSession = at
	}

	r.byIndex[at] = x
	s.FirstRegistrationIndex = at
	s.RegistrationCount++
	r.indexByKey[registrationKey{x.id, x.slot}] = at
}

// remove deletes the registration x of session s, and returns a copy of x.
func (r *registrations) remove(s *session.Session, x *registration) registration {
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
		s.FirstRegistrationIndex = removed.nextIndexInSession
	}
	if removed.nextIndexInSession != 0 {
		r.byIndex[removed.nextIndexInSession].prevIndexInSession = removed.prevIndexInSession
	}

	s.RegistrationCount--
	r.byIndex[at] = registration{}
	r.freeIndexes = append(r.freeIndexes, at)
	return removed
}

// AuthProcedureDeniedText is the error text for a refused registration of an authenticator or
// authorizer.
const AuthProcedureDeniedText = "this procedure is an authenticator or authorizer; " +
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

// OnRegister validates a REGISTER and proposes it to the routing tables. The worker invokes the
// session only after it has sent REGISTERED, so no INVOCATION can precede that message (CAL-07).
func (d *Dealer) OnRegister(slot uint32, m *codec.Message) {
	s := &d.core.Sessions.BySlot[slot]
	refuse := func(uri, reason string) { d.core.DenyRequest(slot, m, uri, reason) }

	o := &m.Options
	match, ok := session.ParseMatch(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument,
			d.core.InvalidOptionText("options.match is ", o.Match, session.ValidMatchPoliciesText))
		return
	}
	invoke, ok := parseInvokeOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument,
			d.core.InvalidOptionText("options.invoke is ", o.Invoke, session.ValidInvokePoliciesText))
		return
	}
	if !session.ValidURI(m.URI, match, s.Realm.StrictURI) {
		refuse(wamp.ErrInvalidURI, session.InvalidURIText(m.URI, match, s.Realm.StrictURI))
		return
	}

	request := m
	if match == wamp.Exact {
		request = d.requestToAuthorize(m)
	}
	if wamp.IsReservedURI(request.URI) {
		refuse(wamp.ErrInvalidURI, session.ReservedURIText)
		return
	}

	if _, permitted := d.host.Authorize(slot, auth.Register, match, request); !permitted {
		return
	}
	if s.Realm.FindHTTPProcedure(match, wamp.UnsafeString(request.URI)) != nil {
		d.core.CountDenial(slot, auth.Register, match, wamp.UnsafeString(request.URI), session.DeniedByRouter,
			ServedOverHTTPText)
		refuse(wamp.ErrNotAuthorized, ServedOverHTTPText)
		return
	}
	if !d.host.MayRegisterAuthProcedure(slot, match, wamp.UnsafeString(request.URI)) {
		d.core.CountDenial(slot, auth.Register, match, wamp.UnsafeString(request.URI), session.DeniedByRouter,
			AuthProcedureDeniedText)
		refuse(wamp.ErrNotAuthorized, AuthProcedureDeniedText)
		return
	}

	disclose := o.Has&codec.OptDiscloseCaller != 0 && o.DiscloseCaller && s.Realm.Disclosure != route.DiscloseByRules
	if disclose && s.Realm.Disclosure == route.DiscloseNever {
		refuse(wamp.ErrDiscloseMeDisallowed, session.NoDisclosureText)
		return
	}
	barrier, ok := session.ParseBarrierOption(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, d.core.BarrierTooLongText(o.Barrier))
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

	if int(s.RegistrationCount)+d.core.Proposals.BySlot[slot].Registrations >= s.Role.Registrations {
		d.core.Stats.Limited[route.LimitRegistrations]++
		text := d.core.TextWithCount("this session has ", s.Role.Registrations,
			" registrations, which is the limit (limits.registrations)")
		refuse(wamp.ErrUnavailable, text)
		return
	}
	if !d.core.MayAddPendingRequest(slot, barrier) {
		refuse(wamp.ErrUnavailable, session.TooManyPendingText)
		return
	}
	if !d.host.MayAddTableEntry(slot, route.RegistrationCost(s.Realm.Name, match, wamp.UnsafeString(m.URI))) {
		refuse(wamp.ErrUnavailable, session.TablesFullText)
		return
	}

	op := route.Op{
		Kind:           route.OpRegister,
		Realm:          s.Realm.Name,
		Match:          match,
		URI:            strings.Clone(wamp.UnsafeString(m.URI)),
		Session:        s.ID,
		Invoke:         invoke,
		DiscloseCaller: disclose,
		Barrier:        barrier,
		Owner:          owner,
		Shard:          shard,
		// Timeouts are forwarded only to a callee that has announced the call timeout feature. For
		// other callees, the router enforces them (TMO-05).
		ForwardTimeout: o.Has&codec.OptForwardTimeout != 0 && o.ForwardTimeout &&
			s.WAMPRoles.CalleeFeatures&wamp.FeatureCallTimeout != 0,
	}
	op.Preferred = d.core.Sessions.InProcess.Has(slot) && policyAllowsSkipping(invoke) && !o.Rotate
	op.StandsBy = !registersAgainAfterRevocation(s, owner)
	op.DefaultBarrier = session.DefaultBarrierMillis(s.Realm, o)
	op.ForceReregister = o.Has&codec.OptForceReregister != 0 && o.ForceReregister
	if o.Has&codec.OptConcurrency != 0 {
		op.Concurrency = uint32(min(o.Concurrency, 1<<32-1))
	}

	origin := d.host.AcceptGrant(slot, auth.Register, match, request)
	p := d.core.OpenProposal(s.Realm, session.ProposalKey{}, op)
	p.WaitingRequests = append(p.WaitingRequests, session.WaitingRequest{
		Slot:      slot,
		SessionID: s.ID,
		RequestID: m.Request,
		Role:      s.Role.Role,
		Claims:    d.core.Credentials.ClaimsOf(slot),
		Origin:    origin,
	})
	p.WaitingRequests[0].RespondsLate = o.LateResponse && op.Concurrency != 0
	if session.UsesNearWaits(s.Realm, o) {
		p.WaitingRequests[0].AwaitsNearPeers = true
		d.core.Near.Peers.RequestTableConfirmation() // a claim waits for all peers
	}
	if op.Owner != "" || op.ForceReregister || op.Shard != 0 {
		d.callData.earlyCalls.addPendingTakeover(p)
	}

	d.core.AddPendingRequest(slot, route.OpRegister, barrier)
	d.beginChange(slot, p)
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

// OnRegisterApplied responds to the REGISTER that has waited for the proposal p.
func (d *Dealer) OnRegisterApplied(p *session.Proposal, id uint64, err string) {
	q := &p.WaitingRequests[0]
	if !d.core.IsSessionOpen(q) {
		if err == "" {
			p.Op.Kind = route.OpUnregister
			d.core.ProposeTableChange(p.Op, 0)
		}
		return
	}

	s := &d.core.Sessions.BySlot[q.Slot]
	d.core.RemovePendingRequest(q.Slot, route.OpRegister, p.Op.Barrier)
	d.endChange(q.Slot, &p.Op)
	if err != "" {
		reason := registerErrorText(&p.Op, err)
		if d.registrations.get(q.Slot, id) != nil {
			reason = "already registered by this session; to change its options, unregister it first"
		}
		d.core.DenyRequestByID(q.Slot, wamp.Register, q.RequestID, wamp.UnsafeBytes(p.Op.URI), err, reason)
		return
	}

	if reason := d.host.RevocationReason(q, p.Op.Match, p.Op.URI); reason != "" {
		d.core.CountDenial(q.Slot, auth.Register, p.Op.Match, wamp.PublicProcedure(p.Op.URI), session.DeniedByRouter,
			reason)
		d.core.DenyRequestByID(q.Slot, wamp.Register, q.RequestID, wamp.UnsafeBytes(p.Op.URI), wamp.ErrNotAuthorized,
			reason)
		p.Op.Kind = route.OpUnregister
		d.core.ProposeTableChange(p.Op, 0)
		return
	}

	d.chooseInvocationIDs(q.Slot)

	// A session that joins a shared registration twice has only one entry.
	if d.registrations.get(q.Slot, id) == nil {
		d.registrations.add(s, registration{
			id:             id,
			uri:            p.Op.URI,
			slot:           q.Slot,
			match:          p.Op.Match,
			maxConcurrency: p.Op.Concurrency,
			discloseCaller: p.Op.DiscloseCaller,
			forwardTimeout: p.Op.ForwardTimeout,
			respondsLate:   q.RespondsLate,
			isSkippable:    policyAllowsSkipping(p.Op.Invoke),
		})

		d.core.ResourceUsage.TableMemory.Add(q.Slot, p.ReservedTableBytes)
		d.host.OnRegistered(q.Slot, id, q.Origin)
	}

	d.core.Tail.OnGranted(tail.Register, q.Slot, p.Op.URI, p.Op.Match.String())
	if q.AwaitsNearPeers {
		d.core.Near.Responses.Hold(d.core.Sessions.Receivers[q.Slot].Conn)
	}

	at := len(d.core.Arena)
	d.core.Arena = codec.AppendRegistered(d.core.Arena, d.core.Sessions.Receivers[q.Slot].Serializer, q.RequestID, id)
	d.core.Send(q.Slot, at, true)
}

// OnUnregister removes a registration that the session itself holds (REG-04, P16, P19). Running
// invocations may finish.
func (d *Dealer) OnUnregister(slot uint32, m *codec.Message) {
	x := d.registrations.get(slot, m.ID)
	if x == nil {
		d.core.FailRequest(slot, wamp.Unregister, m.Request, wamp.ErrNoSuchRegistration,
			d.core.TextWithNumber("this session has no registration ", int64(m.ID), ""))
		return
	}

	if !d.core.Sessions.BySlot[slot].Realm.BarrierIsOff {
		d.core.Near.Responses.Hold(d.core.Sessions.Receivers[slot].Conn)
	}

	at := len(d.core.Arena)
	d.core.Arena = codec.AppendUnregistered(d.core.Arena, d.core.Sessions.Receivers[slot].Serializer, m.Request)
	d.core.Send(slot, at, true)

	s := &d.core.Sessions.BySlot[slot]
	p := d.core.OpenProposal(s.Realm, session.ProposalKey{}, d.unregister(s, x))
	p.WaitingRequests = append(p.WaitingRequests, session.WaitingRequest{Slot: slot, SessionID: s.ID})
	d.beginChange(slot, p)
}

// OnRegistrationRevoked removes a registration that the tables have revoked. The callee is notified
// if it has announced registration_revocation (RRV-01, RRV-02). Running invocations may finish.
func (d *Dealer) OnRegistrationRevoked(sessionID, id uint64, reason string) {
	slot, ok := d.core.SessionByID(sessionID)
	if !ok {
		return
	}
	x := d.registrations.get(slot, id)
	if x == nil {
		return // the session has already unregistered it
	}

	d.removeRegistration(&d.core.Sessions.BySlot[slot], x)
	d.sendRegistrationRevoked(slot, id, reason)
}

func (d *Dealer) sendRegistrationRevoked(slot uint32, registration uint64, reason string) {
	if d.core.Sessions.BySlot[slot].WAMPRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation == 0 {
		return
	}

	at := len(d.core.Arena)
	d.core.Arena = codec.AppendUnregisteredRevoked(d.core.Arena, d.core.Sessions.Receivers[slot].Serializer,
		registration, reason)
	d.core.Send(slot, at, true)
}

func (d *Dealer) removeRegistration(s *session.Session, x *registration) registration {
	d.core.ResourceUsage.TableMemory.Add(x.slot, -x.tableBytes(s.Realm))
	d.registrations.failing.reset(x)
	return d.registrations.remove(s, x)
}

// unregister removes a registration from its session, and returns the change for the tables.
func (d *Dealer) unregister(s *session.Session, x *registration) route.Op {
	removed := d.removeRegistration(s, x)
	return route.Op{
		Kind:    route.OpUnregister,
		Realm:   s.Realm.Name,
		Match:   removed.match,
		URI:     removed.uri,
		Session: s.ID,
	}
}

// UnregisterAll removes all registrations of a session, newest first.
func (d *Dealer) UnregisterAll(slot uint32) {
	for s := &d.core.Sessions.BySlot[slot]; s.FirstRegistrationIndex != 0; {
		d.core.ProposeTableChange(d.unregister(s, &d.registrations.byIndex[s.FirstRegistrationIndex]), 0)
	}
}

// withdrawPendingRegistrations withdraws the pending REGISTERs of a session that is ending, oldest
// first.
func (d *Dealer) withdrawPendingRegistrations(slot uint32) {
	s := &d.core.Sessions.BySlot[slot]
	pending := d.core.Proposals.BySlot[slot]
	delete(d.core.Proposals.BySlot, slot)
	d.forgetChanges(slot)
	if pending.Registrations == 0 {
		return
	}

	var tokens []uint64
	for token, p := range d.core.Proposals.ByID {
		if p.Op.Kind == route.OpRegister && p.WaitingRequests[0].Slot == slot &&
			p.WaitingRequests[0].SessionID == s.ID {
			tokens = append(tokens, token)
		}
	}
	slices.Sort(tokens)

	for _, token := range tokens {
		op := d.core.Proposals.ByID[token].Op
		op.Kind = route.OpCancelRegister
		d.core.ProposeTableChange(op, 0)
	}
}

// registersAgainAfterRevocation reports whether a callee with this x_owner can be expected to
// register again if it loses a conflict. The Autobahn libraries announce registration_revocation
// but do not, so a realm like Crossbar expects it only of callees with x_owner.
func registersAgainAfterRevocation(s *session.Session, owner string) bool {
	isNotified := s.WAMPRoles.CalleeFeatures&wamp.FeatureRegistrationRevocation != 0
	return isNotified && (owner != "" || !s.Realm.LikeCrossbar)
}
