package roll

import (
	"slices"

	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/topics"
)

// With Config.ForgetAfter, the nodes forget an absent node in two steps. Both need all nodes except
// those that are replaced already, with the same view and none draining, so the sides of a
// partition cannot forget each other.
//
// First they prove that its copies are replaced, and note that in its process record:
//
//   - It belonged to the last settled view, and at least two nodes of that view remain.
//   - No other node is absent without such a proof, and none has lost or discarded copies since.
//   - All nodes have copied their topics again, and have then verified all of their stores.
//
// Every event with two copies in the settled view had one on a survivor, and has two again. The
// view is thus settled, and later restarts and losses count from it. The proof belongs to one epoch
// of the record, which ends when the node returns to any peer.
//
// Then they release it, once the longest of their times has passed. That step polls all nodes too,
// because the record may be from an old disk, or an unreachable node may have seen the return.

// storeVerification is the state of Config.VerifyStores in the current view.
type storeVerification struct {
	attempts   peer.Retrier
	isVerified bool
	obstacle   string // why the last attempt has failed
}

func (s *storeVerification) reset() {
	s.attempts.Reset()
	s.isVerified = false
	s.obstacle = ""
}

// mergeProofs gives two copies of a record the proof that either has for their common epoch, with
// the earlier start of the absence.
func (r *Roll) mergeProofs(known, other *processRecord) {
	// A proof from another epoch concerns another absence. After the release, changedAt has a
	// different meaning.
	if known.epoch != other.epoch || known.Process != other.Process || max(known.state, other.state) >= released {
		return
	}

	switch {
	case other.isReplaced && (!known.isReplaced || other.changedAt < known.changedAt):
		known.isReplaced = true
		known.changedAt = other.changedAt
		r.processes.revision++
		r.needsRefresh = true
	case known.isReplaced:
		other.isReplaced = true
		other.changedAt = known.changedAt
	}
}

// withdrawProof ends the proof about a process that is connected. It may get new copies, and be
// lost again before it has corrected its record.
func (r *Roll) withdrawProof(p *processRecord) {
	if p.isReplaced {
		p.isReplaced = false
		p.epoch = min(p.epoch+1, maxEpoch)
		p.changedAt = r.host.Now()
		r.announceProcessChange()
	}
}

// latestRecord returns the record of a name, or nil if there is none or an entry shows a later
// process.
func (r *Roll) latestRecord(name string) *processRecord {
	p := r.processes.get(name)
	e := r.entryByName(name)
	if p != nil && e != nil && e.incarnation > p.Incarnation {
		return nil
	}
	return p
}

func (r *Roll) isReplaced(name string) bool {
	p := r.latestRecord(name)

	// A proof does not cover stranded events, which had no other copy.
	return p != nil && p.isReplaced && !slices.Contains(r.nodeSummary.StrandedNodes, name)
}

func (r *Roll) unreplacedAbsences() []Absence {
	return slices.DeleteFunc(slices.Clone(r.absences.all), func(a Absence) bool { return r.isReplaced(a.Name) })
}

// hashAbsences returns a number that is equal on the nodes that agree on the absent processes and
// their proofs.
func (r *Roll) hashAbsences() (hash uint64) {
	for _, a := range r.absences.all {
		var version uint64
		if p := r.processes.get(a.Name); p != nil {
			version = 2 * p.epoch
		}

		if r.isReplaced(a.Name) {
			version++
		}

		hash += topics.Prefers(topics.Hash(a.Name), version)
	}
	return hash
}

// ownObjection returns why this node cannot agree that the remaining absent nodes are replaced, or
// "".
func (r *Roll) ownObjection() string {
	open := r.unreplacedAbsences()
	switch {
	case len(open) == 0:
		return ""
	case len(open) > 1:
		return "several absent nodes may have the only copies of some events"
	case len(r.nodeSummary.StrandedNodes) > 0:
		return "node " + r.nodeSummary.StrandedNodes[0] + " has failed to hand over its events"
	case r.view.hasFurtherLoss:
		return "another node has discarded copies before the repair had finished"
	}

	p := r.latestRecord(open[0].Name)
	if p == nil {
		return lacksWitnesses
	}

	if i := slices.IndexFunc(r.view.lostSinceSettled, func(m member) bool { return m.Process != p.Process }); i >= 0 {
		return "a process of node " + r.view.lostSinceSettled[i].Name +
			" has ended without a handover before the repair had finished"
	}

	return ""
}

// soleLoss returns the absent node that lacks a proof, if this node knows of no other loss since
// its view was last settled.
func (r *Roll) soleLoss() (a Absence, ok bool) {
	if open := r.unreplacedAbsences(); len(open) == 1 && r.ownObjection() == "" && r.isAbsent(open[0].Name) {
		return open[0], true
	}
	return Absence{}, false
}

