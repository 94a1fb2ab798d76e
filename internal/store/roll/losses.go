package roll

import (
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/store/placement"
)

// When a node is lost, the others copy its topics again. If a second node is lost before it has finished that, some topics
// may have lost both copies, and no read can tell them from new topics. So after each loss, a node polls the other holders
// until they have finished, and reports the nodes that lose their events before that.
//
//	request:  for each lost process: name, incarnation
//	response: whether the receiver has finished, and whether it has started without a stored roll

const (
	// A node polls at repairPollInterval, and at slowRepairPollInterval once the latest loss is older than
	// fastRepairPollDuration.
	repairPollInterval     = int64(50 * time.Millisecond)
	slowRepairPollInterval = int64(time.Second)
	fastRepairPollDuration = int64(3 * time.Second)
	// assumedRepairTime is how long a reachable peer may refuse the request, as release 0.4 does, before it counts as
	// finished.
	assumedRepairTime = int64(10 * time.Second)
	// lossReportDuration is how long NodesLostTogether reports a loss.
	lossReportDuration = int64(time.Hour)
	// separationTime is how long after the copies of all topics were assigned to different zones they count as having
	// arrived there.
	separationTime = int64(time.Minute)
	// maxTrackedLosses bounds the losses that wait for a repair. The oldest is dropped first.
	maxTrackedLosses = 64
)

// Process is one incarnation of a node.
type Process struct {
	Name        string
	Incarnation uint64
}

// holder is a process that may have events.
type holder struct {
	Process
	zone    string
	hasDisk bool // the process has a disk, and no successor has started without it
}

// loss is a holder that has disappeared without a handover.
type loss struct {
	holder
	unrepaired []holder // the holders that may still have the only other copy of some of its topics
}

// repairPoll is the state of polling one peer.
type repairPoll struct {
	isInFlight   bool
	failingSince int64 // when the first of the consecutive failures occurred; 0 after a response
}

// lossTracker detects that two holders were lost together.
type lossTracker struct {
	connectedHolders []holder
	losses           []*loss
	lastLossAt       int64
	nextPollAt       int64 // 0 if there are no losses
	polls            map[string]*repairPoll

	// separatedAt is the time from which no zone has both copies of a topic. It is 0 if the replicas of a topic may be in
	// one zone.
	separatedAt int64

	lostTogether []string // sorted by name
	reportUntil  int64
}

// NodesLostTogether returns the nodes that may have had both copies of some topics, if they have lost their events within
// the last hour. The result is sorted.
func (r *Roll) NodesLostTogether() []string {
	if r.host.Now() >= r.lossTracker.reportUntil {
		return nil
	}
	return r.lossTracker.lostTogether
}

// SetCopiesSeparated specifies whether the two replicas of every topic are in different zones. Nodes of one zone then
// cannot lose both copies, so they are not reported as lost together.
func (r *Roll) SetCopiesSeparated(isSeparated bool) {
	switch x := &r.lossTracker; {
	case !isSeparated:
		x.separatedAt = 0
	case x.separatedAt == 0:
		x.separatedAt = r.host.Now() + separationTime
	}
}

// reviewLosses records the holders that have disappeared since its last call, and checks the earlier losses.
func (r *Roll) reviewLosses() {
	x := &r.lossTracker
	var connected []holder
	for i := range r.entries {
		e := &r.entries[i]
		if p, known := r.host.Peer(e.name); known && p.Routed() && p.Life.Epoch == e.incarnation && e.state == mayHoldEvents {
			connected = append(connected, holder{Process{e.name, e.incarnation}, p.Zone, e.hasDisk})
		}
	}
	isConnected := func(h holder) bool {
		return slices.ContainsFunc(connected, func(c holder) bool { return c.Process == h.Process })
	}
	for _, h := range x.connectedHolders {
		if !isConnected(h) {
			others := slices.DeleteFunc(slices.Clone(x.connectedHolders), func(other holder) bool {
				return other == h || placement.SameZone(other.zone, h.zone) && machine.IsDue(x.separatedAt, r.host.Now())
			})
			x.losses = append(x.losses, &loss{h, others})
			x.lastLossAt = r.host.Now()
			x.nextPollAt = x.lastLossAt + repairPollInterval
		}
	}
	x.connectedHolders = connected
	x.losses = slices.DeleteFunc(x.losses, func(l *loss) bool { return isConnected(l.holder) || r.hasHandedOver(l.holder) || r.settleLoss(l) })
	x.losses = x.losses[max(len(x.losses)-maxTrackedLosses, 0):]
	if len(x.losses) == 0 {
		x.nextPollAt = 0
		x.polls = nil
	}
}

// settleLoss reports the holders that have lost their events together with l. It returns true if no others remain that
// could.
func (r *Roll) settleLoss(l *loss) bool {
	l.unrepaired = slices.DeleteFunc(l.unrepaired, r.hasHandedOver)
	if r.hasLostEvents(l.holder) {
		for _, h := range l.unrepaired {
			if r.hasLostEvents(h) {
				r.reportLostTogether(l.Name, h.Name)
			}
		}
		l.unrepaired = slices.DeleteFunc(l.unrepaired, r.hasLostEvents)
	}
	return len(l.unrepaired) == 0
}

