package handover

import (
	"slices"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

const (
	// absentNodeQueryInterval is the interval between queries whether an absent node may still
	// return.
	absentNodeQueryInterval = int64(3 * time.Second)
	// rememberedOwnerCount exceeds the incarnations that can start while some peer still holds the
	// testaments of an earlier one.
	rememberedOwnerCount = 8 * topics.MaxNodes
)

// MarkSynced records that this node has an incarnation's testaments, because the incarnation has
// sent them directly or is an earlier incarnation of this process. The peers' copies are then
// ignored, so that this node does not publish them twice.
func (h *Handover) MarkSynced(owner tables.Incarnation) {
	h.knownOwners = slices.DeleteFunc(h.knownOwners, func(x tables.Incarnation) bool { return x == owner })
	h.knownOwners = append(h.knownOwners, owner)
	if len(h.knownOwners) > rememberedOwnerCount {
		h.knownOwners = slices.Delete(h.knownOwners, 0, 1)
	}
}

func (h *Handover) inheritTestament(b *tables.HandoffItem) {
	if p, known := h.host.PeerInfo(b.Owner.Name); known && p.Routed() && (IncarnationOf(p) == b.Owner || h.isComplete) {
		return // the owner is running, and sends its own state
	}

	if !h.config.Directory.HasInherited(b.Owner) {
		if b.Owner == h.host.Incarnation() || slices.Contains(h.knownOwners, b.Owner) {
			return
		}
		h.MarkSynced(b.Owner)
	}

	h.config.Directory.Inherit(b, h.host.Now())
}

// eachTestament calls f with the testaments of all nodes that are unreachable or leaving, and so
// may be unable to send their own.
func (h *Handover) eachTestament(f func(*tables.HandoffItem)) {
	now := h.host.Now()
	for p := range h.host.PeerInfos {
		if isStaying(p) {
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

	h.config.Directory.EachInherited(now, f)
}

// QueryOverdueAbsentNodes queries the peers about the owners of inherited testaments whose grace
// period has ended.
func (h *Handover) QueryOverdueAbsentNodes(now int64) {
	h.config.Directory.Overdue(now, now+absentNodeQueryInterval, h.queryAbsentNode)
}

// These are the responses to a query about an absent node. An empty response means that the
// responding peer has never been connected to that node.
const (
	responseNodeEnded     = "\x00"
	responseNodeMayReturn = "\x01"
)

// queryAbsentNode queries the peers about an absent node, and then publishes the testaments
// inherited from that node. It does not publish them if a peer reports that the node may return, or
// if no peer reports its end and some peer could not be queried. QueryOverdueAbsentNodes then
// repeats the query.
func (h *Handover) queryAbsentNode(name string) {
	nodeMayReturn := false
	ended := false
	request := peer.Request{Kind: wire.RequestNodeMayReturn, Body: []byte(name), To: peer.Info.Routed}
	request.Gather(h.host, func(response []byte) {
		nodeMayReturn = nodeMayReturn || string(response) == responseNodeMayReturn
		ended = ended || string(response) == responseNodeEnded
	}, func(complete bool) {
		hidden := func(p peer.Info) bool { return p.State == gossip.Hidden }
		if !nodeMayReturn && (ended || (complete && !peer.AnyMatches(h.host, hidden))) {
			h.config.Directory.Over(name)
			h.host.OnProgress()
		}
	})
}

// ServeAbsentNodeQuery responds to a query whether the named node may still return.
func (h *Handover) ServeAbsentNodeQuery(_ string, name []byte, respond func([]byte, bool)) {
	switch p, known := h.host.PeerInfo(string(name)); {
	case !known || (p.State == gossip.Hidden && !p.Unrouted):
		respond(nil, true)
	case p.Routed() || p.State == gossip.Hidden:
		respond([]byte(responseNodeMayReturn), true)
	default:
		respond([]byte(responseNodeEnded), true)
	}
}
