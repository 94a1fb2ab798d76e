package dealer

import (
	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The router responds to the calls of meta procedures itself. The worker and the broker, which
// implement those, know a call only by its id. The methods here ignore a call that has ended.

// CallerOf returns the session that has made a pending call.
func (d *Dealer) CallerOf(id uint64) (slot uint32, isPending bool) {
	c := d.outgoingCalls.FindByID(id)
	if c == nil {
		return 0, false
	}
	return uint32(c.Caller), true
}

// IsCallPending reports whether a call awaits its final response.
func (d *Dealer) IsCallPending(id uint64) bool { return d.outgoingCalls.FindByID(id) != nil }

// IsAtCallLimit reports whether a session may not make another call.
func (d *Dealer) IsAtCallLimit(slot uint32) bool {
	return d.outgoingCalls.Pending(inflight.Slot(slot)) >= d.core.Sessions.BySlot[slot].Role.CallLimit()
}

// AcceptCall records that the router responds to a call in a later step.
func (d *Dealer) AcceptCall(id uint64) {
	if c := d.outgoingCalls.FindByID(id); c != nil {
		d.outgoingCalls.Bind(c, 0, 0, 0)
	}
}

// SetCallTimeout sets the deadline of a call, or none if it is 0. The error states the timeout.
func (d *Dealer) SetCallTimeout(id uint64, timeout, deadline int64) {
	if c := d.outgoingCalls.FindByID(id); c != nil {
		c.Timeout = timeout
		d.outgoingCalls.SetDeadline(c, deadline)
	}
}

// FailCall ends a call with an ERROR.
func (d *Dealer) FailCall(id uint64, uri, text string) {
	if c := d.outgoingCalls.FindByID(id); c != nil {
		d.endCallWithError(c, uri, text)
	}
}

// Reply ends a call with a small result.
func (d *Dealer) Reply(id uint64, args ...any) {
	c := d.outgoingCalls.FindByID(id)
	if c == nil {
		return
	}

	slot := uint32(c.Caller)
	s := d.core.Sessions.Receivers[slot].Serializer
	var p codec.Payload
	d.core.Arena, p = codec.AppendPayload(d.core.Arena, s, args, nil)

	at := len(d.core.Arena)
	d.core.Arena = codec.AppendResult(d.core.Arena, s, c.Request, false, p)
	d.closeCall(c)
	d.core.Send(slot, at, true)
}

// ReplyIncomplete ends a call with an empty result that is marked as incomplete.
func (d *Dealer) ReplyIncomplete(id uint64) {
	c := d.outgoingCalls.FindByID(id)
	if c == nil {
		return
	}

	slot := uint32(c.Caller)
	at := len(d.core.Arena)
	d.core.Arena = codec.AppendResultWithCompleteFlag(d.core.Arena, d.core.Sessions.Receivers[slot].Serializer,
		c.Request, false, codec.Payload{})
	d.closeCall(c)
	d.core.Send(slot, at, true)
}

// ReplyToQuery ends a call with the cluster loop's response.
func (d *Dealer) ReplyToQuery(id uint64, a *route.Response) {
	c := d.outgoingCalls.FindByID(id)
	if c == nil || c.Callee != 0 || c.Tries == 0 {
		d.core.Stats.RepliesLate++
		return
	}

	if a.Err != "" {
		d.endCallWithError(c, a.Err, a.Text)
		return
	}

	slot := uint32(c.Caller)
	if d.largeQueryCallBySlot[slot] == c.ID {
		delete(d.largeQueryCallBySlot, slot)
	}

	r := &d.core.Sessions.Receivers[slot]
	at := len(d.core.Arena)
	if a.Evicted || a.HasOlder {
		d.core.Arena = codec.AppendHistoryResult(d.core.Arena, r.Serializer, c.Request, a.Incomplete, a.Evicted,
			a.HasOlder,
			a.Payload)
	} else if a.Incomplete || a.ReportComplete {
		d.core.Arena = codec.AppendResultWithCompleteFlag(d.core.Arena, r.Serializer, c.Request, !a.Incomplete,
			a.Payload)
	} else {
		d.core.Arena = codec.AppendResult(d.core.Arena, r.Serializer, c.Request, false, a.Payload)
	}

	// The RESULT must not exceed the caller's maximum message size (CAL-11).
	if uint64(len(d.core.Arena)-at) > uint64(r.MaxMessageBytes) {
		d.core.Arena = d.core.Arena[:at]
		text := d.core.TextWithCount("the result exceeds this client's maximum message size of ",
			int(r.MaxMessageBytes), " bytes")
		d.endCallWithError(c, wamp.ErrPayloadSizeExceeded, text)
		return
	}

	d.core.ChargeResponseToRateLimit(slot, len(d.core.Arena)-at)
	d.closeCall(c)
	d.core.Send(slot, at, true)
}

// Some meta procedures return lists that grow with the tables. For such a large response, the
// cluster loop only collects immutable inputs, which is quick, and the list is built later on any
// goroutine. If a session requests a second large response before it has the first, the session is
// paused, so at most two are pending. The size of a response counts against the session's rate
// limit, and the session gets no further large response until it has read enough of the earlier
// ones. History reads are charged in the same way, but run concurrently.

// TrackLargeQuery records a meta call with a large result. If the session's previous such call is
// still pending, it pauses the session until the new call is closed.
func (d *Dealer) TrackLargeQuery(slot uint32, id uint64) {
	if d.outgoingCalls.FindByID(d.largeQueryCallBySlot[slot]) != nil {
		d.outgoingCalls.FindByID(id).Waits = true
		d.core.PauseSession(slot, crossing.MetaCall)
	}
	d.largeQueryCallBySlot[slot] = id
}
