package resume

import "slices"

// Checkpoint is the state from which another process can continue a [Subscriber].
type Checkpoint struct {
	Position string // "" if the subscriptions cannot be resumed
	Seen     []SeenEvent
}

// Checkpoint returns the subscriber's current state, which is valid until the next input. The
// caller must have carried out all actions. The result is empty while a gap has yet to be reported,
// so that the next process reports that gap.
func (sub *Subscriber[K]) Checkpoint() Checkpoint {
	if slices.ContainsFunc(sub.entries, func(e *subscriptionEntry[K]) bool { return e.hasUnreportedGap }) {
		return Checkpoint{}
	}
	return Checkpoint{sub.wholePosition(), sub.seenSincePosition}
}

// Granted is a kept subscription that the router has confirmed.
type Granted[K comparable] struct {
	Key            K
	SubscriptionID uint64
	IsNew          bool // the client did not have the subscription at the checkpoint, so there is nothing to resume
}

// Continue starts an unused Subscriber from a checkpoint, in place of Add and StartSession. The
// caller's session has already subscribed to [PositionTopic] and to the kept topics, so the first
// action is [CallResume].
func (sub *Subscriber[K]) Continue(from Checkpoint, subscriptions []Granted[K]) *Session[K] {
	const earlierSession, thisSession = 1, 2
	s := &Session[K]{
		subscriber:              sub,
		sessionNumber:           thisSession,
		phase:                   awaitingSubscribed,
		resumeResult:            Result{Complete: true},
		entriesBySubscriptionID: map[uint64][]*subscriptionEntry[K]{},
	}
	*sub = Subscriber[K]{positionSessionNumber: earlierSession, seenSincePosition: from.Seen}
	sub.applyPositionText(from.Position)

	for _, g := range subscriptions {
		sub.Add(g.Key)
		e := sub.byKey[g.Key]
		e.subscriptionID = g.SubscriptionID
		e.state = stateAwaitingResume
		e.firstSessionNumber = earlierSession
		if g.IsNew {
			e.firstSessionNumber = thisSession
		}
		s.entriesBySubscriptionID[e.subscriptionID] = append(s.entriesBySubscriptionID[e.subscriptionID], e)
		s.adjustStateCount(e, 1)
	}

	sub.currentSession = s
	sub.sessionCount = thisSession
	sub.sessionIDs = []uint64{s.ID}
	s.advanceRecovery()
	return s
}
