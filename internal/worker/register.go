package worker

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// registration is one that a session of this worker holds.
type registration struct {
	id             uint64
	uri            string
	slot           uint32
	prev, next     uint32 // in the session's list; 0: none
	concurrency    uint32 // 0: unlimited
	match          wamp.Match
	discloseCaller bool
	forwardTimeout bool // the callee is given the callers' timeouts
}

type registrationKey struct {
	id   uint64
	slot uint32
}

// registrations are those of all sessions of a worker, in one dense table; a session's are a list through it.
type registrations struct {
	all  []registration // place 0 is unused
	free []uint32
	byID map[registrationKey]uint32
	last [lastFound]uint32 // by slot: what was found last
}

// lastFound is for how many sessions a worker remembers the registration that was called last.
const lastFound = 16

// get finds what the session in that slot holds under the id.
func (r *registrations) get(slot uint32, id uint64) *registration {
	last := &r.last[slot%lastFound]
	if *last != 0 {
		if x := &r.all[*last]; x.id == id && x.slot == slot {
			return x
		}
	}
	if at := r.byID[registrationKey{id, slot}]; at != 0 {
		*last = at
		return &r.all[at]
	}
	return nil
}

// add puts x into its session's list.
func (r *registrations) add(s *session, x registration) {
	var at uint32
	if n := len(r.free); n > 0 {
		at, r.free = r.free[n-1], r.free[:n-1]
	} else {
		if r.all == nil {
			r.all = make([]registration, 1)
			r.byID = map[registrationKey]uint32{}
		}
		at = uint32(len(r.all))
		r.all = append(r.all, registration{})
	}
	x.next = s.registrations
	if x.next != 0 {
		r.all[x.next].prev = at
	}
	r.all[at] = x
	s.registrations = at
	s.registered++
	r.byID[registrationKey{x.id, x.slot}] = at
}

// remove takes x out and returns a copy.
func (r *registrations) remove(s *session, x *registration) registration {
	gone := *x
	k := registrationKey{gone.id, gone.slot}
	at := r.byID[k]
	delete(r.byID, k)
	if last := &r.last[gone.slot%lastFound]; *last == at {
		*last = 0
	}
	if gone.prev != 0 {
		r.all[gone.prev].next = gone.next
	} else {
		s.registrations = gone.next
	}
	if gone.next != 0 {
		r.all[gone.next].prev = gone.prev
	}
	s.registered--
	r.all[at] = registration{}
	r.free = append(r.free, at)
	return gone
}

// decides is why a person may not register a procedure.
const decides = "this procedure is an authenticator or authorizer; only a configured user whose role explicitly allows it can register it"

// parseInvoke reads Options.invoke; absent means single.
func parseInvoke(o *codec.Options) (wamp.Invoke, bool) {
	if o.Has&codec.OptInvoke == 0 {
		return wamp.Single, true
	}
	return wamp.ParseInvoke(o.Invoke)
}

// ownerTokenBytes is the size of options.x_owner, which is written in hex.
const ownerTokenBytes = 16

// parseOwner returns the hash of Options.x_owner, or "" if the option is absent. The token is a secret, so it
// must not be stored, logged or quoted in an error. It is random, so a plain hash cannot be reversed.
func parseOwner(o *codec.Options) (hash string, ok bool) {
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
	sum := sha256.Sum256(token[:])
	return string(sum[:wire.OwnerBytes]), true
}

