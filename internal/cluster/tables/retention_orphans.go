package tables

import (
	"cmp"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
)

// A retained event is unowned if it is in no node's set, usually because its node was lost. A node
// takes such an event over by adding it to its own set. Unowned events wait in a queue, oldest
// first, so that the cluster loop can take them over in many short iterations and still send its
// heartbeats.

const (
	// unownedEventGracePeriod is how long a retained event may be in no node's set before another
	// node takes it over. This leaves a node enough time to send its set again. The event stays
	// retained meanwhile.
	unownedEventGracePeriod = int64(2 * time.Second)

	// These constants bound the work of one Tick on the retained events that no node owns. Tick
	// checks at most unownedChecksPerTick events, and takes over at most unownedBytesPerTick bytes,
	// counting each event as its encoded size plus unownedEventOverheadBytes. With 64 nodes that
	// takes well under a millisecond. The links can send the events during unownedCheckInterval,
	// the time until the next Tick.
	unownedChecksPerTick      = 2048
	unownedBytesPerTick       = 256 << 10
	unownedEventOverheadBytes = 512
	unownedCheckInterval      = int64(time.Millisecond)
)

// removeOwner records that a node no longer has the retained event in its set. permanent means that
// the node will not return.
func (ret *Retention) removeOwner(k *retainedEntry, node route.NodeSlot, now int64, permanent bool) {
	if !k.remoteOwners.Has(uint8(node)) {
		return
	}
	k.remoteOwners.Remove(uint8(node))
	if k.remoteOwners.Empty() && !k.ownedLocally {
		ret.markUnowned(k, now, permanent)
	}
}

// markUnowned queues a retained event that is no longer in any node's set, so that Tick can take it
// over.
func (ret *Retention) markUnowned(k *retainedEntry, now int64, permanent bool) {
	// The clock may start at 0, but a lostOwnerAt of 0 means that the event has an owner.
	k.lostOwnerAt = max(now, 1)
	k.ownerNodeLeft = permanent
	switch {
	case permanent || !k.realm.Served():
		ret.enqueueUrgentUnowned(k)
	case !k.inUnownedQueue:
		ret.enqueueUnowned(k, now)
	}
}

func (ret *Retention) enqueueUrgentUnowned(k *retainedEntry) {
	if !k.inUrgentUnownedQueue {
		k.inUrgentUnownedQueue = true
		ret.urgentUnownedEntries = append(ret.urgentUnownedEntries, k)
	}
}

// RealmsReloaded is called after a configuration reload. It queues the retained events of removed
// realms, so that Tick releases them, and recomputes the expiry of all other events from their
// realm's retain_for.
func (ret *Retention) RealmsReloaded() {
	ret.renewPlaceholders()
	for _, k := range ret.entryList {
		if !k.realm.Served() {
			ret.enqueueUrgentUnowned(k)
		} else if k.expiresAt != expiryOrDropTimeOf(k) {
			ret.scheduleExpiry(k)
		}
	}
}

// releaseUnservedEvent handles a retained event of a realm that this node no longer serves. It
// removes the event from this node's set, and discards the event entirely unless another node owns
// it. The nodes that still serve the realm then take the event over, and it disappears when no node
// serves the realm.
func (ret *Retention) releaseUnservedEvent(k *retainedEntry, out []Effect) []Effect {
	switch {
	case ret.entries[k.event] != k: // the event has been replaced
		return out
	case k.remoteOwners.Empty():
		out = ret.removeEntry(k, out)
	case k.ownedLocally:
		k.ownedLocally = false
		out = ret.proposeSetChange(false, k.element, out)
	}
	return out
}

func (ret *Retention) enqueueUnowned(k *retainedEntry, now int64) {
	k.inUnownedQueue = true
	k.ownerCheckAt = now + unownedEventGracePeriod
	ret.unownedEntries = append(ret.unownedEntries, k)
}

// Away forgets which retained events are in a node's set, because that set is about to be synced
// again. It scans all events.
func (ret *Retention) Away(node route.NodeSlot, now int64) { ret.removeOwnerFromAll(node, now, false) }

