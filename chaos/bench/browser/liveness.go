package browser

import "time"

// Tick is the period of the client's timer.
const Tick = time.Second

// These follow transport/js/src/liveness.ts, with the default silenceTimeout.
const (
	pingTicks          = 4  // of silence, if the node has no heartbeats
	heartbeatPingTicks = 5  // of silence, if it has them
	restTicks          = 20 // of silence, on a hidden page
	renewalTicks       = 20 // since the last ping, while messages arrive
	restGraceMillis    = 30_000
)

// Liveness decides when an idle page pings.
type Liveness struct {
	WantsHeartbeats bool

	silenceLimit   int
	quietTicks     int
	ticksSincePing int
}

// NewLiveness returns the schedule for a node, given the details of its WELCOME.
func NewLiveness(welcome any, isHidden bool) Liveness {
	hasHeartbeats := Lookup(welcome, "roles", "broker", "features", "x_heartbeat") == true
	hasGrace := Number(Lookup(welcome, "x_limits", "grace")) >= restGraceMillis

	switch {
	case !hasHeartbeats:
		return Liveness{silenceLimit: pingTicks}
	case isHidden && hasGrace:
		return Liveness{silenceLimit: restTicks}
	}
	return Liveness{silenceLimit: heartbeatPingTicks, WantsHeartbeats: true}
}

// Received records a message or a heartbeat.
func (l *Liveness) Received() { l.quietTicks = 0 }

// Tick advances the schedule, and reports whether the page pings now.
func (l *Liveness) Tick() bool {
	needsRenewal := l.quietTicks == 0 && l.ticksSincePing >= renewalTicks
	l.quietTicks++
	l.ticksSincePing++
	if l.quietTicks%l.silenceLimit != 0 && !needsRenewal {
		return false
	}

	l.ticksSincePing = 0
	return true
}