// onRegister asks the tables. REGISTERED precedes the first INVOCATION, since the session can be called only
// from then on (CAL-07).
func (w *Worker) onRegister(slot uint32, m *codec.Message) {
	s := &w.slots.sessions[slot]
	refuse := func(uri, why string) { w.deny(slot, m, uri, why) }
	o := &m.Options
	match, ok := parseMatch(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.isNot("options.match is ", o.Match, matchChoice))
		return
	}
	invoke, ok := parseInvoke(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.isNot("options.invoke is ", o.Invoke, invokeChoice))
		return
	}
	if !validURI(m.URI, match, s.realm.StrictURI) {
		refuse(wamp.ErrInvalidURI, whyInvalid(m.URI, match, s.realm.StrictURI))
		return
	}
	if wamp.Reserved(m.URI) {
		refuse(wamp.ErrInvalidURI, reserved)
		return
	}
	if _, may := w.authorized(slot, auth.Register, match, m); !may {
		return
	}
	if !w.mayDecide(slot, match, wamp.Text(m.URI)) {
		w.countDenial(slot, auth.Register, match, wamp.Text(m.URI), deniedByRouter, decides)
		refuse(wamp.ErrNotAuthorized, decides)
		return
	}
	disclose := o.Has&codec.OptDiscloseCaller != 0 && o.DiscloseCaller
	if disclose && s.realm.Disclosure == route.DiscloseNever {
		refuse(wamp.ErrDiscloseMeDisallowed, noDisclosure)
		return
	}
	barrier, ok := parseBarrier(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, w.tooLate(o.Barrier))
		return
	}
	owner, ok := parseOwner(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, "options.x_owner must be a string of 32 hexadecimal digits; generate 128 random bits once per client")
		return
	}
	shard, ok := parseShard(o)
	if !ok {
		refuse(wamp.ErrInvalidArgument, "options.x_shard is empty; use a name that stays the same when this callee restarts, or omit the option")
		return
	}
	if int(s.registered)+w.proposals.of[slot].registrations >= s.role.Registrations {
		w.stats.Limited[route.LimitRegistrations]++
		refuse(wamp.ErrUnavailable, w.sayCount("this session has ", s.role.Registrations, " registrations, which is the limit (limits.registrations)"))
		return
	}
	if !w.mayWait(slot, barrier) {
		refuse(wamp.ErrUnavailable, unansweredText)
		return
	}
	if !w.mayAddEntry(slot, route.RegistrationCost(s.realm.Name, match, wamp.Text(m.URI))) {
		refuse(wamp.ErrUnavailable, tablesFullText)
		return
	}
	op := route.Op{
		Kind: route.OpRegister, Realm: s.realm.Name, Match: match, URI: strings.Clone(wamp.Text(m.URI)),
		Session: s.id, Invoke: invoke, DiscloseCaller: disclose, Barrier: barrier, Owner: owner, Shard: shard,
		// TMO-05: the dealer times calls of callees that have not announced call timeouts.
		ForwardTimeout: o.Has&codec.OptForwardTimeout != 0 && o.ForwardTimeout && s.roles.CalleeFeatures&wamp.FeatureCallTimeout != 0,
	}
	op.ForceReregister = o.Has&codec.OptForceReregister != 0 && o.ForceReregister
	if o.Has&codec.OptConcurrency != 0 {
		op.Concurrency = uint32(min(o.Concurrency, 1<<32-1))
	}
	p := w.openProposal(s.realm, proposalKey{}, op)
	p.waiting = append(p.waiting, waiter{slot: slot, session: s.id, request: m.Request, role: s.role.Role, claims: w.claimsOf(slot)})
	if op.Owner != "" || op.ForceReregister || op.Shard != 0 {
		w.callData.queued.expect(p)
	}
	w.await(slot, route.OpRegister, barrier)
	w.propose(op, p.token)
}

// mayDecide says whether a session may answer for the procedure, if that decides about others. It has to be a
// user of the configuration, and its role's rules have to allow it. An earlier answer of an authorizer does
// not count.
func (w *Worker) mayDecide(slot uint32, match wamp.Match, uri string) bool {
	s := &w.slots.sessions[slot]
	if s.vouched == route.AuthStatic && !s.role.Restricted() ||
		!w.config.Realms.Policy().Guards(s.realm.Name, match, uri) {
		return true
	}
	v := w.verdictOf(slot, auth.Register, match, uri)
	return v.Allowed || v.Silent && s.role.Authorizer != nil
}

// whyNotRegistered says what a refusal of the tables means.
func whyNotRegistered(op *route.Op, err string) string {
	switch {
	case err == wamp.ErrUnavailable:
		return "too many registrations on this node are waiting for other nodes (pending barriers and claims); retry in a second, and send fewer at a time"
	case err != wamp.ErrProcedureAlreadyExists:
		return ""
	case op.ForceReregister:
		return "already registered by a session that cannot be replaced; force_reregister requires the same user, or the same role with the option set on both registrations"
	case op.Invoke != wamp.Single:
		return "already registered by another session with a different options.invoke"
	case op.Owner != "":
		return "already registered by another session without this options.x_owner; use options.invoke to share the procedure, " +
			"or options.force_reregister to take it over from a session of the same user"
	}
	return "already registered by another session; use options.invoke to share the procedure, or options.force_reregister to take it over from an old session of the same callee"
}

