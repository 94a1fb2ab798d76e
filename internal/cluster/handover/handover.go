package handover

import (
	"errors"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
)

// retryInterval is the shortest time from the start of a failed exchange to the next one.
const retryInterval = int64(100 * time.Millisecond)

// Host is the cluster loop.
type Host interface {
	peer.Set
	Now() int64
	// Incarnation returns this node's current incarnation.
	Incarnation() tables.Incarnation
	// MergeFetchedRetained stores a retained event that a peer has handed over.
	MergeFetchedRetained(from peer.Info, element string)
	// OnBucketFetched is called after one bucket (a part of the handoff state) has been fetched
	// from a peer. readable is false if some of its items could not be decoded.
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

	// knownOwners are the latest incarnations whose testaments this node has received, oldest
	// first.
	knownOwners     []tables.Incarnation
	successors      map[tables.Incarnation]*successor // nil unless this node is leaving with items
	servedPageCount uint64

	isComplete bool
	// The remaining fields are used until the handover is complete.
	hasResponded map[string]bool // by peer; false while the request is in flight
	// requestInFlight is true while a request is in flight. Peers are queried one at a time,
	// because most would send the same items.
	requestInFlight bool
	nextRequestAt   int64 // no exchange starts earlier; 0 after one that has succeeded
	unmetLossCount  int   // the number of peers that have failed before their tables arrived
}

// New returns the handover of a node that is about to join.
func New(c Config, host Host) *Handover {
	return &Handover{config: c, host: host, hasResponded: map[string]bool{}}
}

// IncarnationOf returns a peer's incarnation.
func IncarnationOf(p peer.Info) tables.Incarnation {
	return tables.Incarnation{Name: p.Name, Epoch: p.Incarnation.Epoch, Nonce: p.Incarnation.Nonce}
}

// ForgetPeer records that a peer's incarnation has ended.
func (h *Handover) ForgetPeer(name string) { delete(h.hasResponded, name) }

// IsComplete reports whether every reachable peer has responded, and the caller has no other
// pending work. Once true, the result stays true.
func (h *Handover) IsComplete(pending bool) bool {
	if h.isComplete {
		return true
	}

	h.restartAfterUnmetLoss()
	if pending || h.AwaitsPeer() {
		return false
	}

	h.isComplete = true
	return true
}

// AwaitsPeer reports whether the handover needs the response of a peer that is reachable now.
func (h *Handover) AwaitsPeer() bool {
	return !h.isComplete && peer.AnyMatches(h.host, func(p peer.Info) bool {
		return p.State == gossip.Reachable && !h.hasResponded[p.Name]
	})
}

// RequestFromNextPeer requests the handoff state from the next peer that has not responded, unless
// a request is in flight or a retry is not due yet.
func (h *Handover) RequestFromNextPeer() {
	if !h.requestInFlight && !h.isComplete && h.host.Now() >= h.nextRequestAt {
		h.requestNext()
	}
}

// restartAfterUnmetLoss queries all peers again when a node has failed before its table arrived.
// They have left out its testaments while they could reach it.
func (h *Handover) restartAfterUnmetLoss() {
	n := 0
	for p := range h.host.PeerInfos {
		if !p.Alive && !p.Routed() && !p.Unrouted {
			n++
		}
	}
	if n > h.unmetLossCount {
		clear(h.hasResponded)
	}
	h.unmetLossCount = n
}

// isSendingTable reports whether the table of a peer is about to arrive, with the retained events
// that it owns.
func isSendingTable(p peer.Info) bool {
	return p.Alive && p.Linked() && p.State == gossip.Hidden && !p.Unrouted
}

func (h *Handover) requestNext() {
	h.restartAfterUnmetLoss()
	if peer.AnyMatches(h.host, isSendingTable) {
		return
	}

	for p := range h.host.PeerInfos {
		if _, known := h.hasResponded[p.Name]; !known && p.State == gossip.Reachable {
			h.exchangeWith(p)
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

	return at
}

// exchangeWith fetches a peer's items, and makes the peer fetch those that only this node's disk
// had.
func (h *Handover) exchangeWith(p peer.Info) {
	h.hasResponded[p.Name] = false
	h.requestInFlight = true
	h.nextRequestAt = h.host.Now() + retryInterval

	finish := func(_ []byte, err error) {
		// After an invalid response, a retry would return the same.
		h.finishPeerExchange(p.Name, err == nil || errors.Is(err, wire.ErrInvalidResponse))
	}

	x := h.newExchange(p)
	x.run(func(err error) {
		if err == nil && h.config.Retention.HasUnowned() && digestsOf(x.eachOwnItem) != x.theirs {
			h.host.Call(p.Name, wire.RequestFetchHandoff, nil, pageTimeout, finish)
		} else {
			finish(nil, err)
		}
	})
}

// finishPeerExchange ends the exchange with the named peer. A failed one will be repeated.
func (h *Handover) finishPeerExchange(name string, ok bool) {
	h.requestInFlight = false
	h.host.OnProgress()

	if p, known := h.host.PeerInfo(name); !ok || !known || !p.Routed() {
		delete(h.hasResponded, name)
	} else if _, requested := h.hasResponded[name]; requested {
		h.hasResponded[name] = true
		h.nextRequestAt = 0
	}
}
