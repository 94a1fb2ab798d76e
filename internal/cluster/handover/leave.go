package handover

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
)

// fetchRequestTimeout is the timeout of wire.RequestFetchHandoff, to which a peer responds after a
// whole exchange.
const fetchRequestTimeout = time.Minute

// successor is a peer that has to fetch the items of this node, which is leaving.
type successor struct {
	retrier    peer.Retrier
	hasFetched bool
}

func isStaying(p peer.Info) bool { return p.State == gossip.Reachable && !p.Leaving }

// StartLeaving begins the handover of the items that this node has now.
func (h *Handover) StartLeaving() {
	if digestsOf(h.eachItem) != (tables.HandoffDigests{}) {
		h.successors = map[tables.Incarnation]*successor{}
	}
}

// ContinueLeaving makes the reachable peers fetch those items, and reports whether all of them
// have. It has to be called again at retryAt, unless that is 0.
func (h *Handover) ContinueLeaving() (isFinished bool, retryAt int64) {
	isFinished = true
	for p := range h.host.PeerInfos {
		if h.successors == nil || !isStaying(p) {
			continue
		}

		s := h.successors[IncarnationOf(p)]
		if s == nil {
			s = new(successor)
			h.successors[IncarnationOf(p)] = s
		}

		if !s.hasFetched && s.retrier.IsDue(h.host.Now()) {
			s.retrier.Call(h.host, p.Name, wire.RequestFetchHandoff, nil, fetchRequestTimeout,
				func(_ []byte, err error) bool {
					s.hasFetched = err == nil
					return true
				})
		}
		if !s.hasFetched {
			isFinished = false
			retryAt = machine.EarlierDeadline(retryAt, s.retrier.DueAt())
		}
	}
	return isFinished, retryAt
}

// ServedPageCount returns a number that grows while peers fetch items.
func (h *Handover) ServedPageCount() uint64 { return h.servedPageCount }

// CountStrandedEvents returns how many retained events of this leaving node may be on no peer,
// because they have no owner and no peer has confirmed the handover.
func (h *Handover) CountStrandedEvents() (n int) {
	for _, s := range h.successors {
		if s.hasFetched {
			return 0
		}
	}

	h.eachUnownedEvent(func(*tables.HandoffItem, uint64) { n++ })
	return n
}

// ServeFetchRequest responds to a wire.RequestFetchHandoff.
func (h *Handover) ServeFetchRequest(from string, _ []byte, respond func([]byte, bool)) {
	p, isKnown := h.host.PeerInfo(from)
	if !isKnown {
		respond(nil, false)
		return
	}
	h.Fetch(p, func(err error) { respond(nil, err == nil) })
}
