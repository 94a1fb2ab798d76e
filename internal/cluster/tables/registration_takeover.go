package tables

import (
	"math"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A callee often reconnects while its previous session is still registered: it lost its network, or
// it is moving off a draining node. With options.x_owner or options.force_reregister the new
// registration takes over from its predecessors. The two options differ only in which callees are
// predecessors (registration_holders.go).
//
// A takeover has three steps, ordered so that no call fails:
//
//  1. The new entry is added with its predecessor's order, or just below it if the two exclude each
//     other. It inherits the predecessor's place on every node, including nodes that do not know
//     the options, so it needs no claim.
//  2. A barrier waits until every reachable node routes to the new entry. Meanwhile the old session
//     still accepts calls, and the new session's worker queues those that arrive ahead of
//     REGISTERED.
//  3. The predecessors are revoked and REGISTERED is sent. If a call still reaches the old session,
//     its worker refuses it, and the caller's node, which knows the new entry by now, routes it
//     again.
//
// Only a callee's own node can revoke its registration. If the request to revoke does not reach
// that node, the node revokes the registration as the loser of a conflict
// (registration_conflicts.go). If the two callees first become visible to each other after a
// partition, the node of the later callee runs the same steps then.

// KeepReplacedCallees postpones, until a time, the revocation of the local callees that sessions of
// other nodes take over from. After a partition, the barrier of step 2 may have missed nodes that
// reach this one, but not yet the new session's.
func (t *Tables) KeepReplacedCallees(until int64) { t.replacedCalleesKeptUntil = until }

// KeepsReplacedCallees reports whether that applies now.
func (t *Tables) KeepsReplacedCallees(now int64) bool { return now < t.replacedCalleesKeptUntil }

// inheritedCalleeOrder returns the Callee.Order that a new callee inherits from the callees that it
// replaces, or 0 if it replaces none. ok is false if other callees block the registration. The
// rights parameter lists the takeover rights that the new callee would have.
func (t *Tables) inheritedCalleeOrder(k tableKey, op *route.Op, rights []takeoverRight) (order uint64, ok bool) {
	r := t.registration(k)
	if r == nil {
		return 0, true
	}

	conflict := policiesConflict(r.Invoke, op.Invoke)
	if len(rights) == 0 {
		return 0, !conflict
	}

	order = math.MaxUint64
	blocked := false
	inherits := false
	if old := t.latestCalleeOfOwner(k, op.Owner); old != nil && r.Callee(0, op.Session) == nil {
		order = replacementCalleeOrder(old, op.Invoke)
		// The new callee inherits the Order even if the old callee currently receives no calls.
		inherits = old.Invoke == op.Invoke
	}

	for i := 0; conflict && !blocked && i < len(r.Called()); i++ {
		c := &r.Callees[i]
		if c.Node == 0 && c.Session == op.Session {
			blocked = !op.ForceReregister
		} else {
			blocked = !t.canBeReplaced(k, c, rights, op.Invoke)
		}
		if !blocked {
			order = min(order, replacementCalleeOrder(c, op.Invoke))
		}
	}

	if order == math.MaxUint64 {
		order = 0
	}
	return order, !blocked || inherits
}

// replacementCalleeOrder returns the Callee.Order for a callee with the given invocation policy
// that replaces c.
func replacementCalleeOrder(c *procedures.Callee, invoke wamp.Invoke) uint64 {
	if policiesConflict(c.Invoke, invoke) {
		return max(c.Order, 2) - 1
	}
	return max(c.Order, 1)
}

// takesOverFrom reports whether newCallee replaces callee c: c was registered earlier, and one of
// newCallee's takeover rights applies to c.
func (t *Tables) takesOverFrom(k tableKey, newCallee, c *procedures.Callee) bool {
	rights := t.takeoverRightsOf(k, newCallee)
	return len(rights) > 0 && t.canBeReplaced(k, c, rights, newCallee.Invoke) && t.registeredBefore(k, c, newCallee)
}

// calleesReplacedBy returns the callees that newCallee takes over from.
func (t *Tables) calleesReplacedBy(k tableKey, newCallee *procedures.Callee) (all []procedures.Callee) {
	r := t.registration(k)
	for i := range r.Callees {
		if t.takesOverFrom(k, newCallee, &r.Callees[i]) {
			all = append(all, r.Callees[i])
		}
	}
	return all
}

// revokeIfBeingReplaced revokes a local session's registration right away if another callee is
// taking it over. It is called when that session sends a new REGISTER with x_owner or
// force_reregister.
func (t *Tables) revokeIfBeingReplaced(k tableKey, session uint64, out []Effect) []Effect {
	r := t.registration(k)
	own := r.Callee(0, session)
	if own == nil {
		return out
	}

	for i := range r.Callees {
		if t.takesOverFrom(k, &r.Callees[i], own) {
			return t.revokeCalleeWithReason(k, own, wamp.ErrUnregistered, out)
		}
	}
	return out
}

// startTakeover gives a local callee the Callee.Order of the callees that it replaces, if
// necessary. It then starts a barrier, which waits until all reachable nodes route calls to the new
// callee. a.token is 0 if no client waits for the response.
func (t *Tables) startTakeover(a delayedResponse, out []Effect) []Effect {
	x := *t.registration(a.key).Callee(0, a.op.Session)
	old := t.calleeElement(a.key, &x)
	for _, c := range t.calleesReplacedBy(a.key, &x) {
		x.Order = min(x.Order, replacementCalleeOrder(&c, x.Invoke))
	}

	if x.Order != old.HybridClock {
		t.addCallee(a.key, x.Invoke, x)
		e := t.calleeElement(a.key, &x)
		out = append(out, proposeElement(false, wire.Registration, old), proposeElement(true, wire.Registration, e))
	}

	a.isTakeover = true
	return t.startBarrier(a, claimTimeoutMillis, out)
}

// finishTakeover revokes the replaced callees after the barrier, and responds to the REGISTER. The
// replaced callees stay if the new callee has been removed in the meantime.
func (t *Tables) finishTakeover(a *delayedResponse, out []Effect) []Effect {
	r := t.registration(a.key)
	x := r.Callee(0, a.op.Session)
	if x != nil {
		for _, c := range t.calleesReplacedBy(a.key, x) {
			t.stats.Taken++
			if c.Node == 0 {
				out = t.revokeCalleeWithReason(a.key, &c, wamp.ErrUnregistered, out)
				continue
			}

			e := t.calleeElement(a.key, &c)
			out = append(out, Effect{
				Kind: TxNotifyTakeover,
				Node: route.NodeSlot(c.Node),
				Op:   SetChange{Element: string(wire.AppendRegistration(nil, &e))},
			})
		}
	}

	switch {
	case a.proposalID == 0:
		return out
	case x == nil:
		return append(out, Effect{
			Kind:   TxProposalResult,
			Worker: a.op.Worker,
			Token:  a.proposalID,
			Err:    wamp.ErrProcedureAlreadyExists,
		})
	}
	return t.acknowledgeChange(a.key, &a.op, a.proposalID, r.IDOf(x), out)
}

// maybeTakeOverByOwner is called when a callee of another node becomes visible. It starts a
// takeover if the latest callee with the same x_owner token is a session of this node.
func (t *Tables) maybeTakeOverByOwner(k tableKey, node route.NodeSlot, session uint64, out []Effect) []Effect {
	if c := t.registration(k).Callee(uint8(node), session); c != nil && c.Superseded {
		if x := t.latestCalleeOfOwner(k, t.ownerTokenHashOf(k, c)); x != nil && x.Node == 0 {
			return t.startTakeover(delayedResponse{key: k, op: route.Op{Session: x.Session}}, out)
		}
	}
	return out
}

// maybeTakeOverInConflict starts a takeover if a local callee is losing a registration conflict to
// a callee that it has the right to replace. That right can depend on session details that arrive
// later, so the check is repeated while the conflict lasts.
func (t *Tables) maybeTakeOverInConflict(k tableKey, out []Effect) (_ []Effect, started bool) {
	winner := &t.registration(k).Callees[0]
	for _, x := range t.losingCallees(k) {
		if !x.Superseded && t.takesOverFrom(k, &x, winner) {
			return t.startTakeover(delayedResponse{key: k, op: route.Op{Session: x.Session}}, out), true
		}
	}
	return out, false
}

// proposeElement returns the effect that adds or removes an element without waiting for the result.
func proposeElement(add bool, kind wire.ElementKind, e wire.Element) Effect {
	e.Kind = kind
	return Effect{Kind: TxPropose, Op: SetChange{Add: add, Element: string(wire.AppendElement(nil, &e))}}
}
