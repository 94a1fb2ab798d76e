package eventstore

import "fmt"

// A client can resume only what its last position lists. A position therefore covers a subscription
// before SUBSCRIBED and its events, and a source before its first event. Otherwise the next node
// would report a gap for the subscription, or let a later subscription read the source from the
// beginning, behind the events that the client has.
//
// The exception is an early subscription (early.go).
//
// Likewise, a position covers the floors of a result of kleeblatt.session.last before that result,
// because the connection can break directly after it.
//
// A position without a base lists all subscriptions, so a session has an allowance for the
// positions that new subscriptions and results cause. When that is used up, they wait and then
// share a position.

// uncoveredState is what a reader has gained since its last position.
type uncoveredState struct {
	hasSubscriptions bool
	hasResults       bool
	hasRemovals      bool // a subscription has ended, which needs no position of its own
	cursors          []*sourceCursor
}

// coverWithPosition sends a position if the last one lacks a subscription, a result or a source,
// and reports whether it did.
func (r *SessionReader) coverWithPosition() bool {
	if !r.uncovered.hasSubscriptions && !r.uncovered.hasResults && r.uncovered.cursors == nil {
		return false
	}
	r.sendPosition()
	return true
}

// NextSubscriptionAt returns the time from which the host may add further subscriptions or results.
func (r *SessionReader) NextSubscriptionAt() int64 {
	return r.allowanceRestoredAt - positionBurstBytes*second/positionBytesPerSecond
}

// AnnounceNewSubscriptions sends a position with the subscriptions that the host has just added.
// The host must call it before it sends SUBSCRIBED or delivers a publication.
func (r *SessionReader) AnnounceNewSubscriptions() {
	if r.resume != nil {
		r.finishResumeIfReady() // its position serves both purposes
	}
	if r.coverWithPosition() {
		r.chargePositionAllowance()
	}
}

// requirePositionBeforeResult records that a result has changed the position.
func (r *SessionReader) requirePositionBeforeResult() { r.uncovered.hasResults = true }

// AnnounceResults sends a position if the results that the host has just recorded need one. The
// host must call it before it sends those results.
func (r *SessionReader) AnnounceResults() {
	if r.uncovered.hasResults {
		r.sendPosition()
		r.chargePositionAllowance()
	}
}

// chargePositionAllowance deducts the position that was just sent from the session's allowance.
func (r *SessionReader) chargePositionAllowance() {
	s := r.store
	rate := int64(s.config.BytesBetweenPositions) * (positionBytesPerSecond / bytesBetweenPositions)
	if s.host.IsCongested(r) {
		rate = min(rate, congestedPositionBytesPerSecond)
	}
	r.allowanceRestoredAt = max(r.allowanceRestoredAt, s.now) + int64(r.lastPositionBytes)*second/rate
}

// CheckPositions returns an error if a session has used a subscription or source that its last
// position lacks, or if a merge has leaked memory. The simulator calls it between the worker's
// steps.
func (s *Store) CheckPositions() error {
	if err := s.checkHeldBytes(); err != nil {
		return err
	}

	for _, r := range s.sessionReaders.all {
		if r.uncovered.hasSubscriptions {
			return fmt.Errorf("the sessions %v have a subscription that their position lacks", r.sessionIDs)
		}
		if r.uncovered.hasResults {
			return fmt.Errorf("the sessions %v have had a result that their position lacks", r.sessionIDs)
		}

		for _, c := range r.uncovered.cursors {
			if c.publicationNumber > 0 {
				return fmt.Errorf("the sessions %v have read from %s, which their position lacks",
					r.sessionIDs, c.nodeName())
			}
		}
	}
	return nil
}