// Left records that a node has shut down or is permanently lost. The remaining nodes take over its
// retained events without waiting for unownedEventGracePeriod, because those nodes may be about to
// restart too.
func (ret *Retention) Left(node route.NodeSlot, now int64) { ret.removeOwnerFromAll(node, now, true) }

func (ret *Retention) removeOwnerFromAll(node route.NodeSlot, now int64, permanent bool) {
	for _, k := range ret.entryList {
		ret.removeOwner(k, node, now, permanent)
	}
}

// WakeAt returns when Tick has work, on the clock of Tick, or 0 for never.
func (ret *Retention) WakeAt() int64 {
	switch {
	case len(ret.urgentUnownedEntries) > 0:
		return max(ret.nextUnownedCheckAt, 1)
	case len(ret.unownedEntries) == 0:
		return 0
	}
	return max(ret.unownedEntries[0].ownerCheckAt, ret.nextUnownedCheckAt)
}

// Tick adds to this node's set the retained events that no node owns and for which this node is the
// preferred owner. peerNames lists the reachable peers. One call does a bounded amount of work.
func (ret *Retention) Tick(now int64, peerNames []string, out []Effect) []Effect {
	if at := ret.WakeAt(); at == 0 || now < at {
		return out
	}
	ret.nextUnownedCheckAt = now + unownedCheckInterval

	names := make([]uint64, len(peerNames))
	for i, name := range peerNames {
		names[i] = topics.Hash(name)
	}

	maxChecks := cmp.Or(ret.config.StepLimit, unownedChecksPerTick)
	bytes := 0
	for checks := 0; checks < maxChecks && bytes < unownedBytesPerTick; checks++ {
		k := ret.popDueUnowned(now)
		if k == nil {
			break
		}

		if !k.realm.Served() {
			bytes += unownedEventOverheadBytes + len(k.element)
			out = ret.releaseUnservedEvent(k, out)
			continue
		}
		if k.lostOwnerAt == 0 { // the event has an owner again, or has been replaced
			continue
		}

		gracePeriodsElapsed := (now - k.lostOwnerAt) / unownedEventGracePeriod
		if k.ownerNodeLeft {
			gracePeriodsElapsed++
		}
		if int64(ret.countPreferredOwners(k.publicationID, names)) >= gracePeriodsElapsed {
			if !k.inUnownedQueue {
				ret.enqueueUnowned(k, now)
			}
			continue
		}

		k.ownedLocally = true
		k.lostOwnerAt = 0
		ret.stats.Adopted++
		bytes += unownedEventOverheadBytes + len(k.element)
		out = ret.proposeSetChange(true, k.element, out)
	}
	return out
}

// popDueUnowned dequeues the next unowned retained event that is due for a check, or returns nil.
func (ret *Retention) popDueUnowned(now int64) (k *retainedEntry) {
	switch {
	case len(ret.urgentUnownedEntries) > 0:
		k = ret.urgentUnownedEntries[0]
		ret.urgentUnownedEntries[0] = nil
		ret.urgentUnownedEntries = ret.urgentUnownedEntries[1:]
		k.inUrgentUnownedQueue = false
	case len(ret.unownedEntries) > 0 && ret.unownedEntries[0].ownerCheckAt <= now:
		k = ret.unownedEntries[0]
		ret.unownedEntries[0] = nil
		ret.unownedEntries = ret.unownedEntries[1:]
		k.inUnownedQueue = false
	}
	return k
}

// countPreferredOwners returns how many other nodes are preferred over this one as the new owner of
// a retained publication. The most preferred node may not have the event, because it joined after
// the old owner had left. Therefore the second node takes the event over one
// unownedEventGracePeriod later if it is still unowned, then the third, and so on.
func (ret *Retention) countPreferredOwners(publication uint64, peerNameHashes []uint64) (n int) {
	own := topics.Prefers(ret.nodeNameHash, publication)
	for _, name := range peerNameHashes {
		if topics.Prefers(name, publication) > own {
			n++
		}
	}
	return n
}
