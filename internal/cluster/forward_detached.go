package cluster

import (
	"kleeblatt/broker/eventstore"
	"kleeblatt/gossip"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// The frames of a detached lane bypass Forward and Receive. Lanes are therefore detached only while
// those two functions would pass every frame on unchanged. Dispatcher and its caller handle the two
// exceptions: testaments, and event store fetch requests that arrive before the table version that
// they depend on.

func (h linkHandler) MayDetach() bool {
	return h.state == gossip.Reachable && !h.hiddenState.isUnrouted &&
		h.appliedTableVersion.incarnation == h.incarnation() && h.cluster.readiness.isServing
}

func (h linkHandler) Detaching() { h.cluster.workers.FlushDelivered() }

func (h linkHandler) Attached(sending bool) {
	if sending {
		h.cluster.roster.Bypassed(uint8(h.slot))
	} else {
		h.cluster.workers.FeedDetachedLaneFrames()
	}
}

// Dispatcher finds the workers for the frames of detached lanes. Each loop has its own.
type Dispatcher struct {
	Realms       *route.Realms
	WorkerCount  int
	matchScratch []*topics.Entry
}

// Dispatch returns the frame to deliver and the workers that it is for. The second argument is true
// if the frame depends on a version of the peer's tables that this node has not applied yet. The
// caller must also pass a testament to Cluster.TestamentPublished.
func (d *Dispatcher) Dispatch(frame []byte, aheadOfTables bool) (deliver []byte, to topics.WorkerSet, err error) {
	if !wire.IsEventStoreMessage(frame) {
		to, err = d.Realms.WorkersWith(&d.matchScratch, frame, d.WorkerCount)
		return frame, to, err
	}
	if aheadOfTables && eventstore.IsFetch(frame) {
		frame = eventstore.MarkFetchRefused(frame)
	}
	return frame, eventstore.AddressedWorkers(frame, d.WorkerCount), nil
}

// TestamentPublished records in the directory that a peer has published a testament, which arrived
// on a detached lane. from is the peer's slot.
func (c *Cluster) TestamentPublished(from uint8, frame []byte) {
	c.directory.Published(route.NodeSlot(from), frame)
}
