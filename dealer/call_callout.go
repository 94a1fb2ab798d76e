package dealer

import (
	"time"

	"kleeblatt/dealer/inflight"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A callout is a call from the router to an authenticator or authorizer. Its caller is an internal
// session, and its response goes to the Host.

// OpenCallout creates the record of a callout, and returns its id. RouteCallout must follow.
func (d *Dealer) OpenCallout(slot uint32, request uint64, timeout time.Duration, prefersLocal bool) (id uint64) {
	c, _ := d.outgoingCalls.Open(inflight.Slot(slot), request)
	c.Timeout = int64(timeout)
	c.PrefersLocal = prefersLocal
	return c.ID
}

// RouteCallout starts the timeout of a callout, and sends it to a callee.
func (d *Dealer) RouteCallout(id uint64, procedure string, args []any) {
	c := d.outgoingCalls.FindByID(id)
	d.outgoingCalls.Touch(c, d.core.Now)

	f := &d.core.Scratch.RequestFrame
	*f = wire.Frame{Tried: f.Tried[:0], Filter: f.Filter}
	f.Kind = wire.Invoke
	f.Call = c.ID
	f.Worker = uint8(d.core.Config.Index)
	f.Realm = wamp.UnsafeBytes(d.core.Sessions.BySlot[c.Caller].Realm.Name)
	f.URI = wamp.UnsafeBytes(procedure)
	f.From.Session = d.core.Sessions.BySlot[c.Caller].ID
	f.Serializer = wamp.MsgPack
	_, f.Payload = codec.AppendPayload(nil, wamp.MsgPack, args, nil)

	d.routeCall(c, f, nil, wire.RefusedCalleeGone)
}

// CancelCallout closes the call's record, and interrupts its callee.
func (d *Dealer) CancelCallout(id uint64) {
	c := d.outgoingCalls.FindByID(id)
	closedCall := *c
	d.outgoingCalls.Close(c)
	d.sendCancelToCallee(&closedCall, wamp.CancelKillNoWait)
}

// isCallout reports whether the router itself made the call.
func (d *Dealer) isCallout(c *inflight.Call) bool {
	return d.core.Sessions.BySlot[c.Caller].State == session.StateInternal
}

// onCalloutReply ends a callout with its RESULT or ERROR.
func (d *Dealer) onCalloutReply(c *inflight.Call, f *wire.Frame) {
	id := c.ID
	d.outgoingCalls.Close(c)
	d.host.OnCalloutReply(id, f)
}

// StartHTTPCallout sends a callout to an HTTP backend, and returns its token.
func (d *Dealer) StartHTTPCallout(call *route.HTTPCall, onResponse func(*route.HTTPResponse)) (token uint64) {
	return d.callData.httpCalls.start(pendingHTTPCall{call: call, onResponse: onResponse})
}
