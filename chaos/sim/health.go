package sim

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/transport/link"
)

// healthHistory records the fault level of each node and each pair of nodes over time, sampled
// mostly from the nodes' own link and peer states. The checkers read it to excuse the effects of
// faults.
type healthHistory struct {
	world *World
	// pairTimelines[a][b], with b <= a, holds the fault levels of sites a and b over time; [a][a]
	// is for site a alone
	pairTimelines  [][]faultLevelTimeline
	lastNodeStates []observedNodeState
	lastLinkStates [][]observedLinkState // [a][b] is the last observed state of the link from site a to site b
	// The simulated time of the last update, and the number of simulation steps that had run by
	// then.
	lastSampleAt   int64
	lastSampleStep uint64
	// For each site, whether its node was up to date over time. The level is lossy while the node
	// lacks changes that reachable peers have announced, and healthy otherwise.
	upToDateTimelines []faultLevelTimeline
	// currentFaultLevels[a][b] is the current fault level of the link from site a to site b; [a][a]
	// is for site a alone
	currentFaultLevels [][]faultLevel
}

// faultLevelTimeline is the sequence of fault levels of a node or a pair of nodes. The level before
// the first entry is lossy.
type faultLevelTimeline struct {
	changes []faultLevelChange
	// for a pair, the periods in which both nodes ran without a working link; the last step of a
	// drain does not count
	unlinkedPeriods periodSet
	// those in which the link had no path at either end, not even through a relay
	pathlessPeriods periodSet
}

type faultLevelChange struct {
	changedAt int64
	level     faultLevel
}

// observedNodeState is the last observed state of a process.
type observedNodeState struct {
	processID   int // the id of the process; 0 if none runs
	incarnation gossip.Incarnation
}

// observedLinkState is the last observed state of a link.
type observedLinkState struct {
	linkCounters   link.Marks
	suspicionCount uint64
	endpointStates [2]observedNodeState
	lastUpAt       int64 // when the link last had a path
	// isLossless is true if the link cannot have lost a frame: the node has routed to the peer, has
	// not dropped its replica of the peer's set since, and no outage has lasted longer than the
	// link buffers frames.
	isLossless bool
	// the node has dropped its replica of the peer's set since the last sample, and may have
	// fetched it again
	droppedPeerSet bool
	isWorking      bool // the link is healthy, or merely full
}

// healthSamplingTolerance allows for the sampling error when an outage is compared with the time
// for which a link buffers frames.
const healthSamplingTolerance = int64(2 * healthSampleInterval)

// healthSampleInterval is the interval at which the health history samples the nodes. The links'
// counters reveal the faults that begin and end between two samples.
const healthSampleInterval = 50 * time.Millisecond

func (h *healthHistory) init(w *World) {
	h.world = w
	w.scheduleAfter(0, h.takeSample)
}

// worstFaultLevel returns the worst fault level of two nodes, or of one if a equals b, between two
// times.
func (h *healthHistory) worstFaultLevel(a, b int, from, until int64) faultLevel {
	r := h.timelineOfPair(a, b)
	if len(r.changes) == 0 {
		return faultLevelLossy
	}

	level := faultLevelHealthy
	for i := len(r.changes) - 1; i >= 0; i-- {
		x := &r.changes[i]
		if x.changedAt <= until {
			level = max(level, x.level)
		}
		if x.changedAt <= from {
			return level
		}
	}
	return faultLevelLossy
}

// lastLossPeriodEnd returns the end of the last period, among those that began before the given
// time, in which frames between the two nodes may have been lost. If that period had not ended by
// the given time, it returns the given time.
func (h *healthHistory) lastLossPeriodEnd(a, b int, at int64) int64 {
	r := h.timelineOfPair(a, b)
	end := at
	for i := len(r.changes) - 1; i >= 0; i-- {
		x := &r.changes[i]
		if x.changedAt < at && x.level == faultLevelLossy {
			return min(end, at)
		}
		end = x.changedAt
	}
	return min(end, at)
}

func (h *healthHistory) timelineOfPair(a, b int) *faultLevelTimeline {
	h.growToSiteCount(max(a, b) + 1)
	return &h.pairTimelines[max(a, b)][min(a, b)]
}

