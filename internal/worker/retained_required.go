package worker

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A publication with x_retain_required is first passed to the cluster loop, which owns the retained
// events. It is delivered only if it was retained. The session's later messages wait, as they do
// for an authorizer, which preserves their order.

// pendingRequiredRetain is a publication with x_retain_required that waits for the cluster loop to
// retain it. Its frame is stored as the proposal's element.
type pendingRequiredRetain struct {
	suspension       *suspendedSession
	wantsAck         bool
	sequence         *eventstore.OnceSequence
	numberInSequence uint64 // the publication's number in its publisher sequence
}

// retainBeforeDelivery requests that the cluster loop retain f before it is delivered, and suspends
// the session until the outcome is known.
func (w *Worker) retainBeforeDelivery(slot uint32, m *codec.Message, f *wire.Frame, sequence *eventstore.OnceSequence) {
	s := &w.sessions.sessions[slot]
	p := w.openProposal(s.realm, proposalKey{}, w.newRetainOp(f, s.realm, &m.Options))
	p.waitingRequests = append(p.waitingRequests, waitingRequest{slot: slot, sessionID: s.id, requestID: m.Request})
	p.requiredRetain = &pendingRequiredRetain{
		suspension:       &suspendedSession{conn: w.sessions.receivers[slot].conn, chargedTo: s.poolOwner()},
		wantsAck:         m.Options.Acknowledge,
		sequence:         sequence,
		numberInSequence: m.Options.OnceNumber,
	}

	w.callouts.addSuspension(slot, p.requiredRetain.suspension, crossing.ForRetention)
	w.proposeTableChange(p.op, p.proposalID)
}

// onRetainApplied delivers a publication with x_retain_required if it was retained, and refuses it
// otherwise. A retained event is delivered even if its session has ended.
func (w *Worker) onRetainApplied(p *proposal, reached route.Limit) {
	q := p.waitingRequests[0]
	r := p.requiredRetain
	f := &w.scratch.reparsedFrame
	if err := f.Parse(wamp.UnsafeBytes(p.op.Element)); err != nil {
		panic("worker: cannot parse a frame that this worker wrote: " + err.Error())
	}

	slot := q.slot
	if !w.callouts.endSuspension(slot, r.suspension) {
		slot = noSlot
	}

	respond := slot != noSlot && r.wantsAck
	if reached == route.NoLimit {
		f.Filter.Sort()
		f.SetVersion(p.op.Version)
		if r.sequence != nil {
			r.sequence.AssignPublicationID(w.now, f, r.numberInSequence)
		}

		to := w.matchesOf(p.realm, f.URI)
		if slot != noSlot {
			s := &w.sessions.sessions[slot]
			if s.paceFlags&sendsBurstFlag != 0 {
				w.pauses.bursts.markPublication(slot, f)
			}
			s.countPublication(to, len(f.Payload.Raw))
		}

		tooLarge := w.assignSequenceNumber(f, to, respond)
		w.stats.Published++
		w.deliverPublication(f, p.realm, to, slot, 0)
		w.forwardPublication(f, to, slot)

		if respond && w.isSessionOpen(&q) {
			w.acknowledgePublication(slot, q.requestID, f, to, r.sequence, tooLarge)
		}
	} else if uri, reason := retainError(reached); respond {
		w.denyRequestByID(slot, wamp.Publish, q.requestID, f.URI, uri, reason)
	} else if slot != noSlot {
		w.tail.onRefusal(slot, wamp.Publish, f.URI, uri, reason)
	}

	if slot != noSlot {
		w.chargeTableChange(slot, len(f.URI)+len(f.Payload.Raw))
		w.inboxes.advance(slot)
	}
}

func retainError(reached route.Limit) (uri, reason string) {
	const refused = "the event cannot be retained, so it was not delivered (options.x_retain_required): "
	switch reached {
	case route.LimitRetainedEventSize:
		return wamp.ErrPayloadSizeExceeded, refused + "retained events are limited to 28 KiB; send a smaller event"
	case route.LimitRetainedTotal:
		reason = "the cluster's memory for retained events is exhausted"
	default:
		reason = "the realm has reached its limit for retained events"
	}
	return wamp.ErrUnavailable,
		refused + reason + " (" + reached.String() + "); retain fewer topics, or ask the operator to raise the limit"
}