// isWitnessOf reports whether this node's last settled view accounts for the result of soleLoss,
// and has two survivors.
func (r *Roll) isWitnessOf(name string) bool {
	v := &r.view
	survivors := 0
	for _, m := range v.members {
		if containsProcess(v.settled, m.Process) {
			survivors++
		}
	}

	// With one survivor, the events could not have two copies again, and both nodes of a
	// partitioned pair would forget each other.
	return survivors >= 2 &&
		(containsProcess(v.settled, r.processes.get(name).Process) || slices.Contains(v.replacedWhenSettled, name))
}

// releaseTime returns when an absent node has been absent for the longest known Config.ForgetAfter.
// A node without peers counts only the time that it has observed, because no other node confirms
// what its disk reports.
func (r *Roll) releaseTime(a Absence) int64 {
	delay := int64(r.config.ForgetAfter)
	for _, x := range r.view.reports {
		delay = max(delay, x.forgetAfter)
	}

	if r.isReplaced(a.Name) && len(r.view.members) > 1 {
		return r.processes.get(a.Name).changedAt + delay
	}
	return a.Since + delay
}

func (r *Roll) isDueForRelease(a Absence) bool {
	return r.deadlineHasPassed(r.releaseTime(a)) && r.isAbsent(a.Name)
}

// mayAdvanceForgetting reports whether a poll may lead to one of the two steps, or is needed for
// Forecasts.
func (r *Roll) mayAdvanceForgetting() bool {
	if r.config.ForgetAfter == 0 || len(r.absences.all) == 0 {
		return false
	}

	_, isSole := r.soleLoss()
	if isSole {
		return true
	}

	return len(r.unreplacedAbsences()) == 0 &&
		(r.view.reports == nil || slices.ContainsFunc(r.absences.all, r.isDueForRelease))
}

func (v *view) allReport(holds func(viewReport) bool) bool {
	return !slices.ContainsFunc(v.reports, func(x viewReport) bool { return !holds(x) })
}

// advanceForgetting takes the step that the reports allow. All nodes agree on the view, and have
// repaired their topics.
func (r *Roll) advanceForgetting() {
	v := &r.view

	// A different absenceHash means that some node knows of a return, or of another absent node.
	allAgree := v.allReport(func(x viewReport) bool {
		return x.forgetAfter > 0 && x.absenceHash == v.absenceHash
	})
	if !allAgree {
		return
	}

	switch a, isSole := r.soleLoss(); {
	case len(r.unreplacedAbsences()) == 0:
		r.releaseDueNodes()
	// A second loss voids the proof even if only one node has seen it.
	case !isSole || !v.allReport(func(x viewReport) bool { return x.soleLoss == a.Name }):
		return
	case r.objection() != "":
		return
	// The repair covers only the per-topic histories, possibly in memory. The proof needs all
	// stores, and their commits.
	case !v.stores.isVerified:
		r.verifyStores()
	case r.isWitnessOf(a.Name) && v.allReport(func(x viewReport) bool { return x.hasVerifiedStores }):
		p := r.processes.get(a.Name)
		p.isReplaced = true
		p.changedAt = a.Since
		r.announceProcessChange()
		r.settleView()
	}
}

func (r *Roll) verifyStores() {
	s := &r.view.stores
	if !s.attempts.IsDue(r.host.Now()) {
		return
	}

	attempt := s.attempts.Begin()
	r.config.VerifyStores(func(obstacle string) {
		// End returns false if the view has changed meanwhile. The result then concerns other
		// peers.
		now := r.host.Now()
		if s.attempts.End(attempt, now, nil) {
			s.isVerified = obstacle == ""
			s.obstacle = obstacle
			s.attempts.Postpone(now + min((now-r.view.changedAt)/4, objectedPollInterval))
		}
	})
}

// releaseDueNodes settles the view, and forgets the absent nodes whose time has passed.
func (r *Roll) releaseDueNodes() {
	r.settleView()
	for _, a := range r.absences.all {
		if !r.isDueForRelease(a) {
			continue
		}

		p := r.processes.get(a.Name)
		// A node with an outdated roll may withdraw the proof, which must not hide from the process
		// that it was forgotten.
		if p.isReplaced {
			p.epoch = min(p.epoch+1, maxEpoch)
		}

		r.advanceProcess(p, released)
		if e := r.entryByName(a.Name); e != nil && !e.countsAsEmpty() {
			r.setState(e, holdsNoEvents)
		}
	}
}
