package tables

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// A testament is an element of its node's set until its session ends. The directory stores the
// testaments of all nodes, so that it can publish them if their node is lost.

// testamentsByID holds the testaments of one node's sessions, by publication id.
type testamentsByID map[uint64]storedTestament

type storedTestament struct {
	element   string
	syncRound uint8        // the node's nodeSessions.syncRound when it last sent this testament
	retainKey sessionTopic // the testament's session and topic if it is to be retained; zero otherwise
}

type sessionTopic struct {
	session uint64
	topic   string
}

// proposeTestament proposes to add a local session's testament to this node's set, or to remove it.
// The proposal's result is ignored, because this node publishes the testament even if replication
// fails. A new testament gets a hybrid clock timestamp in TestamentSortKey, which orders it against
// the session's other testaments and against retained events.
func (d *Directory) proposeTestament(op *route.Op, out []Effect) []Effect {
	e, _ := wire.ParseElement(op.Element)
	id, _ := testamentID(wamp.UnsafeBytes(e.Frame))
	change := SetChange{Add: op.Kind == route.OpTestamentAdd, Element: d.sessionsByNode[0].testaments[id].element}
	if change.Add {
		if m := d.metaEvents; m != nil {
			e.TestamentSortKey = m.tables.advanceHybridClock(m.tables.wallClockMillis)
		}
		change.Element = string(wire.AppendTestament(nil, &e))
		_ = d.addTestament(0, change.Element, &e) // cannot fail, because a local worker encoded the frame
	} else {
		d.forgetTestament(0, id)
	}

	d.lastProposalID++
	return append(out, Effect{Kind: TxPropose, Token: d.lastProposalID | directoryProposalBit, Op: change})
}

// OwnTestament returns the stored element of the local testament that the frame publishes. It
// returns "" if the frame does not publish a local testament.
func (d *Directory) OwnTestament(frame []byte) string {
	if len(frame) < 2 || wire.Kind(frame[1]) != wire.PublishTestament {
		return ""
	}
	id, _ := testamentID(frame)
	return d.sessionsByNode[0].testaments[id].element
}

// addTestament records a node's testament; e is the parsed element.
func (d *Directory) addTestament(node route.NodeSlot, element string, e *wire.Element) error {
	id, err := testamentID(wamp.UnsafeBytes(e.Frame))
	if err != nil {
		d.unusableElementCount++
		return err
	}

	if d.metaEvents != nil {
		d.metaEvents.tables.observeClock(node, e.TestamentSortKey)
	}

	d.forgetTestament(node, id)
	n := &d.sessionsByNode[node]
	if n.testaments == nil {
		n.testaments = testamentsByID{}
	}

	x := storedTestament{element: element, syncRound: n.syncRound}
	if _, _, _, topic, _ := wire.ParseDestination(wamp.UnsafeBytes(e.Frame)); hasRetainFlag(e.Frame) {
		x.retainKey = sessionTopic{e.Session, string(topic)}
		d.retainTestamentCounts[x.retainKey]++
	}
	n.testaments[id] = x
	d.reportTestament(node, id, true)
	return nil
}

// removeTestament undoes addTestament.
func (d *Directory) removeTestament(node route.NodeSlot, element string, e *wire.Element) {
	id, err := testamentID(wamp.UnsafeBytes(e.Frame))
	if err == nil && d.sessionsByNode[node].testaments[id].element == element {
		d.forgetTestament(node, id)
	}
}

func (d *Directory) forgetTestament(node route.NodeSlot, id uint64) {
	d.reportTestament(node, id, false)

	l := d.sessionsByNode[node].testaments
	if k := l[id].retainKey; d.retainTestamentCounts[k] > 1 {
		d.retainTestamentCounts[k]--
	} else {
		delete(d.retainTestamentCounts, k)
	}
	delete(l, id)
}

// hasTestamentToRetain reports whether a session has a pending testament that will be retained on
// the topic.
func (d *Directory) hasTestamentToRetain(session uint64, topic string) bool {
	return d.retainTestamentCounts[sessionTopic{session, topic}] > 0
}

// Published inspects a frame from a peer. If the frame publishes a testament, the directory forgets
// its copy of that testament. Otherwise this node would publish the testament a second time if the
// peer crashed before removing the testament's element.
func (d *Directory) Published(node route.NodeSlot, frame []byte) {
	if len(frame) > 1 && wire.Kind(frame[1]) == wire.PublishTestament {
		if id, err := testamentID(frame); err == nil {
			d.forgetTestament(node, id)
		}
	}
}

