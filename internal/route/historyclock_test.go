package route

import (
	"testing"
	"time"
)

func TestHistoryClock(t *testing.T) {
	const wallMillis, wall = 1_700_000_000_000, 1_700_000_000_000_000
	const hourMillis = int64(time.Hour / time.Millisecond)

	var c HistoryClock
	for _, step := range []struct {
		name   string
		change func()
		want   int64
	}{
		{"the first date", func() { c.SetWall(0, wallMillis) }, wall},
		{"the same instant", func() {}, wall + 1},
		{"a date from a node that is ahead", func() { c.Observe(0, wall+5000) }, wall + 5001},
		{"a date from a wrong clock", func() { c.Observe(0, wall+hourMillis*1e3) }, wall + 5002},
		{"a small step back", func() { c.SetWall(0, wallMillis-1000) }, wall + 5003},
		{"a corrected clock", func() { c.SetWall(0, wallMillis-hourMillis) }, wall - hourMillis*1e3},
	} {
		step.change()
		if got := c.NextDate(0); got != step.want {
			t.Errorf("after %s, the date is %d, want %d", step.name, got, step.want)
		}
	}
}

func TestHistoryClockIsFinerThanItsReadings(t *testing.T) {
	const offsetMicros = 7_300

	var c HistoryClock
	for _, micros := range []int64{500, 1_700, 2_900} {
		c.SetWall(micros*1e3, (micros+offsetMicros)/1e3)
	}

	if got := c.WallMicros(0); got != offsetMicros {
		t.Errorf("the offset is %d µs, want %d µs", got, offsetMicros)
	}
}
