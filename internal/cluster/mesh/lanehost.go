package mesh

import (
	"crypto/tls"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// LaneExecutor is the executor of a LaneHost's loop.
type LaneExecutor interface {
	// RunLater runs f on the executor's loop. It may be called from any goroutine.
	RunLater(f func())
	// RunOnClusterLoop runs onCluster on the cluster loop, after all frames that this loop has
	// passed to the cluster loop. Afterwards it runs the second function, which may be nil, on this
	// loop. This loop sends no frames in between.
	RunOnClusterLoop(onCluster, then func())
	// Dispatch routes a frame to its workers. from is the slot of the peer that sent it. The frame
	// is valid only during the call. early reports that the frame depends on a version of the
	// peer's tables that this node has not applied yet.
	Dispatch(from uint8, frame []byte, early bool)
	// FlushDispatched puts the frames that were passed to Dispatch into the mailboxes of their
	// workers.
	FlushDispatched()
}

// lane is one direction of a data lane that has a connection of its own, or is about to get one.
type lane struct {
	peer       *Peer
	host       *LaneHost
	laneNumber uint8
	isOutgoing bool
	isPlain    bool // set if this node dials the connection over TCP without TLS
	createdAt  int64

	// The cluster loop sets sender or receiver before the LaneHost uses it. peer.detachedLanes.mu
	// guards these fields.
	sender          *link.Sender
	receiver        *link.Receiver
	storeFrameCount uint64 // the number of frames between event stores that the lane has carried

	// The remaining fields belong to the LaneHost's loop.
	conn          transport.ConnID // the lane's connection, or 0 until it is open
	isActive      bool             // set from when the link hands the lane over until the LaneHost closes it
	needsFlush    bool             // set if the lane needs a flush
	holdsPeerLock bool             // set while LaneHost.Send holds the peer's lock
	wakeAt        int64
}

func (l *lane) storeFrameCountOrZero() uint64 {
	if l == nil {
		return 0
	}
	return l.storeFrameCount
}

// requestFlush makes the lane's LaneHost flush the lane. It is called on the cluster loop.
func (l *lane) requestFlush() { l.host.executor.RunLater(func() { l.needsFlush = true }) }

// LaneHost serves detached lanes on one loop other than the cluster loop: the outgoing lanes of
// that loop's worker, and the incoming lanes that the cluster loop assigns to it. It belongs to
// that loop.
type LaneHost struct {
	loop     transport.Loop
	executor LaneExecutor

	lanesByConnSlot     []*lane                // all lanes with an open connection, indexed by the connection's slot
	activeLanes         []*lane                // the incoming and outgoing lanes that the host is serving
	outgoingLanesBySlot [topics.MaxNodes]*lane // the outgoing lanes, indexed by the peer's slot
	outgoingLaneCount   int                    // the number of non-nil senders
	lockedLanes         []*lane
	effects             []link.Effect

	incomingLaneCount int          // the number of incoming lanes assigned to this loop; only the cluster loop uses it
	openConnCount     atomic.Int32 // the number of open connections

	mu                sync.Mutex // guards the next two fields
	pendingLanesByTag map[uint64]*lane
	lastTag           uint64
}

// NewLaneHost returns a LaneHost that runs on the given event loop.
func NewLaneHost(loop transport.Loop, executor LaneExecutor) *LaneHost {
	return &LaneHost{loop: loop, executor: executor, pendingLanesByTag: map[uint64]*lane{}}
}

// registerPendingLane registers a lane whose connection is about to open on this loop, and returns
// the tag that will identify the connection.
func (h *LaneHost) registerPendingLane(l *lane) (tag uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lastTag++
	h.pendingLanesByTag[h.lastTag] = l
	return h.lastTag
}

func (h *LaneHost) takePendingLane(tag uint64) *lane {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.pendingLanesByTag[tag]
	delete(h.pendingLanesByTag, tag)
	return l
}

func (h *LaneHost) dial(l *lane, network, target string, segmentLimit int) {
	dialWithSegmentLimit(h.loop, network, target, h.registerPendingLane(l), segmentLimit)
}

// DialFailed implements transport.Handler.
func (h *LaneHost) DialFailed(tag uint64, err error) {
	h.reportClosed(h.takePendingLane(tag), err.Error())
}

// OwnsConn reports whether a connection belongs to one of this host's detached lanes.
func (h *LaneHost) OwnsConn(id transport.ConnID) bool {
	i := int(id.Slot())
	return i < len(h.lanesByConnSlot) && h.lanesByConnSlot[i] != nil && h.lanesByConnSlot[i].conn == id
}

// Opened implements transport.Handler for the connections of lanes.
func (h *LaneHost) Opened(id transport.ConnID, info *transport.Info) {
	l := h.takePendingLane(info.Tag)
	if more := int(id.Slot()) + 1 - len(h.lanesByConnSlot); more > 0 {
		h.lanesByConnSlot = append(h.lanesByConnSlot, make([]*lane, more)...)
	}
	l.conn = id
	h.lanesByConnSlot[id.Slot()] = l
	h.openConnCount.Add(1)
	h.loop.SetLimit(id, link.MaxFrame)

	if l.isOutgoing {
		h.requestSender(l, info.TLS)
	} else {
		h.activateLane(l)
	}
}

func (h *LaneHost) requestSender(l *lane, tlsState *tls.ConnectionState) {
	h.executor.RunOnClusterLoop(func() { l.peer.detachSender(l, tlsState) }, func() {
		if l.sender == nil || !h.OwnsConn(l.conn) {
			h.loop.Reset(l.conn)
			return
		}
		if old := h.outgoingLanesBySlot[l.peer.slot]; old != nil {
			h.closeLane(old, "the lane has a new connection")
		}

		h.outgoingLanesBySlot[l.peer.slot] = l
		h.outgoingLaneCount++
		h.activateLane(l)
	})
}

func (h *LaneHost) activateLane(l *lane) {
	l.isActive = true
	l.needsFlush = true
	h.activeLanes = append(h.activeLanes, l)
}

// Closed implements transport.Handler for the connections of lanes.
func (h *LaneHost) Closed(id transport.ConnID, err error) {
	l := h.lanesByConnSlot[id.Slot()]
	h.lanesByConnSlot[id.Slot()] = nil
	h.openConnCount.Add(-1)
	h.closeLane(l, fmt.Sprint("the connection has closed: ", err))
}

// closeLane stops serving a detached lane. The link resends the lane's unacknowledged frames on its
// main connection.
func (h *LaneHost) closeLane(l *lane, reason string) {
	l.isActive = false
	l.needsFlush = true
	if h.outgoingLanesBySlot[l.peer.slot] == l {
		h.outgoingLanesBySlot[l.peer.slot] = nil
		h.outgoingLaneCount--
	}

	h.loop.Reset(l.conn)
	h.reportClosed(l, reason)
}

func (h *LaneHost) reportClosed(l *lane, reason string) {
	h.executor.RunOnClusterLoop(func() { l.peer.onLaneClosed(l, reason) }, nil)
}

// HasOutgoingLanes reports whether any outgoing lane is detached.
func (h *LaneHost) HasOutgoingLanes() bool { return h.outgoingLaneCount > 0 }

// Send queues a frame on the detached lanes to the given peers, and removes the peers that it has
// served from the set. For the remaining peers, the caller passes the frame to the cluster loop.
// The caller must call LaneHost.EndSendBatch after the last frame of a batch.
func (h *LaneHost) Send(to *topics.NodeSet, frame []byte) {
	all := *to
	for slot := range all.Each {
		l := h.outgoingLanesBySlot[slot]
		if l == nil {
			continue
		}

		if !l.holdsPeerLock {
			// The cluster loop locks one peer at a time, so holding several cannot deadlock.
			l.peer.detachedLanes.mu.RLock()
			l.holdsPeerLock = true
			l.needsFlush = true
			h.lockedLanes = append(h.lockedLanes, l)
		}

		if !l.sender.Add(frame, wire.IsCall(frame), wire.IsEvent(frame)) {
			h.closeLane(l, "the lane has refused a frame")
			continue
		}
		to.Remove(slot)
		if wire.IsEventStoreMessage(frame) {
			l.storeFrameCount++
		}
	}
}

// EndSendBatch ends a batch of calls of Send.
func (h *LaneHost) EndSendBatch() {
	for _, l := range h.lockedLanes {
		l.holdsPeerLock = false
		l.peer.detachedLanes.mu.RUnlock()
	}
	clear(h.lockedLanes)
	h.lockedLanes = h.lockedLanes[:0]
}

// Received implements transport.Handler for the connections of lanes.
func (h *LaneHost) Received(id transport.ConnID, msg []byte) {
	l := h.lanesByConnSlot[id.Slot()]
	if !l.isActive {
		h.loop.Reset(id)
		return
	}

	l.needsFlush = true
	l.peer.detachedLanes.mu.RLock()
	if l.isOutgoing {
		h.effects = l.sender.Receive(h.loop.Now(), msg, h.effects[:0])
	} else {
		h.effects = l.receiver.Receive(h.loop.Now(), msg, h.effects[:0])
	}
	h.executeEffects(l)
	l.peer.detachedLanes.mu.RUnlock()
}

// Flush writes the output of this loop iteration, and returns the next deadline.
func (h *LaneHost) Flush(now int64) (deadline int64) {
	closed := false
	for _, l := range h.activeLanes {
		if l.isActive && (l.needsFlush || machine.IsDue(l.wakeAt, now)) {
			h.flushLane(now, l)
		}
		closed = closed || !l.isActive
		deadline = machine.EarlierDeadline(deadline, l.wakeAt)
	}

	if closed {
		h.activeLanes = slices.DeleteFunc(h.activeLanes, func(l *lane) bool { return !l.isActive })
	}
	return deadline
}

func (h *LaneHost) flushLane(now int64, l *lane) {
	l.needsFlush = false
	l.wakeAt = 0

	l.peer.detachedLanes.mu.RLock()
	defer l.peer.detachedLanes.mu.RUnlock()
	if l.isOutgoing {
		h.effects = l.sender.Flush(now, h.effects[:0])
	} else {
		h.effects = l.receiver.Flush(now, h.effects[:0])
	}
	h.executeEffects(l)
}

// executeEffects carries out a lane's effects. The caller holds the peer's lock, so received frames
// reach the mailboxes before the cluster loop can take the lane back and deliver later frames. The
// function must therefore neither block nor run a worker.
func (h *LaneHost) executeEffects(l *lane) {
	delivered := false
	for i := range h.effects {
		switch e := &h.effects[i]; e.Kind {
		case link.FxData:
			if wire.IsEventStoreMessage(e.Bytes) {
				l.storeFrameCount++
			}
			h.executor.Dispatch(l.peer.slot, e.Bytes, e.Version > l.receiver.Reached())
			delivered = true
		case link.FxWrite:
			if !h.loop.Send(l.conn, e.Bytes, true) && l.isActive {
				h.closeLane(l, "the connection does not accept more data")
			}
		case link.FxPaused:
			h.executor.RunOnClusterLoop(func() { l.peer.updateLaneFull(l) }, nil)
		case link.FxClose:
			h.closeLane(l, e.Text)
		case link.FxWakeAt:
			l.wakeAt = e.At
		}
	}

	if delivered {
		h.executor.FlushDispatched()
	}
}
