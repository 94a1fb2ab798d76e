package roll

import (
	"time"
)

// The high bits of an epoch count how often an operator has forgotten the name. So forgetting also
// overrides the later records that old disks bring back, without a comparison of clocks. The low
// bits start at the incarnation, which is far below generationSize.
const generationSize = 1 << 44

// releaseReportDuration is how long ReleasedNodes reports a node.
const releaseReportDuration = int64(time.Hour)

// epochAfter returns the epoch with which an incarnation supersedes a known record or entry.
func epochAfter(known, incarnation uint64) uint64 {
	// The result stays in the known generation. Starting at the incarnation also supersedes the
	// versions of earlier processes that this node has not received.
	return min(max(known+1, known/generationSize*generationSize+min(incarnation, maxEpoch)), maxEpoch)
}

func nextGeneration(epoch uint64) uint64 {
	return min((epoch/generationSize+1)*generationSize, maxEpoch)
}

func (e *entry) isForgotten() bool { return e.epoch >= generationSize && e.epoch%generationSize == 0 }

// outlives reports whether e, although another entry supersedes it, describes a later process that
// has not heard that its name was once forgotten. Against the forgetting itself, only a node that
// has been connected to that process can establish that.
func (e *entry) outlives(other *entry) bool {
	return e.epoch/generationSize < other.epoch/generationSize && e.incarnation > other.incarnation &&
		(e.wasConnected || !other.isForgotten())
}

// ForgetNode stops waiting for the sessions and the events of an absent node.
func (r *Roll) ForgetNode(name string) {
	if !r.isAbsent(name) {
		return
	}

	p := processRecord{Process: Process{Name: name}}
	if known := r.processes.get(name); known != nil {
		p = *known
	}
	if r.advanceProcess(&p, forgotten) {
		p.epoch = nextGeneration(p.epoch)
		r.processes.put(p)
	}

	e := entry{name: name, status: status{state: holdsNoEvents, hasDisk: r.localNode.HasDisk}}
	if known := r.entryByName(name); known != nil {
		e = *known
	}

	// A cluster without per-topic histories needs no entry. Otherwise even an unknown name gets
	// one, because an absent disk may list it.
	if r.IsEmpty() || e.isForgotten() {
		return
	}

	e.epoch = nextGeneration(e.epoch)
	r.setState(&e, max(e.state, holdsNoEvents))
	r.putEntry(e)
}

// ForgottenNodes yields the nodes that an operator or Config.ForgetAfter has given up, and when
// that happened.
func (r *Roll) ForgottenNodes(yield func(name string, at int64) bool) {
	for _, p := range r.processes.records {
		if p.state >= released && !yield(p.Name, p.changedAt) {
			return
		}
	}
}

// ReleasedNodes returns the nodes that were forgotten after Config.ForgetAfter within the last
// hour, and have not returned.
func (r *Roll) ReleasedNodes() (names []string) {
	for _, p := range r.processes.records {
		if p.state == released && r.host.Now() < p.changedAt+releaseReportDuration {
			names = append(names, p.Name)
		}
	}
	return names
}

// IsReleased reports whether a node was forgotten after Config.ForgetAfter, and has neither
// returned nor been forgotten by an operator.
func (r *Roll) IsReleased(name string) bool {
	p := r.processes.get(name)
	return p != nil && p.state == released
}

// ReleasedSilentNodes returns the sorted names of the released nodes that may still serve sessions,
// because nothing but their silence is known.
func (r *Roll) ReleasedSilentNodes() (names []string) {
	for _, p := range r.processes.records {
		if p.state == released && !p.endedBeforeRelease && r.isAbsent(p.Name) {
			names = append(names, p.Name)
		}
	}
	return names
}

// applyForgetting gives up the events of an entry that is new to this node, if its process was
// forgotten. The nodes may not have had the entry at that time.
func (r *Roll) applyForgetting(e *entry) {
	p := r.processes.get(e.name)
	wasForgotten := p != nil && p.state >= released && p.Incarnation >= e.incarnation
	if wasForgotten && !e.countsAsEmpty() && r.isAbsent(e.name) {
		r.setState(e, holdsNoEvents)
	}
}
