package session

// The JavaScript and Python clients ping by unsubscribing from a subscription that does not exist.
// They get UNSUBSCRIBED, which is much shorter than the ERROR that all other clients get.
const (
	// PingSubscriptionID is the id in a ping that asks for no heartbeats.
	PingSubscriptionID = 1
	// HeartbeatSubscriptionID is the id in a ping that asks for heartbeats.
	HeartbeatSubscriptionID = 2
)

func IsPingID(id uint64) bool { return id == PingSubscriptionID || id == HeartbeatSubscriptionID }

// IsPing reports whether UNSUBSCRIBE is a ping, given that the session has no such subscription.
func (t *Table) IsPing(slot uint32, id uint64) bool {
	return IsPingID(id) && (t.BySlot[slot].WantsLargeMessageNotice || t.SendsPings.Has(slot))
}

// HeartbeatEffect returns the effect of a ping on the heartbeats of its connection.
func HeartbeatEffect(c Conn, pingID uint64) Effect {
	effect := Effect{Kind: FxSetHeartbeats, Conn: c}
	if pingID == HeartbeatSubscriptionID {
		effect.N = 1
	}
	return effect
}
