package worker

import (
	"cmp"
	"math"
	"time"

	"kleeblatt/broker/eventstore"
	"kleeblatt/internal/route"
)

// DefaultResumeGrace is how long kept subscriptions and memberships outlive their session, unless
// it is configured.
const DefaultResumeGrace = 30 * time.Second

func (c *WorkerConfig) resumeGrace() int64 { return int64(cmp.Or(c.ResumeGrace, DefaultResumeGrace)) }

// tableMemoryTracker tracks how much of the tables' memory budget each session uses, and adds that
// to its user's total, which all workers share. A session is tracked only from its first request
// that finds the budget nearly exhausted, so tracking costs nothing while the tables have space.
type tableMemoryTracker struct {
	bytesByUser      *route.UserCounts
	resumeGraceNanos int64
	bySlot           map[uint32]*sessionTableMemory
}

type sessionTableMemory struct {
	login route.Login
	bytes int
}

func newTableMemoryTracker(c *WorkerConfig) tableMemoryTracker {
	return tableMemoryTracker{
		bytesByUser:      &c.Realms.TablesByUser,
		resumeGraceNanos: c.resumeGrace(),
		bySlot:           map[uint32]*sessionTableMemory{},
	}
}

func (t *tableMemoryTracker) isTracked(slot uint32) bool { return t.bySlot[slot] != nil }

// startTracking starts to track a session whose table entries already take the given number of
// bytes.
func (t *tableMemoryTracker) startTracking(slot uint32, login route.Login, bytes int) {
	t.bySlot[slot] = &sessionTableMemory{login: login}
	t.add(slot, bytes)
}

// add changes the table memory that is charged to a session, if the session is tracked.
func (t *tableMemoryTracker) add(slot uint32, bytes int) {
	share := t.bySlot[slot]
	if share == nil {
		return
	}

	share.bytes += bytes
	if !share.login.Anonymous {
		t.bytesByUser.Add(share.login.User, int64(bytes))
	}
}

// bytesChargedToUser returns the table memory that is charged to a tracked session and to the other
// sessions of its user.
func (t *tableMemoryTracker) bytesChargedToUser(slot uint32) int {
	share := t.bySlot[slot]
	if share.login.Anonymous {
		return share.bytes
	}
	return max(share.bytes, int(t.bytesByUser.EstimatedAmount(share.login.User)))
}

// stopTracking stops tracking a session, and releases the bytes of the table entries that end with
// the session. Its presence memberships and kept subscriptions stay charged to its user for as long
// as they stay in the tables, so that a client cannot get a fresh share of the budget by
// reconnecting. Timers release those charges later, through
// tableMemoryTracker.releaseExpiredCharge.
func (t *tableMemoryTracker) stopTracking(slot uint32, released, memberships int, now int64, timers *timers) {
	share := t.bySlot[slot]
	lingering := min(max(share.bytes-released, 0), math.MaxInt32)
	t.add(slot, lingering-share.bytes)
	delete(t.bySlot, slot)

	linger := func(bytes int, duration int64) {
		if bytes > 0 && !share.login.Anonymous {
			timers.add(timer{
				dueAt: now + duration,
				kind:  tableChargeExpiryTimer,
				key:   uint64(share.login.User),
				slot:  uint32(bytes),
			})
		}
	}

	memberships = min(memberships, lingering)
	linger(memberships, t.resumeGraceNanos)
	linger(lingering-memberships, eventstore.SubscriptionKeepDuration(t.resumeGraceNanos))
}

// releaseExpiredCharge releases a user's charge for the table entries that have outlived one of its
// sessions. The timer's key field holds the user, and its slot field holds the number of bytes.
func (t *tableMemoryTracker) releaseExpiredCharge(due timer) {
	t.bytesByUser.Add(route.UserKey(due.key), -int64(due.slot))
}
