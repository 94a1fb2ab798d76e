package dealer

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

// pendingChanges counts, by session slot and procedure, the REGISTERs and UNREGISTERs that the
// tables have yet to apply. A session has session.IsRegisteringFlag while it has an entry.
type pendingChanges map[uint32]pattern.Map[int]

// beginChange proposes a REGISTER or UNREGISTER, for which the session's later requests may wait.
func (d *Dealer) beginChange(slot uint32, p *session.Proposal) {
	changes := d.pendingChanges[slot]
	if count := changes.Get(p.Op.Match, p.Op.URI); count != nil {
		*count++
	} else {
		d.pendingChanges[slot] = changes.With(p.Op.Match, p.Op.URI, new(1))
	}

	d.core.Sessions.BySlot[slot].OrderFlags |= session.IsRegisteringFlag
	d.core.ProposeTableChange(p.Op, p.ProposalID)
}

// endChange lets the requests continue that have waited for a change of an open session.
func (d *Dealer) endChange(slot uint32, op *route.Op) {
	changes := d.pendingChanges[slot]
	count := changes.Get(op.Match, op.URI)
	if count == nil {
		return // the session is about to end, and has withdrawn its changes
	}

	*count--
	if *count == 0 {
		changes = changes.Without(op.Match, op.URI)
		d.pendingChanges[slot] = changes
	}
	if changes.Len() == 0 {
		d.forgetChanges(slot)
	}

	d.core.WakeInbox(slot)
}

func (d *Dealer) forgetChanges(slot uint32) {
	delete(d.pendingChanges, slot)
	d.core.Sessions.BySlot[slot].OrderFlags &^= session.IsRegisteringFlag
}

// OnUnregisterApplied handles the result of an UNREGISTER's proposal. The client already has its
// response.
func (d *Dealer) OnUnregisterApplied(p *session.Proposal) {
	if q := &p.WaitingRequests[0]; d.core.IsSessionOpen(q) {
		d.endChange(q.Slot, &p.Op)
	}
}

// IsChangingCalleeOf reports whether a pending REGISTER or UNREGISTER of a session could change who
// serves a procedure.
func (d *Dealer) IsChangingCalleeOf(slot uint32, procedure string) bool {
	changes := d.pendingChanges[slot]
	if changes.Get(wamp.Exact, procedure) != nil {
		return true
	}

	// No pattern takes a call away from an exact registration.
	uri := wamp.UnsafeBytes(procedure)
	if r := d.matchProcedure(d.core.Sessions.BySlot[slot].Realm, uri); r != nil && r.Match == wamp.Exact {
		return false
	}
	return changes.BestMatch(uri) != nil
}

// MayBeRegistering reports whether a pending REGISTER of a session could concern the registration
// with an id.
func (d *Dealer) MayBeRegistering(slot uint32, id uint64) bool {
	if d.core.Proposals.BySlot[slot].Registrations == 0 {
		return false
	}

	x := d.registrations.get(slot, id)
	changes := d.pendingChanges[slot]
	return x == nil || changes.Get(x.match, x.uri) != nil
}
