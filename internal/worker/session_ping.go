package worker

import (
	"cmp"
	"time"
)

// The JavaScript and Python clients ping by unsubscribing from a subscription that does not exist.
// They get UNSUBSCRIBED, which is much shorter than the ERROR that all other clients get.
const (
	// pingSubscriptionID is the id in a ping that asks for no heartbeats.
	pingSubscriptionID = 1
	// heartbeatSubscriptionID is the id in a ping that asks for heartbeats.
	heartbeatSubscriptionID = 2
)

// pythonAgent is the agent in the HELLO of the Python client. That client sees the progress of a
// large message, so it does not subscribe to kleeblatt.session.on_large.
const pythonAgent = "kleeblatt-python"

func isPingID(id uint64) bool { return id == pingSubscriptionID || id == heartbeatSubscriptionID }

// isPing reports whether UNSUBSCRIBE is a ping, given that the session has no such subscription.
func (t *sessionTable) isPing(slot uint32, id uint64) bool {
	return isPingID(id) && (t.sessions[slot].wantsLargeMessageNotice || t.ofPython.has(slot))
}

// heartbeatEffect returns the effect of a ping on the heartbeats of its connection.
func heartbeatEffect(c Conn, pingID uint64) Effect {
	effect := Effect{Kind: FxSetHeartbeats, Conn: c}
	if pingID == heartbeatSubscriptionID {
		effect.N = 1
	}
	return effect
}

// graceMillis returns how long a client may take to replace a silent node without losing events or
// memberships. Clients use it to decide how rarely they may ping.
func (c *WorkerConfig) graceMillis() uint64 {
	resumeGrace := time.Duration(c.resumeGrace())
	return uint64(min(resumeGrace, cmp.Or(c.LeaveGrace, resumeGrace)).Milliseconds())
}
