package session

import (
	"math"

	"kleeblatt/internal/route"
)

// TableMemoryTracker tracks how much of the tables' memory budget each session uses, and adds that
// to its user's total, which all workers share. A session is tracked only from its first request
// that finds the budget nearly exhausted, so tracking costs nothing while the tables have space.
type TableMemoryTracker struct {
	bytesByUser      *route.UserCounts
	resumeGraceNanos int64
	bySlot           map[uint32]*sessionTableMemory
}

type sessionTableMemory struct {
	login route.Login
	bytes int
}

func newTableMemoryTracker(c *Config) TableMemoryTracker {
	return TableMemoryTracker{
		bytesByUser:      &c.Realms.TablesByUser,
		resumeGraceNanos: c.ResumeGraceNanos(),
		bySlot:           map[uint32]*sessionTableMemory{},
	}
}

func (t *TableMemoryTracker) IsTracked(slot uint32) bool { return t.bySlot[slot] != nil }

// StartTracking starts to track a session whose table entries already take the given number of
// bytes.
func (t *TableMemoryTracker) StartTracking(slot uint32, login route.Login, bytes int) {
	t.bySlot[slot] = &sessionTableMemory{login: login}
	t.Add(slot, bytes)
}

// Add changes the table memory that is charged to a session, if the session is tracked.
func (t *TableMemoryTracker) Add(slot uint32, bytes int) {
	share := t.bySlot[slot]
	if share == nil {
		return
	}

	share.bytes += bytes
	if !share.login.Anonymous {
		t.bytesByUser.Add(share.login.User, int64(bytes))
	}
}

// BytesChargedToUser returns the table memory that is charged to a tracked session and to the other
// sessions of its user.
func (t *TableMemoryTracker) BytesChargedToUser(slot uint32) int {
	share := t.bySlot[slot]
	if share.login.Anonymous {
		return share.bytes
	}
	return max(share.bytes, int(t.bytesByUser.EstimatedAmount(share.login.User)))
}

// StopTracking stops tracking a session, and releases the bytes of the table entries that end with
// the session. Its presence memberships stay charged to its user for as long as they stay in the
// tables, so that a client cannot get a fresh share of the budget by reconnecting. A timer releases
// that charge later, through TableMemoryTracker.ReleaseExpiredCharge.
func (t *TableMemoryTracker) StopTracking(slot uint32, released int, now int64, timers *Timers) {
	share := t.bySlot[slot]
	lingering := min(max(share.bytes-released, 0), math.MaxInt32)
	t.Add(slot, lingering-share.bytes)
	delete(t.bySlot, slot)

	if lingering > 0 && !share.login.Anonymous {
		timers.Add(Timer{
			DueAt: now + t.resumeGraceNanos,
			Kind:  TableChargeExpiryTimer,
			Key:   uint64(share.login.User),
			Slot:  uint32(lingering),
		})
	}
}

// ReleaseExpiredCharge releases a user's charge for the table entries that have outlived one of its
// sessions. The timer's key field holds the user, and its slot field holds the number of bytes.
func (t *TableMemoryTracker) ReleaseExpiredCharge(due Timer) {
	t.bytesByUser.Add(route.UserKey(due.Key), -int64(due.Slot))
}

const TablesFullText = "the cluster's memory for subscriptions, registrations and testaments is exhausted " +
	"(limits.tables_total); release some, or ask the operator to raise the limit"
