package roll

import (
	"math"
	"slices"
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

// A view is the set of connected processes. It is repaired when each has reported that the replicas
// have confirmed its topics. It is settled when, in addition, all have reported the same view, none
// is draining, and the copies of all absent nodes are replaced.
//
//	request:  for each lost process: name, incarnation
//	response: the fields of a viewReport

const (
	// The pause between two rounds of polls is a quarter of the view's age, within these bounds.
	minPollInterval = int64(50 * time.Millisecond)
	maxPollInterval = int64(time.Second)
	// objectedPollInterval replaces the upper bound while some node objects to forgetting the
	// absent ones.
	objectedPollInterval = int64(10 * time.Second)
	pollTimeout          = 5 * time.Second
)

// member is a process in a view.
type member struct {
	Process
	discardCount uint64
	zone         string
	isHolder     bool // the process is on the roll as one that may hold events
	hasDisk      bool // the process has a disk, and no successor has started without it
	isUnnamed    bool // see peer.Info.IsUnnamed
	isLeaving    bool
}

func containsProcess(members []member, p Process) bool {
	return slices.ContainsFunc(members, func(m member) bool { return m.Process == p })
}

// view is this node's current view, and what has happened since the last settled one.
type view struct {
	members   []member // this node, and the peers that it routes to
	hash      uint64
	changedAt int64

	isRepaired, isSettled bool
	settled               []member // the members of the last settled view
	replacedWhenSettled   []string // the nodes that were absent then
	lostSinceSettled      []member // the processes that have since disappeared without a handover
	hasFurtherLoss        bool     // a member has since discarded copies, or lostSinceSettled has overflowed

	// These fields start afresh when the members or the absent nodes change.
	absenceHash uint64
	reports     []viewReport // the responses to the last poll
	stores      storeVerification

	round      uint64 // identifies the round of polls whose responses count
	isPolling  bool
	nextPollAt int64 // 0 while no poll is needed
}

func (r *Roll) settleView() {
	v := &r.view
	v.replacedWhenSettled = nil
	for _, a := range r.absences.all {
		v.replacedWhenSettled = append(v.replacedWhenSettled, a.Name)
	}

	v.isSettled = true
	v.settled = v.members
	v.lostSinceSettled = nil
	v.hasFurtherLoss = false
}

// viewReport is a node's response to a poll.
type viewReport struct {
	node      string // the sender, which is not encoded
	hasFailed bool   // the node has not responded

	hasRepaired bool
	hasNewDisk  bool // the node has started without stored entries
	viewHash    uint64
	isLeaving   bool
	forgetAfter int64
	soleLoss    string // the result of Roll.soleLoss, or ""

	absenceHash       uint64
	objection         string // the result of Roll.ownObjection
	isWitness         bool   // the result of Roll.isWitnessOf for soleLoss
	hasVerifiedStores bool
	storeObstacle     string // why the last verification has failed, or ""
}

func (r viewReport) encode() []byte {
	b := appendFlag(nil, r.hasRepaired)
	b = appendFlag(b, r.hasNewDisk)

	b = msgp.AppendUint64(b, r.viewHash)
	b = appendFlag(b, r.isLeaving)
	b = appendAge(b, time.Duration(r.forgetAfter))
	b = msgp.AppendString(b, r.soleLoss)

	b = msgp.AppendUint64(b, r.absenceHash)
	b = msgp.AppendString(b, r.objection)
	b = appendFlag(b, r.isWitness)
	b = appendFlag(b, r.hasVerifiedStores)
	return msgp.AppendString(b, r.storeObstacle)
}

func parseViewReport(b []byte) (x viewReport, ok bool) {
	r := wire.Reader{Unread: b}
	x.hasRepaired = r.ReadUint(1) == 1
	x.hasNewDisk = r.ReadUint(1) == 1
	x.viewHash = r.ReadUint(math.MaxUint64)
	x.isLeaving = r.ReadUint(1) == 1
	x.forgetAfter = readAge(&r)
	x.soleLoss = string(r.ReadText())
	x.absenceHash = r.ReadUint(math.MaxUint64)
	x.objection = string(r.ReadText())
	x.isWitness = r.ReadUint(1) == 1
	x.hasVerifiedStores = r.ReadUint(1) == 1
	x.storeObstacle = string(r.ReadText())

	return x, !r.HasFailed
}

// SetLeaving records that this node has begun to drain.
func (r *Roll) SetLeaving() { r.isLeaving = true }

// SetRetired records that this node has announced its exit. Its peers are then right to list it as
// stopped, so it no longer corrects them.
func (r *Roll) SetRetired() { r.isRetired = true }

// IsRetired reports whether SetRetired was called.
func (r *Roll) IsRetired() bool { return r.isRetired }

// ViewHash returns a number that is equal on the nodes that are connected to the same processes.
func (r *Roll) ViewHash() uint64 {
	r.refresh()
	return r.view.hash
}

// IsSettling reports whether this node still waits for its peers to confirm the last change of the
// cluster.
func (r *Roll) IsSettling() bool {
	r.refresh()
	return r.awaitsConfirmation()
}

func (r *Roll) awaitsConfirmation() bool {
	maySettle := r.config.ForgetAfter > 0 && !r.view.isSettled && len(r.unreplacedAbsences()) == 0
	return maySettle || (!r.view.isRepaired && len(r.losses.recent) > 0)
}

func (r *Roll) currentMembers() (members []member, hash uint64) {
	members = append(make([]member, 0, len(r.view.members)), member{Process: r.ownProcess.Process})
	for p := range r.host.PeerInfos {
		if p.Routed() {
			members = append(members,
				member{Process: Process{p.Name, p.Incarnation.Epoch}, zone: p.Zone, isUnnamed: p.IsUnnamed})
		}
	}

	for i := range members {
		m := &members[i]
		if j := slices.IndexFunc(r.view.members, func(x member) bool { return x.Process == m.Process }); j >= 0 {
			before := r.view.members[j] // a peer may report the end of the process before this node notices it
			m.discardCount = before.discardCount
			m.isHolder = before.isHolder
			m.hasDisk = before.hasDisk
			m.isLeaving = before.isLeaving
		}

		if p := r.processes.get(m.Name); p != nil && p.Process == m.Process {
			m.discardCount = p.discardCount
		}
		if e := r.entryByName(m.Name); e != nil && e.incarnation == m.Incarnation && i > 0 {
			m.isHolder = e.state != handedOver
			m.hasDisk = e.hasDisk
		}

		// A process that discards copies changes the view like a restart does, because its peers
		// have to repair them.
		hash += topics.Prefers(topics.Prefers(topics.Hash(m.Name), m.Incarnation), m.discardCount)
	}

	return members, hash
}

// reviewView records the changes of the view, and schedules the next poll.
func (r *Roll) reviewView() {
	v := &r.view
	now := r.host.Now()
	before := v.members
	members, hash := r.currentMembers()
	v.members = members

	if absenceHash := r.hashAbsences(); hash != v.hash || absenceHash != v.absenceHash {
		v.absenceHash = absenceHash
		v.reports = nil
		v.stores.reset()

		// Responses that are still in flight describe the previous view, and must not count for
		// this one.
		v.round++
		v.isPolling = false
		v.nextPollAt = 0
	}

	if hash != v.hash {
		v.hash = hash
		v.changedAt = now
		v.isRepaired = false
		v.isSettled = false
		r.recordLosses(before)
	}

	// A process that is back with its memory, or whose peers have confirmed all of its events, has
	// lost no copy.
	isRecovered := func(m member) bool { return containsProcess(members, m.Process) || r.hasHandedOver(m.Process) }
	v.lostSinceSettled = slices.DeleteFunc(v.lostSinceSettled, func(m member) bool {
		return isRecovered(m) || r.isReplaced(m.Name)
	})
	r.reviewLosses(isRecovered)

	switch {
	case !r.needsPoll():
		v.nextPollAt = 0
	case v.nextPollAt == 0 && !v.isPolling:
		longest := maxPollInterval
		if r.objection() != "" && v.isRepaired {
			longest = objectedPollInterval
		}

		// Every node polls every other, so the shortest pause grows with the size of the cluster.
		v.nextPollAt = now + min(max((now-v.changedAt)/4, minPollInterval*int64(1+len(members)/8)), longest)
	}
}

// recordLosses compares the current members with those of the previous view.
func (r *Roll) recordLosses(before []member) {
	v := &r.view
	if !r.localNode.MayHoldEvents && r.IsEmpty() {
		return
	}

	hasSettledWithPeers := len(v.settled) > 1 // a new node cannot tell when its peers have discarded copies
	for _, m := range v.members {
		isUnchanged := func(x member) bool { return x.Process == m.Process && x.discardCount == m.discardCount }
		v.hasFurtherLoss = v.hasFurtherLoss ||
			(m.discardCount > 0 && !slices.ContainsFunc(v.settled, isUnchanged) && hasSettledWithPeers)
	}

	for _, m := range before {
		if containsProcess(v.members, m.Process) {
			continue
		}

		if len(v.lostSinceSettled) < maxTrackedLosses {
			v.lostSinceSettled = append(v.lostSinceSettled, m)
		} else {
			v.hasFurtherLoss = true
		}
		if m.isHolder {
			r.losses.add(m)
		}
	}
}

func (r *Roll) needsPoll() bool {
	x := &r.losses
	maySeparate := x.separationCheckAt != 0 && !x.isSeparated && r.deadlineHasPassed(x.separationCheckAt)
	return r.mayAdvanceForgetting() || r.awaitsConfirmation() || maySeparate
}

// pollView queries all members of the view, if that is due.
func (r *Roll) pollView() {
	v := &r.view
	if !machine.IsDue(v.nextPollAt, r.host.Now()) {
		return
	}

	v.isPolling = true
	v.nextPollAt = 0

	round := v.round
	lost := r.losses.unrepairedProcesses()
	var body []byte
	for _, p := range lost {
		body = msgp.AppendUint64(msgp.AppendString(body, p.Name), p.Incarnation)
	}

	var reports []viewReport
	join := machine.NewCompletionGroup(func() {
		// reportView refreshes the roll, which may begin a new round, so it has to precede the
		// comparison.
		own := r.reportView(lost)
		if v.round == round {
			r.finishPoll(append(reports, own))
		}
	})

	for _, m := range v.members[1:] {
		join.Add()
		r.host.Call(m.Name, wire.RequestHistoryRepairStatus, body, pollTimeout, func(response []byte, err error) {
			report, isValid := parseViewReport(response)
			if err == nil && isValid {
				r.applySuccessorReport(m.Process, report.hasNewDisk)
			} else {
				report = viewReport{hasFailed: true}
			}

			report.node = m.Name
			reports = append(reports, report)
			join.Done()
		})
	}
	join.Done()
}

// finishPoll applies the reports of all members of the current view.
func (r *Roll) finishPoll(reports []viewReport) {
	v := &r.view
	v.isPolling = false
	v.reports = reports
	r.needsRefresh = true

	if slices.ContainsFunc(reports, func(x viewReport) bool { return !x.hasRepaired }) {
		return
	}

	v.isRepaired = true
	r.losses.repairCount++
	r.losses.isSeparated = machine.IsDue(r.losses.separationCheckAt, r.host.Now())

	switch {
	// A node with another view has placed its copies by other nodes, and those of a draining node
	// are about to move.
	case slices.ContainsFunc(reports, func(x viewReport) bool { return x.viewHash != v.hash || x.isLeaving }):
		return
	case r.nodeSummary.AwaitsJoiningNode: // it may turn out to be absent
		return
	case len(r.absences.all) == 0:
		r.settleView()
	default:
		r.advanceForgetting()
	}
}

func (r *Roll) reportView(lost []Process) viewReport {
	r.refresh()
	a, isSole := r.soleLoss()
	return viewReport{
		hasRepaired:       r.config.HasRepaired(lost),
		hasNewDisk:        !r.wasStored,
		viewHash:          r.view.hash,
		isLeaving:         r.isLeaving,
		forgetAfter:       int64(r.config.ForgetAfter),
		soleLoss:          a.Name,
		node:              r.config.Name,
		absenceHash:       r.view.absenceHash,
		objection:         r.ownObjection(),
		isWitness:         isSole && r.isWitnessOf(a.Name),
		hasVerifiedStores: r.view.stores.isVerified,
		storeObstacle:     r.view.stores.obstacle,
	}
}

// ServeRepairStatus responds to a peer's poll.
func (r *Roll) ServeRepairStatus(body []byte) (response []byte, ok bool) {
	reader := wire.Reader{Unread: body}
	var lost []Process
	for len(reader.Unread) > 0 && len(lost) < maxTrackedLosses {
		lost = append(lost, Process{string(reader.ReadText()), reader.ReadUint(maxEpoch)})
	}

	return r.reportView(lost).encode(), !reader.HasFailed
}
