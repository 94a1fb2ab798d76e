package dealer

import (
	"kleeblatt/internal/auth"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Host is the worker, as far as the dealer calls it: for access control and meta procedures.
type Host interface {
	// Authorize reports whether a session may perform an action on m.URI, and whether its role
	// discloses it. If ok is false, the session has got its error, or m is handled again after the
	// authorizer's decision.
	Authorize(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) (disclose, ok bool)
	// AcceptGrant returns how the request m, which Authorize has just allowed, was authorized.
	AcceptGrant(slot uint32, a auth.Action, match wamp.Match, m *codec.Message) session.GrantOrigin
	// OnRegistered records how a new registration was authorized.
	OnRegistered(slot uint32, id uint64, origin session.GrantOrigin)
	// RevocationReason returns why a pending REGISTER has been forbidden in the meantime, or "".
	RevocationReason(q *session.WaitingRequest, match wamp.Match, uri string) string
	// MayRegisterAuthProcedure reports whether a session may register a URI, if that is an
	// authenticator or authorizer.
	MayRegisterAuthProcedure(slot uint32, match wamp.Match, uri string) bool
	// RunHooks passes a message to the hooks, which may replace its payload. uri and text are those
	// of a refusal.
	RunHooks(
		slot uint32, kind hook.Kind, target, options []byte, payload *codec.Payload,
	) (outcome session.HookOutcome, uri, text string)
	// MayAddTableEntry reports whether the memory budget of the tables allows a session's new
	// entry.
	MayAddTableEntry(slot uint32, bytes int) bool
	// IsMetaProcedure reports whether the router implements a procedure.
	IsMetaProcedure(uri []byte) bool
	// MayCallMetaProcedure is like Authorize for the existence and the special permissions of a
	// meta procedure.
	MayCallMetaProcedure(slot uint32, m *codec.Message) bool
	// CallMetaProcedure executes a call that MayCallMetaProcedure has allowed.
	CallMetaProcedure(slot uint32, callID uint64, m *codec.Message)
	// OnClearEnded reports the end of a call of a session that is clearing a history.
	OnClearEnded(slot uint32, callID uint64)
	// OnCalloutReply passes on the RESULT or ERROR of a callout.
	OnCalloutReply(id uint64, f *wire.Frame)
	// OnCalloutFailed reports a call that gets no response, and may be a callout.
	OnCalloutFailed(id uint64, reason string)
}
