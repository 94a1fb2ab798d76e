package worker

import (
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Hooks are plugins and functions of an embedding program that evaluate the publications, calls and
// testaments of clients. The client's worker calls them after authorization and before it routes
// the message. A message is therefore evaluated once, and other nodes trust the result.
//
// Each CALL of a progressive call is evaluated, because the callee receives each of them. A
// testament is evaluated when it is added, because its client can still receive an error then, and
// the nodes that may have to publish it know nothing about its session. It is not evaluated again
// after a reload. Hooks do not see the router's own calls and publications.

const (
	// A session is ended when maxHookFailures of its messages make a hook fail within
	// hookFailureWindow. After each failure the plugin must be instantiated again, which typically
	// takes a millisecond. The limit thus keeps one session from wasting more than about 1% of its
	// worker's time.
	maxHookFailures   = 50
	hookFailureWindow = int64(10 * time.Second)
	// maxHookTextBytes limits the error text that a hook sends to a client.
	maxHookTextBytes = 1 << 10
)

// HookReport describes a hook's verdict for the log.
type HookReport struct {
	HookName   string // the hook's name
	ReportOnly bool   // the verdict was not enforced
	// the hook itself failed on the message
	Failed      bool
	Action      hook.Action
	Kind        hook.Kind // the kind of message that the hook evaluated
	Error, Text string    // the error URI and the error text of the verdict
	URI         string    // the message's topic or procedure
	Session     uint64
	Realm       string
	AuthID      string
}

// hookFailures counts the messages of one session that have made a hook fail in the current period
// of hookFailureWindow.
type hookFailures struct {
	periodStartedAt int64
	count           int
}

// hookRunner calls a worker's hooks, and validates and counts their verdicts.
type hookRunner struct {
	// installedHooks holds the installed hooks. It is nil if there are none, so that callers need
	// only one comparison to skip them.
	installedHooks []*hook.Installed
	failuresBySlot map[uint32]hookFailures // the recent hook failures that each open session has caused, by slot
	reports        []HookReport            // the verdicts that the current step logs

	worker   *Worker
	sessions *session.Table // the worker's sessions, which the runner only reads

	message hook.Message // the current message as hooks see it
	// buffers for the MessagePack form of a message in another serializer
	msgpackOptionsBuffer, msgpackPayloadBuffer []byte
	duplicateKeyChecker                        codec.DuplicateKeyChecker // finds duplicate dict keys in a payload
}

// installHooks replaces the hooks.
func (h *hookRunner) installHooks(all []*hook.Installed) {
	h.installedHooks = all
	h.worker.core.HasHooks = len(all) > 0
}

// clearReports discards the reports of the previous step.
func (h *hookRunner) clearReports() {
	if len(h.reports) > 0 {
		clear(h.reports)
		h.reports = h.reports[:0]
	}
}

// forgetFailures deletes the failure count of a session that has ended.
func (h *hookRunner) forgetFailures(slot uint32) { delete(h.failuresBySlot, slot) }

// runHooks passes a message of an open session to each hook that applies to it, until one refuses
// or drops it. target is the topic or procedure. options and payload are encoded in the session's
// serializer. If a hook replaces the payload, evaluate stores the new one in *payload, in the same
// serializer. uri and text are the error for the client if the message is refused.
func (h *hookRunner) runHooks(
	slot uint32,
	kind hook.Kind,
	target, options []byte,
	payload *codec.Payload,
) (outcome session.HookOutcome, uri, text string) {
	s := &h.sessions.BySlot[slot]
	var invalid error
	prepared := false

	for _, installed := range h.installedHooks {
		if !h.hookApplies(installed, s.Realm, target) {
			continue
		}

		if !prepared {
			prepared = true
			invalid = h.prepareMessage(slot, kind, target, options, *payload)
		}

		v, replacement := h.callHook(slot, installed, invalid)
		if v.Failed || v.Action == hook.Refuse || (installed.ReportOnly && v.Action != hook.Pass) {
			h.logVerdict(slot, installed, &v)
		}
		if installed.ReportOnly {
			continue
		}

		if v.Failed && h.endSessionAtFailureLimit(slot) {
			return session.HookEndedSession, "", ""
		}

		switch v.Action {
		case hook.Refuse:
			h.recordDenial(slot, kind, target, session.DeniedByHook, installed.Name)
			return session.HookRefused, v.Error, v.Text
		case hook.Drop:
			h.recordDenial(slot, kind, target, session.DroppedByHook, installed.Name)
			return session.HookDropped, "", ""
		case hook.Replace:
			*payload = replacement
		}
	}
	return session.HookPassed, "", ""
}

// hookApplies reports whether a hook is configured for that realm and URI.
func (h *hookRunner) hookApplies(installed *hook.Installed, realm *route.Realm, uri []byte) bool {
	if installed.URIs != nil && !h.rulesMatchURI(installed.URIs, uri) {
		return false
	}
	if installed.Realms == nil {
		return true
	}

	for _, name := range installed.Realms {
		if name == realm.Name || (wamp.IsRealmTemplate(name) && wamp.MatchesRealmTemplate(name, realm.Name)) {
			return true
		}
	}
	return false
}

// prepareMessage sets h.message. It returns an error if hooks cannot evaluate the message: either
// MessagePack cannot represent one of its values, so MessagePack receivers would not get it either,
// or the payload has a duplicate key.
func (h *hookRunner) prepareMessage(slot uint32, kind hook.Kind, target, options []byte, p codec.Payload) (err error) {
	s := &h.sessions.BySlot[slot]
	_, unixMillis := h.now()
	h.message = hook.Message{
		Kind:    kind,
		Session: s.ID,
		Realm:   s.Realm.Name,
		AuthID:  s.AuthID,
		Role:    s.AuthRole,
		URI:     target,
		Options: options,
		Payload: p.Raw,
		Now:     unixMillis,
	}
	m := &h.message

	if cap(h.msgpackPayloadBuffer) > session.MaxReusedArenaBytes {
		h.msgpackPayloadBuffer = nil
	}

	if from := h.sessions.Receivers[slot].Serializer; from != wamp.MsgPack {
		transcoder := &h.worker.core.Transcoding.Transcoder
		if len(options) > len("{}") || (from == wamp.CBOR && len(options) > 1) {
			h.msgpackOptionsBuffer, err = transcoder.TranscodeValue(h.msgpackOptionsBuffer[:0], from, wamp.MsgPack,
				options)
			if err != nil {
				return err
			}
			m.Options = h.msgpackOptionsBuffer
		}

		if p.N > 0 {
			h.msgpackPayloadBuffer, err = transcoder.TranscodePayload(h.msgpackPayloadBuffer[:0], from, wamp.MsgPack, p)
			if err != nil {
				return err
			}
			if transcoder.HadDuplicateKey() {
				return errDuplicateKey
			}
			m.Payload = h.msgpackPayloadBuffer
		}
	}

	if h.duplicateKeyChecker.HasDuplicate(m.Payload) {
		return errDuplicateKey
	}
	if !isNonEmptyMap(m.Options) {
		m.Options = nil
	}
	return nil
}

// errDuplicateKey rejects a payload with a duplicate dict key. A hook might read one of the two
// values, and the receivers the other.
var errDuplicateKey = errors.New("a dict in the payload has a duplicate key; send each key once")

// isNonEmptyMap reports whether a MessagePack value is a map with at least one entry. Clients that
// have no options send an empty map, an empty list or null.
func isNonEmptyMap(msgpack []byte) bool {
	return len(msgpack) > 1 && (msgpack[0]&0xf0 == 0x80 || msgpack[0] == 0xde || msgpack[0] == 0xdf)
}

// callHook passes h.message to one hook, and validates and counts the verdict. If the invalid
// parameter holds an error, the message is refused with that error and the hook is not called. A
// replacement payload is returned in the session's serializer.
func (h *hookRunner) callHook(
	slot uint32,
	installed *hook.Installed,
	invalid error,
) (v hook.Verdict, replacement codec.Payload) {
	n := installed.Counts
	n.Calls++

	switch {
	case invalid != nil:
		v = hook.Verdict{Action: hook.Refuse, Error: wamp.ErrInvalidArgument, Text: invalid.Error()}
	case installed.Clock == nil:
		v = installed.Hook.Evaluate(&h.message)
	default:
		from := installed.Clock()
		v = installed.Hook.Evaluate(&h.message)
		n.Time += installed.Clock() - from
	}

	if v.Action == hook.Replace && !v.Failed {
		var err error
		replacement, err = h.copyReplacementPayload(slot, v.Payload, installed.ReportOnly)
		if err != nil {
			v = hook.Verdict{
				Action: hook.Refuse,
				Failed: true,
				Text:   "a plugin hook replaced the payload with one that cannot be sent: " + err.Error(),
			}
		}
	}

	if v.Failed {
		n.Failed++
		if installed.Open {
			v.Action = hook.Pass
		}
	}

	switch v.Action {
	case hook.Pass:
		return v, replacement
	case hook.Drop:
		n.Dropped++
	case hook.Replace:
		n.Replaced++
	default:
		n.Refused++
		h.normalizeRefusal(&v)
	}
	return v, replacement
}

// copyReplacementPayload validates the payload b that a hook has returned, as if the client had
// sent it. It returns a copy, because the hook may reuse the memory of b in its next call. Later
// hooks see the new payload, unless reportOnly is set.
func (h *hookRunner) copyReplacementPayload(slot uint32, b []byte, reportOnly bool) (p codec.Payload, err error) {
	if longest := h.sessions.BySlot[slot].Role.MaxRoleMessageBytes; len(b) > longest {
		return p, errors.New("its size of " + strconv.Itoa(len(b)) +
			" bytes exceeds this session's message size limit of " + strconv.Itoa(longest))
	}

	arena := &h.worker.core.Arena
	at := len(*arena)
	*arena = append(*arena, b...)
	p, err = codec.ParsePayload(wamp.MsgPack, (*arena)[at:len(*arena):len(*arena)])
	if err != nil {
		return p, err
	}

	msgpack := p.Raw
	if to := h.sessions.Receivers[slot].Serializer; to != wamp.MsgPack && p.N > 0 {
		at = len(*arena)
		*arena, err = h.worker.core.Transcoding.Transcoder.TranscodePayload(*arena, wamp.MsgPack, to, p)
		if err != nil {
			return p, err
		}
		p.Raw = (*arena)[at:len(*arena):len(*arena)]
	}

	if !reportOnly {
		h.message.Payload = msgpack
	}
	return p, nil
}

// normalizeRefusal turns v into a refusal with a valid error URI and a non-empty UTF-8 text of
// limited length.
func (h *hookRunner) normalizeRefusal(v *hook.Verdict) {
	v.Action = hook.Refuse
	if !session.ValidURI(wamp.UnsafeBytes(v.Error), wamp.Exact, false) {
		v.Error = wamp.ErrNotAuthorized
		if v.Failed {
			v.Error = wamp.ErrUnavailable
		}
	}

	if v.Text == "" {
		prefix := session.ErrorPrefixByMessageType[wamp.Publish]
		if h.message.Kind == hook.Call {
			prefix = session.ErrorPrefixByMessageType[wamp.Call]
		}
		arena := &h.worker.core.Arena
		at := len(*arena)
		*arena = wamp.AppendQuoted(append(*arena, prefix...), h.message.URI)
		*arena = append(*arena, ": rejected by a plugin hook"...)
		v.Text = wamp.UnsafeString((*arena)[at:])
	}

	v.Text = strings.ToValidUTF8(v.Text, "\ufffd")
	if n := maxHookTextBytes; len(v.Text) > n {
		for !utf8.RuneStart(v.Text[n]) {
			n--
		}
		v.Text = v.Text[:n]
	}
}

// endSessionAtFailureLimit counts a message that made a hook fail. If the session has reached the
// limit, it ends the session and returns true.
func (h *hookRunner) endSessionAtFailureLimit(slot uint32) bool {
	now, _ := h.now()
	if !h.countFailure(slot, now) {
		return false
	}

	h.worker.core.AbortSession(slot, wamp.ErrUnavailable,
		"a plugin hook failed on "+strconv.Itoa(maxHookFailures)+" messages from this session within "+
			strconv.Itoa(int(hookFailureWindow/int64(time.Second)))+" s; see the router's log for the cause")
	return true
}

// countFailure records that a session's message made a hook fail, and reports whether the session
// has reached the limit.
func (h *hookRunner) countFailure(slot uint32, now int64) bool {
	f := h.failuresBySlot[slot]
	if now-f.periodStartedAt >= hookFailureWindow {
		f = hookFailures{periodStartedAt: now}
	}
	f.count++
	if f.count >= maxHookFailures {
		return true
	}

	if h.failuresBySlot == nil {
		h.failuresBySlot = map[uint32]hookFailures{}
	}
	h.failuresBySlot[slot] = f
	return false
}

// logVerdict logs a hook's verdict.
func (h *hookRunner) logVerdict(slot uint32, installed *hook.Installed, v *hook.Verdict) {
	s := &h.sessions.BySlot[slot]
	arena := &h.worker.core.Arena
	clone := func(text string) string { // copies a text that aliases the hook's memory or the message
		at := len(*arena)
		*arena = append(*arena, text...)
		return wamp.UnsafeString((*arena)[at:len(*arena):len(*arena)])
	}

	h.reports = append(h.reports, HookReport{
		HookName:   installed.Name,
		ReportOnly: installed.ReportOnly,
		Failed:     v.Failed,
		Action:     v.Action,
		Kind:       h.message.Kind,
		Error:      clone(v.Error),
		Text:       clone(v.Text),
		URI:        clone(wamp.UnsafeString(h.message.URI)),
		Session:    s.ID,
		Realm:      s.Realm.Name,
		AuthID:     s.AuthID,
	})
	h.worker.core.EmitEffect(session.Effect{
		Kind: session.FxHookReport,
		Conn: h.sessions.Receivers[slot].Conn,
		N:    int64(len(h.reports) - 1),
	})
}
