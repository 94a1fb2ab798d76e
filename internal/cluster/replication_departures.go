package cluster

import "time"

// When a client closes its connection, the removal of its session and subscriptions wakes every
// peer, although no request waits for it. A busy node therefore leaves these changes in the links'
// queues, as it does with logins. Any later frame or barrier causes the write, and so does any other
// change, such as the removal of a registration or of a member.

const (
	// maxDepartureDelay is how long a departure may stay in the links' queues.
	maxDepartureDelay = int64(25 * time.Millisecond)
	// The rate of departures is measured with a leaky bucket, like that of logins.
	busyDepartureInterval = int64(40 * time.Millisecond)
	minDeparturesWhenBusy = 8
	maxDeparturesInBucket = 32
)

// departureBatching decides whether the end of a session may wait for the links' next write.
type departureBatching struct {
	bucketEmptyAt int64

	// These fields describe the changes of this loop iteration.
	hasRemovedSession, hasRemovedInterest bool
}

func (b *departureBatching) recordDeparture(now int64) {
	b.hasRemovedSession = true
	b.bucketEmptyAt = min(max(b.bucketEmptyAt, now)+busyDepartureInterval,
		now+maxDeparturesInBucket*busyDepartureInterval)
}

// endIteration reports whether the iteration has removed a session or an interest, and whether
// those changes may wait.
func (b *departureBatching) endIteration(now int64) (hasChanges, mayWait bool) {
	hasChanges = b.hasRemovedSession || b.hasRemovedInterest
	mayWait = b.hasRemovedSession && b.bucketEmptyAt-now >= minDeparturesWhenBusy*busyDepartureInterval

	b.hasRemovedSession = false
	b.hasRemovedInterest = false
	return hasChanges, mayWait
}
