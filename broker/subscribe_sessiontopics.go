package broker

import (
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// subscribeSessionTopic handles m if it subscribes to one of the router's per-session topics, and
// reports whether it did.
func (b *Broker) subscribeSessionTopic(slot uint32, m *codec.Message) bool {
	var id uint64
	switch string(m.URI) {
	case wamp.TopicPosition:
		id = session.PositionSubscriptionID
		b.becomeResumable(slot, m.Options.Keep)
	case wamp.TopicLarge:
		id = session.LargeNoticeSubscriptionID
		b.core.Sessions.BySlot[slot].WantsLargeMessageNotice = true
	case wamp.TopicDrain: // this is an ordinary subscription, which also shows that the client can move to another node
		b.core.Sessions.Movable.Set(slot, true)
		return false
	default:
		return false
	}

	at := len(b.core.Arena)
	b.core.Arena = codec.AppendSubscribed(b.core.Arena, b.core.Sessions.Receivers[slot].Serializer, m.Request, id)
	b.core.Send(slot, at, true)
	return true
}

// unsubscribeSessionTopic ends a subscription to one of the router's per-session topics, or a
// presence membership. It reports whether the session had one with this id.
func (b *Broker) unsubscribeSessionTopic(slot uint32, id uint64) bool {
	if s := &b.core.Sessions.BySlot[slot]; id == session.LargeNoticeSubscriptionID && s.WantsLargeMessageNotice {
		s.WantsLargeMessageNotice = false
		return true
	}
	return (id == session.PositionSubscriptionID && b.endResumable(slot)) || b.presence.leaveRoom(slot, id)
}
