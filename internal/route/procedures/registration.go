package procedures

import (
	"cmp"
	"math/bits"
	"slices"
	"sort"
	"sync/atomic"

	"kleeblatt/internal/wamp"
)

// Registration is a procedure, or a pattern of procedures, together with its callees. It is
// immutable apart from its round-robin counter.
type Registration struct {
	Key
	ID     uint64      // the id under which the first callee holds the registration
	KeyID  uint64      // the id for all callees without one of their own
	Invoke wamp.Invoke // the invocation policy of the first callee

	// Created is the earliest REGISTER timestamp (Callee.Order) of any callee since the
	// registration was added to the Index.
	Created uint64

	// Callees is sorted by (Order, NodeName, Session), except that the losers of a conflict come
	// last. A conflict arises when a partition heals and a Single registration has two owners, or
	// the callees have different policies. The first callee wins, on every node alike, and a loser
	// receives no calls until it becomes first. Superseded callees lose to all others.
	Callees []Callee
	// activeCalleeCount is the number of callees at the start of Callees that receive calls. For
	// the policy Single it is 1. Otherwise it counts the callees that do not conflict with the
	// first.
	activeCalleeCount int

	// The next round-robin callee is Callees[(roundRobinCounter + roundRobinOffset) %
	// activeCalleeCount]. All versions of a registration share the counter. When the list of
	// callees changes, the new version gets an offset with which the same callee stays next.
	roundRobinCounter *atomic.Uint64
	roundRobinOffset  uint64

	// the backing array of Callees, or nil if later versions of the registration cannot share it
	backingArray *calleeArray
}

// Callee returns the entry of a session, or nil if the session is not a callee.
func (r *Registration) Callee(node uint8, session uint64) *Callee {
	if at := r.indexOf(node, session); at >= 0 {
		return &r.Callees[at]
	}
	return nil
}

// IDOf returns the id under which c holds the registration.
func (r *Registration) IDOf(c *Callee) uint64 { return cmp.Or(c.ID, r.KeyID) }

// indexOf returns the position of a session in Callees, or -1.
func (r *Registration) indexOf(node uint8, session uint64) int {
	if r == nil {
		return -1
	}
	callees := r.Callees
	for i := range callees {
		if c := &callees[i]; c.Session == session && c.Node == node {
			return i
		}
	}
	return -1
}

// Called returns the callees that receive calls, which are the first entries of Callees.
func (r *Registration) Called() []Callee { return r.Callees[:r.activeCalleeCount] }

// Pick selects a callee according to the invocation policy (advanced/rpc_shared_registration.md).
// random must be a uniformly distributed number; it is used by the random policy.
//
// If usable is not nil, Pick skips the callees that it rejects, in the order of the policy: round
// robin and first move to the next callee, and last moves to the previous one
// (advanced/rpc_call_rerouting.md). Pick returns nil if no callee is usable.
//
// The result belongs to the Registration. Pick does not allocate and is safe for concurrent use.
func (r *Registration) Pick(random uint64, usable func(*Callee) bool) *Callee {
	if r == nil {
		return nil
	}

	n := uint64(r.activeCalleeCount)
	var at uint64
	step := uint64(1)
	switch r.Invoke {
	case wamp.RoundRobin:
		at = (r.roundRobinCounter.Add(1) - 1 + r.roundRobinOffset) % n
	case wamp.Random:
		at, _ = bits.Mul64(random, n)
	case wamp.Last:
		at = n - 1
		step = n - 1
	}

	for skipped := uint64(0); skipped < n; skipped++ {
		c := &r.Callees[at]
		if usable == nil || usable(c) {
			if skipped > 0 && r.Invoke == wamp.RoundRobin {
				r.roundRobinCounter.Add(skipped)
			}
			return c
		}

		at += step
		if at >= n {
			at -= n
		}
	}

	if r.Invoke == wamp.RoundRobin {
		r.roundRobinCounter.Add(n - 1) // no callee was selected, so restore the round-robin position
	}
	return nil
}

// withCallee returns a copy of r that includes the callee c, replacing any earlier entry of the
// same session. It returns r itself if r already has an identical entry.
func (r *Registration) withCallee(c Callee) *Registration {
	old := r.Callee(c.Node, c.Session)
	if old != nil && *old == c {
		return r
	}
	if old == nil && r.isSharedWithoutConflict() && c.Invoke == r.Invoke && c.Superseded == r.Callees[0].Superseded {
		return r.withInsertedCallee(c)
	}

	callees := make([]Callee, 0, len(r.Callees)+1)
	for i := range r.Callees {
		if &r.Callees[i] != old {
			callees = append(callees, r.Callees[i])
		}
	}
	return r.withCallees(append(callees, c))
}

// isSharedWithoutConflict reports whether the invocation policy allows several callees and all
// current callees receive calls. In that case Callees is in plain sorted order, with no inactive
// callees at the end.
func (r *Registration) isSharedWithoutConflict() bool {
	return r.Invoke != wamp.Single && r.activeCalleeCount == len(r.Callees)
}

// withInsertedCallee returns a copy of a shared registration with the additional callee c. All
// callees, including c, must have the same invocation policy and the same value of Superseded.
func (r *Registration) withInsertedCallee(c Callee) *Registration {
	at := sort.Search(len(r.Callees), func(i int) bool { return c.Before(&r.Callees[i]) })
	array, callees := r.backingArray.insert(r.Callees, at, c)
	return r.withShiftedCallees(array, callees, at, 1)
}

