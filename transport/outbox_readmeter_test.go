package transport

import (
	"testing"
	"time"
)

func TestCreditFollowsTheReadingSpeed(t *testing.T) {
	for perSecond, want := range map[int64]time.Duration{
		32 << 10: 500 * time.Millisecond, 128 << 10: 3 * time.Second, 512 << 10: time.Second,
		8 << 20: 500 * time.Millisecond,
	} {
		var m readMeter
		now := int64(0)
		for range 10 {
			now += int64(time.Second)
			m.bytesReadWhileHalfFull += perSecond
			m.extendReadCredit(now, perSecond/readProgressStepBytes)
		}

		if got := time.Duration(m.countsAsReadingUntil - now); got != want {
			t.Errorf("a client that reads %d bytes per second has a credit of %v, want %v", perSecond, got, want)
		}
	}
}