func (r *Roll) hasHandedOver(h holder) bool {
	e := r.entryByName(h.Name)
	return e != nil && e.incarnation == h.Incarnation && e.state == handedOver
}

// hasLostEvents reports whether at least some of a holder's events are gone for good.
func (r *Roll) hasLostEvents(h holder) bool {
	e := r.entryByName(h.Name)
	if e == nil || e.state == holdsNoEvents {
		return true
	}
	hasEnded := e.incarnation > h.Incarnation || e.state == processEnded
	return hasEnded && (!h.hasDisk || r.localNode.HasVolatileHistories)
}

func (r *Roll) reportLostTogether(names ...string) {
	names = append(names, r.NodesLostTogether()...)
	slices.Sort(names)
	r.lossTracker.lostTogether = slices.Compact(names)
	r.lossTracker.reportUntil = r.host.Now() + lossReportDuration
}

// pollRepairs queries the holders whose repairs are outstanding, and the successors of the lost ones.
func (r *Roll) pollRepairs() {
	x, now := &r.lossTracker, r.host.Now()
	if !machine.IsDue(x.nextPollAt, now) {
		return
	}
	x.nextPollAt = now + repairPollInterval
	if now > x.lastLossAt+fastRepairPollDuration {
		x.nextPollAt = now + slowRepairPollInterval
	}
	for p := range r.host.Peers {
		involvesPeer := func(l *loss) bool {
			return l.Name == p.Name && l.hasDisk || slices.ContainsFunc(l.unrepaired, func(h holder) bool { return h.Name == p.Name })
		}
		if p.State == gossip.Reachable && slices.ContainsFunc(x.losses, involvesPeer) {
			r.pollRepair(Process{p.Name, p.Life.Epoch})
		}
	}
}

func (r *Roll) pollRepair(from Process) {
	x := &r.lossTracker
	if x.polls == nil {
		x.polls = map[string]*repairPoll{}
	}
	if x.polls[from.Name] == nil {
		x.polls[from.Name] = new(repairPoll)
	}
	poll, losses := x.polls[from.Name], slices.Clone(x.losses)
	if poll.isInFlight {
		return
	}
	var body []byte
	for _, l := range losses {
		body = msgp.AppendUint64(msgp.AppendString(body, l.Name), l.Incarnation)
	}
	poll.isInFlight = true
	r.host.Request(from.Name, wire.RequestHistoryRepairStatus, body, exchangeTimeout, func(response []byte, ok bool) {
		poll.isInFlight = false
		reader := wire.Reader{Unread: response}
		hasFinished, hasNewDisk := reader.ReadUint(1) == 1, reader.ReadUint(1) == 1
		switch p, _ := r.host.Peer(from.Name); {
		case p.State != gossip.Reachable || p.Life.Epoch != from.Incarnation:
			poll.failingSince = 0
		case ok && !reader.HasFailed:
			poll.failingSince = 0
			r.applyRepairStatus(losses, from, hasFinished, hasNewDisk)
		case poll.failingSince == 0:
			poll.failingSince = r.host.Now()
		case r.host.Now() >= poll.failingSince+assumedRepairTime:
			r.applyRepairStatus(losses, from, true, false)
		}
	})
}

// applyRepairStatus applies the response of a process to the losses that the request has listed.
func (r *Roll) applyRepairStatus(losses []*loss, from Process, hasFinished, hasNewDisk bool) {
	// isSucceeded reports whether the process has taken over the disk of h, and with it all of its events.
	isSucceeded := func(h *holder) bool {
		if h.Name != from.Name || h.Incarnation >= from.Incarnation {
			return false
		}
		h.hasDisk = h.hasDisk && !hasNewDisk
		return h.hasDisk && !r.localNode.HasVolatileHistories
	}
	for _, l := range losses {
		if isSucceeded(&l.holder) {
			l.unrepaired = nil
		}
		for i := len(l.unrepaired) - 1; i >= 0; i-- {
			if h := &l.unrepaired[i]; (h.Process == from || isSucceeded(h)) && hasFinished {
				l.unrepaired = slices.Delete(l.unrepaired, i, i+1)
			}
		}
	}
	r.reviewLosses()
}

// ServeRepairStatus responds to a peer's poll. hasRepaired reports whether this node has noticed the loss of the given
// processes, and the replicas of its topics have confirmed them since.
func (r *Roll) ServeRepairStatus(body []byte, hasRepaired func(lost []Process) bool) (response []byte, ok bool) {
	reader := wire.Reader{Unread: body}
	var lost []Process
	for len(reader.Unread) > 0 && len(lost) < maxTrackedLosses {
		lost = append(lost, Process{string(reader.ReadText()), reader.ReadUint(maxEpoch)})
	}
	return appendFlag(appendFlag(nil, hasRepaired(lost)), !r.wasStored), !reader.HasFailed
}

func appendFlag(dst []byte, isSet bool) []byte {
	if isSet {
		return msgp.AppendUint64(dst, 1)
	}
	return msgp.AppendUint64(dst, 0)
}
