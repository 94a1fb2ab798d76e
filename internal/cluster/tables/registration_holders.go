package tables

import (
	"maps"
	"slices"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// takeoverRight records a callee's right to take over a registration (registration_takeover.go). It
// is replicated as a separate element next to the registration's element. A callee has one right
// for each of these two options that it used:
//
//   - x_owner (wire.OwnerTokenRight): entries with the same token hash yield to it, whatever their
//     policy.
//   - force_reregister (wire.ForceReregisterRight): entries that exclude it yield if they belong to
//     the same user, or to the same role and were registered with force_reregister too.
//
// A right is replicated before its registration, so other nodes never see the callee without its
// right. A node ignores the kinds of rights that it does not know.
type takeoverRight struct {
	registerClock    uint64 // the hybrid clock of the REGISTER
	ownerTokenHash   string // the hash of the x_owner token; "" for force_reregister
	authID, authRole string // the callee's identity, for force_reregister; authID is "" for an anonymous session
}

// calleeKey identifies one callee of a registration.
type calleeKey struct {
	key     tableKey
	node    route.NodeSlot
	session uint64
}

func keyOfCallee(k tableKey, c *procedures.Callee) calleeKey {
	return calleeKey{k, route.NodeSlot(c.Node), c.Session}
}

// ownerTokenKey identifies the callees that have registered a procedure with the same x_owner
// token.
type ownerTokenKey struct {
	key            tableKey
	ownerTokenHash string
}

// takeoverRightsFor returns the takeover rights that a REGISTER's x_owner and force_reregister
// options give.
func (t *Tables) takeoverRightsFor(op *route.Op, clock uint64) (all []takeoverRight) {
	if op.Owner != "" {
		all = append(all, takeoverRight{registerClock: clock, ownerTokenHash: op.Owner})
	}
	if op.ForceReregister && t.metaEvents != nil {
		if principal, _, known := t.metaEvents.directory.Who(op.Realm, op.Session); known {
			all = append(all,
				takeoverRight{registerClock: clock, authID: provenAuthID(&principal), authRole: principal.AuthRole})
		}
	}
	return all
}

// provenAuthID returns the authid that a client has proven; anonymous sessions have none.
func provenAuthID(p *auth.Principal) string {
	if p.AuthMethod == auth.MethodAnonymous {
		return ""
	}
	return p.AuthID
}

func (t *Tables) takeoverRightsOf(k tableKey, c *procedures.Callee) []takeoverRight {
	return t.takeoverRights[keyOfCallee(k, c)]
}

// ownerTokenHashOf returns the hash of the x_owner token that c was registered with, or "".
func (t *Tables) ownerTokenHashOf(k tableKey, c *procedures.Callee) string {
	for _, h := range t.takeoverRightsOf(k, c) {
		if h.ownerTokenHash != "" {
			return h.ownerTokenHash
		}
	}
	return ""
}

// canBeReplaced reports whether callee c may be replaced by a new callee with the given takeover
// rights and invocation policy.
func (t *Tables) canBeReplaced(k tableKey, c *procedures.Callee, newRights []takeoverRight, invoke wamp.Invoke) bool {
	return slices.ContainsFunc(newRights, func(h takeoverRight) bool {
		if h.ownerTokenHash != "" {
			return h.ownerTokenHash == t.ownerTokenHashOf(k, c)
		}
		return policiesConflict(c.Invoke, invoke) && t.canBeReplacedByForce(k, c, &h)
	})
}

func (t *Tables) canBeReplacedByForce(k tableKey, c *procedures.Callee, newRight *takeoverRight) bool {
	for _, h := range t.takeoverRightsOf(k, c) {
		if h.ownerTokenHash == "" {
			return h.authRole == newRight.authRole || (newRight.authID != "" && h.authID == newRight.authID)
		}
	}

	if newRight.authID == "" || t.metaEvents == nil {
		return false
	}
	principal, node, known := t.metaEvents.directory.Who(t.realms.At(k.realmIndex).Name, c.Session)
	return known && node == route.NodeSlot(c.Node) && provenAuthID(&principal) == newRight.authID
}

// registeredBefore reports whether callee a registered before callee b. The result is the same on
// all nodes. Comparing Callee.Order is not enough, because a callee that takes over inherits the
// Order of the callee that it replaces.
func (t *Tables) registeredBefore(k tableKey, a, b *procedures.Callee) bool {
	withRegisterTime := func(c procedures.Callee) *procedures.Callee {
		for _, h := range t.takeoverRightsOf(k, &c) {
			c.Order = h.registerClock
		}
		return &c
	}
	return withRegisterTime(*a).Before(withRegisterTime(*b))
}

// latestCalleeOfOwner returns the callee that was registered last with this x_owner token, or nil
// if there is none.
func (t *Tables) latestCalleeOfOwner(k tableKey, owner string) (latest *procedures.Callee) {
	for _, key := range t.calleesByOwner[ownerTokenKey{k, owner}] {
		c := t.registration(k).Callee(uint8(key.node), key.session)
		if c != nil && (latest == nil || t.registeredBefore(k, latest, c)) {
			latest = c
		}
	}
	return latest
}

// ownerHasOtherSession reports whether another session has registered or claimed the procedure with
// the same x_owner token as op.
func (t *Tables) ownerHasOtherSession(k tableKey, op *route.Op) bool {
	return slices.ContainsFunc(t.calleesByOwner[ownerTokenKey{k, op.Owner}], func(key calleeKey) bool {
		return key != calleeKey{k, 0, op.Session}
	})
}

// markSupersededCallees marks all callees with this x_owner token as superseded, except the latest.
// Every node does so as soon as it sees two such callees. Calls therefore do not go to an abandoned
// session while its node is unreachable, or right after a partition heals.
func (t *Tables) markSupersededCallees(k tableKey, owner string) {
	if owner == "" {
		return
	}
	latest := t.latestCalleeOfOwner(k, owner)
	for _, key := range t.calleesByOwner[ownerTokenKey{k, owner}] {
		t.setCalleeSuperseded(key, latest != nil && key != keyOfCallee(k, latest))
	}
}

func (t *Tables) setCalleeSuperseded(key calleeKey, superseded bool) {
	r := t.registration(key.key)
	c := r.Callee(uint8(key.node), key.session)
	if c == nil || c.Superseded == superseded {
		return
	}

	updatedCallee := *c
	updatedCallee.Superseded = superseded
	s := &t.draftSnapshots[key.key.realmIndex]
	s.Dealer = s.Dealer.WithCallee(r.Key, r.KeyID, c.Invoke, updatedCallee)
	t.registrationChanged(key.key, r.KeyID)

	if superseded && key.node == 0 {
		t.reopenConflictResolution(key.key)
	}
}

// publishTakeoverRights records and replicates the takeover rights of a local REGISTER, in place of
// any that the session had.
func (t *Tables) publishTakeoverRights(k tableKey, session uint64, rights []takeoverRight, out []Effect) []Effect {
	out = t.withdrawTakeoverRights(k, session, out)
	for _, h := range rights {
		t.addTakeoverRight(calleeKey{k, 0, session}, h)
		out = append(out, t.proposeTakeoverRight(true, k, session, &h))
	}
	return out
}

// withdrawTakeoverRights removes the takeover rights and the x_shard value of a local session's
// registration.
func (t *Tables) withdrawTakeoverRights(k tableKey, session uint64, out []Effect) []Effect {
	key := calleeKey{k, 0, session}
	for _, h := range slices.Clone(t.takeoverRights[key]) {
		t.removeTakeoverRight(key, h)
		out = append(out, t.proposeTakeoverRight(false, k, session, &h))
	}
	return t.replicateShardHash(k, session, 0, out)
}

func (t *Tables) proposeTakeoverRight(add bool, k tableKey, session uint64, h *takeoverRight) Effect {
	kind := wire.ForceReregisterRight
	if h.ownerTokenHash != "" {
		kind = wire.OwnerTokenRight
	}
	return proposeElement(add, kind, wire.Element{
		Realm:          t.realms.At(k.realmIndex).Name,
		Match:          k.match,
		URI:            k.uri,
		Session:        session,
		HybridClock:    h.registerClock,
		OwnerTokenHash: h.ownerTokenHash,
		Principal:      auth.Principal{AuthID: h.authID, AuthRole: h.authRole},
	})
}

func isTakeoverRight(kind wire.ElementKind) bool {
	return kind == wire.ForceReregisterRight || kind == wire.OwnerTokenRight
}

// calleeKeyFromElement returns the key of the callee that an element of another node belongs to.
func calleeKeyFromElement(k tableKey, node route.NodeSlot, e *wire.Element) calleeKey {
	k.kind = wire.Registration
	return calleeKey{k, node, e.Session}
}

// takeoverRightFromElement returns the takeover right that an element of another node describes,
// and the key of its callee.
func takeoverRightFromElement(k tableKey, node route.NodeSlot, e *wire.Element) (calleeKey, takeoverRight) {
	return calleeKeyFromElement(k, node, e), takeoverRight{e.HybridClock, e.OwnerTokenHash, e.AuthID, e.AuthRole}
}

func (t *Tables) addTakeoverRight(key calleeKey, h takeoverRight) {
	t.takeoverRights[key] = append(t.takeoverRights[key], h)
	if h.ownerTokenHash != "" {
		k := ownerTokenKey{key.key, h.ownerTokenHash}
		t.calleesByOwner[k] = append(t.calleesByOwner[k], key)
		t.markSupersededCallees(key.key, h.ownerTokenHash)
	}
}

func (t *Tables) removeTakeoverRight(key calleeKey, h takeoverRight) {
	if removeFromMultimap(t.takeoverRights, key, h) && h.ownerTokenHash != "" {
		removeFromMultimap(t.calleesByOwner, ownerTokenKey{key.key, h.ownerTokenHash}, key)
		t.setCalleeSuperseded(key, false)
		t.markSupersededCallees(key.key, h.ownerTokenHash)
	}
}

// dropTakeoverRights discards the takeover rights and shards of a node whose callees have all been
// removed.
func (t *Tables) dropTakeoverRights(node route.NodeSlot) {
	maps.DeleteFunc(t.shardHashByCallee, func(key calleeKey, _ uint64) bool { return key.node == node })
	for key, all := range t.takeoverRights {
		if key.node == node {
			for _, h := range all {
				removeFromMultimap(t.calleesByOwner, ownerTokenKey{key.key, h.ownerTokenHash}, key)
			}
			delete(t.takeoverRights, key)
		}
	}
}

// removeFromMultimap removes one occurrence of v from the list at k, and reports whether there was
// one.
func removeFromMultimap[K, V comparable](m map[K][]V, k K, v V) bool {
	at := slices.Index(m[k], v)
	switch {
	case at < 0:
		return false
	case len(m[k]) == 1:
		delete(m, k)
	default:
		m[k] = slices.Delete(m[k], at, at+1)
	}
	return true
}
