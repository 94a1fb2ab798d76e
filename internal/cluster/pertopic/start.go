package pertopic

import (
	"slices"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
)

// A starting node is ready when each peer has handed over the topics of which the node becomes a
// replica. Otherwise the next step of a rolling restart could stop the only node that has them.

// awaitHandoverTimeout is how long a peer may delay its response to a
// wire.RequestAwaitTopicHandover. The starting node then repeats the request.
const awaitHandoverTimeout = 10 * time.Second

// startupHost is the part of Host that a Startup uses.
type startupHost interface {
	peer.Caller
	OnCaughtUp()
	IsServing() bool
	AfterCommit(f func())
	DiskIsFailing() bool
}

// startupTopics is the part of Histories that a Startup uses.
type startupTopics interface {
	currentPolicy() *route.Policy
	syncsTopic(Key) bool
	hasHandedOverTo(peerName string) bool
	IsAnnouncedOnRoll() bool
}

// Startup tracks the handover of topics to this node while it starts, and the starting peers that
// wait for topics from this node.
type Startup struct {
	host   startupHost
	topics startupTopics
	nodes  *nodeSet
	clock  *orderingClock
	store  *Store

	isFinished    bool
	receivedBytes int // the bytes that peers have handed over to this node
	waiters       []handoverWaiter
	share         shareTracker
}

// incomingHandover is the state of one peer's handover to this node.
type incomingHandover struct {
	awaitRequest peer.Retrier
	isRetrying   bool // this node could not store everything that the peer has handed over
	isFinished   bool
}

// handoverWaiter is a starting peer's pending wire.RequestAwaitTopicHandover.
type handoverWaiter struct {
	peerName string
	deadline int64
	respond  func(response []byte, ok bool)
}

// AwaitsHandover reports whether this starting node still has to wait, because a peer has not
// finished handing over topics or does not have this node on its roll yet.
func (su *Startup) AwaitsHandover() bool {
	return su.isStarting() && (!su.topics.IsAnnouncedOnRoll() ||
		slices.ContainsFunc(su.nodes.peers, func(k *replica) bool { return !k.isFinished }))
}

// Finish records that the node has received all topics that it waits for at its start.
func (su *Startup) Finish() {
	su.isFinished = true
	su.share.byPeer = nil
}

// HandoverBytesReceived returns the number of bytes that peers have handed over since this node
// started. The result is capped at twice the memory budget and its headroom, because further data
// would be evicted anyway.
func (su *Startup) HandoverBytesReceived() int {
	return int(min(int64(su.receivedBytes), 2*int64(su.store.BudgetBytes+su.store.headroom.MaxBytes)))
}

func (su *Startup) isStarting() bool {
	return !su.isFinished && su.topics.currentPolicy().HasTopicHistories()
}

func (su *Startup) recordPush(kind wire.RequestKind, bytes int) {
	// The periodic comparisons and their repairs are no progress.
	if su.AwaitsHandover() && (kind == wire.RequestTopicHandover || kind == wire.RequestTopicOffer) {
		su.receivedBytes += bytes
	}
}

// nextAwaitRequestAt returns when sendAwaitHandoverRequest is due for a peer, or 0.
func (su *Startup) nextAwaitRequestAt(k *replica) int64 {
	if k.isFinished || !su.isStarting() {
		return 0
	}
	return k.awaitRequest.DueAt()
}

// sendAwaitHandoverRequest sends a peer a request to which it responds once it has handed over its
// topics to this node.
func (su *Startup) sendAwaitHandoverRequest(k *replica) {
	sentAt := su.host.Now()
	k.awaitRequest.Call(su.host, k.Name, wire.RequestAwaitTopicHandover, appendClock(nil, su.clock.nowMicros()),
		awaitHandoverTimeout, func(response []byte, err error) bool {
			sections, ok := su.clock.decodePeerMessage(response, err == nil)
			k.isFinished = ok

			// The peer also responds if this node has declined topics, so only this node can
			// determine whether it has its share.
			peerIsReady := len(sections) == 0
			if ok && peerIsReady && su.awaitsShare() && su.share.lacksEventsOf(k, sentAt) {
				k.isFinished = false
				k.isRetrying = true
				k.awaitRequest.Postpone(su.host.Now() + shareRetryDelay)
			}

			su.host.OnCaughtUp()
			return ok
		})
}

// ServeAwaitHandover handles a starting peer's wire.RequestAwaitTopicHandover. It responds once
// that peer has confirmed or declined all topics of which it has become a replica. The response has
// an empty section if this node is not ready itself.
func (h *Histories) ServeAwaitHandover(from string, body []byte, respond func(response []byte, ok bool)) {
	if _, ok := h.clock.decodePeerMessage(body, true); !ok {
		respond(nil, false)
		return
	}

	// Only a comparison ends a skip, and the starting peer should not have to wait for the next
	// periodic one.
	i := slices.IndexFunc(h.nodes.peers, func(k *replica) bool { return k.Name == from })
	if i >= 0 && h.nodes.peers[i].wasSkipped {
		h.comparisons.startRound(&h.store)
	}

	h.Startup.waiters = append(h.Startup.waiters,
		handoverWaiter{from, h.host.Now() + int64(awaitHandoverTimeout), respond})
}

func (h *Histories) hasHandedOverTo(name string) bool {
	lacksEvictions := func(k *replica) bool { return k.Name == name && h.evictions.awaitsPeer(k) }
	if slices.ContainsFunc(h.nodes.peers, lacksEvictions) {
		return false
	}
	if h.store.Len() == 0 {
		return true
	}

	hasResponded := func(k *replica) bool { return k.Name == name && h.hasRespondedToHandover(k) }
	return h.unscannedTopicCount == 0 && slices.ContainsFunc(h.nodes.peers, hasResponded)
}

// hasRespondedToHandover reports whether k has confirmed or declined all topics that were offered
// or handed over to it.
func (h *Histories) hasRespondedToHandover(k *replica) bool {
	s := &k.synced
	// The comparisons that ServeAwaitHandover has started may yet queue topics for k.
	if k.wasSkipped && (h.comparisons.remainingCount > 0 || !s.comparisonBacklog.isEmpty()) {
		return false
	}
	return !k.owesConfirmation(&k.offerBacklog, &k.handoverBacklog, &s.offerBacklog, &s.handoverBacklog)
}

func (su *Startup) tick(now int64) {
	for _, k := range su.nodes.peers {
		if machine.IsDue(su.nextAwaitRequestAt(k), now) {
			su.sendAwaitHandoverRequest(k)
		}
	}

	su.waiters = slices.DeleteFunc(su.waiters, func(w handoverWaiter) bool {
		finished := su.topics.hasHandedOverTo(w.peerName)
		if finished {
			response := appendClock(nil, su.clock.nowMicros())
			if !su.host.IsServing() {
				response = appendSection(response, topicSection{})
			}
			w.respond(response, true)
		}
		return finished || now >= w.deadline
	})
}

// wakeAt returns when tick is due, or 0.
func (su *Startup) wakeAt() (at int64) {
	for _, k := range su.nodes.peers {
		at = machine.EarlierDeadline(at, su.nextAwaitRequestAt(k))
	}
	for _, w := range su.waiters {
		at = machine.EarlierDeadline(at, w.deadline)
	}
	return at
}
