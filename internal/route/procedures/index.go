package procedures

import (
	"strings"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

// Index holds the registrations of one realm. A nil or zero Index is empty.
//
// An Index is immutable, apart from its round-robin counters, and is safe for concurrent reads.
// Only the owner of the routing table may make edits. An edit returns a new Index, or the receiver
// if nothing changes.
type Index struct {
	registrations pattern.Map[Registration]
}

// Match returns the registration that handles procedure, or nil if there is none. An exact match
// wins, then the longest prefix in bytes, then the wildcard with the highest precedence
// (advanced/rpc_pattern_based_registration.md). A prefix always wins over a wildcard. The
// private procedures of resumable calls, under "kleeblatt.run.", match only exactly. Match does not
// allocate.
func (idx *Index) Match(procedure []byte) *Registration {
	if idx == nil {
		return nil
	}

	r := idx.registrations.BestMatch(procedure)
	if r != nil && r.Match != wamp.Exact && strings.HasPrefix(wamp.UnsafeString(procedure), wamp.RunPrefix) {
		return nil
	}
	return r
}

// Get returns the registration with exactly the key k, or nil if there is none.
func (idx *Index) Get(k Key) *Registration {
	if idx == nil {
		return nil
	}
	return idx.registrations.Get(k.Match, k.Procedure)
}

// Len returns the number of registrations.
func (idx *Index) Len() int {
	if idx == nil {
		return 0
	}
	return idx.registrations.Len()
}

// All iterates over the registrations, in an order that is determined only by the set of keys.
func (idx *Index) All(yield func(*Registration) bool) {
	if idx != nil {
		idx.registrations.All(yield)
	}
}

// WithCallee returns an Index in which c has registered k with the given invocation policy. It
// replaces any existing entry of the same session. The registration is created with the given id
// for its first callee, keeps that ID, and is removed with its last callee.
//
// The router must check that the invocation policies are compatible; the Index applies the policy
// of the first callee. The Index retains k.Procedure. The cost grows with the number of callees:
// their list is searched, and it is copied unless c joins the end of a shared registration.
func (idx *Index) WithCallee(k Key, id uint64, invoke wamp.Invoke, c Callee) *Index {
	c.Invoke = invoke
	old := idx.Get(k)
	if old == nil {
		return idx.withRegistration(k, newRegistration(k, id, c))
	}
	if r := old.withCallee(c); r != old {
		return idx.withRegistration(k, r)
	}
	return idx
}

// WithoutCallee returns an Index in which the session is not a callee of k.
func (idx *Index) WithoutCallee(k Key, node uint8, session uint64) *Index {
	old := idx.Get(k)
	if r := old.withoutSession(node, session); r != old {
		return idx.withRegistration(k, r)
	}
	return idx
}

// WithoutNode returns an Index without the callees of node. It scans all registrations.
func (idx *Index) WithoutNode(node uint8) *Index {
	y := idx
	for r := range idx.All {
		y = y.withoutMatchingCallees(r.Key, func(c *Callee) bool { return c.Node == node })
	}
	return y
}

func (idx *Index) withoutMatchingCallees(k Key, shouldRemove func(*Callee) bool) *Index {
	old := idx.Get(k)
	if old == nil {
		return idx
	}
	if r := old.withoutMatchingCallees(shouldRemove); r != old {
		return idx.withRegistration(k, r)
	}
	return idx
}

// withRegistration returns a copy of the Index in which r is the registration for key k. If r is
// nil, the copy has no registration for k.
func (idx *Index) withRegistration(k Key, r *Registration) *Index {
	var y Index
	if idx != nil {
		y = *idx
	}

	if r == nil {
		y.registrations = y.registrations.Without(k.Match, k.Procedure)
	} else {
		y.registrations = y.registrations.With(k.Match, k.Procedure, r)
	}
	return &y
}
