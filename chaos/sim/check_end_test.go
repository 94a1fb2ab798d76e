package sim

import (
	"testing"
	"time"
)

// An event is due over a delayed link only if the publisher's node had time to learn of the
// subscription.
func TestSubscriptionHiddenByPartitionIsExcused(t *testing.T) {
	const cut, publishes = int64(40 * time.Second), int64(49 * time.Second)
	for _, c := range []struct {
		name  string
		since time.Duration
		want  faultLevel
	}{
		{"subscribed long before the partition", 20 * time.Second, faultLevelHealthy},
		{"subscribed as the partition began", 39 * time.Second, faultLevelDegraded},
		{"subscribed during the partition", 43 * time.Second, faultLevelDegraded},
		{"subscribed during the partition, a while before the event", 46 * time.Second, faultLevelDegraded},
		{"subscribed just before the event", 47 * time.Second, faultLevelLossy},
	} {
		l := newLedger(func() int64 { return int64(200 * time.Second) })
		l.faultLevel = func(a, b int, from, until int64) faultLevel {
			if until < cut || a == b {
				return faultLevelHealthy
			}
			return faultLevelDegraded
		}
		l.lastLossPeriodEnd = func(a, b int, at int64) int64 { return 0 }

		p := &publication{session: &session{node: 1}, sentAt: publishes, ackedAt: publishes}
		sub := &subscription{session: &session{node: 2}, grantedAt: int64(c.since)}

		if got := l.classifyMissingEvent(p, sub); got != c.want {
			t.Errorf("%s: the missing event is classified as %v, want %v", c.name, got, c.want)
		}
	}
}

// An event is due if its subscription was replicated between two partitions.
func TestSubscriptionKnownBeforePartitionIsDue(t *testing.T) {
	l := newLedger(func() int64 { return int64(200 * time.Second) })
	l.faultLevel = func(a, b int, from, until int64) faultLevel {
		if from < int64(25*time.Second) || until > int64(52*time.Second) {
			return faultLevelDegraded
		}
		return faultLevelHealthy
	}
	l.lastLossPeriodEnd = func(a, b int, at int64) int64 { return 0 }

	p := &publication{session: &session{node: 1}, sentAt: int64(60 * time.Second), ackedAt: int64(60 * time.Second)}
	sub := &subscription{session: &session{node: 2}, grantedAt: int64(20 * time.Second)}

	if got := l.classifyMissingEvent(p, sub); got != faultLevelHealthy {
		t.Errorf("the missing event is classified as %v, want %v, which means that it was due", got, faultLevelHealthy)
	}
}

// A publication may be lost if the client disconnects before its paused node can read it.
func TestSentToAStoppedProcess(t *testing.T) {
	for _, c := range []struct {
		over time.Duration
		want bool
	}{{0, true}, {55 * time.Second, false}, {80 * time.Second, true}} {
		l := newLedger(func() int64 { return int64(200 * time.Second) })
		l.faultLevel = func(a, b int, from, until int64) faultLevel {
			if until < int64(40*time.Second) || from > int64(60*time.Second) {
				return faultLevelHealthy
			}
			return faultLevelDegraded
		}

		p := &publication{session: &session{endedAt: int64(c.over)}, sentAt: int64(45 * time.Second)}

		if got := l.reachedRouter(p); got != c.want {
			t.Errorf("the publication of a session that ended at %v counts as received: %v, want %v",
				c.over, got, c.want)
		}
	}
}
