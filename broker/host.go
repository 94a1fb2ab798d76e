package broker

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Host is the worker, as far as the broker calls it: mostly for access control.
type Host interface {
	// CloseForShutdown ends a session because the node is shutting down.
	CloseForShutdown(slot uint32)
	// ReplyToGoodbye sends the reply that DelayGoodbyeReply has delayed.
	ReplyToGoodbye(slot uint32)
	// AdvanceInbox handles the queued messages of a session now, until one has to wait.
	AdvanceInbox(slot uint32)
	// Suspend makes a session's later messages wait. resume reports whether the session is still
	// open, in which case AdvanceInbox must follow.
	Suspend(slot uint32, reason crossing.Wait) (resume func() bool)
	// Authorize reports whether a session may perform an action on m.URI, and whether its role
	// discloses it. If ok is false, the session has got its error, or m is handled again after the
	// authorizer's decision.
	Authorize(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) (disclose, ok bool)
	// AcceptGrant returns how the request m, which Authorize has just allowed, was authorized.
	AcceptGrant(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) session.GrantOrigin
	// RecordGrant records how a new holding was authorized, so that it can be authorized again.
	RecordGrant(slot uint32, x session.Holding, origin session.GrantOrigin)
	// RefuseRevokedSubscribe fails a pending SUBSCRIBE that has been forbidden in the meantime.
	RefuseRevokedSubscribe(q *session.WaitingRequest, match wamp.Match, topic string, barrier uint32)
	// PermissionOfRead returns the permission that a pending read of past events needs.
	PermissionOfRead(slot uint32, callID uint64) session.Permission
	// RunHooks passes a message to the hooks, which may replace its payload. uri and text are those
	// of a refusal.
	RunHooks(
		slot uint32, kind hook.Kind, target, options []byte, payload *codec.Payload,
	) (outcome session.HookOutcome, uri, text string)
	// MayAddTableEntry reports whether the memory budget of the tables allows a session's new
	// entry.
	MayAddTableEntry(slot uint32, bytes int) bool
}

// Calls ends the calls of the meta procedures that the broker implements. The dealer owns them, and
// ignores the id of a call that has ended.
type Calls interface {
	// CallerOf returns the session that has made a pending call.
	CallerOf(id uint64) (slot uint32, isPending bool)
	// IsCallPending reports whether a call awaits its final response.
	IsCallPending(id uint64) bool
	// IsAtCallLimit reports whether a session may not make another call.
	IsAtCallLimit(slot uint32) bool
	// AcceptCall records that the router responds to a call in a later step.
	AcceptCall(id uint64)
	// SetCallTimeout sets the deadline of a call, or none if it is 0. The error states the timeout.
	SetCallTimeout(id uint64, timeout, deadline int64)
	// FailCall ends a call with an ERROR.
	FailCall(id uint64, uri, text string)
	// Reply ends a call with a small result.
	Reply(id uint64, args ...any)
	// ReplyIncomplete ends a call with an empty result that is marked as incomplete.
	ReplyIncomplete(id uint64)
	// ReplyToQuery ends a call with the cluster loop's response.
	ReplyToQuery(id uint64, a *route.Response)
}
