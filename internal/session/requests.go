package session

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// CheckRequestID validates a request id (IDS-06), and aborts the session if it is wrong. Strict
// realms require the previous id plus one, wrapping to 1 after 2^53. Other realms accept any valid
// id.
func (c *Core) CheckRequestID(slot uint32, m *codec.Message) bool {
	if m.Request == 0 || m.Request > wamp.MaxID {
		c.AbortForViolation(slot, "request id out of range")
		return false
	}

	s := &c.Sessions.BySlot[slot]
	if s.Realm.Strict && !c.CurrentInput.IsRedispatch {
		if m.Request != s.LastRequestID%wamp.MaxID+1 {
			c.AbortForViolation(slot, "request ids must increase by 1 with each request")
			return false
		}
		s.LastRequestID = m.Request
	}
	return true
}

// IsNewRequestID reports whether this id certainly starts a new request and passes CheckRequestID.
func (s *Session) IsNewRequestID(id uint64) bool {
	return id > s.LastProgressiveCallID && id <= wamp.MaxID && !s.Realm.Strict
}

// FailRequest responds to a request with ERROR. If text is empty, it uses the default text of the
// error URI.
func (c *Core) FailRequest(slot uint32, typ wamp.MessageType, request uint64, uri, text string) {
	c.FailRequestWithCause(slot, typ, request, uri, text, c.Shutdown.CauseOf(typ, uri))
}

// FailRequestWithCause is FailRequest with a given detail x_cause.
func (c *Core) FailRequestWithCause(slot uint32, typ wamp.MessageType, request uint64, uri, text, cause string) {
	if c.Sessions.BySlot[slot].State != StateOpen {
		return
	}
	if text == "" {
		text = DefaultErrors[uri].Text
	}

	at := len(c.Arena)
	c.Arena = codec.AppendErrorWithCause(c.Arena, c.Sessions.Receivers[slot].Serializer, typ, request, uri, text,
		cause)
	c.Send(slot, at, true)
}

// ParseMatch returns the match policy in Options.match, which defaults to exact. It returns false
// for an unknown policy, which is an invalid argument.
func ParseMatch(o *codec.Options) (wamp.Match, bool) {
	if o.Has&codec.OptMatch == 0 {
		return wamp.Exact, true
	}
	return wamp.ParseMatch(o.Match)
}

// DecideDisclosure reports whether the session's identity is disclosed to receivers, and whether
// the realm allows its option disclose_me.
func (s *Session) DecideDisclosure(o *codec.Options) (disclose, allowed bool) {
	requested := o.Has&codec.OptDiscloseMe != 0 && o.DiscloseMe
	switch s.Realm.Disclosure {
	case route.DiscloseAlways:
		return true, true
	case route.DiscloseNever:
		return false, !requested
	case route.DiscloseByRules:
		return false, true
	}
	return requested, true
}

// Identity returns the session as frames name it.
func (s *Session) Identity() wire.Identity {
	return wire.Identity{
		Session:  s.ID,
		AuthID:   wamp.UnsafeBytes(s.AuthID),
		AuthRole: wamp.UnsafeBytes(s.AuthRole),
		Trust:    s.Role.trustLevelPlusOne,
	}
}
