package session

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/traffic"
	"kleeblatt/internal/wamp"
)

func TrafficRealmOf(r *route.Realm) traffic.Realm { return traffic.Realm{Index: r.Index, Name: r.Name} }

// CountReceived counts a message from a session in the traffic meter. A SUBSCRIBE or REGISTER does
// not allocate the session's counters, so clients that connect and then stay idle need no memory
// for them.
//
//go:noinline
func (c *Core) CountReceived(slot uint32, t wamp.MessageType, bytes int) {
	c.TrafficMeter.CountReceived(slot, bytes, t != wamp.Subscribe && t != wamp.Register)
}

// countSent counts a message to a session in the traffic meter. It allocates the session's counters
// only if the session takes part in a call.
func (c *Core) countSent(slot uint32, bytes int) {
	c.TrafficMeter.CountSent(slot, bytes,
		c.host.HasCalls(slot))
}
