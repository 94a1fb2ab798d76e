package handover

import (
	"time"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/tables"
	"kleeblatt/internal/router/wire"
)

const (
	// legacyPeerWaitTime is how long a joining node waits for peers of release 0.1, which do not support the handoff
	// request. Such peers take over the retained events of this node's previous incarnation 2 s after its shutdown, or
	// after 4 s if the joining node is the preferred owner.
	legacyPeerWaitTime = int64(4500 * time.Millisecond)
	// retryInterval is the shortest time from the start of a failed exchange to the next one.
	retryInterval = int64(100 * time.Millisecond)
	// absentNodeQueryInterval is the interval between queries whether an absent node may still return.
	absentNodeQueryInterval = int64(3 * time.Second)
)

// Host is the cluster loop.
type Host interface {
	peer.Set
	Now() int64
	// Incarnation returns this node's current incarnation.
	Incarnation() tables.Incarnation
	// InheritRetained stores a retained event that a peer has handed over.
	InheritRetained(from peer.Info, element string)
	// OnBucketFetched is called after one bucket (a part of the handoff state) has been fetched from a peer. readable is
	// false if some of its items could not be decoded.
	OnBucketFetched(from string, readable bool)
	// OnProgress reports that the result of IsComplete may have changed.
	OnProgress()
}

// Config configures a Handover.
type Config struct {
	Directory *tables.Directory
	Retention *tables.Retention
	// LeaveGrace is how long the sessions of an unreachable peer (gossip.Hidden) are preserved.
	LeaveGrace time.Duration
}

// Handover is one node's side of the protocol.
type Handover struct {
	config Config
	host   Host

	isComplete bool
	// The remaining fields are used until the handover is complete.
	respondedAt map[string]int64 // when each peer's response starts to count as received; 0 while the request is in flight
	// requestInFlight is true while a request is in flight. Peers are queried one at a time, because most would send the
	// same items.
	requestInFlight    bool
	nextRequestAt      int64 // no exchange starts earlier; 0 after one that has succeeded
	digests            tables.HandoffDigests
	receivedElements   map[string]struct{}             // the elements of the items received so far, which digests covers
	syncedIncarnations map[tables.Incarnation]struct{} // incarnations whose own state has arrived
}

// New returns the handover of a node that is about to join.
func New(c Config, host Host) *Handover {
	return &Handover{config: c, host: host, respondedAt: map[string]int64{}, receivedElements: map[string]struct{}{}, syncedIncarnations: map[tables.Incarnation]struct{}{}}
}

// IncarnationOf returns a peer's incarnation.
func IncarnationOf(p peer.Info) tables.Incarnation {
	return tables.Incarnation{Name: p.Name, Epoch: p.Life.Epoch, Nonce: p.Life.Nonce}
}

// MarkSynced records that this node already has an incarnation's whole state, because the incarnation has sent it
// directly or is an earlier incarnation of this process. Copies of its testaments in the peers' handoff state are then
// ignored.
func (h *Handover) MarkSynced(owner tables.Incarnation) {
	if !h.isComplete {
		h.syncedIncarnations[owner] = struct{}{}
	}
}

// ForgetPeer records that a peer's incarnation has ended.
func (h *Handover) ForgetPeer(name string) { delete(h.respondedAt, name) }

// IsComplete reports whether every reachable peer has responded, and the caller has no other pending work. Once true, the
// result stays true and no further requests are sent, because a late response could contain the handoff state of nodes
// that have since returned.
func (h *Handover) IsComplete(now int64, pending bool) bool {
	if h.isComplete {
		return true
	}
	if pending || peer.AnyMatches(h.host, func(p peer.Info) bool {
		return p.State == gossip.Reachable && !machine.IsDue(h.respondedAt[p.Name], now)
	}) {
		return false
	}
	h.isComplete, h.receivedElements, h.syncedIncarnations = true, map[string]struct{}{}, nil
	return true
}

// QueryOverdueAbsentNodes queries the peers about the owners of inherited testaments whose grace period has ended.
func (h *Handover) QueryOverdueAbsentNodes(now int64) {
	h.config.Directory.Overdue(now, now+absentNodeQueryInterval, h.queryAbsentNode)
}

// RequestFromNextPeer requests the handoff state from the next peer that has not responded, unless a request is in
// flight or a retry is not due yet.
func (h *Handover) RequestFromNextPeer() {
	if !h.requestInFlight && !h.isComplete && h.host.Now() >= h.nextRequestAt {
		h.requestNext()
	}
}

func (h *Handover) requestNext() {
	for p := range h.host.Peers {
		if _, known := h.respondedAt[p.Name]; !known && p.State == gossip.Reachable {
			h.requestDigests(p)
			return
		}
	}
}

// WakeAt returns the next deadline, or 0.
func (h *Handover) WakeAt(now int64) int64 {
	at := h.config.Directory.InheritedDue()
	if !h.requestInFlight && h.nextRequestAt > now {
		at = machine.EarlierDeadline(at, h.nextRequestAt)
	}
	for _, due := range h.respondedAt {
		if due > now {
			at = machine.EarlierDeadline(at, due)
		}
	}
	return at
}

func (h *Handover) requestDigests(p peer.Info) {
	began := h.host.Now()
	h.respondedAt[p.Name], h.requestInFlight = 0, true
	h.nextRequestAt = began + retryInterval
	h.host.Call(p.Name, wire.RequestHandoffState, nil, peer.RequestTimeout, func(response []byte, err error) {
		switch now := h.host.Now(); {
		case err == nil:
			h.fetchDifferingBuckets(p, tables.ParseHandoffDigests(response))
		case peer.ReleaseOf(p) == peer.Release01 && peer.IsRejection(err):
			h.finishPeerExchange(p.Name, max(now, 1)+legacyPeerWaitTime)
		default:
			h.finishPeerExchange(p.Name, 0)
		}
	})
}

