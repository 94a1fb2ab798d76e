package sim

import (
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// A subscriber gets no repeat of an event that was first sent before it subscribed. A repeat and its
// original look the same, so the simulated publishers add their own option with the repeat's age.
// The nodes cannot know how long a repeat was in transit, so that time counts as part of the age.

const (
	ruleNoOutdatedRepeat = "no repeat precedes its subscription"

	optionRepeatAge = "x_age" // the router passes options with this prefix on to subscribers
	// repeatAgeTolerance covers the nodes' allowance for rounding and for the publisher's clock.
	repeatAgeTolerance = int64(100 * time.Millisecond)
	// startLossPerResume is how much earlier a subscription may appear after each resume.
	startLossPerResume = int64(1200 * time.Millisecond)
)

// repeatAgeOf returns the age of an event that is a repeat, or 0.
func repeatAgeOf(s wamp.Serializer, m *codec.Message) int64 {
	details, _ := codec.ReadValue(s, m.Dict).(codec.Dict)
	for _, e := range details {
		if millis, ok := e.Value.(uint64); ok && e.Key == optionRepeatAge {
			return int64(millis) * int64(time.Millisecond)
		}
	}
	return 0
}

// checkRepeatAge is called for each event of a subscription that is not older than subscribedAt.
func (l *ledger) checkRepeatAge(x *resumingConnection, m *codec.Message, p *publication, subscribedAt int64) {
	age := repeatAgeOf(x.serializer, m)
	if age != 0 && l.clock()-age+repeatAgeTolerance < subscribedAt {
		l.reportViolation(ruleNoOutdatedRepeat, "session %v gets a repeat of %v, but has subscribed at %v",
			x, p.describe(), timeSinceRunStart(subscribedAt))
	}
}

// knownStartOf returns the earliest start that the client's current node may assume for a
// subscription. It returns 0 if that node may not know the issuer of the client's position.
func (a *resumingClientApp) knownStartOf(k *keptSubscription) int64 {
	user := a.client.user
	allNodesHaveMet := user != nil && (user.scene.isCleanSplit() || user.scene.fault == faultFlapping)

	at := k.requestedAt
	for _, x := range a.connections {
		switch {
		case x.joinedAt <= k.requestedAt:
		case allNodesHaveMet:
			at -= startLossPerResume
		default:
			return 0
		}
	}
	return at
}
