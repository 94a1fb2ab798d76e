package dealer

import (
	"slices"

	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/wire"
)

// reachableSessionOf returns callee, or a replaced callee if only that one can be reached. When a
// partition ends, a minority's node can learn of a callee's new session through a third node, before
// its own link has returned. The former session still serves then.
func (d *Dealer) reachableSessionOf(
	callee *procedures.Callee,
	r *procedures.Registration,
	f *wire.Frame,
) *procedures.Callee {
	isLinked := func(c *procedures.Callee) bool { return c.Node == 0 || d.core.Peers.Linked.Has(c.Node) }
	if isLinked(callee) {
		return callee
	}

	for i := range r.Callees {
		if c := &r.Callees[i]; c.Superseded && isLinked(c) && !slices.Contains(f.Tried, c.Session) {
			return c
		}
	}
	return callee
}
