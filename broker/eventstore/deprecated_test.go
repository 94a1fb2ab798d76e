package eventstore

import (
	"testing"

	"kleeblatt/internal/wamp"
)

func TestKeepBytesEqualsTheChargedMemory(t *testing.T) {
	charged := 0
	r := NewRoster(RosterConfig{ID: 1, Workers: 1, ResumeGrace: 30 * second, ChargeMemory: func(_ string, bytes int) {
		charged += bytes
	}})
	for _, subscribed := range []bool{true, false, true} {
		for _, match := range []wamp.Match{wamp.Exact, wamp.Prefix} {
			r.KeepForWorker(second, Subscription{Realm: "realm1", Match: match, Topic: "com.news"}, 0, subscribed)
			if got := r.KeepBytes(); got != charged || got == 0 {
				t.Errorf("KeepBytes returns %d, but %d bytes are charged", got, charged)
			}
		}
	}
}