// withoutSession returns the registration without the given callee. It returns r itself if the
// session is not a callee, and nil if it was the only one.
func (r *Registration) withoutSession(node uint8, session uint64) *Registration {
	at := r.indexOf(node, session)
	switch {
	case at < 0:
		return r
	case r.isSharedWithoutConflict() && len(r.Callees) > 1:
		array, callees := r.backingArray.remove(r.Callees, at)
		return r.withShiftedCallees(array, callees, at+1, -1)
	}
	return r.withoutMatchingCallees(func(c *Callee) bool { return c == &r.Callees[at] })
}

// withShiftedCallees returns a copy of a shared, conflict-free registration with a new list of
// callees, in which one callee was inserted or removed. firstMovedIndex is the old index of the
// first callee that moved, and shift is 1 for an insertion or -1 for a removal. The copy's
// round-robin offset is adjusted so that the same callee stays next.
func (r *Registration) withShiftedCallees(
	array *calleeArray,
	callees []Callee,
	firstMovedIndex, shift int,
) *Registration {
	s := *r
	s.backingArray = array
	s.Callees = slices.Clip(callees)
	s.activeCalleeCount = len(callees)
	s.Created = min(r.Created, s.Callees[0].Order)

	counter := r.roundRobinCounter.Load()
	due := int((counter + r.roundRobinOffset) % uint64(r.activeCalleeCount))
	if due >= firstMovedIndex {
		due += shift
	}
	s.roundRobinOffset = uint64(due%s.activeCalleeCount) - counter
	return &s
}

// withoutMatchingCallees returns a registration without the callees for which shouldRemove returns
// true. It returns r itself if no callee matches, and nil if no callee remains.
func (r *Registration) withoutMatchingCallees(shouldRemove func(*Callee) bool) *Registration {
	var callees []Callee
	for i := range r.Callees {
		if !shouldRemove(&r.Callees[i]) {
			callees = append(callees, r.Callees[i])
		}
	}

	switch len(callees) {
	case 0:
		return nil
	case len(r.Callees):
		return r
	}
	return r.withCallees(callees)
}

// withCallees returns the next version of r with these callees, which it sorts in place.
func (r *Registration) withCallees(callees []Callee) *Registration {
	slices.SortFunc(callees, func(a, b Callee) int {
		switch {
		case a.Superseded == b.Superseded:
			return a.compare(&b)
		case a.Superseded:
			return 1
		}
		return -1
	})

	s := &Registration{
		Key:               r.Key,
		ID:                r.IDOf(&callees[0]),
		KeyID:             r.KeyID,
		Invoke:            callees[0].Invoke,
		Created:           min(r.Created, callees[0].Order),
		roundRobinCounter: r.roundRobinCounter,
	}
	s.Callees, s.activeCalleeCount = moveConflictingCalleesLast(callees)

	if s.Invoke == wamp.RoundRobin {
		counter := r.roundRobinCounter.Load()
		s.roundRobinOffset = r.roundRobinPositionIn(s, counter) - counter
	}
	return s
}

// moveConflictingCalleesLast moves the callees that conflict with callees[0] to the end. It returns
// the list and the number of callees that receive calls.
func moveConflictingCalleesLast(callees []Callee) (_ []Callee, activeCount int) {
	invoke := callees[0].Invoke
	superseded := callees[0].Superseded
	if invoke == wamp.Single {
		return callees, 1
	}

	isCompatible := func(c *Callee) bool { return c.Invoke == invoke && c.Superseded == superseded }
	for activeCount < len(callees) && isCompatible(&callees[activeCount]) {
		activeCount++
	}
	if activeCount == len(callees) {
		return callees, activeCount
	}

	var losers []Callee
	for i := activeCount; i < len(callees); i++ {
		if c := callees[i]; isCompatible(&c) {
			callees[activeCount] = c
			activeCount++
		} else {
			losers = append(losers, c)
		}
	}
	copy(callees[activeCount:], losers)
	return callees, activeCount
}

// roundRobinPositionIn carries the round-robin position over from r to its next version s. It
// returns the index in s.Callees of the callee that r would pick next. If that callee receives no
// calls in s, it uses the next callee in r's rotation that does.
func (r *Registration) roundRobinPositionIn(s *Registration, counter uint64) uint64 {
	n := uint64(r.activeCalleeCount)
	for i := range n {
		c := &r.Callees[(counter+r.roundRobinOffset+i)%n]
		for at := range s.Called() {
			if s.Callees[at].Session == c.Session && s.Callees[at].Node == c.Node {
				return uint64(at)
			}
		}
	}
	return 0
}

// compare orders callees by registration time, node name and session ID. If two callees conflict
// after a partition, the one that sorts first receives the calls. All nodes agree on the order,
// because it uses no node-local values.
func (c *Callee) compare(d *Callee) int {
	return cmp.Or(cmp.Compare(c.Order, d.Order), cmp.Compare(c.NodeName, d.NodeName), cmp.Compare(c.Session, d.Session))
}

// Before reports whether c sorts before d, so that c receives the calls if the two registrations
// conflict.
func (c *Callee) Before(d *Callee) bool { return c.compare(d) < 0 }

// Same reports whether c and d are the same entry, with equal Order, NodeName and Session.
func (c *Callee) Same(d *Callee) bool { return c.compare(d) == 0 }

func newRegistration(k Key, id uint64, c Callee) *Registration {
	return &Registration{
		Key:               k,
		ID:                cmp.Or(c.ID, id),
		KeyID:             id,
		Invoke:            c.Invoke,
		Created:           c.Order,
		Callees:           []Callee{c},
		activeCalleeCount: 1,
		roundRobinCounter: new(atomic.Uint64),
	}
}
