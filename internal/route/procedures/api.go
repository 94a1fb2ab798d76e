package procedures

import "kleeblatt/internal/wamp"

// Key identifies a registration within a realm.
type Key struct {
	Match     wamp.Match
	Procedure string
}

// Callee is a session that has registered a procedure.
type Callee struct {
	Node    uint8  // the index that the local node assigns to the callee's node; 0 is the local node itself
	Session uint64 // the session ID; a local callee belongs to worker Session % workers
	// Order is the hybrid logical clock timestamp of the REGISTER. Callees sort by (Order,
	// NodeName, Session).
	Order    uint64
	NodeName string
	// ID is the callee's own ID for the registration, or 0 if it uses [Registration.KeyID].
	ID uint64
	// Shard is the hash of the shard name that the callee registered with (x_shard), or 0 for none.
	// See [Registration.PickByKey].
	Shard          uint64
	Invoke         wamp.Invoke // the invocation policy that the callee registered with
	Concurrency    uint32      // the maximum number of invocations in flight; 0 means no limit
	DiscloseCaller bool        // the callee has requested each caller's identity (disclose_caller)
	ForwardTimeout bool        // the callee enforces the caller's timeout itself
	// Superseded is true if a later session of the same client has registered the procedure and
	// receives the calls instead.
	Superseded bool
	// Preferred is true for a callee of the local node to which the router first offers the calls
	// that have [Call.PrefersLocal].
	Preferred bool
	// StandsBy is true for a callee of the local node that stays registered when it loses a
	// conflict, because it would not register again.
	StandsBy bool
}
