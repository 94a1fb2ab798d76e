package sim

import (
	"time"
)

// faultRecorder records when a fault affected each site and each pair of sites. The simulated
// network and processes write it, so it includes every fault. A checker accepts an error between
// two clients only if the journal has a fault that could cause the error, and healthHistory shows
// the fault's effects.
type faultRecorder struct {
	world        *World
	faultsByPair [][]faultRecord // faultsByPair[a][b], with b <= a, holds the faults between sites a and b
	faultsBySite []faultRecord   // the faults that affect a single site, by site index

	// all faults in order of their start, each with its severity for the whole cluster
	incidents            []*faultIncident
	latestSevereIncident *faultIncident // the latest incident that recordSevereFaultUntil has recorded
}

// faultRecord holds the faults of one site, or of the path between two sites.
type faultRecord struct {
	degradedPeriods periodSet // the periods in which the path was partitioned, slow or reset, or the process was paused
	// the periods in which buffered frames may be lost, because a process died, restarted or had
	// not started yet
	frameLossPeriods periodSet
	// the two nodes have not yet learned of each other since one of them started, so frames between
	// them may be lost
	awaitingDiscovery bool
	considersAlive    [2]bool // [0]: the site with the larger index considers the other one alive; [1]: the reverse
	// the periods in which membership reports one node as dead, so that the other may stop dialing
	// it
	reportedDeadPeriods periodSet
}

// periodSet is a set of time periods, sorted by their start. Unfinished periods may overlap, and
// periods that are close together are merged.
type periodSet struct {
	finishedPeriods []timePeriod
	openCount       int
	openSince       int64 // the start of the earliest unfinished period
	maxMergeGap     int64 // periods that are at most this far apart are merged
}

func (p *periodSet) beginPeriod(now int64) {
	p.openCount++
	if p.openCount == 1 {
		p.openSince = now
	}
}

func (p *periodSet) endPeriod(now int64) {
	p.openCount--
	if p.openCount == 0 {
		p.add(timePeriod{p.openSince, now})
	}
}

func (p *periodSet) add(s timePeriod) {
	if n := len(p.finishedPeriods) - 1; n >= 0 && s.from <= p.finishedPeriods[n].until+p.maxMergeGap {
		p.finishedPeriods[n] = timePeriod{
			min(p.finishedPeriods[n].from, s.from), max(p.finishedPeriods[n].until, s.until),
		}
		return
	}
	p.finishedPeriods = append(p.finishedPeriods, s)
}

// periodsUpTo returns the latest period as last, and the earlier ones as past. An unfinished period
// counts as ending at now. If there is no period, last ends before it starts.
func (p *periodSet) periodsUpTo(now int64) (past []timePeriod, last timePeriod) {
	past = p.finishedPeriods
	last = timePeriod{p.openSince, now}
	n := len(past) - 1

	switch {
	case p.openCount == 0 && n < 0:
		return nil, timePeriod{1, 0}
	case p.openCount == 0:
		return past[:n], past[n]
	case n >= 0 && last.from <= past[n].until+p.maxMergeGap: // the unfinished period continues the previous one
		return past[:n], timePeriod{min(past[n].from, last.from), max(past[n].until, last.until)}
	}
	return past, last
}

// forEachPeriod calls f with each period so far.
func (p *periodSet) forEachPeriod(now int64, f func(timePeriod)) {
	past, last := p.periodsUpTo(now)
	for _, s := range past {
		f(s)
	}
	if last.from <= last.until {
		f(last)
	}
}

const (
	// maxRedialDelay is how long a link may stay down after a partition has healed, because it
	// waits before it repeats a failed dial.
	maxRedialDelay = int64(8 * time.Second)
	// maxHealthyPacketDelay is the longest delay of a packet that is not a fault. It is well below
	// the time after which a silent peer is suspect.
	maxHealthyPacketDelay = int64(400 * time.Millisecond)
)

func newFaultRecord() faultRecord {
	return faultRecord{degradedPeriods: periodSet{maxMergeGap: maxRedialDelay}}
}

func (r *faultRecorder) faultRecordOfPair(a, b *site) *faultRecord {
	x := max(a.index, b.index)
	y := min(a.index, b.index)
	for len(r.faultsByPair) <= x {
		row := make([]faultRecord, len(r.faultsByPair)+1)
		for i := range row {
			row[i] = newFaultRecord()
		}
		r.faultsByPair = append(r.faultsByPair, row)
	}
	return &r.faultsByPair[x][y]
}

