package tables

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// A worker assigns the version of a local publication, so an event with a higher one can reach the
// tables first: from another worker, or from a peer.

// eventAhead returns the event or Clear tombstone that replaces a local event with the given stamp,
// or nil.
func eventAhead(r *route.Realm, e, stamp *topics.RetainedEvent) *topics.RetainedEvent {
	ahead := r.Retained().Get(e.Topic, &e.Filter)
	if tombstone := clearTombstoneOf(r, e.Topic); ahead == nil || (tombstone != nil && tombstone.Newer(ahead)) {
		ahead = tombstone
	}

	if ahead == nil || !ahead.Newer(stamp) {
		return nil
	}
	return ahead
}

// replicateWinner adds an event that has replaced a local one to this node's set. PUBLISHED waits
// only for the changes of that set, and the near peers must have no older value afterwards.
func (ret *Retention) replicateWinner(e *topics.RetainedEvent, out []Effect) []Effect {
	k := ret.entries[e]
	if k.ownedLocally {
		return out
	}

	k.ownedLocally = true
	k.lostOwnerAt = 0
	return ret.proposeSetChange(true, k.element, out)
}
