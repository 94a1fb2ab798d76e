package baseline

import (
	"maps"
	"slices"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// table is the replicated state machine. It is deterministic: it uses no clock
// and does not depend on map order. It accepts any entry in any state, because
// an entry that crashed one node would crash them all.
type table struct {
	nodes map[string]*rows
	owned map[procedure]map[owner]wamp.Invoke // accepted registrations, by the procedure that they can conflict on
}

// rows holds one node's elements, and the position of its last applied entry.
type rows struct {
	epoch, seq uint64
	elements   map[string]struct{}
}

type procedure struct {
	realm string
	match wamp.Match
	uri   string
}

type owner struct {
	node    string
	session uint64
}

func newTable() *table {
	return &table{nodes: map[string]*rows{}, owned: map[procedure]map[owner]wamp.Invoke{}}
}

// effects is the result of applying an entry.
type effects struct {
	counted bool  // the entry took effect: it was in sequence and not from an old incarnation
	refused []int // ascending indexes of the ops rejected as conflicting registrations
	changes []op  // the ops that changed the table, in order
}

// apply executes an entry and returns its effects.
func (t *table) apply(e *entry) (fx effects) {
	r := t.nodes[e.node]
	switch {
	case e.kind != change && (r == nil || r.epoch != e.epoch || (e.seq != 0 && e.seq != r.seq)):
		return fx // it targets another incarnation, or the node has since renewed its lease
	case e.kind == purge:
		return effects{true, nil, t.clear(e.node, r)}
	case e.kind == expire:
		return effects{true, nil, t.dropExclusive(e.node, r)}
	case e.seq != next(r, e.epoch):
		return fx
	case r == nil:
		r = &rows{epoch: e.epoch, elements: map[string]struct{}{}}
		t.nodes[e.node] = r
	case e.epoch > r.epoch:
		fx.changes = t.clear(e.node, r)
		r.epoch = e.epoch
	}
	r.seq = e.seq
	fx.counted = true
	for i, o := range e.ops {
		_, has := r.elements[o.element]
		switch {
		case has == o.add:
		case o.add && !t.register(e.node, o.element):
			fx.refused = append(fx.refused, i)
		case o.add:
			r.elements[o.element] = struct{}{}
			fx.changes = append(fx.changes, o)
		default:
			t.drop(e.node, r, o.element)
			fx.changes = append(fx.changes, o)
		}
	}
	return fx
}

// next returns the seq that the table expects next from an incarnation. For an
// old incarnation it returns 0, which no change has.
func next(r *rows, epoch uint64) uint64 {
	switch {
	case r == nil || epoch > r.epoch:
		return 1
	case epoch == r.epoch:
		return r.seq + 1
	}
	return 0
}

// clear removes all elements of a node.
func (t *table) clear(node string, r *rows) (out []op) {
	for _, x := range slices.Sorted(maps.Keys(r.elements)) {
		t.drop(node, r, x)
		out = append(out, op{element: x})
	}
	return out
}

// ownsExclusive reports whether the node has a single-owner registration.
func (t *table) ownsExclusive(node string) bool {
	for _, owners := range t.owned {
		for o, invoke := range owners {
			if o.node == node && invoke == wamp.Single {
				return true
			}
		}
	}
	return false
}

// dropExclusive removes a node's single-owner registrations.
func (t *table) dropExclusive(node string, r *rows) (out []op) {
	for _, x := range slices.Sorted(maps.Keys(r.elements)) {
		if isExclusive(x) {
			t.drop(node, r, x)
			out = append(out, op{element: x})
		}
	}
	return out
}

func (t *table) drop(node string, r *rows, element string) {
	delete(r.elements, element)
	if p, o, _, ok := registration(node, element); ok {
		delete(t.owned[p], o)
		if len(t.owned[p]) == 0 {
			delete(t.owned, p)
		}
	}
}

// register records a registration, and returns false if it conflicts with an
// existing one. Other elements never conflict.
func (t *table) register(node, element string) bool {
	p, o, invoke, ok := registration(node, element)
	if !ok {
		return true
	}
	for other, policy := range t.owned[p] {
		if other != o && (policy != invoke || policy == wamp.Single) {
			return false
		}
	}
	if t.owned[p] == nil {
		t.owned[p] = map[owner]wamp.Invoke{}
	}
	t.owned[p][o] = invoke
	return true
}

func registration(node, element string) (procedure, owner, wamp.Invoke, bool) {
	e, err := wire.ParseElement(element)
	if err != nil || e.Kind != wire.Registration {
		return procedure{}, owner{}, 0, false
	}
	return procedure{e.Realm, e.Match, e.URI}, owner{node, e.Session}, e.Invoke, true
}

// snapshot encodes the table as one entry per node, which adds all of that
// node's elements.
func (t *table) snapshot() (b []byte) {
	for _, name := range slices.Sorted(maps.Keys(t.nodes)) {
		r := t.nodes[name]
		e := entry{kind: change, node: name, epoch: r.epoch, seq: r.seq}
		for _, x := range slices.Sorted(maps.Keys(r.elements)) {
			e.ops = append(e.ops, op{true, x})
		}
		b = e.append(b)
	}
	return b
}

// restore decodes a snapshot.
func restore(b []byte) (*table, error) {
	t := newTable()
	for len(b) > 0 {
		e, rest, err := nextEntry(b)
		if err != nil {
			return nil, err
		}
		if e.kind != change {
			return nil, errEntry
		}
		seq := e.seq
		e.seq = 1
		t.apply(&e)
		t.nodes[e.node].seq = seq
		b = rest
	}
	return t, nil
}
