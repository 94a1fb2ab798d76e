package tables

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// An x_once publisher can move to a node that has not received its last retained events. If that
// node's clock is behind, the new event gets an earlier stamp than its predecessors. Only that node
// knows the true order, so it stores its event again when a predecessor arrives. Nodes cannot loop,
// because of two publications only one is the other's predecessor.

// publicationSet is a set of publication ids.
type publicationSet = interface{ Contains(publication uint64) bool }

// SetPredecessors sets the publications that must not replace the event of the next call of Retain.
// p may be nil.
func (ret *Retention) SetPredecessors(p interface{ Contains(publication uint64) bool }) {
	ret.currentPredecessors = p
}

// attachPredecessors records the predecessors of a local event, if it is retained.
func (ret *Retention) attachPredecessors(r *route.Realm, e *topics.RetainedEvent, p publicationSet) {
	if p == nil {
		return
	}
	if current := r.Retained().Get(e.Topic, &e.Filter); current != nil && current.ID == e.ID {
		ret.entries[current].predecessors = p
	}
}

// reorderAfterPredecessor sorts the current event directly after the remote event e, if e is a
// predecessor that would replace it.
func (ret *Retention) reorderAfterPredecessor(r *route.Realm, e *topics.RetainedEvent, out []Effect) []Effect {
	k := ret.entries[r.Retained().Get(e.Topic, &e.Filter)]
	if k == nil || k.predecessors == nil || !e.Newer(k.event) || !k.predecessors.Contains(e.ID) {
		return out
	}

	x := wire.Element{Realm: r.Name, Frame: k.event.Body}
	ret.sortDirectlyAfter(&x, e, actualPublishClock(k.event), lifetimeOf(k.event))
	successor, _ := decodeRetainedEvent(&x) // a fresh copy, because workers may be reading the event
	out = ret.storeLocalEvent(r, &x, successor, k.arrivedAt, out)
	ret.attachPredecessors(r, successor, k.predecessors)
	return out
}