// growToSiteCount extends the history's slices to cover the given number of sites.
func (h *healthHistory) growToSiteCount(sites int) {
	for len(h.lastNodeStates) < sites {
		h.lastNodeStates = append(h.lastNodeStates, observedNodeState{})
		h.lastLinkStates = append(h.lastLinkStates, nil)
		h.currentFaultLevels = append(h.currentFaultLevels, nil)
		h.pairTimelines = append(h.pairTimelines, make([]faultLevelTimeline, len(h.lastNodeStates)))
		h.upToDateTimelines = append(h.upToDateTimelines, faultLevelTimeline{})
	}

	for i := range h.lastLinkStates {
		for len(h.lastLinkStates[i]) < len(h.lastNodeStates) {
			h.lastLinkStates[i] = append(h.lastLinkStates[i], observedLinkState{})
			h.currentFaultLevels[i] = append(h.currentFaultLevels[i], faultLevelLossy)
		}
	}
}

// record stores the current fault level. The since argument is the time of the previous sample.
func (t *faultLevelTimeline) record(level faultLevel, since, now int64) {
	n := len(t.changes)
	if n == 0 || t.changes[n-1].level != level {
		// A worse level is recorded as starting at the previous sample, and a better level as
		// starting at this one.
		from := now
		if n == 0 || level > t.changes[n-1].level {
			from = since
		}
		t.changes = append(t.changes, faultLevelChange{from, level})
	}
}

// upToDateDuration returns for how long, between two times, a node had all changes that its
// reachable peers had announced.
func (h *healthHistory) upToDateDuration(site int, from, until int64) (sum int64) {
	h.growToSiteCount(site + 1)

	end := until
	spans := h.upToDateTimelines[site].changes
	for i := len(spans) - 1; i >= 0 && end > from; i-- {
		x := &spans[i]
		if begin := max(x.changedAt, from); x.level == faultLevelHealthy && begin < end {
			sum += end - begin
		}
		end = min(end, x.changedAt)
	}
	return sum
}

// takeSample updates the history and schedules the next sample.
func (h *healthHistory) takeSample() {
	w := h.world
	h.recordFaultLevels()
	w.scheduleAfter(healthSampleInterval, h.takeSample)
}

// sampleIfStale takes a new sample if the last one is older than the given time and the simulation
// has advanced since that sample.
func (h *healthHistory) sampleIfStale(until int64) {
	if until > h.lastSampleAt && (h.lastSampleAt < h.world.now || h.lastSampleStep != h.world.handledEventCount) {
		h.recordFaultLevels()
	}
}

// recordFaultLevels records the current fault level of each node and each pair of nodes. It runs at
// each sample, and when a fault begins.
func (h *healthHistory) recordFaultLevels() {
	w := h.world
	since := h.lastSampleAt
	h.lastSampleAt = w.now
	h.lastSampleStep = w.handledEventCount
	h.growToSiteCount(len(w.sites))

	for i, s := range w.sites {
		h.currentFaultLevels[i][i] = h.observeNode(i, s)
		h.timelineOfPair(i, i).record(h.currentFaultLevels[i][i], since, w.now)

		view := faultLevelLossy
		if s.process != nil && s.process.simNode.Settled() {
			view = faultLevelHealthy
		}
		h.upToDateTimelines[i].record(view, since, w.now)
	}

	for i, a := range w.sites {
		h.observeLinks(i, a)
	}

	// A pair has the worst level of its two nodes and the two directions of their link.
	for i := range w.sites {
		for j := range i {
			level := max(h.currentFaultLevels[i][j], h.currentFaultLevels[j][i], h.currentFaultLevels[i][i],
				h.currentFaultLevels[j][j])
			h.timelineOfPair(i, j).record(level, since, w.now)

			if level != faultLevelHealthy {
				w.faultJournal.recordMissingLink(w.sites[i], w.sites[j])
			}
			if h.areUnlinked(i, j) {
				h.timelineOfPair(i, j).unlinkedPeriods.add(timePeriod{since, w.now})
			}
			if h.areUnlinked(i, j) && max(h.lastLinkStates[i][j].lastUpAt, h.lastLinkStates[j][i].lastUpAt) < since {
				h.timelineOfPair(i, j).pathlessPeriods.add(timePeriod{since, w.now})
			}
		}
	}
}

