package session

import (
	"slices"

	"kleeblatt/internal/wamp/codec"
)

// Session topics carry notices from the router to one session. They are not in the routing tables,
// and their subscription ids are the same on every node.
const (
	PositionSubscriptionID    = 0x1a_6b6c_6570_6f73
	LargeNoticeSubscriptionID = 0x1a_6b6c_656c_7267
)

// minAnnouncedMessageBytes is the size above which a message is preceded by a
// kleeblatt.session.on_large event, if the session has subscribed to that topic. A message of this
// size takes 2 s on a connection of 64 kbit/s.
const minAnnouncedMessageBytes = 16 << 10

// EncodeSessionTopicEvent encodes an EVENT of one of the router's per-session topics into the
// arena.
func (c *Core) EncodeSessionTopicEvent(slot uint32, id uint64, args ...any) []byte {
	s := c.Sessions.Receivers[slot].Serializer
	var p codec.Payload
	c.Arena, p = codec.AppendPayload(c.Arena, s, args, nil)
	at := len(c.Arena)
	c.Arena = codec.AppendEvent(c.Arena, s, id, c.RandomID(), &codec.EventDetails{}, p)
	return c.Arena[at:len(c.Arena):len(c.Arena)]
}

// announceLargeMessages inserts a kleeblatt.session.on_large event ahead of each large message in
// Core.Effects[from:]. A browser sees no progress within a message, so without the announcement it
// would mistake a slow connection for a silent node.
func (c *Core) announceLargeMessages(from int) {
	isLarge := func(e Effect) bool {
		return c.MessageBytes(&e) > minAnnouncedMessageBytes && (e.Kind == FxSend || e.Kind == FxFanout)
	}
	first := slices.IndexFunc(c.Effects[from:], isLarge)
	if first < 0 {
		return
	}

	c.Scratch.effectsCopy = append(c.Scratch.effectsCopy[:0], c.Effects[from+first:]...)
	c.Effects = c.Effects[:from+first]
	for _, e := range c.Scratch.effectsCopy {
		if isLarge(e) {
			if e.Kind == FxSend {
				c.sendLargeMessageNotice(e.Conn, len(e.Bytes))
			}
			for _, conn := range e.Conns {
				c.sendLargeMessageNotice(conn, c.MessageBytes(&e))
			}
		}
		c.EmitEffect(e)
	}

	clear(c.Scratch.effectsCopy)
}

func (c *Core) sendLargeMessageNotice(conn Conn, bytes int) {
	if slot, ok := c.Sessions.ByConn.Get(uint64(conn)); ok && c.Sessions.BySlot[slot].WantsLargeMessageNotice {
		c.SendBytes(slot, c.EncodeSessionTopicEvent(slot, LargeNoticeSubscriptionID, bytes), false)
	}
}
