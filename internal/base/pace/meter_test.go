package pace

import (
	"testing"
	"time"
)

const (
	minRate = 512 << 10
	poll    = 50 * time.Millisecond
)

func TestVerdictOnAReaderWhoseWindowOpensInSteps(t *testing.T) {
	for name, c := range map[string]struct {
		stepBytes int
		every     time.Duration
		lags      bool
	}{
		"1 MB/s in small steps":    {50_000, poll, false},
		"1 MB/s in large steps":    {900_000, 900 * time.Millisecond, false},
		"just above the minimum":   {minRate/4 + 1, 250 * time.Millisecond, false},
		"200 KB/s":                 {100_000, 500 * time.Millisecond, true},
		"just below the minimum":   {minRate / 5, 250 * time.Millisecond, true},
		"a reader that is stopped": {0, poll, true},
	} {
		m := Start(0, minRate)
		for now := poll; now < time.Minute; now += poll {
			bytes := 0
			if now%c.every == 0 {
				bytes = c.stepBytes
			}
			m.Record(int64(now), bytes)

			hasSettled := !c.lags || now > 10*time.Second
			if hasSettled && m.IsLagging() != c.lags {
				t.Errorf("%s: after %v, lagging is %v", name, now, m.IsLagging())
				break
			}
		}
	}
}

func TestSavedCreditIsBounded(t *testing.T) {
	m := Start(0, minRate)
	m.Record(0, 1<<30)

	now := time.Duration(0)
	for ; !m.IsLagging(); now += poll {
		m.Record(int64(now), 0)
	}
	if now < 2*time.Second || now > 2*time.Second+3*poll {
		t.Errorf("a fast reader that stops lags after %v, want 2 s", now)
	}
}

func TestStallOfTheNodeIsNotCharged(t *testing.T) {
	m := Start(0, minRate)
	m.Record(int64(time.Minute), 0)
	if m.IsLagging() {
		t.Error("the client lags although it had no chance to read")
	}
}

func TestLaggingReaderRecovers(t *testing.T) {
	m := Start(0, minRate)
	now := time.Duration(0)
	for ; now < time.Minute; now += poll {
		m.Record(int64(now), 0)
	}

	m.Record(int64(now), 3*minRate/2)
	if m.IsLagging() {
		t.Error("a long pause still counts against a client that reads again")
	}
}

func TestOnlyAQuickBacklogIsABurst(t *testing.T) {
	for after, want := range map[time.Duration]bool{0: true, MaxBurstTime / 2: true, 2 * MaxBurstTime: false} {
		m := Start(0, minRate)
		m.RecordHalfFull(int64(after))
		m.RecordHalfFull(int64(time.Minute))
		if m.IsBurst() != want {
			t.Errorf("half full after %v: burst is %v", after, m.IsBurst())
		}
	}
}

func TestSlowReaderDiffersFromAStuckOne(t *testing.T) {
	const step = 100 * time.Millisecond
	for name, c := range map[string]struct {
		bytesPerStep int
		stopsAfter   time.Duration
		want         bool
	}{
		"between two steps":      {25_000, 5 * time.Second, true},
		"only filled buffers":    {25_000, time.Second, false},
		"fast, and then stopped": {500_000, 5 * time.Second, false},
	} {
		m := Start(0, 512<<10)
		for now := step; now <= c.stopsAfter; now += step {
			m.Record(int64(now), c.bytesPerStep)
		}

		m.Record(int64(c.stopsAfter+2*time.Second), 0)
		if got := m.IsReadingSlowly(); got != c.want {
			t.Errorf("%s: reads slowly 2 s after its last read: %t, want %t", name, got, c.want)
		}

		m.Record(int64(c.stopsAfter+4*time.Second), 0)
		if m.IsReadingSlowly() {
			t.Errorf("%s: still counts as reading 4 s after its last read", name)
		}
	}
}
