package route

import (
	"sync/atomic"

	"kleeblatt/internal/route/topics"
)

// RetainedChange is an element of the list of publications that the node has retained or removed.
// Realms references only the last element, so the list takes memory only while a worker is
// following it.
type RetainedChange struct {
	Realm       *Realm
	Topic       string
	Publication uint64              // 0 for a tombstone or a removal
	Previous    *topics.TopicEvents // the topic's events before the change
	next        atomic.Pointer[RetainedChange]
}

// Next returns the following change, or nil if there is none yet.
func (c *RetainedChange) Next() *RetainedChange { return c.next.Load() }

// LastRetainedChange returns the end of the list. A later call of Realm.Retained reflects that
// change.
func (r *Realms) LastRetainedChange() *RetainedChange { return r.lastRetainedChange.Load() }

// AppendRetainedChange records a change of a realm's retained events. Only the cluster loop may
// call it, after SetRetained.
func (r *Realms) AppendRetainedChange(change *RetainedChange) {
	r.lastRetainedChange.Load().next.Store(change)
	r.lastRetainedChange.Store(change)
}

// SetExpiryTime publishes the wall-clock time, in milliseconds, by which retained events expire.
func (r *Realms) SetExpiryTime(wallMillis int64) { r.expiryMillis.Store(wallMillis) }

// ExpiredVersion returns the version up to which a realm's retain_for has ended all events, or 0.
// These events leave no tombstone.
func (r *Realms) ExpiredVersion(realm *Realm) uint64 {
	publishedUntil := r.expiryMillis.Load() - realm.RetainFor.Milliseconds()
	if realm.RetainFor == 0 || publishedUntil <= 0 {
		return 0
	}
	return uint64(publishedUntil+1)<<HybridClockCounterBits - 1
}