func (w *Worker) onRegisterApplied(p *proposal, in *Input) {
	q := &p.waiting[0]
	if !w.stillThere(q) {
		if in.Err == "" {
			p.op.Kind = route.OpUnregister
			w.propose(p.op, 0)
		}
		return
	}
	s := &w.slots.sessions[q.slot]
	w.awaited(q.slot, route.OpRegister, p.op.Barrier)
	if in.Err != "" {
		why := whyNotRegistered(&p.op, in.Err)
		if w.registrations.get(q.slot, in.ID) != nil {
			why = "already registered by this session; to change its options, unregister it first"
		}
		w.denyNamed(q.slot, wamp.Register, q.request, wamp.Octets(p.op.URI), in.Err, why)
		return
	}
	if why := w.whyRevokedInFlight(q, &p.op); why != "" {
		w.countDenial(q.slot, auth.Register, p.op.Match, p.op.URI, deniedByRouter, why)
		w.denyNamed(q.slot, wamp.Register, q.request, wamp.Octets(p.op.URI), wamp.ErrNotAuthorized, why)
		p.op.Kind = route.OpUnregister
		w.propose(p.op, 0)
		return
	}
	// else it registered twice in a shared registration: one entry
	if w.registrations.get(q.slot, in.ID) == nil {
		w.registrations.add(s, registration{
			id: in.ID, uri: p.op.URI, slot: q.slot, match: p.op.Match,
			concurrency: p.op.Concurrency, discloseCaller: p.op.DiscloseCaller, forwardTimeout: p.op.ForwardTimeout,
		})
		w.usage.tables.add(q.slot, p.bytes)
		w.protectCredentials(q.slot, in.ID)
	}
	at := len(w.arena)
	w.arena = codec.AppendRegistered(w.arena, w.slots.receivers[q.slot].serializer, q.request, in.ID)
	w.send(q.slot, at, true)
}

// onUnregister takes a registration that the session itself holds (REG-04, P16, P19). Running invocations may
// finish.
func (w *Worker) onUnregister(slot uint32, m *codec.Message) {
	x := w.registrations.get(slot, m.ID)
	if x == nil {
		w.fail(slot, wamp.Unregister, m.Request, wamp.ErrNoSuchRegistration, w.sayNumber("this session has no registration ", int64(m.ID), ""))
		return
	}
	at := len(w.arena)
	w.arena = codec.AppendUnregistered(w.arena, w.slots.receivers[slot].serializer, m.Request)
	w.send(slot, at, true)
	w.unregister(slot, x)
}

// onRevoked ends a registration that the tables have ended. The callee is told if it has announced that it
// understands (RRV-01, RRV-02). Running invocations may finish.
func (w *Worker) onRevoked(in *Input) {
	slot, ok := w.sessionByID(in.Session)
	if !ok {
		return
	}
	x := w.registrations.get(slot, in.ID)
	if x == nil {
		return // the session has given it back itself
	}
	w.removeRegistration(&w.slots.sessions[slot], x)
	w.tellRevoked(slot, in.ID, in.Err)
}

func (w *Worker) tellRevoked(slot uint32, registration uint64, reason string) {
	if w.slots.sessions[slot].roles.CalleeFeatures&wamp.FeatureRegistrationRevocation == 0 {
		return
	}
	at := len(w.arena)
	w.arena = codec.AppendUnregisteredRevoked(w.arena, w.slots.receivers[slot].serializer, registration, reason)
	w.send(slot, at, true)
}

func (w *Worker) removeRegistration(s *session, x *registration) registration {
	w.usage.tables.add(x.slot, -x.cost(s.realm))
	return w.registrations.remove(s, x)
}

func (w *Worker) unregister(slot uint32, x *registration) {
	s := &w.slots.sessions[slot]
	gone := w.removeRegistration(s, x)
	w.propose(route.Op{Kind: route.OpUnregister, Realm: s.realm.Name, Match: gone.match, URI: gone.uri, Session: s.id}, 0)
}

// unregisterAll takes everything that the session registered, the newest first.
func (w *Worker) unregisterAll(slot uint32) {
	for w.slots.sessions[slot].registrations != 0 {
		w.unregister(slot, &w.registrations.all[w.slots.sessions[slot].registrations])
	}
}
