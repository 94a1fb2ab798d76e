package eventstore

import (
	"strconv"
	"testing"
)

func TestUnheldSubscriptionsStayWithinTheSpareMemory(t *testing.T) {
	const spare = 1 << 20
	charged := 0
	r := NewRoster(RosterConfig{
		ID: 1, Workers: 1, ResumeGrace: 30 * second, Now: second,
		ChargeMemory: func(_ string, bytes int) { charged += bytes },
	})

	// No time passes, so no removalNoticePeriod ends.
	for i := range 40_000 {
		s := Subscription{Realm: "acme", Topic: strconv.Itoa(i % 30_000)}
		r.KeepForNode(second, s.Element(), 1, true)
		r.KeepForNode(second, s.Element(), 1, false)
		r.LimitGracePeriods(second, spare)
	}

	bytes := r.Topics() * (keptSubscriptionOverheadBytes + resumeGracePeriodOverheadBytes)
	if bytes > spare+minEndedBytes {
		t.Errorf("%d topics take %d bytes, want at most %d", r.Topics(), bytes, spare+minEndedBytes)
	}

	r.runUntil(2 * SubscriptionKeepDuration(30*second))
	if r.Topics() != 0 || charged != 0 {
		t.Errorf("%d topics are still kept, for %d bytes", r.Topics(), charged)
	}
}