func (r *faultRecorder) faultRecordOfSite(s *site) *faultRecord {
	for len(r.faultsBySite) <= s.index {
		r.faultsBySite = append(r.faultsBySite, newFaultRecord())
	}
	return &r.faultsBySite[s.index]
}

// pairFaults combines the fault records of two sites and of the path between them.
type pairFaults struct {
	records []*faultRecord
	// the periods in which membership reported one of the two nodes as dead; such a period can
	// outlast its fault
	reportedDead   *periodSet
	now            int64
	linkBufferTime int64 // how long a link buffers frames without a path
}

// faultsOf returns the faults of two sites, or of one if a equals b. It uses buf as the backing
// array for the list of records.
func (r *faultRecorder) faultsOf(a, b int, buf *[3]*faultRecord) pairFaults {
	x := r.world.sites[a]
	y := r.world.sites[b]
	r.faultRecordOfSite(r.world.sites[max(a, b)]) // grow the slice first, so that both pointers stay valid

	f := pairFaults{
		records:        append(buf[:0], r.faultRecordOfSite(x)),
		reportedDead:   &periodSet{},
		now:            r.world.now,
		linkBufferTime: int64(r.world.params.linkDownAfter),
	}
	if a != b {
		pair := r.faultRecordOfPair(x, y)
		f.records = append(f.records, r.faultRecordOfSite(y), pair)
		f.reportedDead = &pair.reportedDeadPeriods
	}
	return f
}

// eachDegradedPeriod visits the periods in which the path was impaired or a process was paused, in
// no order.
func (f *pairFaults) eachDegradedPeriod(visit func(timePeriod)) {
	for _, h := range f.records {
		h.degradedPeriods.forEachPeriod(f.now, visit)
	}
}

// extendToWholeOutage extends the period s by all adjacent degraded periods. For example, a link
// experiences a partition that is directly followed by a pause as a single outage.
func (f *pairFaults) extendToWholeOutage(s timePeriod) timePeriod {
	for before := (timePeriod{}); s != before; {
		before = s
		f.eachDegradedPeriod(func(o timePeriod) {
			if o.from <= s.until+maxRedialDelay && s.from <= o.until+maxRedialDelay {
				s = timePeriod{min(s.from, o.from), max(s.until, o.until)}
			}
		})
	}
	return s
}

// eachFrameLossPeriod visits the periods in which frames between the two sites may have been lost,
// in no order.
func (f *pairFaults) eachFrameLossPeriod(visit func(timePeriod)) {
	for _, h := range f.records {
		h.frameLossPeriods.forEachPeriod(f.now, visit)
	}

	// An outage also loses frames if it outlasts the link's buffer.
	f.eachDegradedPeriod(func(s timePeriod) {
		s = f.extendToWholeOutage(s)
		if s.until-s.from+maxRedialDelay < f.linkBufferTime {
			return
		}

		f.reportedDead.forEachPeriod(f.now, func(d timePeriod) {
			if d.from <= s.until+maxRedialDelay && d.until >= s.from {
				s.until = max(s.until, d.until)
			}
		})
		visit(s)
	})
}

// faultLevel returns the worst fault level of two sites, or of one if a equals b, between two
// times.
func (r *faultRecorder) faultLevel(a, b int, from, until int64) (worst faultLevel) {
	f := r.faultsOf(a, b, new([3]*faultRecord))
	note := func(s timePeriod, level faultLevel) {
		if s.from <= until && s.until >= from {
			worst = max(worst, level)
		}
	}

	f.eachFrameLossPeriod(func(s timePeriod) { note(s, faultLevelLossy) })
	f.eachDegradedPeriod(func(s timePeriod) { note(s, faultLevelDegraded) })
	return worst
}

// lastLossPeriodEnd returns the end of the last period in which frames between two sites may have
// been lost, among the periods that had begun by the given time. It returns 0 if there is none.
func (r *faultRecorder) lastLossPeriodEnd(a, b int, at int64) (end int64) {
	f := r.faultsOf(a, b, new([3]*faultRecord))
	f.eachFrameLossPeriod(func(s timePeriod) {
		if s.from <= at {
			end = max(end, s.until)
		}
	})
	return end
}

// The simulated network and processes call the following methods to record faults.

func (r *faultRecorder) recordPartition(a, b *site, on bool) {
	periods := &r.faultRecordOfPair(a, b).degradedPeriods
	if on {
		periods.beginPeriod(r.world.now)
	} else {
		periods.endPeriod(r.world.now)
	}
}

