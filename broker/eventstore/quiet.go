package eventstore

import (
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

// stopSkippingQuietSubscriptions removes skipUntilSourceResponds from the subscriptions for which
// the source's page proves that there is no event to skip. They need no gap notice.
func (r *SessionReader) stopSkippingQuietSubscriptions(c *sourceCursor, p *fetchResponsePage, result *cursorResult) {
	if !c.skipsUntilSourceResponds() || result.readUpToNumber != p.latestNumber || c.numbersReadFromReplicas > 0 {
		return
	}

	topics := r.store.rosterView.Topics
	mayHaveEvents := map[uint64]bool{}
	for _, l := range result.lostEvents {
		if l.subscriptionIndex < len(r.subscriptions) {
			mayHaveEvents[r.subscriptions[l.subscriptionIndex].key] = true
		}
	}

	for _, i := range result.recordIndexes {
		var f wire.Frame
		if f.Parse(p.records[i].frame) != nil {
			return
		}
		for _, key := range topics.Match(nil, wamp.UnsafeString(f.Realm), f.URI) {
			mayHaveEvents[key] = true
		}
	}

	for _, sub := range r.subscriptions {
		// The view can lag behind the subscriptions.
		wasCompared := len(result.recordIndexes) == 0 || topics.Has(sub.key)
		if c.skipUpTo[sub.id] == skipUntilSourceResponds && wasCompared && !mayHaveEvents[sub.key] {
			delete(c.skipUpTo, sub.id)
		}
	}
}

func (c *sourceCursor) skipsUntilSourceResponds() bool {
	for _, number := range c.skipUpTo {
		if number == skipUntilSourceResponds {
			return true
		}
	}
	return false
}
