package eventstore

import (
	"math"
	"slices"
)

// A session can subscribe and unsubscribe while its fetch is in flight. The page is still used as
// far as it is valid, because otherwise the replay would stall for as long as the session changes a
// subscription in every round trip.

// requestedSubscriptions are the subscriptions that a reader had when a fetch was sent.
type requestedSubscriptions struct {
	version uint64   // the SessionReader.subscriptionsVersion
	ids     []uint64 // in the order of the request
}

// startOfNewSubscription returns the publication number after which a subscription starts if it is
// added now. During a replay from a replica, that is the replica's end, as it would be after the
// replay. The feed may never have received those events.
func (c *sourceCursor) startOfNewSubscription(f *sourceFeed) uint64 {
	if c.isQueued && f.fetchInFlight != nil && f.lastQuery != nil && f.maySkipMissingEvents() {
		return max(f.receivedUpTo, f.lastQuery.longestReplicaLatestNumber)
	}
	return f.receivedUpTo
}

// adaptResult reduces the result for the cursor c to the part that is valid for the reader's
// current subscriptions. It returns false if the result cannot be used.
func (rs requestedSubscriptions) adaptResult(
	c *sourceCursor,
	p *fetchResponsePage,
	result *cursorResult,
	fromSource bool,
) bool {
	r := c.reader
	if r.subscriptionsVersion == rs.version {
		return true
	}

	earliestStart := uint64(math.MaxUint64)
	for _, sub := range r.subscriptions {
		if sub.addedAtVersion <= rs.version {
			continue
		}
		// Only a page with the subscription can decide whether it has skipped events. That costs at
		// most one page, because later subscriptions start at the number that this page has
		// reported.
		if fromSource && c.skipUpTo[sub.id] == skipUntilSourceResponds {
			return false
		}

		// The page lacks the subscription's events, so it is complete only up to its start.
		earliestStart = min(earliestStart, max(c.publicationNumber, c.skipUpTo[sub.id]))
		if c.lastUnconfirmedVersion > rs.version {
			result.confirmsOnlyVersion = rs.version
		}
	}

	if !fromSource && p.sourceHasShutDown && earliestStart < p.latestNumber { // see wasAlwaysKept
		return false
	}

	losses := result.lostEvents[:0]
	for _, l := range result.lostEvents {
		if l.subscriptionIndex >= len(rs.ids) {
			continue
		}
		i, ok := r.subscriptionIndexByID[rs.ids[l.subscriptionIndex]]
		if ok && r.subscriptions[i].addedAtVersion <= rs.version {
			losses = append(losses, lostEventsOfBuffer{i, l.timedPublicationNumber})
		}
	}
	result.lostEvents = losses

	if fromSource {
		r.stopSkippingQuietSubscriptions(c, p, result) // that needs the whole result
	}

	result.readUpToNumber = min(result.readUpToNumber, earliestStart)
	result.recordIndexes = slices.DeleteFunc(result.recordIndexes, func(i int) bool {
		return p.records[i].number > result.readUpToNumber
	})
	return true
}
