package worker

import (
	"cmp"
	"strconv"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/tail"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// tailRecorder describes the worker's activity to the taps of kleeblatt tail.
//
// The fast paths of PUBLISH and CALL do not check for taps. They require a cached reference to the
// URI's traffic counters, and a URI that a tap needs to see gets none.
type tailRecorder struct {
	tail.Taps
	worker                *Worker
	lastDenial            *Denial // the denial whose ERROR may follow, which needs no second record
	isPublishingTestament bool
	nodeSlots             []byte
}

// PollTail passes a viewer's request to the taps of a worker.
func (w *Worker) PollTail(now int64, q tail.Request) tail.Section {
	section, wantsMore := w.tail.Poll(now, q, w.config.Count)
	if wantsMore {
		w.fanout.batch.end()
		for _, x := range w.topicMatchCache.realms {
			if x == nil {
				continue
			}
			for _, m := range x.topics {
				m.trafficCounters = traffic.TopicRef{}
			}
		}
		for i := range w.procedureCache {
			w.procedureCache[i].trafficCounters = traffic.ProcedureRef{}
		}
	}
	return section
}

// recordOf returns a record about a session or a login.
func (t *tailRecorder) recordOf(kind tail.Kind, slot uint32, uri string) tail.Record {
	s := &t.worker.sessions.sessions[slot]
	r := tail.Record{
		Kind:    kind,
		At:      t.worker.now,
		User:    auth.LoggedAuthID(s.authID),
		Session: s.id,
		URI:     wamp.PublicProcedure(uri),
	}
	if s.realm != nil {
		r.Realm = s.realm.Name
	}
	return r
}

func (t *tailRecorder) onLogin(slot uint32, p *auth.Principal) {
	if t.IsActive() {
		r := t.recordOf(tail.Login, slot, "")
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

func (t *tailRecorder) onSessionEnd(slot uint32, e *End) {
	if !t.IsActive() || t.isAttemptOfBridge(slot, e) {
		return
	}

	r := t.recordOf(tail.Leave, slot, "")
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

// isAttemptOfBridge reports whether e refuses one of the methods that the bridge tries in turn. The
// bridge reports the outcome.
func (t *tailRecorder) isAttemptOfBridge(slot uint32, e *End) bool {
	w := t.worker
	isRefusedLogin := e.Session == 0 && !e.Untold &&
		(e.Reason == wamp.ErrAuthenticationDenied || e.Reason == wamp.ErrNoMatchingAuthMethod)
	return isRefusedLogin && w.eventRecovery.withheldAcks.canMove(slot) && !w.logins.channels.get(slot).From.IsValid()
}

func (t *tailRecorder) onDenial(slot uint32, d *Denial) {
	if t.IsActive() {
		t.lastDenial = d
		r := t.recordOf(tail.Refused, slot, d.URI)
		r.Action = auth.ActionNames[d.Action]
		r.Text = d.Rule
		t.Add(&r)
	}
}

var tailActionByMessageType = [wamp.MessageTypeBound]string{
	wamp.Call: "call", wamp.Publish: "publish", wamp.Subscribe: "subscribe", wamp.Register: "register",
}

func (t *tailRecorder) onRefusal(slot uint32, request wamp.MessageType, uri []byte, errorURI, reason string) {
	if !t.IsActive() {
		return
	}

	r := t.recordOf(tail.Refused, slot, wamp.UnsafeString(uri))
	r.Action = tailActionByMessageType[request]
	r.Error = errorURI
	r.Text = cmp.Or(reason, defaultErrors[errorURI].text)

	d := t.lastDenial
	isRecordedAsDenial := d != nil && d.At == r.At && d.Session == r.Session && d.URI == r.URI &&
		auth.ActionNames[d.Action] == r.Action
	if !isRecordedAsDenial {
		t.Add(&r)
	}
	t.lastDenial = nil
}

// onDecision records an authorizer's decision about a session, unless that has ended. calledAt is 0
// for a cached decision.
func (t *tailRecorder) onDecision(slot uint32, session uint64, d *authorizerResult, calledAt int64) {
	if !t.IsActive() || t.worker.sessions.sessions[slot].id != session {
		return
	}

	r := t.recordOf(tail.Authorize, slot, d.uri)
	r.Action = auth.ActionNames[d.action]
	switch {
	case d.hasFailed || d.errorURI != "":
		r.Text = "the authorizer " + d.failureCause()
	case d.Allowed && calledAt == 0:
		r.Text = "allowed (cached)"
	case d.Allowed:
		r.Text = "allowed"
	case calledAt == 0:
		r.Text = "denied (cached)"
	default:
		r.Text = "denied"
	}

	r.Duration = r.At - cmp.Or(calledAt, r.At)
	t.Add(&r)
}

// onGranted records a subscription or registration. policy is its match policy, or "presence".
func (t *tailRecorder) onGranted(kind tail.Kind, slot uint32, uri, policy string) {
	if t.IsActive() {
		r := t.recordOf(kind, slot, uri)
		r.Text = policy
		t.Add(&r)
	}
}

// beforeUnsubscribe records the end of a subscription or membership, if the session holds it.
// reason is the URI of a revocation.
func (t *tailRecorder) beforeUnsubscribe(slot uint32, id uint64, cause, reason string) {
	if !t.IsActive() {
		return
	}

	w := t.worker
	s, _ := w.topicOf(id)
	policy := s.match.String()
	if w.presence.hasMembership(slot, id) {
		policy = "presence"
	} else if !w.subscribers.Has(id, broker.Slot(slot)) {
		return
	}

	r := t.recordOf(tail.Unsubscribe, slot, s.topic)
	r.Error = reason
	r.Text = policy + ", " + cause
	t.Add(&r)
}

// onQuery records the user whom a call of kleeblatt.user.recheck names, because the record of a
// meta call has no arguments.
func (t *tailRecorder) onQuery(slot uint32, q *route.Query) {
	if t.IsActive() && q.Kind == route.QueryRecheckUser {
		r := t.recordOf(tail.RecheckRequest, slot, wamp.ProcedureRecheckUser)
		r.Text = "requested by " + wamp.Quoted(r.User)
		r.User = auth.LoggedAuthID(q.Name)
		r.Session = 0
		t.Add(&r)
	}
}

// onRecheck records that kleeblatt.user.recheck has reached a session.
func (t *tailRecorder) onRecheck(slot uint32) {
	if t.IsActive() {
		r := t.recordOf(tail.Recheck, slot, wamp.ProcedureRecheckUser)
		r.Text = "authorizing session " + strconv.FormatUint(r.Session, 10) + " again"
		t.Add(&r)
	}
}

// onCall reports whether the taps need to see the next call of the procedure too.
func (t *tailRecorder) onCall(c *dealer.Call, realm *route.Realm, procedure string, payload codec.Payload) bool {
	w := t.worker
	if !t.Inspect(w.now, tail.Call, realm.Name, procedure) {
		return false
	}

	r := t.recordOf(tail.Call, uint32(c.Caller), procedure)
	r.Payload = tail.PayloadOf(w.sessions.receivers[c.Caller].serializer, payload)
	t.BeginCall(c.ID, &r, wamp.IsReservedURI(wamp.UnsafeBytes(procedure)) ||
		w.config.Realms.Policy().Guards(realm.Name, wamp.Exact, procedure))
	return true
}

func (t *tailRecorder) onResult(c *dealer.Call, f *wire.Frame) {
	t.EndCall(t.worker.now, c.ID, "", "ok", tail.PayloadOf(f.Serializer, f.Payload))
}

// onCalleeError records a callee's ERROR, whose text is a part of its payload.
func (t *tailRecorder) onCalleeError(c *dealer.Call, errorURI, text string) {
	t.EndCall(t.worker.now, c.ID, errorURI, "returned by the callee",
		tail.PayloadOf(0, codec.Payload{Raw: wamp.UnsafeBytes(text)}))
}

// onCallEnd records an outcome that the router has produced.
func (t *tailRecorder) onCallEnd(c *dealer.Call, errorURI, text string) {
	if t.IsActive() {
		t.EndCall(t.worker.now, c.ID, errorURI, text, tail.Payload{})
	}
}

// onPublication records a publication that the worker has just delivered. It reports whether the
// taps need to see the next one to the topic too.
func (t *tailRecorder) onPublication(
	f *wire.Frame,
	realm *route.Realm,
	to *topicMatches,
	isOrigin bool,
	sent uint64,
) bool {
	w := t.worker
	topic := wamp.UnsafeString(f.URI)
	if wamp.IsReservedURI(f.URI) || !t.Inspect(w.now, tail.Publish, realm.Name, topic) {
		return false
	}

	r := tail.Record{
		Kind:        tail.Delivery,
		At:          w.now,
		Realm:       realm.Name,
		Session:     f.From.Session,
		URI:         topic,
		Publication: f.ID,
	}

	publisher := noSlot
	if isOrigin || t.isPublishingTestament {
		r.Kind = tail.Publish
		r.Text = describePublication(f)
		r.Payload = tail.PayloadOf(f.Serializer, f.Payload)
		if slot, ok := w.sessions.byID.get(f.From.Session); ok {
			publisher = slot
			r.User = auth.LoggedAuthID(w.sessions.sessions[slot].authID)
		}

		t.nodeSlots = t.nodeSlots[:0]
		for n := range to.nodes.Each {
			t.nodeSlots = append(t.nodeSlots, n)
		}
		r.NodeSlots = t.nodeSlots
	}

	all, excluded := t.countSubscribers(f, to, publisher)
	unsent := all - min(sent, all)
	r.Workers = uint64(to.workers)
	r.Sent = sent
	r.Excluded = min(excluded, unsent)
	r.Withheld = unsent - r.Excluded

	t.Add(&r)
	if t.InspectReceivers(realm.Name, topic, int(all)) {
		t.recordReceivers(f, sent)
	}
	return true
}

func describePublication(f *wire.Frame) string {
	switch {
	case f.Kind == wire.PublishTestament:
		return "a testament"
	case f.Flags&wire.FlagRecordedInHistory != 0:
		return "the topic has a history"
	case f.Flags&wire.FlagRetain != 0:
		return "with retain"
	case f.Flags&wire.FlagInReplayBuffer != 0 && !f.IsVolatile():
		return "kept for clients that resume"
	}
	return ""
}

// countSubscribers counts this worker's subscribers of a publication, and those among them that the
// publisher has excluded.
func (t *tailRecorder) countSubscribers(f *wire.Frame, to *topicMatches, publisher uint32) (all, excluded uint64) {
	w := t.worker
	if f.Flags&wire.FlagExcludeMe == 0 {
		publisher = noSlot
	}

	for _, e := range to.entries {
		all += uint64(w.subscribers.Count(e.ID))
		if publisher != noSlot && w.subscribers.Has(e.ID, broker.Slot(publisher)) {
			excluded++
		}

		if f.Filter.Has == 0 {
			continue
		}
		for _, slot := range w.subscribers.Subscribers(e.ID) {
			if uint(slot) < uint(len(w.sessions.sessions)) && uint32(slot) != publisher &&
				!w.passesFilter(f, uint32(slot)) {
				excluded++
			}
		}
	}
	return all, excluded
}

func (t *tailRecorder) recordReceivers(f *wire.Frame, sent uint64) {
	w := t.worker
	text := "sent to this user"
	var addressed uint64
	for _, group := range w.fanout.receiverGroups {
		addressed += uint64(len(group.conns))
	}
	if sent < addressed {
		text = "addressed to this user, but its size or serializer may delay or prevent that"
	}

	for _, group := range w.fanout.receiverGroups {
		for _, c := range group.conns {
			if slot, ok := w.sessions.byConn.get(uint64(c)); ok {
				r := t.recordOf(tail.Event, slot, wamp.UnsafeString(f.URI))
				r.Text = text
				r.Publication = f.ID
				r.Payload = tail.PayloadOf(f.Serializer, f.Payload)
				t.Add(&r)
			}
		}
	}
}