// forgetOutdatedTestaments drops the testaments that were missing when the node resent its whole
// set. They were published or withdrawn while the node was unreachable.
func (d *Directory) forgetOutdatedTestaments(node route.NodeSlot) {
	n := &d.sessionsByNode[node]
	for id, x := range n.testaments {
		if x.syncRound != n.syncRound {
			d.forgetTestament(node, id)
		}
	}
}

// publishTestaments queues the testaments of a lost node for TakeOrphaned, and for the local
// subscribers. They are ordered by realm, session and scope, and then by when they were added.
func (d *Directory) publishTestaments(node route.NodeSlot) {
	n := &d.sessionsByNode[node]
	d.queueTestaments(n.incarnation, n.testaments)
	for id := range n.testaments {
		d.forgetTestament(node, id)
	}
	n.testaments = nil
}

// MarkReplaced records that the client of another node's session has moved on. The session's
// testaments are not published if that node is lost.
func (d *Directory) MarkReplaced(session uint64) { d.replacedSessions.Put(session, true) }

func (d *Directory) queueTestaments(owner Incarnation, l testamentsByID) {
	if len(l) == 0 {
		return
	}

	all := make([]*wire.Element, 0, len(l))
	for _, x := range l {
		e, _ := wire.ParseElement(x.element)
		if !d.replacedSessions.Get(e.Session) {
			all = append(all, &e)
		}
	}
	slices.SortFunc(all, func(a, b *wire.Element) int {
		return cmp.Or(cmp.Compare(a.Realm, b.Realm), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Scope, b.Scope),
			cmp.Compare(a.TestamentSortKey, b.TestamentSortKey))
	})

	for i := range all {
		r := d.openRealm(all[i].Realm)
		_, _, _, topic, err := wire.ParseDestination(wamp.UnsafeBytes(all[i].Frame))
		if r == nil || err != nil {
			continue
		}

		element := string(wire.AppendTestament(nil, all[i]))
		d.orphanedTestaments = append(d.orphanedTestaments, HandoffItem{Element: element, Owner: owner})
		if hasRetainFlag(all[i].Frame) {
			d.testamentsToRetain = append(d.testamentsToRetain, element)
		}
		if d.hasSubscriberIn(r.Index, wamp.UnsafeString(topic)) {
			d.metaEventQueue.events = append(d.metaEventQueue.events,
				queuedMetaEvent{realmIndex: r.Index, testamentFrame: all[i].Frame})
		}
	}
}

// hasRetainFlag reports whether a publication frame is to be retained.
func hasRetainFlag(publication string) bool {
	var f wire.Frame
	return f.Parse(wamp.UnsafeBytes(publication)) == nil && f.Flags&wire.FlagRetain != 0
}

// TakeUnretained returns and clears the list of testaments that the caller must now store as
// retained events. They belong to the sessions of lost nodes, and every remaining node retains
// them.
func (d *Directory) TakeUnretained() (elements []string) {
	elements = d.testamentsToRetain
	d.testamentsToRetain = nil
	return elements
}

// TakeOrphaned returns and clears the list of lost nodes' testaments, in the order of their
// publication. The caller must have one survivor publish them.
func (d *Directory) TakeOrphaned() (testaments []HandoffItem) {
	testaments = d.orphanedTestaments
	d.orphanedTestaments = nil
	return testaments
}

// HasOrphaned reports whether TakeOrphaned would return anything.
func (d *Directory) HasOrphaned() bool { return len(d.orphanedTestaments) > 0 }

// HoldTestaments makes NextEvent stop at the next testament, or continue. That lets the publication
// precede both the local copy and the leave events.
func (d *Directory) HoldTestaments(on bool) { d.metaEventQueue.holdsTestaments = on }

// OpenTestament returns the frame of a testament's element, and opens its realm. It returns "" if
// that is not possible.
func (d *Directory) OpenTestament(element string) (frame string) {
	e, err := wire.ParseElement(element)
	if err != nil || e.Kind != wire.Testament || d.openRealm(e.Realm) == nil {
		return ""
	}
	return e.Frame
}

// IsOutdatedTestament reports whether a newer retained event has superseded an orphaned testament.
// The caller must already have tried to retain the testaments from TakeUnretained.
func (d *Directory) IsOutdatedTestament(element string) bool {
	e, _ := wire.ParseElement(element)
	r := d.openRealm(e.Realm)
	return r != nil && d.isOutdatedTestament(&queuedMetaEvent{realmIndex: r.Index, testamentFrame: e.Frame})
}

// testamentID reads the publication id of a testament's frame.
func testamentID(b []byte) (uint64, error) {
	var f wire.Frame
	if err := f.Parse(b); err != nil {
		return 0, err
	}
	if f.Kind != wire.PublishTestament {
		return 0, wire.ErrFrame
	}
	return f.ID, nil
}
