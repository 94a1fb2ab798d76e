package wamp

// With these names, a client leaves a node that is cut off from most of its cluster.
// docs/internals/client-spec.md has the protocol.
const (
	// MinoritySubscriptionID is the subscription id in the events that report that a node has lost
	// more nodes than it reaches. The arguments are the number that it reaches, or 0 when that has
	// ended, the milliseconds over which its clients should spread their logins, and the session's
	// token for ProcedureReplace.
	MinoritySubscriptionID = 7_436_462_696_720_750

	// CauseCutOff is the detail x_cause of a call for which such a node has no callee.
	CauseCutOff = "cut_off"
)
