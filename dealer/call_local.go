package dealer

import (
	"slices"

	"kleeblatt/internal/route/procedures"
)

// A page of an embedding program calls that program's own callee first, as its HTTP requests do. So
// the call does not depend on another replica, and runs the code that has served the page. The
// same holds for the callouts to the page's authorizer.
//
// Only the caller's node needs to know the preferred callees, so they are not replicated.

// pickPreferredCallee returns one of the preferred callees, or nil to leave the choice to the
// invocation policy. It does not advance the rotation, which would skew the other calls.
func pickPreferredCallee(r *procedures.Registration, random uint64) *procedures.Callee {
	if r == nil {
		return nil
	}

	// Without other callees, the policy selects a preferred one too, and keeps their order.
	if !slices.ContainsFunc(r.Called(), func(c procedures.Callee) bool { return !c.Preferred }) {
		return nil
	}
	return r.PickByKey(random, func(c *procedures.Callee) bool { return c.Preferred })
}
