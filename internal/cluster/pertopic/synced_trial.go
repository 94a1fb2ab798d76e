package pertopic

import "math"

// A comparison cannot determine whether a peer with a different copy of a synced topic has capacity
// for the events that it lacks. A skipped peer therefore gets the log on trial, and is skipped
// until it has confirmed all of it. Otherwise every round, and thus every poll of kleeblatt wait,
// would move the topic to a full peer and back.

func (s *syncedBacklogs) startTrial(t *Topic) {
	if s.topicsOnTrial == nil {
		s.topicsOnTrial = map[*Topic]bool{}
	}
	if !s.topicsOnTrial[t] {
		s.topicsOnTrial[t] = true
		s.handoverBacklog.add(t, 0)
	}
}

// advanceTrial handles the response of r to a part of a handover.
func (r *replica) advanceTrial(s sentRange, isConfirmed bool) {
	// A large log takes several pushes. The trial ends with the first refusal, or with the last
	// part.
	if !r.synced.topicsOnTrial[s.topic] || (isConfirmed && s.beforeTimestamp != math.MaxInt64) {
		return
	}

	delete(r.synced.topicsOnTrial, s.topic)
	if isConfirmed {
		s.topic.stopSkipping(r.is)
	}
}