// fetchDifferingBuckets requests the buckets whose digests differ from those of the items received so far.
func (h *Handover) fetchDifferingBuckets(p peer.Info, digests tables.HandoffDigests) {
	failed := false
	join := machine.NewCompletionGroup(func() {
		if failed {
			h.finishPeerExchange(p.Name, 0)
		} else {
			h.finishPeerExchange(p.Name, max(h.host.Now(), 1))
		}
	})
	for bucket, digest := range digests {
		if digest == 0 || digest == h.digests[bucket] {
			continue
		}
		join.Add()
		h.host.Call(p.Name, wire.RequestHandoffState, []byte{byte(bucket)}, peer.RequestTimeout, func(response []byte, err error) {
			h.host.OnBucketFetched(p.Name, err != nil || tables.ParseHandoffItems(response, func(b *tables.HandoffItem) { h.applyHandoffItem(p, b) }))
			failed = failed || err != nil
			join.Done()
		})
	}
	join.Done()
}

// finishPeerExchange ends the exchange with the named peer. respondedAt is the time from which the peer counts as
// having responded. If it is 0, the request will be repeated.
func (h *Handover) finishPeerExchange(name string, respondedAt int64) {
	h.requestInFlight = false
	h.host.OnProgress()
	if p, known := h.host.Peer(name); respondedAt == 0 || !known || !p.Routed() {
		delete(h.respondedAt, name)
	} else if _, requested := h.respondedAt[name]; requested {
		h.respondedAt[name], h.nextRequestAt = respondedAt, 0
	}
}

func (h *Handover) applyHandoffItem(from peer.Info, b *tables.HandoffItem) {
	if _, duplicate := h.receivedElements[b.Element]; duplicate {
		return
	}
	h.receivedElements[b.Element] = struct{}{}
	h.digests.Add(b)
	if b.Owner.Name == "" {
		h.host.InheritRetained(from, b.Element)
		return
	}
	if p, known := h.host.Peer(b.Owner.Name); known && p.Routed() && IncarnationOf(p) == b.Owner {
		return // the owner is running, and sends its own state
	}
	if _, synced := h.syncedIncarnations[b.Owner]; synced || b.Owner == h.host.Incarnation() {
		// The owner has sent its state and has been partitioned since, or the owner is this process.
		return
	}
	h.config.Directory.Inherit(b, h.host.Now())
}

// ServeBuckets responds to a request for the handoff state: with the digests of all buckets, or with the bucket that
// the request names.
func (h *Handover) ServeBuckets(_ string, body []byte, respond func([]byte, bool)) {
	if len(body) == 0 {
		var digests tables.HandoffDigests
		h.eachHandoffItem(digests.Add)
		respond(tables.AppendHandoffDigests(nil, &digests), true)
		return
	}
	var response []byte
	h.eachHandoffItem(func(b *tables.HandoffItem) {
		if b.Share() == uint64(body[0]) {
			response = tables.AppendHandoffItem(response, b)
		}
	})
	respond(response, true)
}

// eachHandoffItem calls f with the handoff items (retained events and testaments) of all nodes that are unreachable or
// leaving, and so may be unable to send their own.
func (h *Handover) eachHandoffItem(f func(*tables.HandoffItem)) {
	now := h.host.Now()
	var present broker.NodeSet
	for p := range h.host.Peers {
		if p.State == gossip.Reachable && !p.Leaving {
			present.Add(uint8(p.Slot))
			continue
		}
		remaining := int64(h.config.LeaveGrace)
		if p.Unrouted {
			remaining += p.HiddenAt - now
		}
		h.config.Directory.EachTestament(p.Slot, func(id uint64, element string) {
			f(&tables.HandoffItem{Element: element, ID: id, Owner: IncarnationOf(p), Left: remaining})
		})
	}
	h.config.Retention.EachUncarried(present, f)
	h.config.Directory.EachInherited(now, f)
}

// These are the responses to a query about an absent node. An empty response means that the responding peer has never
// been connected to that node.
const (
	responseNodeEnded     = "\x00"
	responseNodeMayReturn = "\x01"
)

// queryAbsentNode queries the peers about an absent node, and then publishes the testaments inherited from that node. It
// does not publish them if a peer reports that the node may return, or if no peer reports its end and some peer could
// not be queried. QueryOverdueAbsentNodes then repeats the query.
func (h *Handover) queryAbsentNode(name string) {
	nodeMayReturn, ended := false, false
	peer.Request{Kind: wire.RequestNodeMayReturn, Body: []byte(name), To: peer.Info.Routed}.Gather(h.host, func(response []byte) {
		nodeMayReturn, ended = nodeMayReturn || string(response) == responseNodeMayReturn, ended || string(response) == responseNodeEnded
	}, func(complete bool) {
		hidden := func(p peer.Info) bool { return p.State == gossip.Hidden }
		if !nodeMayReturn && (ended || complete && !peer.AnyMatches(h.host, hidden)) {
			h.config.Directory.Over(name)
			h.host.OnProgress()
		}
	})
}

// ServeAbsentNodeQuery responds to a query whether the named node may still return.
func (h *Handover) ServeAbsentNodeQuery(_ string, name []byte, respond func([]byte, bool)) {
	switch p, known := h.host.Peer(string(name)); {
	case !known || p.State == gossip.Hidden && !p.Unrouted:
		respond(nil, true)
	case p.Routed() || p.State == gossip.Hidden:
		respond([]byte(responseNodeMayReturn), true)
	default:
		respond([]byte(responseNodeEnded), true)
	}
}
