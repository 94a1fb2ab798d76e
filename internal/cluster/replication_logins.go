package cluster

import "time"

// A client usually subscribes right after its login, and each of the two table changes wakes every
// peer. No request waits for the first one, so a busy node leaves it in the links' queues until
// their next write. Any later frame causes that write, so none can overtake the login.

const (
	// maxLoginDelay is how long a login may stay in the links' queues.
	maxLoginDelay = int64(5 * time.Millisecond)
	// The login rate is measured with a leaky bucket, which loses one login per busyLoginInterval.
	// A node is busy while the bucket holds minLoginsWhenBusy.
	busyLoginInterval = int64(100 * time.Millisecond)
	minLoginsWhenBusy = 64
	maxLoginsInBucket = 256
	// Logins wait while loginBatching.score is at least minScoreToDelay.
	minScoreToDelay = 2
	maxLoginScore   = 4
)

// loginBatching predicts whether another table change will follow a login in time to share its
// write.
type loginBatching struct {
	lastLoginAt   int64
	bucketEmptyAt int64
	// deadline is maxLoginDelay after the first login that no other change has followed, or 0 if
	// there is no such login.
	deadline int64
	// score increases when another change meets the deadline, and is halved when none does.
	score int
	// hasUrgentChange is set if a change that may not wait, or a barrier, has occurred in this loop
	// iteration.
	hasUrgentChange bool
}

func (b *loginBatching) recordLogin(now int64) {
	if now-b.lastLoginAt > 2*busyLoginInterval { // a lone login never waits
		b.score = 0
	}
	b.lastLoginAt = now
	b.bucketEmptyAt = min(max(b.bucketEmptyAt, now)+busyLoginInterval, now+maxLoginsInBucket*busyLoginInterval)

	b.expireDeadline(now)
	if b.deadline == 0 {
		b.deadline = now + maxLoginDelay
	}
}

func (b *loginBatching) recordUrgentChange(now int64) {
	b.hasUrgentChange = true
	b.expireDeadline(now)
	if b.deadline != 0 {
		b.deadline = 0
		b.score = min(b.score+1, maxLoginScore)
	}
}

func (b *loginBatching) expireDeadline(now int64) {
	if b.deadline != 0 && now >= b.deadline {
		b.deadline = 0
		b.score /= 2
	}
}

func (b *loginBatching) shouldDelay(now int64) bool {
	return now < b.deadline && b.bucketEmptyAt-now >= minLoginsWhenBusy*busyLoginInterval && b.score >= minScoreToDelay
}

// flushTableChanges passes the table changes of this loop iteration to the links.
func (c *Cluster) flushTableChanges(now int64) {
	r := &c.tableReplication
	b := &r.loginBatching

	// A login in the same iteration must not wait as long as a departure.
	hasRemovals, mayWait := r.departureBatching.endIteration(now)
	if hasRemovals && (!mayWait || b.lastLoginAt >= now) {
		b.recordUrgentChange(now)
	}

	switch {
	case b.hasUrgentChange:
		b.hasUrgentChange = false
		c.mesh.EndWriteDelay()
	case b.shouldDelay(now) && r.hasUnannouncedChanges():
		c.mesh.DelayWrites(b.deadline, c.sendTableChanges)
		return
	case mayWait:
		c.mesh.DelayWrites(now+maxDepartureDelay, c.sendTableChanges)
		return
	}
	c.sendTableChanges()
}
