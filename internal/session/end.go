package session

import (
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The worker reports why each session ends, for the log. Code that ends a session calls
// SetEndReason just before terminateSession.

// EndCause classifies why a session ended. The comment of each cause lists the fields of End that
// it sets.
type EndCause uint8

const (
	EndConnectionLost EndCause = iota + 1 // the connection was closed or lost; sets End.Lost
	EndClientGoodbye                      // the client sent GOODBYE; sets End.Reason
	EndAborted                            // the client sent ABORT; sets End.Reason
	EndByRouter                           // the router ended the session; sets End.Reason and End.Text
	EndSlowConsumer                       // the client did not read, and its outbox was full
	// an authorized client or an operator killed the session; sets End.By, End.Reason and End.Text
	EndKilled
	EndReloaded // a new configuration, key file or token, or a recheck, no longer allows the session; sets End.Text
)

// End describes why a session ended or, if Session is 0, why a login failed. Some of its strings
// come from clients.
type End struct {
	Cause         EndCause
	Session       uint64
	Realm, AuthID string // the session's realm and authid, each empty if unknown
	Reason        string // the reason URI, as in GOODBYE or ABORT
	Text          string // a human-readable explanation
	Untold        bool   // true if Text is only logged, and not sent to the client
	By            string // a human-readable name of the requester of a kill
	Lost          error  // why the connection was lost; nil if the client closed it normally
	TimedOut      bool   // the connection was lost because the client did not respond
}

// SetEndReason records why a session ends, for the next call of Worker.terminateSession. If it is
// called several times, the first reason is used, because that is the most specific one.
func (c *Core) SetEndReason(e End) {
	if c.Sessions.PendingEndReason.Cause == 0 {
		c.Sessions.PendingEndReason = e
	}
}

// SendGoodbye terminates the session and sends GOODBYE as its last message (CLS-03).
func (c *Core) SendGoodbye(slot uint32, reason string, next State) {
	c.SendGoodbyeWithText(slot, reason, "", next)
}

// SendGoodbyeWithText is SendGoodbye with a message for the client.
func (c *Core) SendGoodbyeWithText(slot uint32, reason, message string, next State) {
	c.SetEndReason(End{Cause: EndByRouter, Reason: reason, Text: message})
	c.host.TerminateSession(slot, next)
	at := len(c.Arena)
	c.Arena = codec.AppendGoodbye(c.Arena, c.Sessions.Receivers[slot].Serializer, reason, message)
	c.Send(slot, at, true)
}

// AwaitGoodbye closes the connection if the client does not reply to GOODBYE in time.
func (c *Core) AwaitGoodbye(slot uint32) {
	c.Timers.Add(Timer{
		DueAt: c.Now + int64(c.Limits.GoodbyeTimeout),
		Kind:  GoodbyeTimer,
		Slot:  slot,
		Key:   uint64(c.Sessions.Receivers[slot].Conn),
	})
}

// AbortForViolation ends a session for a protocol violation. Its state is released before ABORT is
// sent, and its later messages are ignored (PVI-17, PVI-18).
func (c *Core) AbortForViolation(slot uint32, reason string) {
	c.Stats.Violations++
	c.AbortSession(slot, wamp.ErrProtocolViolation, reason)
}

// AbortSession ends a session or a login with ABORT, and closes the connection.
func (c *Core) AbortSession(slot uint32, reason, message string) {
	c.SetEndReason(End{Cause: EndByRouter, Reason: reason, Text: message})
	c.host.TerminateSession(slot, StateClosing)

	r := &c.Sessions.Receivers[slot]
	at := len(c.Arena)
	c.Arena = codec.AppendAbort(c.Arena, r.Serializer, reason, message)
	c.Send(slot, at, true)

	if message == "" {
		message = reason
	}
	c.EmitEffect(Effect{Kind: FxClose, Conn: r.Conn, Text: message})
}

// RefuseSearch aborts a login whose client looks for a node that reaches more nodes than this one.
// That is no failure, so it is not logged.
func (c *Core) RefuseSearch(slot uint32) {
	const message = "this node reaches too few other nodes (details.x_reach_above); try another one"
	r := &c.Sessions.Receivers[slot]
	at := len(c.Arena)
	c.Arena = codec.AppendAbort(c.Arena, r.Serializer, wamp.ErrUnavailable, message)
	c.Send(slot, at, true)
	c.CloseConnection(slot)
}

// CloseConnection closes the connection without sending a message.
func (c *Core) CloseConnection(slot uint32) {
	c.host.TerminateSession(slot, StateClosing)
	c.EmitEffect(Effect{Kind: FxClose, Conn: c.Sessions.Receivers[slot].Conn})
}

// CloseWithoutGoodbye disconnects a client that would not return after GOODBYE. The reason and the
// text are for the log.
func (c *Core) CloseWithoutGoodbye(slot uint32, reason, text string) {
	c.SetEndReason(End{Cause: EndByRouter, Reason: reason, Text: text})
	c.host.TerminateSession(slot, StateClosing)
	c.EmitEffect(Effect{Kind: FxClose, Conn: c.Sessions.Receivers[slot].Conn, GoingAway: true})
}
