package roll

import (
	"slices"
	"time"

	"kleeblatt/internal/route/placement"
)

// When a node is lost, the others copy its topics again. If a second node is lost before the view
// is repaired, some topics may have lost both copies, and no read can tell them from new topics.

const (
	// lossReportDuration is how long NodesLostTogether reports a loss.
	lossReportDuration = int64(time.Hour)
	// separationTime is how long after the copies of all topics were assigned to different zones a
	// poll checks that they have arrived there. All nodes know the zones by then.
	separationTime = int64(time.Minute)
	// maxTrackedLosses bounds the losses whose outcome is open. The oldest is dropped first.
	maxTrackedLosses = 64
)

// loss is a holder that has disappeared without a handover.
type loss struct {
	member
	repairCount  uint64 // lossLog.repairCount at that time
	wasSeparated bool   // no zone had both copies of a topic
	isReported   bool
	// endedOnRoll is true if the process is known to have ended without a complete handover. Once
	// its node has restarted, the roll no longer shows that.
	endedOnRoll bool
	// isHandoverSettled is true if the roll has shown the outcome of the handover (stranded.go), or
	// that the process was forgotten. The former expires, and a restart replaces the latter.
	isHandoverSettled bool
}

// mayShareTopicsWith reports whether two lost processes may have had the only copies of a topic.
func (l *loss) mayShareTopicsWith(other *loss) bool {
	return l.Name != other.Name && l.repairCount == other.repairCount &&
		!(l.wasSeparated && placement.SameZone(l.zone, other.zone))
}

// lossLog holds the losses that may yet turn out to have happened together.
type lossLog struct {
	recent      []*loss
	repairCount uint64 // how often a view has been repaired

	// separationCheckAt is the time from which a poll can set isSeparated. It is 0 if the replicas
	// of a topic may be in one zone.
	separationCheckAt int64
	isSeparated       bool // no zone has both copies of a topic

	lostTogether []string // sorted by name
	reportUntil  int64
}

func (ll *lossLog) add(m member) {
	ll.recent = append(ll.recent, &loss{member: m, repairCount: ll.repairCount, wasSeparated: ll.isSeparated})
	ll.recent = ll.recent[max(len(ll.recent)-maxTrackedLosses, 0):]
}

func (ll *lossLog) unrepairedProcesses() (lost []Process) {
	for _, l := range ll.recent {
		if l.repairCount == ll.repairCount {
			lost = append(lost, l.Process)
		}
	}
	return lost
}

// NodesLostTogether returns the nodes that may have had both copies of some topics, if they have
// lost their events within the last hour. The result is sorted.
func (r *Roll) NodesLostTogether() []string {
	if r.host.Now() >= r.losses.reportUntil {
		return nil
	}
	return r.losses.lostTogether
}

// SetCopiesSeparated specifies whether the two replicas of every topic are in different zones.
// Nodes of one zone then cannot lose both copies, so they are not reported as lost together.
func (r *Roll) SetCopiesSeparated(isSeparated bool) {
	switch x := &r.losses; {
	case !isSeparated:
		x.separationCheckAt = 0
		x.isSeparated = false
	case x.separationCheckAt == 0:
		x.separationCheckAt = r.host.Now() + separationTime
		r.needsRefresh = true
	}
}

// reviewLosses reports the holders that have lost their events together, and drops the losses for
// which that is ruled out.
func (r *Roll) reviewLosses(isRecovered func(member) bool) {
	x := &r.losses
	all := slices.DeleteFunc(x.recent, func(l *loss) bool { return isRecovered(l.member) })
	x.recent = nil

	for _, l := range all {
		// Until the next repair, any further loss would coincide with this one.
		isOpen := l.repairCount == x.repairCount
		if e := r.entryByName(l.Name); e != nil && e.incarnation == l.Incarnation && e.state != mayHoldEvents {
			l.endedOnRoll = true
		}

		if r.awaitsDiskOfUnnamedNode(l) {
			isOpen = true
			if !slices.ContainsFunc(all, l.mayShareTopicsWith) {
				r.releaseDisk(l)
			}
		}

		for _, other := range all {
			switch {
			case !l.mayShareTopicsWith(other):
				continue
			// One of the two may still return with its events, so the outcome is unknown even after
			// a repair.
			case !r.hasLostEvents(l.member) || !r.hasLostEvents(other.member):
				isOpen = true
			case !l.isReported:
				r.reportLostTogether(l)
			}
		}

		r.inferFailedHandover(l)
		if isOpen || (l.isReported && r.host.Now() < x.reportUntil) { // MarkPeerLeaving may still follow
			x.recent = append(x.recent, l)
		}
	}
}

// awaitsDiskOfUnnamedNode reports whether reads wait for a disk whose node nobody can replace under
// its name. That is the state of a container without a volume, which an operator would otherwise
// have to forget after each crash.
func (r *Roll) awaitsDiskOfUnnamedNode(l *loss) bool {
	e := r.entryByName(l.Name)
	return l.isUnnamed && e != nil && e.hasDisk && e.incarnation == l.Incarnation && !e.countsAsEmpty()
}

// releaseDisk stops waiting for the disk of a process that was lost alone, once the process has
// ended and the others have copied its topics again.
func (r *Roll) releaseDisk(l *loss) {
	v := &r.view
	e := r.entryByName(l.Name)
	isCopied := l.repairCount < r.losses.repairCount && v.isRepaired

	// When the whole cluster stops, the remaining nodes may be unable to keep the copies.
	isStopping := r.isLeaving || slices.ContainsFunc(v.members, func(m member) bool { return m.isLeaving })

	if e.state == processEnded && isCopied && !isStopping {
		r.setState(e, holdsNoEvents)
	}
}

func (r *Roll) hasHandedOver(p Process) bool {
	e := r.entryByName(p.Name)
	return e != nil && e.incarnation == p.Incarnation && e.state == handedOver
}

// hasLostEvents reports whether at least some of a holder's events are gone for good.
func (r *Roll) hasLostEvents(m member) bool {
	e := r.entryByName(m.Name)
	if e == nil || e.state == holdsNoEvents {
		return true
	}

	hasEnded := e.incarnation > m.Incarnation || e.state == processEnded
	// A disk preserves only the durable realms.
	return hasEnded && (!m.hasDisk || r.localNode.HasVolatileHistories)
}

func (r *Roll) reportLostTogether(l *loss) {
	l.isReported = true
	names := append([]string{l.Name}, r.NodesLostTogether()...)
	slices.Sort(names)

	r.losses.lostTogether = slices.Compact(names)
	r.losses.reportUntil = r.host.Now() + lossReportDuration
}

// applySuccessorReport records whether a process has taken over the disk of an earlier one of its
// name, and with it all of its events.
func (r *Roll) applySuccessorReport(from Process, hasNewDisk bool) {
	r.losses.recent = slices.DeleteFunc(r.losses.recent, func(l *loss) bool {
		if l.Name != from.Name || l.Incarnation >= from.Incarnation {
			return false
		}

		l.hasDisk = l.hasDisk && !hasNewDisk
		return l.hasDisk && !r.localNode.HasVolatileHistories
	})
}