func (h *healthHistory) areUnlinked(a, b int) bool {
	p := h.world.sites[a].process
	q := h.world.sites[b].process
	bothRun := p != nil && q != nil && !p.isExiting && !q.isExiting
	return bothRun && !(h.lastLinkStates[a][b].isWorking && h.lastLinkStates[b][a].isWorking)
}

func (h *healthHistory) observeNode(i int, s *site) faultLevel {
	p := s.process
	if p == nil {
		h.lastNodeStates[i] = observedNodeState{}
		return faultLevelLossy
	}

	now := observedNodeState{p.id, p.simNode.Incarnation()}
	before := h.lastNodeStates[i]
	h.lastNodeStates[i] = now

	// Any pause counts as lossy here. The fault journal distinguishes short pauses from long ones.
	if now != before || !p.isServing || p.isPaused {
		return faultLevelLossy
	}
	return faultLevelHealthy
}

// recordDroppedSet records that node a has dropped its replica of node b's set. Periodic sampling
// would miss the drop if node a fetched the set again at once.
func (h *healthHistory) recordDroppedSet(a, b int) {
	h.growToSiteCount(max(a, b) + 1)
	h.lastLinkStates[a][b].droppedPeerSet = true
}

// observeLinks records the current fault level of each link from site a to another site.
func (h *healthHistory) observeLinks(i int, a *site) {
	for j := range h.world.sites {
		if j != i {
			h.currentFaultLevels[i][j] = faultLevelLossy
			h.lastLinkStates[i][j].isWorking = false
		}
	}
	if a.process == nil {
		return
	}

	a.process.simNode.EachPeer(func(x *simnode.PeerView) {
		for j, b := range h.world.sites {
			o := &h.lastNodeStates[j]
			if j != i && o.processID != 0 && o.incarnation == x.Incarnation && b.name == x.Name {
				h.currentFaultLevels[i][j] = h.observeLink(a, b, x)
			}
		}
	})
}

// observeLink records the state of the link from site a to site b, and returns the link's current
// fault level.
func (h *healthHistory) observeLink(a, b *site, x *simnode.PeerView) faultLevel {
	state := &h.lastLinkStates[a.index][b.index]
	before := *state
	now := observedLinkState{
		linkCounters:   x.Marks(),
		suspicionCount: x.Suspected,
		endpointStates: [2]observedNodeState{h.lastNodeStates[a.index], h.lastNodeStates[b.index]},
		lastUpAt:       before.lastUpAt,
	}
	if x.Path == link.Up {
		now.lastUpAt = h.world.now
	}

	framesMayBeDiscarded := x.State == gossip.Purged || x.State == gossip.Tombstoned ||
		h.world.now-now.lastUpAt >= int64(h.world.params.linkDownAfter)-healthSamplingTolerance
	staysLossless := before.isLossless && !before.droppedPeerSet &&
		now.endpointStates == before.endpointStates && !framesMayBeDiscarded
	routesToPeer := x.State == gossip.Reachable || x.State == gossip.Suspect
	now.isLossless = routesToPeer || staysLossless
	*state = now

	hasCountedLoss := now.linkCounters.Resets != before.linkCounters.Resets ||
		now.linkCounters.Lost != before.linkCounters.Lost ||
		now.linkCounters.Dropped != before.linkCounters.Dropped
	if hasCountedLoss || !now.isLossless || before.droppedPeerSet {
		return faultLevelLossy
	}

	wasInterrupted := now.linkCounters.Ups != before.linkCounters.Ups || now.suspicionCount != before.suspicionCount
	if x.State != gossip.Reachable || x.Path != link.Up || wasInterrupted {
		return faultLevelDegraded
	}

	out := h.world.network.path(a, b)
	back := h.world.network.path(b, a)
	isBlocked := out.tcpBlockCount > 0 || back.tcpBlockCount > 0
	holdsPackets := out.packetsHeldUntil > h.world.now || back.packetsHeldUntil > h.world.now
	if isBlocked || holdsPackets || h.world.network.hasBlackHole(a, b) {
		return faultLevelDegraded
	}

	state.isWorking = true
	if x.Full {
		return faultLevelDegraded
	}
	return faultLevelHealthy
}
