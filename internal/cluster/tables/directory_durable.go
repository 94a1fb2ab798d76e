package tables

import (
	"cmp"
	"slices"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// RetainedTestament is a testament with the option retain, which a durable realm stores. The Owner
// of a local session's testament is zero.
type RetainedTestament struct {
	HandoffItem
	Realm, Topic string
}

// ParseRetainedTestament decodes an item. ok is false unless it is a retained testament.
func ParseRetainedTestament(item HandoffItem) (t RetainedTestament, ok bool) {
	e, err := wire.ParseElement(item.Element)
	if err != nil || e.Kind != wire.Testament || !hasRetainFlag(e.Frame) {
		return t, false
	}

	_, _, _, topic, err := wire.ParseDestination(wamp.UnsafeBytes(e.Frame))
	return RetainedTestament{item, e.Realm, wamp.UnsafeString(topic)}, err == nil
}

// Affects reports whether the testament could replace or hide e, which is an event or tombstone of
// its topic, or bring back what e has cleared.
func (t RetainedTestament) Affects(e *topics.RetainedEvent) bool {
	x, _ := wire.ParseElement(t.Element)
	own, err := decodeRetainedEvent(&wire.Element{Realm: x.Realm, Frame: x.Frame})
	if err != nil {
		return false
	}

	// A testament is sorted after the events of its own session, whatever their filters are.
	isOfSameSession := e.Publisher == x.Session && !isTestament(e)
	return isOfSameSession || isClearTombstone(e) || own.Key() == e.Key()
}

// RetainedTestaments returns the pending retained testaments of all nodes, in no particular order.
func (d *Directory) RetainedTestaments() (all []RetainedTestament) {
	for node := range d.sessionsByNode {
		for id := range d.sessionsByNode[node].testaments {
			if t, ok := d.retainedTestament(route.NodeSlot(node), id); ok {
				all = append(all, t)
			}
		}
	}
	return all
}

// SortTestaments sorts testaments into the order in which they are published.
func SortTestaments(all []RetainedTestament) {
	slices.SortFunc(all, func(a, b RetainedTestament) int {
		if order := cmp.Or(cmp.Compare(a.Realm, b.Realm), cmp.Compare(a.Topic, b.Topic)); order != 0 {
			return order
		}

		x, _ := wire.ParseElement(a.Element)
		y, _ := wire.ParseElement(b.Element)
		return cmp.Or(cmp.Compare(x.Scope, y.Scope), cmp.Compare(x.TestamentSortKey, y.TestamentSortKey),
			cmp.Compare(a.ID, b.ID))
	})
}

func (d *Directory) retainedTestament(node route.NodeSlot, id uint64) (t RetainedTestament, ok bool) {
	n := &d.sessionsByNode[node]
	x := n.testaments[id]
	if x.retainKey == (sessionTopic{}) {
		return t, false
	}
	return ParseRetainedTestament(HandoffItem{Element: x.element, ID: id, Owner: n.incarnation})
}

// reportTestament calls DirectoryConfig.OnRetainedTestament if the directory has such a testament.
func (d *Directory) reportTestament(node route.NodeSlot, id uint64, isPending bool) {
	if d.onRetainedTestament == nil {
		return
	}
	if t, ok := d.retainedTestament(node, id); ok {
		d.onRetainedTestament(t, isPending)
	}
}