func (r *faultRecorder) recordPacketDelay(a, b *site, until int64) {
	if until-r.world.now > maxHealthyPacketDelay {
		r.faultRecordOfPair(a, b).degradedPeriods.add(timePeriod{r.world.now, until})
		r.recordSevereFaultUntil(until)
	}
}

func (r *faultRecorder) recordConnectionReset(a, b *site) {
	r.faultRecordOfPair(a, b).degradedPeriods.add(timePeriod{r.world.now, r.world.now})
	r.recordSevereFaultUntil(r.world.now)
}

func (r *faultRecorder) recordPause(s *site, on bool) {
	periods := &r.faultRecordOfSite(s).degradedPeriods
	if on {
		periods.beginPeriod(r.world.now)
	} else {
		periods.endPeriod(r.world.now)
	}
}

// recordSiteDown records that a site has stopped serving clients, and recordSiteUp that it serves
// clients again.
func (r *faultRecorder) recordSiteDown(s *site) {
	r.faultRecordOfSite(s).frameLossPeriods.beginPeriod(r.world.now)
}

func (r *faultRecorder) recordSiteUp(s *site) {
	r.faultRecordOfSite(s).frameLossPeriods.endPeriod(r.world.now)
}

func (r *faultRecorder) recordNewIncarnation(s *site) {
	r.faultRecordOfSite(s).frameLossPeriods.add(timePeriod{r.world.now, r.world.now})
	r.recordSevereFaultUntil(r.world.now)
}

// recordProcessStart records the start of a process. The process has no links until it and its
// peers have learned of each other from membership. If the process duplicates the name of another
// node, frames to and from that node may also be lost.
func (r *faultRecorder) recordProcessStart(s *site) {
	if s.isDuplicateNode { // peers may confuse the two processes with this name
		r.eachSiteWithSameName(s, func(o *site) { r.faultRecordOfSite(o).frameLossPeriods.beginPeriod(r.world.now) })
	}

	for _, o := range r.world.sites {
		if o == s {
			continue
		}

		h := r.faultRecordOfPair(s, o)
		h.considersAlive[considersAliveIndex(s, o)] = false
		r.markAwaitingDiscovery(h)
	}
}

// markAwaitingDiscovery starts a period in which frames between two sites may be lost. The period
// lasts until their nodes have learned of each other from membership.
func (r *faultRecorder) markAwaitingDiscovery(h *faultRecord) {
	if !h.awaitingDiscovery {
		h.awaitingDiscovery = true
		h.frameLossPeriods.beginPeriod(r.world.now)
	}
}

// recordDuplicateNameMixup records that node a has confused node b with another process of the same
// name. Node a then dials the wrong address until membership corrects it, even after the other
// process has exited.
func (r *faultRecorder) recordDuplicateNameMixup(a, b *site) {
	r.markAwaitingDiscovery(r.faultRecordOfPair(a, b))
}

// recordProcessExit records the exit of a process.
func (r *faultRecorder) recordProcessExit(s *site) {
	if s.isDuplicateNode {
		r.eachSiteWithSameName(s, func(o *site) { r.faultRecordOfSite(o).frameLossPeriods.endPeriod(r.world.now) })
	}
}

func (r *faultRecorder) eachSiteWithSameName(s *site, f func(*site)) {
	for _, o := range r.world.sites {
		if o != s && o.name == s.name && !o.isDuplicateNode {
			f(o)
		}
	}
}

// considersAliveIndex returns the index in faultRecord.considersAlive that records whether node a
// considers node b alive.
func considersAliveIndex(a, b *site) int {
	if a.index > b.index {
		return 0
	}
	return 1
}

// recordMembershipBelief records whether the node on site a considers the node on site b alive.
func (r *faultRecorder) recordMembershipBelief(a, b *site, alive bool) {
	h := r.faultRecordOfPair(a, b)
	was := h.considersAlive[considersAliveIndex(a, b)]
	h.considersAlive[considersAliveIndex(a, b)] = alive

	switch {
	case was && !alive:
		h.reportedDeadPeriods.beginPeriod(r.world.now)
	case !was && alive && h.reportedDeadPeriods.openCount > 0:
		h.reportedDeadPeriods.endPeriod(r.world.now)
	}

	if h.awaitingDiscovery && h.considersAlive[0] && h.considersAlive[1] {
		h.awaitingDiscovery = false
		h.frameLossPeriods.endPeriod(r.world.now)
	}
}
