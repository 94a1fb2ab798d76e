package worker

import (
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// Hooks judge what clients publish, call and leave behind: functions of an embedding program, and plugins. The
// worker of the client asks them, after the rules of its role and before anything of the message goes anywhere.
// So a message is judged once, and other nodes trust what comes from here.
//
// Each part of a call in parts is judged, since the callee gets each of them. A testament is judged when it is
// added: its client can still be told, and the nodes that may have to publish it know nothing of its session. Like
// a subscription it stays when the configuration changes. What the router itself calls and publishes is not judged.

const (
	// faultsMax is how many messages of a session may make hooks fail within faultsTime before it is ended. Each
	// costs a new instance and typically a millisecond, so a session gets about a hundredth of its worker's time.
	faultsMax  = 50
	faultsTime = int64(10 * time.Second)
	// judgedTextMax bounds what a hook tells a client, in bytes.
	judgedTextMax = 1 << 10
)

// Judge is a hook of one worker, and what the operator says of it.
type Judge struct {
	Name   string
	Hook   hook.Hook
	Realms []string // names and templates; nil: all
	// URIs are those that these rules let be published, whatever the message wants with them; nil: all.
	URIs       *auth.Rules
	Open       bool         // what it fails to judge goes on
	ReportOnly bool         // it changes nothing
	Clock      func() int64 // nanoseconds; nil: nobody wants to know how long it takes
	Counts     *JudgeCounts // belongs to the worker
}

// JudgeCounts are what came of the messages that a hook was asked about.
type JudgeCounts struct {
	Calls, Refused, Dropped, Replaced, Failed uint64
	Time                                      int64 // nanoseconds
}

// Judgement is what the log may want to know of a hook's answer.
type Judgement struct {
	Judge       string
	ReportOnly  bool // nothing follows from it
	Failed      bool
	Action      hook.Action
	Kind        hook.Kind
	Error, Text string
	URI         string
	Session     uint64
	Realm       string
	AuthID      string
}

// fate is what becomes of a message that was judged.
type fate uint8

const (
	goesOn fate = iota
	isRefused
	isDropped
	isOver // its session has been ended
)

// faults are the messages of a session that made hooks fail.
type faults struct {
	since int64
	count int
}

// hooks holds the message hooks and the memory for calling them.
type hooks struct {
	active     []*Judge          // nil, never empty, if there are none
	faults     map[uint32]faults // by slot: open sessions whose messages made a hook fail
	judgements []Judgement       // that the step's FxJudged effects refer to

	message          hook.Message // the current message as hooks see it
	options, payload []byte       // back message if the client does not use MessagePack
	keys             codec.Keys
}

// countFault records that a session's message made a hook fail, and reports whether the session has reached the limit.
func (h *hooks) countFault(slot uint32, now int64) bool {
	f := h.faults[slot]
	if now-f.since >= faultsTime {
		f = faults{since: now}
	}
	if f.count++; f.count >= faultsMax {
		return true
	}
	if h.faults == nil {
		h.faults = map[uint32]faults{}
	}
	h.faults[slot] = f
	return false
}

func (h *hooks) reset() {
	if len(h.judgements) > 0 {
		clear(h.judgements)
		h.judgements = h.judgements[:0]
	}
}

// SetJudges gives the worker other hooks from its next message on. It does not use the old ones again. Call it
// between two steps.
func (w *Worker) SetJudges(all []*Judge) {
	w.hooks.active = nil
	w.fanout.streak.end()
	clear(w.authz.verdicts) // those of the old ones' URIs
	if len(all) > 0 {
		w.hooks.active = all
	}
}

// mayPublish says whether a PUBLISH goes on. If not, it has been answered.
func (w *Worker) mayPublish(slot uint32, m *codec.Message, acknowledge bool) bool {
	fate, uri, text := w.weigh(slot, hook.Publish, m.URI, m.Dict, &m.Payload)
	switch {
	case fate == isRefused && acknowledge:
		w.fail(slot, m.Type, m.Request, uri, text)
	case fate == isDropped && acknowledge:
		at := len(w.arena)
		w.arena = codec.AppendPublished(w.arena, w.slots.receivers[slot].serializer, m.Request, w.randomID())
		w.send(slot, at, true)
	}
	return fate == goesOn
}

// mayCall says whether a CALL goes on. If not, it has been answered.
func (w *Worker) mayCall(slot uint32, m *codec.Message) bool {
	if string(m.URI) == wamp.ProcedureRenew { // hooks never see credentials
		return true
	}
	fate, uri, text := w.weigh(slot, hook.Call, m.URI, m.Dict, &m.Payload)
	switch fate {
	case isRefused:
		w.fail(slot, m.Type, m.Request, uri, text)
	case isDropped:
		w.deny(slot, m, wamp.ErrNoSuchProcedure, "")
	}
	return fate == goesOn
}

// mayContinue says whether a further part of a call goes on. If not, the call is over, on both sides.
func (w *Worker) mayContinue(c *dealer.Call, m *codec.Message) bool {
	fate, uri, text := w.weigh(uint32(c.Caller), hook.Call, m.URI, m.Dict, &m.Payload)
	switch fate {
	case isRefused:
		w.breakCall(c, true, uri, text)
	case isDropped:
		w.breakCall(c, true, wamp.ErrNoSuchProcedure, "")
	}
	return fate == goesOn
}

// weigh asks those hooks about a message of an open session that want to know of it, until one ends it. options
// and payload are in the session's serializer, and so is what a hook puts in the payload's place. uri and text are
// what the client of a refused message is told.
func (w *Worker) weigh(slot uint32, kind hook.Kind, about, options []byte, payload *codec.Payload) (f fate, uri, text string) {
	s := &w.slots.sessions[slot]
	var unsayable error
	shown := false
	for _, j := range w.hooks.active {
		if !w.concerns(j, s.realm, about) {
			continue
		}
		if !shown {
			shown, unsayable = true, w.show(slot, kind, about, options, *payload)
		}
		v, instead := w.answerOf(slot, j, unsayable)
		if v.Failed || v.Action == hook.Refuse || j.ReportOnly && v.Action != hook.Pass {
			w.report(slot, j, &v)
		}
		if j.ReportOnly {
			continue
		}
		if v.Failed && w.isFaulty(slot) {
			return isOver, "", ""
		}
		switch v.Action {
		case hook.Refuse:
			w.recordHookDenial(slot, kind, about, deniedByHook, j.Name)
			return isRefused, v.Error, v.Text
		case hook.Drop:
			w.recordHookDenial(slot, kind, about, droppedByHook, j.Name)
			return isDropped, "", ""
		case hook.Replace:
			*payload = instead
		}
	}
	return goesOn, "", ""
}

// concerns says whether a hook is asked about that URI in that realm.
func (w *Worker) concerns(j *Judge, realm *route.Realm, uri []byte) bool {
	if j.URIs != nil && !w.authz.verdicts.of(verdictKey{j.URIs, auth.Publish, wamp.Exact, wamp.Text(uri)}).Allowed {
		return false
	}
	if j.Realms == nil {
		return true
	}
	for _, name := range j.Realms {
		if name == realm.Name || wamp.IsRealmTemplate(name) && wamp.RealmFits(name, realm.Name) {
			return true
		}
	}
	return false
}

// show prepares what hooks see of a message. The error says why nobody could judge it: MessagePack cannot say a
// value, so that receivers of that serializer would not get it either, or the payload can be read in two ways.
func (w *Worker) show(slot uint32, kind hook.Kind, about, options []byte, p codec.Payload) (err error) {
	s := &w.slots.sessions[slot]
	w.hooks.message = hook.Message{
		Kind: kind, Session: s.id, Realm: s.realm.Name, AuthID: s.authID, Role: s.authRole, URI: about,
		Options: options, Payload: p.Raw, Now: w.config.Epoch + w.now/int64(time.Millisecond),
	}
	m := &w.hooks.message
	if cap(w.hooks.payload) > arenaKeepBytes {
		w.hooks.payload = nil
	}
	if from := w.slots.receivers[slot].serializer; from != wamp.MsgPack {
		if len(options) > len("{}") || from == wamp.CBOR && len(options) > 1 {
			if w.hooks.options, err = w.transcoding.codec.Value(w.hooks.options[:0], from, wamp.MsgPack, options); err != nil {
				return err
			}
			m.Options = w.hooks.options
		}
		if p.N > 0 {
			if w.hooks.payload, err = w.transcoding.codec.Payload(w.hooks.payload[:0], from, wamp.MsgPack, p); err != nil {
				return err
			}
			if w.transcoding.codec.Twice() {
				return errTwice
			}
			m.Payload = w.hooks.payload
		}
	}
	if w.hooks.keys.Twice(m.Payload) {
		return errTwice
	}
	if !isFilledMap(m.Options) {
		m.Options = nil
	}
	return nil
}

// errTwice is for a payload of which a hook might read another value than its receivers.
var errTwice = errors.New("a dict in the payload has a duplicate key; send each key once")

// isFilledMap tells options from what clients write for none: an empty map or list, or null.
func isFilledMap(msgpack []byte) bool {
	return len(msgpack) > 1 && (msgpack[0]&0xf0 == 0x80 || msgpack[0] == 0xde || msgpack[0] == 0xdf)
}

// answerOf asks a hook about what is shown, and makes sure that its answer makes sense. instead is in the session's
// serializer.
func (w *Worker) answerOf(slot uint32, j *Judge, unsayable error) (v hook.Verdict, instead codec.Payload) {
	n := j.Counts
	n.Calls++
	switch {
	case unsayable != nil:
		v = hook.Verdict{Action: hook.Refuse, Error: wamp.ErrInvalidArgument, Text: unsayable.Error()}
	case j.Clock == nil:
		v = j.Hook.Judge(&w.hooks.message)
	default:
		from := j.Clock()
		v = j.Hook.Judge(&w.hooks.message)
		n.Time += j.Clock() - from
	}
	if v.Action == hook.Replace && !v.Failed {
		var err error
		if instead, err = w.replacement(slot, v.Payload, j.ReportOnly); err != nil {
			v = hook.Verdict{Action: hook.Refuse, Failed: true, Text: "a plugin hook replaced the payload with one that cannot be sent: " + err.Error()}
		}
	}
	if v.Failed {
		n.Failed++
		if j.Open {
			v.Action = hook.Pass
		}
	}
	switch v.Action {
	case hook.Pass:
	case hook.Drop:
		n.Dropped++
	case hook.Replace:
		n.Replaced++
	default:
		n.Refused++
		w.phrase(&v)
	}
	return v, instead
}

// replacement checks a payload as if the client had sent it, and copies it: the hook may be asked again. Later hooks
// are shown it, unless it is only reported.
func (w *Worker) replacement(slot uint32, b []byte, reported bool) (p codec.Payload, err error) {
	if longest := w.slots.sessions[slot].role.longest; len(b) > longest {
		return p, errors.New("its size of " + strconv.Itoa(len(b)) + " bytes exceeds this session's message size limit of " + strconv.Itoa(longest))
	}
	at := len(w.arena)
	w.arena = append(w.arena, b...)
	if p, err = codec.PayloadOf(wamp.MsgPack, w.arena[at:len(w.arena):len(w.arena)]); err != nil {
		return p, err
	}
	shown := p.Raw
	if to := w.slots.receivers[slot].serializer; to != wamp.MsgPack && p.N > 0 {
		at = len(w.arena)
		if w.arena, err = w.transcoding.codec.Payload(w.arena, wamp.MsgPack, to, p); err != nil {
			return p, err
		}
		p.Raw = w.arena[at:len(w.arena):len(w.arena)]
	}
	if !reported {
		w.hooks.message.Payload = shown
	}
	return p, nil
}

// phrase makes sure that a client can read why its message is refused.
func (w *Worker) phrase(v *hook.Verdict) {
	v.Action = hook.Refuse
	if !validURI(wamp.Octets(v.Error), wamp.Exact, false) {
		v.Error = wamp.ErrNotAuthorized
		if v.Failed {
			v.Error = wamp.ErrUnavailable
		}
	}
	if v.Text == "" {
		what := cannot[wamp.Publish]
		if w.hooks.message.Kind == hook.Call {
			what = cannot[wamp.Call]
		}
		v.Text = w.say(what, w.hooks.message.URI, ": ", "rejected by a plugin hook")
	}
	v.Text = strings.ToValidUTF8(v.Text, "\ufffd")
	if n := judgedTextMax; len(v.Text) > n {
		for !utf8.RuneStart(v.Text[n]) {
			n--
		}
		v.Text = v.Text[:n]
	}
}

// isFaulty counts a message that made a hook fail, and ends its session if there have been too many.
func (w *Worker) isFaulty(slot uint32) bool {
	if !w.hooks.countFault(slot, w.now) {
		return false
	}
	w.abort(slot, wamp.ErrUnavailable, "a plugin hook failed on "+strconv.Itoa(faultsMax)+" messages from this session within "+
		strconv.Itoa(int(faultsTime/int64(time.Second)))+" s; see the router's log for the cause")
	return true
}

// report tells the log what a hook has said.
func (w *Worker) report(slot uint32, j *Judge, v *hook.Verdict) {
	s := &w.slots.sessions[slot]
	own := func(text string) string { // the hook's memory, or the message's
		at := len(w.arena)
		w.arena = append(w.arena, text...)
		return wamp.Text(w.arena[at:len(w.arena):len(w.arena)])
	}
	w.hooks.judgements = append(w.hooks.judgements, Judgement{
		Judge: j.Name, ReportOnly: j.ReportOnly, Failed: v.Failed, Action: v.Action, Kind: w.hooks.message.Kind, Error: own(v.Error), Text: own(v.Text),
		URI: own(wamp.Text(w.hooks.message.URI)), Session: s.id, Realm: s.realm.Name, AuthID: s.authID,
	})
	w.emit(Effect{Kind: FxJudged, Conn: w.slots.receivers[slot].conn, N: int64(len(w.hooks.judgements) - 1)})
}

// Judgement is what an FxJudged tells of, valid until the next Step. No effect has room for it, since each message
// would pay for that.
func (w *Worker) Judgement(e *Effect) *Judgement { return &w.hooks.judgements[e.N] }
