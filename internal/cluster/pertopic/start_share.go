package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/cluster/safety"
)

// The share of a node consists of the synced topics of which it is a home node. A starting node
// stays unready while a ready peer has events of that share which it cannot store, so that a
// rollout stops at the first such node. Peers that are not ready do not count, or the nodes of a
// restarting cluster could wait for each other. Neither does a full budget if the node returns on
// its own disk, because the restart has then made nothing worse.

// shareRetryDelay is how long a node that lacks a part of its share waits before it has a peer
// offer that part again.
const shareRetryDelay = int64(2 * time.Second)

// shareTracker records from which peers a starting node has not stored events of its share.
type shareTracker struct {
	isOptional  bool
	isOnOwnDisk bool
	byPeer      map[string]*peerShare
}

type peerShare struct {
	refusedAt        int64 // when this node last refused events that it lacks; 0 if it never has
	uncommittedCount int   // the number of requests about missing events that wait for a commit
}

func (t *shareTracker) of(peer string) *peerShare {
	if t.byPeer == nil {
		t.byPeer = map[string]*peerShare{}
	}
	if t.byPeer[peer] == nil {
		t.byPeer[peer] = new(peerShare)
	}
	return t.byPeer[peer]
}

// lacksEventsOf reports whether this node has not stored all events that k has offered since a
// time.
func (t *shareTracker) lacksEventsOf(k *replica, since int64) bool {
	s := t.byPeer[k.Name]
	return s != nil && (s.uncommittedCount > 0 || (s.refusedAt != 0 && s.refusedAt >= since))
}

// SetShareOptional specifies whether a starting node may become ready although it cannot store its
// share.
func (su *Startup) SetShareOptional(isOptional bool) { su.share.isOptional = isOptional }

// SetOnOwnDisk specifies whether the node has been ready on its disk before, with a budget that was
// no larger.
func (su *Startup) SetOnOwnDisk(isOwn bool) { su.share.isOnOwnDisk = isOwn }

func (su *Startup) awaitsShare() bool {
	return su.isStarting() && !su.share.isOptional && !su.host.IsServing()
}

// digestWhileStarting returns the digest of this node's copy of a topic, or 0 if it has none or no
// longer waits for its share.
func (su *Startup) digestWhileStarting(k Key) uint64 {
	if su.awaitsShare() {
		if t := su.store.Get(k); t != nil {
			return t.digest()
		}
	}
	return 0
}

// awaitShareCommit records that this node's disk lacks events of a peer at least until its next
// commit.
func (su *Startup) awaitShareCommit(peer string) {
	if su.awaitsShare() {
		s := su.share.of(peer)
		s.uncommittedCount++
		su.host.AfterCommit(func() { s.uncommittedCount-- })
	}
}

// recordRefusal records that this node has declined a peer's copy of a topic.
func (su *Startup) recordRefusal(peer string, k Key, lacksEvents bool) {
	// On its own healthy disk, the node refuses only what it would have refused before its restart.
	if !lacksEvents || !su.awaitsShare() || !su.topics.syncsTopic(k) ||
		(su.share.isOnOwnDisk && !su.host.DiskIsFailing()) {
		return
	}

	// A topic for which the node would only stand in is not part of its share.
	if home := su.nodes.homeNodesOf(k); slices.Contains(home[:], su.nodes.local) {
		su.share.of(peer).refusedAt = max(su.host.Now(), 1)
	}
}

// hasRecoveredOwnDisk reports whether this node's own disk works, and has committed all that it
// accepted from k.
func (su *Startup) hasRecoveredOwnDisk(k *replica) bool {
	return su.share.isOnOwnDisk && !su.host.DiskIsFailing() && su.share.of(k.Name).uncommittedCount == 0
}

// LacksShare reports whether this starting node must stay unready, however long that takes. cause
// is zero until a peer has finished its first attempt to hand the share over.
func (su *Startup) LacksShare() (cause safety.Finding, lacks bool) {
	if !su.awaitsShare() {
		return cause, false
	}

	for _, k := range su.nodes.peers {
		switch {
		case k.isFinished || !su.share.lacksEventsOf(k, 0):
			continue
		case k.Suspect && su.hasRecoveredOwnDisk(k): // k cannot offer the refused events again
			continue
		case !k.isRetrying:
			lacks = true
		case su.host.DiskIsFailing():
			return safety.Finding{
				Kind:   safety.NeedsOperator,
				Text:   "its disk is full or cannot be written",
				Remedy: safety.DiskRemedy,
			}, true
		case su.share.of(k.Name).uncommittedCount > 0:
			return safety.Finding{
				Kind:   safety.Pending,
				Text:   "its disk has not committed them",
				Remedy: "check the disk",
			}, true
		default:
			text := "they exceed " + syncedBudgetKey + ", or its disk has failed recently"
			return safety.Finding{
				Kind:   safety.NeedsOperator,
				Text:   text,
				Remedy: safety.RaiseRemedy(syncedBudgetKey),
				Limit:  syncedBudgetKey,
			}, true
		}
	}

	return cause, lacks
}
