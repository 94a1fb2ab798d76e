package worker

import "testing"

// The record of replayed events is bounded, and evicts the oldest first.
func TestReplayedEventsAreBounded(t *testing.T) {
	var r replayedEvents
	for i := range uint64(3 * maxTrackedReplayedEvents / 2) {
		r.add(replayKey{1, 2, i})
		r.add(replayKey{1, 2, i})
	}
	_, old := r.keySet[replayKey{1, 2, maxTrackedReplayedEvents/2 - 1}]
	_, last := r.keySet[replayKey{1, 2, maxTrackedReplayedEvents / 2}]
	if len(r.keySet) != maxTrackedReplayedEvents || old || !last {
		t.Errorf("the set has %d keys (last evicted present: %v, oldest kept present: %v), want the newest %d",
			len(r.keySet), old, last, maxTrackedReplayedEvents)
	}
}
