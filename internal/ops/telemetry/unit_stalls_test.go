package telemetry

import (
	"testing"
	"time"
)

func TestStallCountsOnceAndExpires(t *testing.T) {
	var w stallWatch
	began := time.Unix(1000, 0)
	ended := began.Add(2 * time.Second)

	w.observe(began, ended)
	w.observe(began.Add(time.Second), ended.Add(time.Millisecond))

	if count, total := w.summarize(ended); count != 1 || total != 2*time.Second {
		t.Errorf("two observers of a stall of 2 s give %d stalls and %v", count, total)
	}
	if count, _ := w.summarize(ended.Add(time.Minute)); count != 0 {
		t.Errorf("a minute later, %d stalls remain", count)
	}
}
