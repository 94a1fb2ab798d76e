package worker

import (
	"slices"

	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/hook"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// Testaments (advanced/pubsub_testament.md) are what a session has published when it is over, however it
// ends. A testament is checked and gets its publication id when it is added. Its worker keeps it and has it
// in the directory. When the session ends, the worker publishes the testament in the session's own lane,
// behind all earlier publications, and takes it out of the directory. If a node is gone, each of the others
// publishes to its own subscribers what the directory still has of that node's sessions
// (tables/directory.go). A subscriber that gets a testament twice sees the same publication id.

// testamentBytesMax bounds one testament, encoded: it is an element of the tables, which take 32 KiB.
const testamentBytesMax = 24 << 10

// will is what one session leaves behind.
type will struct {
	scopes [wire.Scopes][]string // elements of the directory, in the order in which they were added
	places uint64                // how many there have been
	bytes  int
}

func (l *will) count() int { return len(l.scopes[wire.Detached]) + len(l.scopes[wire.Destroyed]) }

// readScope reads the keyword scope, destroyed where it is not given (TST-02).
func readScope(s wamp.Serializer, p codec.Payload) (wire.Scope, bool) {
	b := codec.Keyword(s, p, "scope")
	if b == nil {
		return wire.Destroyed, true
	}
	switch name, _ := codec.Text(s, b); name {
	case "detached":
		return wire.Detached, true
	case "destroyed":
		return wire.Destroyed, true
	}
	return 0, false
}

// addTestament answers wamp.session.add_testament(topic, args, kwargs; publish_options, scope).
func (w *Worker) addTestament(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	s := &w.slots.sessions[slot]
	f := &w.scratch.stored
	scope, err, text := w.readTestament(f, slot, m)
	if err != "" {
		w.endCall(c, err, text)
		return
	}
	if w.hooks.active != nil {
		options := codec.Keyword(w.slots.receivers[slot].serializer, m.Payload, "publish_options")
		switch fate, err, text := w.weigh(slot, hook.Testament, f.URI, options, &f.Payload); fate {
		case isRefused:
			w.endCall(c, err, text)
			return
		case isDropped:
			w.returnNothing(c)
			return
		case isOver:
			return
		}
	}
	l := w.wills[slot]
	if l == nil {
		l = &will{}
	}
	if l.count() >= w.limits.Testaments {
		w.stats.Limited[route.LimitTestaments]++
		w.endCall(c, wamp.ErrUnavailable, "this session has too many testaments (limits.testaments); remove them with wamp.session.flush_testaments")
		return
	}
	b := wire.AppendFrame(nil, f)
	if len(b) > testamentBytesMax {
		w.endCall(c, wamp.ErrPayloadSizeExceeded, "a testament is limited to 24 KiB because every node stores it; send a smaller one")
		return
	}
	e := string(wire.AppendTestament(nil, &wire.Element{Realm: s.realm.Name, Session: s.id, Scope: scope, Place: l.places, Frame: string(b)}))
	if l.bytes+len(e) > w.limits.TestamentBytes {
		w.stats.Limited[route.LimitTestamentBytes]++
		w.endCall(c, wamp.ErrUnavailable, "this session's testaments exceed their total size limit (limits.testament_bytes); add fewer or smaller ones")
		return
	}
	if !w.mayAddEntry(slot, route.DirectoryCost(1, len(e))) {
		w.endCall(c, wamp.ErrUnavailable, tablesFullText)
		return
	}
	l.places++
	l.bytes += len(e)
	l.scopes[scope] = append(l.scopes[scope], e)
	w.wills[slot] = l
	w.proposeSession(route.Op{Kind: route.OpTestament, Realm: s.realm.Name, Session: s.id, Element: e})
	w.returnNothing(c)
	w.awaitLinks(slot)
}

// mayLeave says whether the session may publish what the call is to leave behind, and whether it is named
// then, as authorized does. It says yes to arguments that are none.
func (w *Worker) mayLeave(slot uint32, m *codec.Message) (disclose, ok bool) {
	ser := w.slots.receivers[slot].serializer
	values := codec.Arguments(ser, m.Payload)
	if len(values) == 0 {
		return false, true
	}
	topic, ok := codec.Text(ser, values[0])
	if !ok || !validURI(wamp.Octets(topic), wamp.Exact, w.slots.sessions[slot].realm.StrictURI) {
		return false, true
	}
	q := codec.Message{Type: m.Type, Request: m.Request, URI: wamp.Octets(topic), Options: codec.Options{Has: codec.OptAcknowledge, Acknowledge: true}}
	return w.authorized(slot, auth.Publish, wamp.Exact, &q)
}

// mayAdd says whether the session may leave behind what the call says.
func (w *Worker) mayAdd(slot uint32, m *codec.Message) bool {
	_, may := w.mayLeave(slot, m)
	return may
}

// readTestament makes f the publication that the arguments describe, as far as the session may publish it.
func (w *Worker) readTestament(f *wire.Frame, slot uint32, m *codec.Message) (scope wire.Scope, err, why string) {
	s, ser := &w.slots.sessions[slot], w.slots.receivers[slot].serializer
	values := codec.Arguments(ser, m.Payload)
	var topic string
	ok := len(values) > 0
	if ok {
		topic, ok = codec.Text(ser, values[0])
	}
	if !ok {
		return 0, wamp.ErrInvalidArgument, "argument 1 must be a topic"
	}
	if scope, ok = readScope(ser, m.Payload); !ok {
		return 0, wamp.ErrInvalidArgument, "scope must be detached or destroyed"
	}
	if !validURI(wamp.Octets(topic), wamp.Exact, s.realm.StrictURI) || wamp.Reserved(wamp.Octets(topic)) {
		return 0, wamp.ErrInvalidURI, ""
	}
	named, _ := w.mayLeave(slot, m) // it may: onCall has asked
	var o codec.Options
	var pass codec.Pass
	if b := codec.Keyword(ser, m.Payload, "publish_options"); b != nil {
		var p codec.Parser
		var bad error
		if o, pass, bad = p.PublishOptions(ser, b); bad != nil || passesThrough(&o) && s.roles.PublisherFeatures&wamp.FeaturePayloadPassthru == 0 {
			return 0, wamp.ErrInvalidArgument, "publish_options must be a dict of valid PUBLISH options"
		}
	}
	if o.RetainFor != 0 {
		return 0, wamp.ErrInvalidArgument, "a testament cannot have x_retain_for; use retain, and the realm's retain_for applies"
	}
	disclose, allowed := s.discloses(&o)
	if !allowed {
		return 0, wamp.ErrDiscloseMeDisallowed, ""
	}
	*f = wire.Frame{
		Kind: wire.PublishTestament, Flags: publishFlags(&o, disclose || named), Realm: wamp.Octets(s.realm.Name), URI: wamp.Octets(topic), ID: w.randomID(),
		Serializer: ser, Pass: pass,
	}
	f.From = s.publisher(f.Flags)
	if o.Has&codec.OptFilters != 0 {
		f.Filter = filterOf(&o)
	}
	values = append(values, nil, nil)
	var bad error
	if _, f.Payload, bad = codec.JoinPayload(nil, ser, values[1], values[2]); bad != nil || len(values) > 5 {
		return 0, wamp.ErrInvalidArgument, "the arguments must be a topic, a list and a dict"
	}
	return scope, "", ""
}

// flushTestaments answers wamp.session.flush_testaments(; scope): those of that scope are void (TST-06).
func (w *Worker) flushTestaments(c *dealer.Call, m *codec.Message) {
	slot := uint32(c.Caller)
	scope, ok := readScope(w.slots.receivers[slot].serializer, m.Payload)
	if !ok {
		w.endCall(c, wamp.ErrInvalidArgument, "scope must be detached or destroyed")
		return
	}
	if l := w.wills[slot]; l != nil {
		w.forgetTestaments(slot, l, scope)
		if l.count() == 0 {
			delete(w.wills, slot)
		}
	}
	w.returnNothing(c)
}

// forgetTestaments takes those of a scope out of the directory.
func (w *Worker) forgetTestaments(slot uint32, l *will, scope wire.Scope) {
	s := &w.slots.sessions[slot]
	for _, e := range l.scopes[scope] {
		w.proposeSession(route.Op{Kind: route.OpTestamentOver, Realm: s.realm.Name, Session: s.id, Element: e})
		l.bytes -= len(e)
	}
	l.scopes[scope] = nil
}

// publishWill publishes what a session that is over leaves behind: detached first (TST-05). unresponsive reports
// that the client may have been gone for a while, so newer retained events must stay (tables/lateevents.go).
//
// Only the cluster loop can decide whether a retained testament replaces the event of another session. Such a testament waits
// for that, and the session's later ones wait behind it.
func (w *Worker) publishWill(slot uint32, unresponsive bool) {
	l := w.wills[slot]
	if l == nil {
		return
	}
	delete(w.wills, slot)
	realm, waits := w.slots.sessions[slot].realm, false
	for _, element := range slices.Concat(l.scopes[:]...) {
		f, frame := w.parseTestament(element)
		if rival := route.RivalOfTestament(realm, f); rival != nil && rival.Publisher != f.From.Session {
			waits = true
		}
		if !waits {
			w.publishTestament(realm, f)
		}
		if f.Flags&wire.FlagRetain != 0 {
			w.proposeSession(route.Op{Kind: route.OpRetain, Realm: realm.Name, Session: f.From.Session, Element: frame, Unresponsive: unresponsive})
		}
		op := route.Op{Kind: route.OpTestamentOver, Realm: realm.Name, Session: f.From.Session, Element: element}
		if !waits {
			w.proposeSession(op)
			continue
		}
		op.Kind = route.OpTestamentDue
		w.propose(op, w.openProposal(realm, proposalKey{}, op).token)
	}
}

// onTestamentDue publishes a testament that has waited, unless it is outdated.
func (w *Worker) onTestamentDue(p *proposal) {
	if f, _ := w.parseTestament(p.op.Element); route.RivalOfTestament(p.realm, f) == nil {
		w.publishTestament(p.realm, f)
	}
	over := p.op
	over.Kind = route.OpTestamentOver
	w.proposeSession(over)
}

// onPremature gives a testament a new publication id, because clients that have had the old one would discard it when it is due.
func (w *Worker) onPremature(in *Input) {
	slot, ok := w.sessionByID(in.Session)
	if !ok || w.wills[slot] == nil {
		return
	}
	l := w.wills[slot]
	for _, elements := range l.scopes {
		for i, element := range elements {
			f, _ := w.parseTestament(element)
			if f.ID != in.ID {
				continue
			}
			f.ID = w.randomID()
			e, _ := wire.ParseElement(element)
			e.Frame = string(wire.AppendFrame(nil, f))
			elements[i] = string(wire.AppendTestament(nil, &e))
			l.bytes += len(elements[i]) - len(element)
			w.proposeSession(route.Op{Kind: route.OpTestament, Realm: e.Realm, Session: e.Session, Element: elements[i]})
			w.proposeSession(route.Op{Kind: route.OpTestamentOver, Realm: e.Realm, Session: e.Session, Element: element})
		}
	}
}

// parseTestament returns the frame of a testament's element, parsed into scratch memory and encoded.
func (w *Worker) parseTestament(element string) (f *wire.Frame, frame string) {
	e, _ := wire.ParseElement(element)
	f = &w.scratch.stored
	if err := f.Parse(wamp.Octets(e.Frame)); err != nil {
		panic("worker: cannot parse a testament that this worker wrote: " + err.Error())
	}
	f.Filter.Sort()
	return f, e.Frame
}

func (w *Worker) publishTestament(realm *route.Realm, f *wire.Frame) {
	to := w.matchesOf(realm, f.URI)
	w.number(f, to, false)
	w.deliver(f, realm, to, noSlot, 0)
	w.handOver(f, to, noSlot)
	w.stats.Testaments++
}

// dropWill lets a session end without its testaments.
func (w *Worker) dropWill(slot uint32) {
	if l := w.wills[slot]; l != nil {
		delete(w.wills, slot)
		for scope := range wire.Scopes {
			w.forgetTestaments(slot, l, scope)
		}
	}
}

// dropUnretainedTestaments keeps a revoked session from having the last word. Its retained testaments stay, because they
// correct a status that would otherwise be wrong for good.
func (w *Worker) dropUnretainedTestaments(slot uint32) {
	l, s := w.wills[slot], &w.slots.sessions[slot]
	if l == nil {
		return
	}
	for scope, elements := range l.scopes {
		l.scopes[scope] = nil
		for _, element := range elements {
			if f, _ := w.parseTestament(element); f.Flags&wire.FlagRetain != 0 {
				l.scopes[scope] = append(l.scopes[scope], element)
				continue
			}
			l.bytes -= len(element)
			w.proposeSession(route.Op{Kind: route.OpTestamentOver, Realm: s.realm.Name, Session: s.id, Element: element})
		}
	}
}

// returnNothing is the answer of a procedure that does not return a value.
func (w *Worker) returnNothing(c *dealer.Call) { w.returnValues(c) }

// returnValues ends a call of the router's own with a small result.
func (w *Worker) returnValues(c *dealer.Call, args ...any) {
	slot := uint32(c.Caller)
	s := w.slots.receivers[slot].serializer
	var p codec.Payload
	w.arena, p = codec.AppendPayload(w.arena, s, args, nil)
	at := len(w.arena)
	w.arena = codec.AppendResult(w.arena, s, c.Request, false, p)
	w.closeCall(c)
	w.send(slot, at, true)
}
