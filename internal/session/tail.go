package session

import (
	"cmp"
	"strconv"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// TailRecorder describes the worker's activity to the taps of kleeblatt tail.
//
// The fast paths of PUBLISH and CALL do not check for taps. They require a cached reference to the
// URI's traffic counters, and a URI that a tap needs to see gets none.
type TailRecorder struct {
	tail.Taps
	core       *Core
	lastDenial *Denial // the denial whose ERROR may follow, which needs no second record
}

// RecordOf returns a record about a session or a login.
func (t *TailRecorder) RecordOf(kind tail.Kind, slot uint32, uri string) tail.Record {
	s := &t.core.Sessions.BySlot[slot]
	r := tail.Record{
		Kind:    kind,
		At:      t.core.Now,
		User:    auth.LoggedAuthID(s.AuthID),
		Agent:   t.core.Sessions.Notes.Agent(slot),
		Session: s.ID,
		URI:     wamp.PublicProcedure(uri),
	}
	if s.Realm != nil {
		r.Realm = s.Realm.Name
	}
	return r
}

func (t *TailRecorder) OnLogin(slot uint32, p *auth.Principal) {
	if t.IsActive() {
		r := t.RecordOf(tail.Login, slot, "")
		r.Text = "role " + p.AuthRole + ", method " + p.AuthMethod
		t.Add(&r)
	}
}

var tailTextByEndCause = [EndReloaded + 1]string{
	EndConnectionLost: "the connection was closed",
	EndClientGoodbye:  "the client sent GOODBYE",
	EndAborted:        "the client sent ABORT",
	EndSlowConsumer:   "the client reads too slowly (limits.outbox)",
	EndKilled:         "the session was killed",
}

func (t *TailRecorder) OnSessionEnd(slot uint32, e *End) {
	r := t.RecordOf(tail.Leave, slot, "")
	r.Text = cmp.Or(tailTextByEndCause[e.Cause], e.Text)
	if e.Cause != EndClientGoodbye {
		r.Error = e.Reason
	}
	if e.Reason == wamp.ErrProtocolViolation { // the text may quote any part of a message
		r.Text = "the node's log has the details"
	}
	if e.Session == 0 {
		r.Kind = tail.Refused
		r.Action = "login"
	}

	t.Add(&r)
}

func (t *TailRecorder) onDenial(slot uint32, d *Denial) {
	if t.IsActive() {
		t.lastDenial = d
		r := t.RecordOf(tail.Refused, slot, d.URI)
		r.Action = auth.ActionNames[d.Action]
		r.Text = d.Rule
		t.Add(&r)
	}
}

var tailActionByMessageType = [wamp.MessageTypeBound]string{
	wamp.Call: "call", wamp.Publish: "publish", wamp.Subscribe: "subscribe", wamp.Register: "register",
}

func (t *TailRecorder) OnRefusal(slot uint32, request wamp.MessageType, uri []byte, errorURI, reason string) {
	if !t.IsActive() {
		return
	}

	r := t.RecordOf(tail.Refused, slot, wamp.UnsafeString(uri))
	r.Action = tailActionByMessageType[request]
	r.Error = errorURI
	r.Text = cmp.Or(reason, DefaultErrors[errorURI].Text)

	d := t.lastDenial
	isRecordedAsDenial := d != nil && d.At == r.At && d.Session == r.Session && d.URI == r.URI &&
		auth.ActionNames[d.Action] == r.Action
	if !isRecordedAsDenial {
		t.Add(&r)
	}
	t.lastDenial = nil
}

// OnGranted records a subscription or registration. policy is its match policy, or "presence".
func (t *TailRecorder) OnGranted(kind tail.Kind, slot uint32, uri, policy string) {
	if t.IsActive() {
		r := t.RecordOf(kind, slot, uri)
		r.Text = policy
		t.Add(&r)
	}
}

// OnQuery records the user whom a call of kleeblatt.user.recheck names, because the record of a
// meta call has no arguments.
func (t *TailRecorder) OnQuery(slot uint32, q *route.Query) {
	if t.IsActive() && q.Kind == route.QueryRecheckUser {
		r := t.RecordOf(tail.RecheckRequest, slot, wamp.ProcedureRecheckUser)
		r.Text = "requested by " + wamp.Quoted(r.User)
		r.User = auth.LoggedAuthID(q.Name)
		r.Agent = ""
		r.Session = 0
		t.Add(&r)
	}
}

// OnRecheck records that kleeblatt.user.recheck has reached a session.
func (t *TailRecorder) OnRecheck(slot uint32) {
	if t.IsActive() {
		r := t.RecordOf(tail.Recheck, slot, wamp.ProcedureRecheckUser)
		r.Text = "authorizing session " + strconv.FormatUint(r.Session, 10) + " again"
		t.Add(&r)
	}
}

// OnCall reports whether the taps need to see the next call of the procedure too.
func (t *TailRecorder) OnCall(
	slot uint32,
	callID uint64,
	realm *route.Realm,
	procedure string,
	payload codec.Payload,
) bool {
	c := t.core
	if !t.Inspect(c.Now, tail.Call, realm.Name, procedure) {
		return false
	}

	r := t.RecordOf(tail.Call, slot, procedure)
	r.Payload = tail.PayloadOf(c.Sessions.Receivers[slot].Serializer, payload)
	t.BeginCall(callID, &r, wamp.IsReservedURI(wamp.UnsafeBytes(procedure)) ||
		c.Config.Realms.Policy().Guards(realm.Name, wamp.Exact, procedure))
	return true
}

func (t *TailRecorder) OnResult(callID uint64, f *wire.Frame) {
	t.EndCall(t.core.Now, callID, "", "ok", tail.PayloadOf(f.Serializer, f.Payload))
}

// OnCalleeError records a callee's ERROR, whose text is a part of its payload.
func (t *TailRecorder) OnCalleeError(callID uint64, errorURI, text string) {
	t.EndCall(t.core.Now, callID, errorURI, "returned by the callee",
		tail.PayloadOf(0, codec.Payload{Raw: wamp.UnsafeBytes(text)}))
}

// OnCallEnd records an outcome that the router has produced.
func (t *TailRecorder) OnCallEnd(callID uint64, errorURI, text string) {
	if t.IsActive() {
		t.EndCall(t.core.Now, callID, errorURI, text, tail.Payload{})
	}
}
