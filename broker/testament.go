package broker

import (
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Testaments (advanced/pubsub_testament.md) are events that the router publishes when a session
// ends, for whatever reason. A testament is validated and gets its publication id when it is added.
// The session's worker stores it and adds it to the session directory. When the session ends, the
// worker publishes the testament in the session's lane, after all its earlier publications, and
// removes it from the directory. If a node is gone, a survivor publishes the testaments that remain
// in the directory (testament_orphans.go). Every copy of a testament has the same publication id,
// by which the subscribers' workers drop duplicates (testament_copies.go).

// maxEncodedTestamentBytes limits one testament, because it must fit in a table element of 32 KiB.
const maxEncodedTestamentBytes = 24 << 10

// testaments stores the testaments of a worker's sessions, mirrors them in the directory, and
// publishes them.
type testaments struct {
	// each session's testaments, by slot; only sessions that added one have an entry
	bySlot map[uint32]*sessionTestaments

	orphans orphanedPublications
	copies  testamentCopies

	broker       *Broker
	slots        *session.Table // the worker's sessions, which testaments only reads
	limits       *session.Limits
	scratchFrame *wire.Frame // scratch memory, shared with the worker
}

// sessionTestaments holds the testaments of one session.
type sessionTestaments struct {
	elementsByScope [wire.NumScopes][]string // encoded directory elements, in the order in which they were added
	// the number of testaments ever added, which is the position of the next one
	totalAdded uint64
	bytes      int // the total size of the elements
}

func (s *sessionTestaments) count() int {
	return len(s.elementsByScope[wire.Detached]) + len(s.elementsByScope[wire.Destroyed])
}

// lastSortKey returns the sort key of the testament that a session has just added.
func (t *testaments) lastSortKey(slot uint32) uint64 { return t.bySlot[slot].totalAdded - 1 }

// tableBytes returns the estimated memory that a session's testaments take in the directory.
func (t *testaments) tableBytes(slot uint32) int {
	if list := t.bySlot[slot]; list != nil {
		return route.DirectoryCost(list.count(), list.bytes)
	}
	return 0
}

// elements returns a session's testaments as directory elements, in the order of their publication.
func (t *testaments) elements(slot uint32) []string {
	if list := t.bySlot[slot]; list != nil {
		return slices.Concat(list.elementsByScope[:]...)
	}
	return nil
}

// readScope reads the keyword argument scope, which defaults to destroyed (TST-02).
func readScope(s wamp.Serializer, p codec.Payload) (wire.Scope, bool) {
	b := codec.EncodedKeywordArgument(s, p, "scope")
	if b == nil {
		return wire.Destroyed, true
	}

	switch name, _ := codec.DecodeText(s, b); name {
	case "detached":
		return wire.Detached, true
	case "destroyed":
		return wire.Destroyed, true
	}
	return 0, false
}

// parseAddTestamentCall sets f to the publication that an authorized add_testament call describes.
// If the arguments are invalid, it returns an error URI and a text for the caller.
func (t *testaments) parseAddTestamentCall(
	f *wire.Frame,
	slot uint32,
	m *codec.Message,
) (scope wire.Scope, err, text string) {
	s := &t.slots.BySlot[slot]
	serializer := t.slots.Receivers[slot].Serializer

	values := codec.EncodedArguments(serializer, m.Payload)
	var topic string
	ok := len(values) > 0
	if ok {
		topic, ok = codec.DecodeText(serializer, values[0])
	}
	if !ok {
		return 0, wamp.ErrInvalidArgument, "argument 1 must be a topic"
	}

	scope, ok = readScope(serializer, m.Payload)
	if !ok {
		return 0, wamp.ErrInvalidArgument, "scope must be detached or destroyed"
	}

	if !session.ValidURI(wamp.UnsafeBytes(topic), wamp.Exact, s.Realm.StrictURI) ||
		wamp.IsReservedURI(wamp.UnsafeBytes(topic)) {
		return 0, wamp.ErrInvalidURI, ""
	}

	roleDiscloses, _ := t.authorize(slot, m) // OnCall has already checked the permission
	var o codec.Options
	var pass codec.Passthrough
	if b := codec.EncodedKeywordArgument(serializer, m.Payload, "publish_options"); b != nil {
		var p codec.Parser
		var bad error
		o, pass, bad = p.ParsePublishOptions(serializer, b)
		if bad != nil || (session.UsesPassthru(&o) && s.WAMPRoles.PublisherFeatures&wamp.FeaturePayloadPassthru == 0) {
			return 0, wamp.ErrInvalidArgument, "publish_options must be a dict of valid PUBLISH options"
		}
	}
	if o.RetainFor != 0 {
		return 0, wamp.ErrInvalidArgument,
			"a testament cannot have x_retain_for; use retain, and the realm's retain_for applies"
	}

	disclose, allowed := s.DecideDisclosure(&o)
	if !allowed {
		return 0, wamp.ErrDiscloseMeDisallowed, ""
	}

	*f = wire.Frame{
		Kind:       wire.PublishTestament,
		Flags:      wire.PublishFlags(&o, disclose || roleDiscloses),
		Realm:      wamp.UnsafeBytes(s.Realm.Name),
		URI:        wamp.UnsafeBytes(topic),
		ID:         t.broker.core.RandomID(),
		Serializer: serializer,
		Pass:       pass,
	}
	f.From = publisherIdentity(s, f.Flags)
	if o.Has&codec.OptFilters != 0 {
		f.Filter = wire.FilterOf(&o)
	}

	values = append(values, nil, nil)
	var bad error
	_, f.Payload, bad = codec.JoinPayload(nil, serializer, values[1], values[2])
	if bad != nil || len(values) > 5 {
		return 0, wamp.ErrInvalidArgument, "the arguments must be a topic, a list and a dict"
	}
	return scope, "", ""
}

// add stores f as a testament of the session. If that would exceed a limit, it returns an error URI
// and a text for the caller.
func (t *testaments) add(slot uint32, scope wire.Scope, f *wire.Frame) (err, text string) {
	s := &t.slots.BySlot[slot]
	list := t.bySlot[slot]
	if list == nil {
		list = &sessionTestaments{}
	}

	if list.count() >= t.limits.Testaments {
		t.broker.core.Stats.Limited[route.LimitTestaments]++
		return wamp.ErrUnavailable,
			"this session has too many testaments (limits.testaments); remove them with wamp.session.flush_testaments"
	}

	b := wire.AppendFrame(nil, f)
	if len(b) > maxEncodedTestamentBytes {
		return wamp.ErrPayloadSizeExceeded,
			"a testament is limited to 24 KiB because every node stores it; send a smaller one"
	}

	e := string(wire.AppendTestament(nil, &wire.Element{
		Realm:            s.Realm.Name,
		Session:          s.ID,
		Scope:            scope,
		TestamentSortKey: list.totalAdded,
		Frame:            string(b),
	}))
	if list.bytes+len(e) > t.limits.TestamentBytes {
		t.broker.core.Stats.Limited[route.LimitTestamentBytes]++
		return wamp.ErrUnavailable,
			"this session's testaments exceed their total size limit (limits.testament_bytes); add fewer or smaller ones"
	}
	if !t.broker.host.MayAddTableEntry(slot, route.DirectoryCost(1, len(e))) {
		return wamp.ErrUnavailable, session.TablesFullText
	}

	list.totalAdded++
	list.bytes += len(e)
	list.elementsByScope[scope] = append(list.elementsByScope[scope], e)
	t.bySlot[slot] = list
	t.broker.core.NotifyTables(route.Op{Kind: route.OpTestamentAdd, Realm: s.Realm.Name, Session: s.ID, Element: e})
	return "", ""
}

// discardScope discards a session's testaments of one scope (TST-06).
func (t *testaments) discardScope(slot uint32, scope wire.Scope) {
	if list := t.bySlot[slot]; list != nil {
		t.removeScope(slot, list, scope)
		if list.count() == 0 {
			delete(t.bySlot, slot)
		}
	}
}

// removeScope removes the testaments of one scope from list and from the directory.
func (t *testaments) removeScope(slot uint32, list *sessionTestaments, scope wire.Scope) {
	s := &t.slots.BySlot[slot]
	for _, e := range list.elementsByScope[scope] {
		t.broker.core.NotifyTables(route.Op{
			Kind:    route.OpTestamentRemove,
			Realm:   s.Realm.Name,
			Session: s.ID,
			Element: e,
		})
		list.bytes -= len(e)
	}
	list.elementsByScope[scope] = nil
}

// publishAll publishes the testaments of a session that has ended, those with the scope "detached"
// first (TST-05). unresponsive means that the client may have been unreachable for a while, so its
// testaments must not replace newer retained events.
//
// Only the cluster loop can decide whether a retained testament replaces the retained event of
// another session. Such a testament is published only after that decision, and the session's later
// testaments wait too, to preserve their order.
func (t *testaments) publishAll(slot uint32, unresponsive bool) {
	list := t.bySlot[slot]
	if list == nil {
		return
	}

	delete(t.bySlot, slot)
	realm := t.slots.BySlot[slot].Realm
	waitsForClusterLoop := false
	for _, element := range slices.Concat(list.elementsByScope[:]...) {
		f, frame := t.parse(element)
		if rival := realm.RetainedEventCompetingWith(f); rival != nil && rival.Publisher != f.From.Session {
			waitsForClusterLoop = true
		}

		if !waitsForClusterLoop {
			t.publish(realm, f, false)
		}

		if f.Flags&wire.FlagRetain != 0 {
			t.broker.core.NotifyTables(route.Op{
				Kind:         route.OpRetain,
				Realm:        realm.Name,
				Session:      f.From.Session,
				Element:      frame,
				Unresponsive: unresponsive,
			})
		}

		op := route.Op{Kind: route.OpTestamentRemove, Realm: realm.Name, Session: f.From.Session, Element: element}
		if !waitsForClusterLoop {
			t.broker.core.NotifyTables(op)
			continue
		}
		op.Kind = route.OpTestamentDue
		t.proposeTestamentDue(realm, op)
	}
}

// publishUnlessSuperseded publishes a testament that has waited for the cluster loop, unless a
// newer retained event has superseded it.
func (t *testaments) publishUnlessSuperseded(realm *route.Realm, op route.Op) {
	if f, _ := t.parse(op.Element); realm.RetainedEventCompetingWith(f) == nil {
		t.publish(realm, f, false)
	}
	op.Kind = route.OpTestamentRemove
	t.broker.core.NotifyTables(op)
}

// renewPublicationID gives a testament a new publication id, after another node has published the
// testament although its session was still open. With the old id, the clients that received that
// premature event would discard the real one as a duplicate when the session ends.
func (t *testaments) renewPublicationID(session, publication uint64) {
	slot, ok := t.slots.ByID.Get(session)
	if !ok || t.bySlot[slot] == nil {
		return
	}

	list := t.bySlot[slot]
	for _, elements := range list.elementsByScope {
		for i, element := range elements {
			f, _ := t.parse(element)
			if f.ID != publication {
				continue
			}

			f.ID = t.broker.core.RandomID()
			e, _ := wire.ParseElement(element)
			e.Frame = string(wire.AppendFrame(nil, f))
			elements[i] = string(wire.AppendTestament(nil, &e))
			list.bytes += len(elements[i]) - len(element)

			t.broker.core.NotifyTables(route.Op{
				Kind:    route.OpTestamentAdd,
				Realm:   e.Realm,
				Session: e.Session,
				Element: elements[i],
			})
			t.broker.core.NotifyTables(route.Op{
				Kind:    route.OpTestamentRemove,
				Realm:   e.Realm,
				Session: e.Session,
				Element: element,
			})
		}
	}
}

// parse extracts the frame from a testament's directory element. It returns the parsed frame, which
// is valid until t.scratchFrame is reused, and the frame's encoding.
func (t *testaments) parse(element string) (f *wire.Frame, frame string) {
	e, _ := wire.ParseElement(element)
	f = t.scratchFrame
	if err := f.Parse(wamp.UnsafeBytes(e.Frame)); err != nil {
		panic("worker: cannot parse a testament that this worker wrote: " + err.Error())
	}
	f.Filter.Sort()
	return f, e.Frame
}

// discardAll discards a session's testaments without publishing them.
func (t *testaments) discardAll(slot uint32) {
	if list := t.bySlot[slot]; list != nil {
		delete(t.bySlot, slot)
		for scope := range wire.NumScopes {
			t.removeScope(slot, list, scope)
		}
	}
}

// discardUnretained discards the testaments of a revoked session, so that it cannot publish after
// its revocation. Its retained testaments stay, because they correct a status that would otherwise
// remain wrong forever.
func (t *testaments) discardUnretained(slot uint32) {
	t.discardIf(slot, func(element string) bool {
		f, _ := t.parse(element)
		return f.Flags&wire.FlagRetain == 0
	})
}

// discardIf discards each testament of a session for which the function discard, given the
// testament's directory element, returns true.
func (t *testaments) discardIf(slot uint32, discard func(element string) bool) {
	list := t.bySlot[slot]
	s := &t.slots.BySlot[slot]
	if list == nil {
		return
	}

	for scope, elements := range list.elementsByScope {
		list.elementsByScope[scope] = elements[:0]
		for _, element := range elements {
			if !discard(element) {
				list.elementsByScope[scope] = append(list.elementsByScope[scope], element)
				continue
			}

			list.bytes -= len(element)
			t.broker.core.NotifyTables(route.Op{
				Kind:    route.OpTestamentRemove,
				Realm:   s.Realm.Name,
				Session: s.ID,
				Element: element,
			})
		}
	}
}
