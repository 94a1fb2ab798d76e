package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// When a session takes over the registration of another session, callers route their calls to the
// new callee before that callee gets REGISTERED (see package tables). An INVOCATION must not
// precede REGISTERED. Refusing these early calls would make them fail, because the old callee has
// already been removed. So the worker queues them until the cluster loop has applied the REGISTER.

// earlyCallOverheadBytes is the approximate memory of a queued call beyond its frame.
const earlyCallOverheadBytes = 128

// callsAwaitingRegistered are the calls that wait for their callee's REGISTERED. Calls that do not
// fit in callDataPools.earlyCallPool are refused as if the callee were busy.
type callsAwaitingRegistered struct {
	// the pending REGISTERs that may take over another session's registration
	pendingTakeovers map[pendingRegistration]*session.Proposal
	queuedCalls      map[callKey]*callAwaitingRegistered             // the queued calls that have not been canceled
	byProposal       map[*session.Proposal][]*callAwaitingRegistered // all queued calls, oldest first
}

type pendingRegistration struct {
	session uint64
	key     procedures.Key
}

// callKey identifies a call by the caller's node, the caller's worker and the call id, as a Cancel
// frame does.
type callKey struct {
	node, worker uint8
	callID       uint64
}

// callAwaitingRegistered is a call that is queued until its callee has received REGISTERED.
type callAwaitingRegistered struct {
	origin    inflight.Origin
	frame     []byte
	chargedTo reserve.Owner
}

func (c *callAwaitingRegistered) key() callKey {
	return callKey{c.origin.Node, c.origin.Worker, c.origin.Call}
}

func pendingRegistrationOf(op *route.Op) pendingRegistration {
	return pendingRegistration{op.Session, procedures.Key{Match: op.Match, Procedure: op.URI}}
}

// addPendingTakeover records a pending REGISTER that may take over another session's registration.
// Calls to its procedure are queued until the cluster loop has responded.
func (r *callsAwaitingRegistered) addPendingTakeover(p *session.Proposal) {
	if r.pendingTakeovers == nil {
		r.pendingTakeovers = map[pendingRegistration]*session.Proposal{}
		r.byProposal = map[*session.Proposal][]*callAwaitingRegistered{}
		r.queuedCalls = map[callKey]*callAwaitingRegistered{}
	}
	r.pendingTakeovers[pendingRegistrationOf(&p.Op)] = p
}

// queueEarlyCall queues a call that Dealer.invokeLocalCallee has refused, if the callee is about to
// get REGISTERED for the procedure. Otherwise it returns the refusal code to send to the caller's
// worker.
func (d *Dealer) queueEarlyCall(f *wire.Frame, node route.NodeSlot, reason uint8) (_ uint8, queued bool) {
	e := &d.callData.earlyCalls
	slot, open := d.core.SessionByID(f.Session)
	if reason != wire.RefusedCalleeGone || !open || len(e.pendingTakeovers) == 0 {
		return reason, false
	}

	r := d.core.Sessions.BySlot[slot].Realm.Cell.Load().Dealer.Match(f.URI)
	if r == nil {
		return reason, false
	}
	p := e.pendingTakeovers[pendingRegistration{f.Session, r.Key}]
	if p == nil {
		return reason, false
	}

	c := &callAwaitingRegistered{
		origin:    inflight.Origin{Node: uint8(node), Worker: f.Worker, Call: f.Call, Caller: f.From.Session},
		frame:     wire.AppendFrame(nil, f),
		chargedTo: d.callerPoolOwner(slot, f),
	}
	if !d.chargeCallData(&d.callData.earlyCallPool, c.chargedTo, len(c.frame)+earlyCallOverheadBytes) {
		return wire.RefusedBusy, false
	}

	e.byProposal[p] = append(e.byProposal[p], c)
	e.queuedCalls[c.key()] = c
	return reason, true
}

// cancelEarlyCall drops a queued call that its caller has canceled.
func (d *Dealer) cancelEarlyCall(f *wire.Frame, node route.NodeSlot) {
	c := d.callData.earlyCalls.queuedCalls[callKey{uint8(node), f.Worker, f.Call}]
	if c == nil {
		return
	}

	delete(d.callData.earlyCalls.queuedCalls, c.key())
	if f.Mode == wamp.CancelKill { // the caller waits for a response
		d.failEarlyCall(c)
	}
}

// failEarlyCall ends a queued call with wamp.error.canceled. The callee's session may have ended by
// now.
func (d *Dealer) failEarlyCall(c *callAwaitingRegistered) {
	f := &d.core.Scratch.ReplyFrame
	f.Kind = wire.Error
	f.Flags = 0
	f.Session = c.origin.Caller
	f.Call = c.origin.Call
	f.URI = wamp.UnsafeBytes(wamp.ErrCanceled)
	f.Serializer = wamp.MsgPack
	f.Pass = codec.Passthrough{}
	f.Payload = session.DefaultErrors[wamp.ErrCanceled].Payload

	d.replyToCallerWorker(route.NodeSlot(c.origin.Node), c.origin.Worker, f)
}

// DeliverEarlyCalls delivers, in order, the calls that were queued until the tables responded to
// the REGISTER p. If the REGISTER failed, the calls are refused and go to another callee.
func (d *Dealer) DeliverEarlyCalls(p *session.Proposal) {
	e := &d.callData.earlyCalls
	if k := pendingRegistrationOf(&p.Op); e.pendingTakeovers[k] == p {
		delete(e.pendingTakeovers, k)
	}

	calls := e.byProposal[p]
	delete(e.byProposal, p)

	for _, c := range calls {
		d.callData.earlyCallPool.Release(c.chargedTo, int64(len(c.frame)+earlyCallOverheadBytes))
		if e.queuedCalls[c.key()] != c {
			continue
		}

		delete(e.queuedCalls, c.key())
		if d.core.Peers.UnreachableNodes.Has(c.origin.Node) {
			d.failEarlyCall(c)
		} else if f := &d.core.Scratch.ReceivedFrame; f.Parse(c.frame) == nil {
			d.onInvokeFrame(route.NodeSlot(c.origin.Node), f, c.frame)
		}
	}
}
