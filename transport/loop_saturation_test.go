package transport

import (
	"testing"
	"time"
)

func TestOnlyLastingBacklogCountsAsSaturation(t *testing.T) {
	for _, c := range []struct {
		name           string
		behind, idle   time.Duration
		wantsSaturated bool
	}{
		{"a broadcast every second", 300 * time.Millisecond, 700 * time.Millisecond, false},
		{"rarely catching up", 900 * time.Millisecond, 100 * time.Millisecond, true},
		{"an overload that has ended", time.Minute, 4 * time.Second, false},
	} {
		var l loop
		for range 10 {
			l.timing.saturation.set(l.now, true)
			l.now += int64(c.behind)
			l.timing.saturation.set(l.now, false)
			l.now += int64(c.idle)
		}

		if l.Saturated() != c.wantsSaturated {
			t.Errorf("%s: the loop counts as saturated: %v, want %v", c.name, l.Saturated(), c.wantsSaturated)
		}
	}
}
