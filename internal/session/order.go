package session

import "kleeblatt/internal/wamp/codec"

// OrderFlags is the part of a session's state that inboxes owns. Without a flag, a message is
// handled at once.
type OrderFlags uint8

const (
	HasSubscribedFlag OrderFlags = 1 << iota // some subscription may not be in effect yet
	IsQueuingFlag                            // the session is suspended, or its inbox has messages
	IsClearingFlag                           // the session is clearing a history
	IsRegisteringFlag                        // the tables have yet to apply a REGISTER or UNREGISTER of the session
)

func (s *Session) IsQueuing() bool { return s.OrderFlags&IsQueuingFlag != 0 }

// OnSubscribe records that a session's later requests may have to wait for the SUBSCRIBE m.
func (s *Session) OnSubscribe(m *codec.Message) {
	optsOut := s.Realm.BarrierIsOff || (m.Options.Has&codec.OptBarrier != 0 && m.Options.Barrier == 0)
	if !optsOut {
		s.OrderFlags |= HasSubscribedFlag
	}
}
