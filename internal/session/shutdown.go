package session

import "kleeblatt/internal/wamp"

// Shutdown is how far a node's graceful shutdown has come.
type Shutdown struct {
	IsDraining bool  // the node is draining and refuses new sessions; never reset
	LoneStage  uint8 // the stage of a node without peers
}

// The stages of InLoneDrain. Meta calls and the reads of resumable calls are never refused.
const (
	// LoneDrainServing accepts all calls.
	LoneDrainServing uint8 = iota
	// LoneDrainNestedCalls accepts only the calls of sessions that are handling an invocation,
	// because their handlers may need them to finish.
	LoneDrainNestedCalls
	// LoneDrainNoCalls refuses all calls.
	LoneDrainNoCalls
	// LoneDrainNoInput reads no more messages. Otherwise this worker could acknowledge an event
	// after another one has closed the event's subscribers.
	LoneDrainNoInput
	// LoneDrainClosing closes all sessions.
	LoneDrainClosing
)

// ShuttingDownText explains why a draining node has refused a call.
const ShuttingDownText = "this node is shutting down; reconnect and retry"

// RestrictsCalls reports whether the drain of a node without peers refuses some calls.
func (s *Shutdown) RestrictsCalls() bool { return s.LoneStage != LoneDrainServing }

// CauseOf returns the detail x_cause for an error of the router, or "".
func (s *Shutdown) CauseOf(request wamp.MessageType, uri string) string {
	if (s.IsDraining || s.RestrictsCalls()) && request == wamp.Call && uri == wamp.ErrUnavailable {
		return wamp.CauseShuttingDown
	}
	return ""
}

// OverrideQuota gives one session a modified copy of its role's quota.
func (c *Core) OverrideQuota(slot uint32, change func(*RoleQuota)) {
	q := *c.Sessions.BySlot[slot].Role
	change(&q)
	c.Sessions.BySlot[slot].Role = &q
}
