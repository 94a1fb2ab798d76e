package tables

import (
	"slices"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A REGISTER claims its procedure if there is no registration yet, or if the registration has an
// unresolved conflict. A claim is a tentative element, to which no node routes calls. A peer that
// has precedence sends a refusal, which arrives before its acknowledgement. When all reachable
// peers have acknowledged, the node confirms the element and sends REGISTERED.
//
// The diagram shows the phases of a claim:
//
//	beginChange ─ TxPropose +tentative ─▶ phaseApplyingClaim ─ Applied, TxBarrier ─▶ phaseAwaitingAcks
//	phaseAwaitingAcks ─ Barrier, TxPropose +confirmed ─▶ phaseConfirming ─ Applied ─▶ REGISTERED
//	phaseAwaitingAcks ─ RefusedBy, the session leaves, or a confirmed entry appears ─▶ TxPropose -tentative, ERROR

// claimTimeoutMillis is how long a claim waits for the peers' acknowledgements, in milliseconds. A
// reachable peer responds much sooner. The timeout matters right after a partition, when
// unreachable peers have not been detected yet. It ensures that the client still receives
// REGISTERED within a second.
const claimTimeoutMillis = 750

// maxPendingChanges limits the number of a node's claims and, separately, the number of its
// responses that wait for a barrier. Each takes about 300 bytes. Part of the limit for responses is
// reserved for realms that have few of them. Claims need no such reserve: a claim ends within
// claimTimeoutMillis, and a worker reads few new requests while it has many pending.
const maxPendingChanges = 1 << 19

// changePhase is the progress of a pendingChange.
type changePhase uint8

const (
	phaseReplicating   changePhase = iota // the change is not a claim, and is not in the local set yet
	phaseApplyingClaim                    // the claim's tentative element is not in the local set yet
	phaseAwaitingAcks                     // the claim waits for the peers' acknowledgements
	phaseConfirming                       // the claim's confirmed element is not in the local set yet
)

// remoteClaim is a tentative registration of another node.
type remoteClaim struct {
	node            route.NodeSlot
	nodeName        string
	element         string
	session         uint64
	hybridTimestamp uint64
	invoke          wamp.Invoke
}

// policiesConflict reports whether callees with these invocation policies cannot share a procedure.
func policiesConflict(a, b wamp.Invoke) bool { return a != b || a == wamp.Single }

// onClaimApplied starts the barrier of a claim, once its tentative element is in the local set.
func (t *Tables) onClaimApplied(f *pendingChange, out []Effect) []Effect {
	f.phase = phaseAwaitingAcks
	if f.refusalErrorURI != "" {
		return t.withdrawClaim(f, f.refusalErrorURI, out)
	}

	t.lastProposalID++
	f.barrierID = t.lastProposalID
	t.changesByProposalID[f.barrierID] = f
	return append(out, Effect{Kind: TxBarrier, Token: f.barrierID, Wait: claimTimeoutMillis})
}

// Barrier resumes the change that requested a barrier with TxBarrier, once that barrier has ended.
// The reachable parameter is the number of nodes that were reachable when the barrier began. The
// acked parameter is how many of those nodes have applied the changes proposed before the barrier.
func (t *Tables) Barrier(token uint64, acked, reachable int, out []Effect) []Effect {
	if a, ok := t.delayedResponses[token]; ok {
		delete(t.delayedResponses, token)
		t.delayedResponsePool.Release(reserve.Owner{Realm: a.op.Realm}, 1)
		if a.isTakeover {
			return t.finishTakeover(&a, out)
		}
		return t.respondDelayed(&a, out)
	}

	f := t.changesByProposalID[token]
	if f == nil || f.phase != phaseAwaitingAcks {
		return out
	}
	if f.peerObjected && !t.blockedOnlyBySameClient(f) {
		t.stats.ClaimsRefused++
		return t.withdrawClaim(f, wamp.ErrProcedureAlreadyExists, out)
	}

	delete(t.changesByProposalID, token)
	if acked < reachable {
		t.stats.ClaimsTimedOut++
	}

	f.phase = phaseConfirming
	f.element.Tentative = false
	return t.replicateChange(f, true, out)
}

// onConfirmApplied removes the tentative element and completes the REGISTER, once the confirmed
// element is in the local set.
func (t *Tables) onConfirmApplied(f *pendingChange, out []Effect) []Effect {
	t.stats.ClaimsConfirmed++
	out = t.removeTentativeElement(f, out)
	return t.completeRegister(f, out)
}

func (t *Tables) removeTentativeElement(f *pendingChange, out []Effect) []Effect {
	e := f.element
	e.Tentative = true
	t.scratchBuffer = wire.AppendRegistration(t.scratchBuffer[:0], &e)
	return append(out, Effect{Kind: TxPropose, Op: SetChange{Element: string(t.scratchBuffer)}})
}

// withdrawClaim ends a claim that has not been confirmed.
func (t *Tables) withdrawClaim(f *pendingChange, err string, out []Effect) []Effect {
	switch f.phase {
	case phaseApplyingClaim:
		// The tentative element is not in the set yet; onClaimApplied withdraws the claim once it
		// is.
		f.refusalErrorURI = err
		return out
	case phaseAwaitingAcks:
		// The claim is withdrawn below.
	default:
		return out
	}

	delete(t.changesByProposalID, f.barrierID)
	delete(t.changesInFlight, f.key)

	out = t.removeTentativeElement(f, out)
	out = t.withdrawTakeoverRights(f.key, f.op.Session, out)
	out = append(out, Effect{Kind: TxProposalResult, Worker: f.op.Worker, Token: f.proposalID, Err: err})
	return t.startQueuedChanges(f, out)
}

// RefusedBy handles a peer's refusal of a local claim. If the claim has already been confirmed, the
// registration stays, and the conflict is resolved later as described in registration_conflicts.go.
func (t *Tables) RefusedBy(element string, out []Effect) []Effect {
	e, k, err := t.parseRemoteElement(element)
	if err != nil || k.realmIndex < 0 || !e.Tentative {
		return out
	}

	f := t.localClaimFor(k)
	if f == nil || f.element.Session != e.Session || f.element.HybridClock != e.HybridClock || f.refusalErrorURI != "" {
		return out
	}
	return t.handleClaimObjection(f, out)
}

// handleClaimObjection handles a peer's refusal of a local claim, or a peer's conflicting
// registration. It normally withdraws the claim. For a claim with x_owner it only sets
// peerObjected, and the claim is decided after its barrier. The reason is that the conflict may be
// with the same client's earlier session, and the wire.OwnerTokenRight element that proves this may
// not have arrived yet.
func (t *Tables) handleClaimObjection(f *pendingChange, out []Effect) []Effect {
	if f.op.Owner != "" {
		f.peerObjected = true
		return out
	}
	t.stats.ClaimsRefused++
	return t.withdrawClaim(f, wamp.ErrProcedureAlreadyExists, out)
}

// blockedOnlyBySameClient reports whether only another session of the same client blocks a claim.
func (t *Tables) blockedOnlyBySameClient(f *pendingChange) bool {
	_, ok := t.inheritedCalleeOrder(f.key, &f.op, t.takeoverRights[calleeKey{f.key, 0, f.op.Session}])
	return ok && t.ownerHasOtherSession(f.key, &f.op)
}

// localClaimFor returns this node's unconfirmed claim for the procedure k, or nil.
func (t *Tables) localClaimFor(k tableKey) *pendingChange {
	if f := t.changesInFlight[k]; f != nil && (f.phase == phaseApplyingClaim || f.phase == phaseAwaitingAcks) {
		return f
	}
	return nil
}

// cancelRegister cancels the pending REGISTER of a session that has ended, which is either a claim
// or queued behind another change. It reports whether there was one.
func (t *Tables) cancelRegister(f *pendingChange, op *route.Op, out []Effect) ([]Effect, bool) {
	if f.op.Kind == route.OpRegister && f.op.Session == op.Session && t.localClaimFor(f.key) == f {
		t.stats.ClaimsWithdrawn++
		return t.withdrawClaim(f, wamp.ErrCanceled, out), true
	}

	at := slices.IndexFunc(f.waitingOps, func(w waitingOp) bool {
		return w.op.Kind == route.OpRegister && w.op.Session == op.Session
	})
	if at < 0 {
		return out, false
	}

	w := f.waitingOps[at]
	f.waitingOps = slices.Delete(f.waitingOps, at, at+1)
	out = append(out, Effect{Kind: TxProposalResult, Worker: w.op.Worker, Token: w.proposalID, Err: wamp.ErrCanceled})
	return out, true
}

// precedesClaim reports whether the local claim p is earlier than the peer's claim c. The name
// parameter is the local node's name. All nodes order claims in the same way.
func (p *pendingChange) precedesClaim(name string, c *remoteClaim) bool {
	mine := procedures.Callee{Order: p.element.HybridClock, NodeName: name, Session: p.element.Session}
	theirs := procedures.Callee{Order: c.hybridTimestamp, NodeName: c.nodeName, Session: c.session}
	return mine.Before(&theirs)
}

// hasPrecedence reports whether this node must refuse a peer's claim, because it has a conflicting
// callee that receives calls, or a conflicting claim that is earlier or being confirmed.
func (t *Tables) hasPrecedence(k tableKey, c *remoteClaim) bool {
	f := t.changesInFlight[k]
	isClaiming := f != nil && f.phase != phaseReplicating && f.refusalErrorURI == ""
	if isClaiming && policiesConflict(f.element.Invoke, c.invoke) {
		if f.phase == phaseConfirming || (!f.peerObjected && f.precedesClaim(t.nodeName, c)) {
			return true
		}
	}

	r := t.registration(k)
	if r == nil {
		return false
	}
	activeCallees := r.Called()
	for i := range activeCallees {
		if x := &activeCallees[i]; x.Node == 0 && policiesConflict(x.Invoke, c.invoke) {
			return true
		}
	}
	return false
}

// handleRemoteClaim records a peer's claim, and refuses it if this node has precedence.
func (t *Tables) handleRemoteClaim(k tableKey, c remoteClaim, out []Effect) []Effect {
	t.remoteClaims[k] = append(t.remoteClaims[k], c)
	return t.maybeRefuseClaim(k, &c, out)
}

func (t *Tables) maybeRefuseClaim(k tableKey, c *remoteClaim, out []Effect) []Effect {
	if !t.hasPrecedence(k, c) {
		return out
	}
	t.stats.RefusalsSent++
	return append(out, Effect{Kind: TxRefuseClaim, Node: c.node, Op: SetChange{Element: c.element}})
}

// handleRemoteConfirmation handles a peer's confirmed registration. If it conflicts with an
// unconfirmed local claim, it counts as an objection to that claim, even if the claim is earlier.
func (t *Tables) handleRemoteConfirmation(k tableKey, invoke wamp.Invoke, out []Effect) []Effect {
	f := t.localClaimFor(k)
	if f == nil || f.refusalErrorURI != "" || !policiesConflict(f.element.Invoke, invoke) {
		return out
	}
	return t.handleClaimObjection(f, out)
}

func (t *Tables) dropClaim(k tableKey, shouldDrop func(c *remoteClaim) bool) {
	if len(t.remoteClaims[k]) == 0 {
		return
	}

	remainingClaims := slices.DeleteFunc(t.remoteClaims[k], func(c remoteClaim) bool { return shouldDrop(&c) })
	if len(remainingClaims) == 0 {
		delete(t.remoteClaims, k)
	} else {
		t.remoteClaims[k] = remainingClaims
	}
}

// dropClaimsOfNode discards the claims of a peer to which this node no longer routes messages.
func (t *Tables) dropClaimsOfNode(node route.NodeSlot) {
	for k := range t.remoteClaims {
		t.dropClaim(k, func(c *remoteClaim) bool { return c.node == node })
	}
}

// The rest of this file implements options.x_barrier.

// delayedResponse is a response that waits until the other nodes have applied the change.
type delayedResponse struct {
	key        tableKey
	op         route.Op
	proposalID uint64
	isTakeover bool // the barrier was started by a takeover of a registration, not by x_barrier
}

// acknowledgeChange reports to the worker that its change is in effect: at once, or after a barrier
// if the client set x_barrier or its realm has a default.
func (t *Tables) acknowledgeChange(k tableKey, op *route.Op, token, id uint64, out []Effect) []Effect {
	wait := op.Barrier
	if op.DefaultBarrier != 0 && t.delayedResponsePool.Fits(reserve.Owner{Realm: op.Realm}, 1) {
		wait = op.DefaultBarrier
	}

	if wait == 0 {
		return append(out, Effect{Kind: TxProposalResult, Worker: op.Worker, Token: token, ID: id})
	}
	return t.startBarrier(delayedResponse{key: k, op: *op, proposalID: token}, int64(wait), out)
}

// startBarrier requests a barrier and stores the response a until the barrier has ended. The wait
// parameter is the barrier's timeout in milliseconds.
func (t *Tables) startBarrier(a delayedResponse, wait int64, out []Effect) []Effect {
	t.lastProposalID++
	t.delayedResponses[t.lastProposalID] = a
	t.delayedResponsePool.Charge(reserve.Owner{Realm: a.op.Realm}, 1)
	return append(out, Effect{Kind: TxBarrier, Token: t.lastProposalID, Wait: wait})
}

// respondDelayed sends the response that waited for a barrier. The change may have been undone
// during the wait. In that case a subscription is proposed again, and a registration fails with an
// error.
func (t *Tables) respondDelayed(a *delayedResponse, out []Effect) []Effect {
	a.op.Barrier = 0
	a.op.DefaultBarrier = 0
	if a.op.Kind == route.OpSubscribe {
		return t.proposeChange(a.key, waitingOp{op: a.op, proposalID: a.proposalID}, out)
	}

	x := Effect{Kind: TxProposalResult, Worker: a.op.Worker, Token: a.proposalID, Err: wamp.ErrProcedureAlreadyExists}
	r := t.registration(a.key)
	if c := r.Callee(0, a.op.Session); c != nil {
		x.ID = r.IDOf(c)
		x.Err = ""
	}
	return append(out, x)
}

// tooManyWaitingError returns the error response to a change that cannot wait for other nodes,
// because too many changes are waiting.
func tooManyWaitingError(op *route.Op, token uint64) Effect {
	return Effect{
		Kind:   TxProposalResult,
		Worker: op.Worker,
		Token:  token,
		Err:    wamp.ErrUnavailable,
		Limit:  route.LimitBarriers,
	}
}
