package roll

import (
	"strconv"
	"strings"
)

// The events of a failed handover are stranded: they are on no running node. They get an entry of
// their own, because the node may restart without them. Its name is that of the node,
// strandedSeparator and the incarnation. No node has such a name, so every release with a roll
// treats the entry as an unreachable node.
//
// The entry ends when an operator forgets the node, or when the disk with the events is loaded.
// Only on that disk, it is stored as handedOver. A node that stays on the roll without stranding
// events adds the entry as handedOver, so that no peer infers a failure.

const strandedSeparator = "@"

func strandedName(p Process) string {
	return p.Name + strandedSeparator + strconv.FormatUint(p.Incarnation, 10)
}

func (e *entry) isStranded() bool { return strings.Contains(e.name, strandedSeparator) }

// nodeName returns the name of the node that the entry is about.
func (e *entry) nodeName() string {
	name, _, _ := strings.Cut(e.name, strandedSeparator)
	return name
}

// markStranded records that a process has failed to hand over its events. isOnDisk is true if its
// disk has all of them.
func (r *Roll) markStranded(p Process, isOnDisk bool) {
	r.addHandoverEntry(p, mayHoldEvents, isOnDisk)
}

// MarkNoEventsStranded records that a peer has each event of this node, which is about to exit
// without leaving the roll.
func (r *Roll) MarkNoEventsStranded() { r.addHandoverEntry(r.ownProcess.Process, handedOver, false) }

func (r *Roll) addHandoverEntry(p Process, state nodeState, isOnDisk bool) {
	e := entry{
		name:      strandedName(p),
		status:    status{incarnation: p.Incarnation, state: state, hasDisk: isOnDisk},
		changedAt: r.host.Now(),
	}

	// The first outcome stands, so an inferred failure cannot replace a known success or an
	// operator's decision.
	if r.entryByName(e.name) == nil {
		r.putEntry(e)
		r.localChangeCount++
	}
}

// MarkPeerLeaving records that a process has begun to drain. That news may arrive after its link
// has closed.
func (r *Roll) MarkPeerLeaving(p Process) {
	for i := range r.view.members {
		if m := &r.view.members[i]; m.Process == p {
			m.isLeaving = true
		}
	}

	for _, l := range r.losses.recent {
		l.isLeaving = l.isLeaving || l.Process == p
	}
	r.needsRefresh = true
}

// inferFailedHandover marks the events of a draining process as stranded if it was lost together
// with another. A link that is too slow for the handover may also be too slow for the report of its
// failure.
func (r *Roll) inferFailedHandover(l *loss) {
	p := r.processes.get(l.Name)
	isForgotten := p != nil && p.Process == l.Process && p.state >= released
	l.isHandoverSettled = l.isHandoverSettled || isForgotten || r.entryByName(strandedName(l.Process)) != nil
	if l.isHandoverSettled {
		return
	}

	// The process was draining, has ended without completing its handover, and may have had the
	// last copies. A node that is leaving itself infers nothing, because the whole cluster may be
	// stopping.
	mayHaveStranded := l.isReported && l.isLeaving && l.endedOnRoll
	if mayHaveStranded && !r.isLeaving && p != nil && p.state < released {
		r.markStranded(l.Process, false)
	}
}

// clearCompletedHandovers ends the entries of the handovers that have succeeded after all.
func (r *Roll) clearCompletedHandovers() {
	for i := range r.entries {
		e := &r.entries[i]
		if !e.countsAsEmpty() && e.isStranded() && r.hasHandedOver(Process{e.nodeName(), e.incarnation}) {
			r.setState(e, handedOver)
		}
	}
}

// ForgetStrandedEvents gives up the events that a node has failed to hand over, and reports whether
// there were any. The node may be running again.
func (r *Roll) ForgetStrandedEvents(name string) (found bool) {
	for i := range r.entries {
		if e := &r.entries[i]; !e.countsAsEmpty() && e.isStranded() && e.nodeName() == name {
			r.setState(e, holdsNoEvents)
			found = true
		}
	}
	return found
}
