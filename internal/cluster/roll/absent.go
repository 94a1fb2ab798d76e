package roll

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
)

// firstContactTimeout is how long a node that this one has never been connected to counts as
// joining.
const firstContactTimeout = int64(5 * time.Second)

// Absence describes a node that belongs to the cluster, and to which no messages are routed.
type Absence struct {
	Name  string
	Since int64 // when this node noticed the absence, by its monotonic clock
	// MayServe is true if the node may still have sessions. Those of a crashed node count until
	// Config.LeaveGrace has passed.
	MayServe bool
	// MayHoldEvents is true if reads of per-topic histories are incomplete without the node.
	MayHoldEvents bool
	HasCrashed    bool // the node's machine refuses connections
	// IsCutOff is true if the node has been a working member, and has not shut down gracefully.
	IsCutOff bool
}

// absenceList is the list of the absent nodes. Its slices are sorted by name, and are replaced
// rather than modified.
type absenceList struct {
	all     []Absence
	serving []string // the names of those that may serve sessions
	// revision increases whenever the list changes.
	revision uint64
}

func (l *absenceList) get(name string) (a Absence, found bool) {
	i, found := slices.BinarySearchFunc(l.all, name, func(a Absence, name string) int {
		return strings.Compare(a.Name, name)
	})
	if found {
		a = l.all[i]
	}
	return a, found
}

// Absences returns the absent nodes, sorted by name. The caller must not modify the result.
func (r *Roll) Absences() []Absence {
	r.refresh()
	return r.absences.all
}

// AbsenceOf returns the element of Absences for a name.
func (r *Roll) AbsenceOf(name string) (a Absence, isAbsent bool) {
	r.refresh()
	return r.absences.get(name)
}

// IsCutOff returns Absence.IsCutOff as of the last Tick or query. Unlike those, it does not call
// the Host.
func (r *Roll) IsCutOff(name string) bool {
	a, _ := r.absences.get(name)
	return a.IsCutOff
}

// AbsenceRevision returns a number that changes with the result of Absences.
func (r *Roll) AbsenceRevision() uint64 { return r.absences.revision }

// MissingNodes returns the names of the absent nodes that may serve sessions, sorted. The caller
// must not modify the result.
func (r *Roll) MissingNodes() []string {
	r.refresh()
	return r.absences.serving
}

// peerInfo returns the state of a peer. One that membership has not reported counts as hidden.
func (r *Roll) peerInfo(name string) peer.Info {
	if p, known := r.host.PeerInfo(name); known {
		return p
	}
	return peer.Info{Name: name, State: gossip.Hidden, Link: "none"}
}

// isAbsent reports whether a node is neither routed to nor a live member.
func (r *Roll) isAbsent(name string) bool {
	p := r.peerInfo(name)
	return name != r.config.Name && !p.Alive && !p.Routed()
}

// wasCutOff reports whether this node has stopped routing to a peer that is still expected back.
func (r *Roll) wasCutOff(info peer.Info) bool {
	p := r.processes.get(info.Name)
	return info.Unrouted && info.State != gossip.Tombstoned && p != nil && p.isExpected()
}

// mayServe reports whether a node may have sessions, but cannot be queried.
func (r *Roll) mayServe(info peer.Info) bool {
	p := r.processes.get(info.Name)
	e := r.entryByName(info.Name)
	switch {
	case info.Routed():
		return false
	// Membership hears from the node although no link is up, which outweighs whatever the roll has
	// recorded.
	case info.Alive && info.State != gossip.Tombstoned:
		return true
	case e != nil && e.state == mayHoldEvents && (p == nil || p.Incarnation < e.incarnation):
		// The roll has an entry for this process of the node, but no record yet.
		return true
	case p == nil:
		return false
	}
	return p.state == running || (p.hasCrashed() && !r.deadlineHasPassed(p.changedAt+int64(r.config.LeaveGrace)))
}

// expectedNames returns the other nodes that may be absent, sorted.
func (r *Roll) expectedNames() []string {
	names := slices.Clone(r.nodeSummary.AbsentNodes)
	for i := range r.processes.records {
		p := &r.processes.records[i]
		// No process will ever return under a generated name, so such records would accumulate as
		// absences.
		if p.hasCrashed() && p.hasGeneratedName && r.deadlineHasPassed(p.changedAt+int64(r.config.EntryRetention)) {
			r.advanceProcess(p, stopped)
		}
		if p.isExpected() {
			names = append(names, p.Name)
		}
	}

	for i := range r.entries {
		if e := &r.entries[i]; e.state == mayHoldEvents && !e.isStranded() {
			names = append(names, e.name)
		}
	}

	for p := range r.host.PeerInfos {
		if !p.Routed() {
			names = append(names, p.Name)
		}
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == r.config.Name })
}

func (r *Roll) updateAbsences() {
	next := absenceList{revision: r.absences.revision + 1}
	for _, name := range r.expectedNames() {
		info := r.peerInfo(name)
		if info.Routed() {
			continue
		}

		before, wasAbsent := r.absences.get(name)
		a := Absence{Name: name, Since: r.host.Now(), MayServe: r.mayServe(info)}
		if wasAbsent {
			a.Since = before.Since
		}
		a.MayHoldEvents = !r.IsEmpty() && slices.Contains(r.nodeSummary.AbsentNodes, name)

		if p := r.processes.get(name); p != nil && p.isExpected() {
			a.HasCrashed = p.hasCrashed()
			// A node that this one has never reached may just be joining, so it gets
			// firstContactTimeout before it is reported.
			a.IsCutOff = r.wasCutOff(info) || before.IsCutOff || r.deadlineHasPassed(a.Since+firstContactTimeout)
		}

		if a.IsCutOff && !before.IsCutOff {
			r.localChangeCount++ // some peer may not know the node, or may know that it has stopped
		}

		if a.MayServe {
			next.serving = append(next.serving, name)
		}
		if a.MayServe || a.MayHoldEvents || a.HasCrashed {
			next.all = append(next.all, a)
		}
	}

	if !slices.Equal(next.all, r.absences.all) {
		r.absences = next
	}
}
