package sim

import (
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/wamp"
)

// The simulated operator knows only what kleeblatt wait prints. The next fault begins the moment
// that the command succeeds, so a premature success destroys something that a client then misses.

// waitTimeout is how long one poll of kleeblatt wait may take.
const waitTimeout = time.Minute

// waitResult is the result of one poll of kleeblatt wait.
type waitResult struct {
	safety.Verdict
	host      *storageHost // the one that was polled
	beganAt   int64
	processes []*process // that of the host, and those that it reached when the poll began and when it ended
}

// operate starts the clients, and injects one fault after the other until the given time.
func (r *storageRun) operate(clientInterval time.Duration, until int64) {
	w := r.world
	r.awaitSafety()
	r.startClients(clientInterval)

	for w.now < until && len(w.violations) == 0 && !w.options.Calm {
		switch {
		case r.fullBudget != nil:
			r.fullBudget.step()
		case r.hasTightBudgets && (len(r.events) == 0 || w.withProbability(0.3)):
			r.fillBudgets()
		case len(r.topics) > 0 && !r.hasTightBudgets && w.withProbability(0.1):
			r.clearRandomHistory()
		case w.withProbability(0.2):
			r.checkRecovered()
		default:
			r.injectFault()
		}
		r.awaitSafety()
	}
}

// pollWait runs the check of kleeblatt wait on a random node. It never calls done if no node
// accepts clients, or that node ends.
func (r *storageRun) pollWait(o safety.Options, done func(*waitResult)) {
	w := r.world
	h := r.randomHostWhere((*storageHost).acceptsClients)
	if h == nil {
		return
	}

	p := h.process
	result := &waitResult{host: h, beganAt: w.now}
	isOutOfReach := func(other *process) bool {
		return other == nil || other.hasExited || (other != p && !p.canReach(other))
	}
	for _, s := range w.sites {
		if !isOutOfReach(s.process) {
			result.processes = append(result.processes, s.process)
		}
	}

	p.simNode.Later(0, func() {
		p.simNode.Cluster().CheckStop(o, func(v safety.Verdict) {
			w.logf("wait on %s, with %+v, succeeds: %v %v", h.name, o, v.IsSafe(), v)
			result.Verdict = v
			result.processes = slices.DeleteFunc(result.processes, isOutOfReach)
			if v.IsSafe() && !v.IsLoneNode {
				r.state.secure(result)
			}
			done(result)
		})
	})
}

// awaitPoll returns the result of one poll the moment that it arrives, or nil.
func (r *storageRun) awaitPoll(o safety.Options) (x *waitResult) {
	r.pollWait(o, func(result *waitResult) { x = result })
	r.world.stepUntil(waitTimeout, func() bool { return x != nil })
	return x
}

// runWait polls until the command succeeds or names a limit, and returns that result. It returns
// nil after a violation.
func (r *storageRun) runWait(o safety.Options) *waitResult {
	w := r.world
	deadline := w.now + int64(r.forgetAfter+selfRepairTime)
	for len(w.violations) == 0 {
		x := r.awaitPoll(o)
		switch {
		case x == nil:
			r.reportUnrepaired("wait has no result")
		case x.IsSafe() || (r.hasTightBudgets && x.limitToRaise() != nil):
			return x
		case w.now > deadline:
			r.reportUnrepaired("the cluster does not become safe: %v", x.Verdict)
		default:
			r.forgetAsAdvised(x)
			w.advanceRandomTime(0, time.Second)
		}
	}
	return nil
}

// stepUntil is like waitFor, but returns directly after the event that has made ok true.
func (w *World) stepUntil(limit time.Duration, ok func() bool) {
	for deadline := w.now + int64(limit); !ok(); {
		next, exists := w.eventQueue.nextEventTime()
		if !exists || next > deadline {
			return
		}
		if !w.runUntil(next) {
			return
		}
	}
}

func (r *waitResult) limitToRaise() *safety.Finding {
	if i := slices.IndexFunc(r.Obstacles, func(f safety.Finding) bool { return f.Limit != "" }); i >= 0 {
		return &r.Obstacles[i]
	}
	return nil
}

// awaitSafety ends the current fault: it runs kleeblatt wait until that succeeds. All nodes must
// then be ready.
func (r *storageRun) awaitSafety() {
	x := r.runWait(safety.Options{})
	for x != nil && !x.IsSafe() {
		r.raiseLimit(x.limitToRaise())
		x = r.runWait(safety.Options{})
	}
	if x == nil {
		return
	}

	for _, f := range r.faults {
		if f.safeAt == never {
			r.counters.RepairsChecked++
			f.leavesLatePeer = f.allowsNotices && r.world.readsSkipLatePeer()
		}
		f.safeAt = min(f.safeAt, r.world.now)
	}
	r.lastWaitBeganAt = x.beganAt
	for _, h := range r.hosts {
		h.isOnOwnDisk = h.isOnOwnDisk || h.acceptsClients()
	}

	if h := r.randomHostWhere(func(h *storageHost) bool { return h.isRunning() && !h.acceptsClients() }); h != nil {
		r.reportUnrepaired("wait succeeds, although %s is not ready", h.name)
	}
}

// forgetAsAdvised runs kleeblatt forget if wait reports that nothing else helps. Single faults must
// never need that.
func (r *storageRun) forgetAsAdvised(x *waitResult) {
	for _, f := range x.Obstacles {
		for _, h := range r.hosts {
			if r.currentFault().isUnapproved && f.IsPermanent() &&
				strings.Contains(f.Remedy, "kleeblatt forget "+h.name) {
				r.callInNewSession(x.host.site, wamp.ProcedureForget, h.name)
			}
		}
	}
}

// raiseLimit restarts a node with the higher limit that wait has asked for.
func (r *storageRun) raiseLimit(f *safety.Finding) {
	w := r.world
	x := r.runWait(safety.Options{AcceptLackOfCapacity: true})
	if x == nil {
		return
	}
	if !x.IsSafe() { // copies are missing until this other limit is raised
		f = x.limitToRaise()
	}

	h := r.hosts[hostIndexOf(f.Node)]
	if h.budgets[f.Limit] > 4*len(r.events)*tightPaddingBytes+tightBudgetBytes {
		r.reportUnrepaired("wait asks for more than all events need: %v", f)
	}

	r.beginFault(&singleFault{name: "rise of " + f.Limit + " on " + h.name, allowsNotices: true, isUnapproved: true})
	if w.withProbability(0.3) { // a node also has to return on its own disk while its budget is full
		r.restart(h)
		r.runWait(safety.Options{AcceptLackOfCapacity: true})
	}

	r.counters.RaisedLimits++
	h.budgets[f.Limit] = max(int(f.NeededBytes), h.budgets[f.Limit]*3/2)
	r.restart(h)
}

func (r *storageRun) restart(h *storageHost) {
	r.stop(h)
	r.startHost(h)
}

// stop drains a node, and waits until it has exited.
func (r *storageRun) stop(h *storageHost) {
	h.process.drain(drainTimeout)
	if r.isNeededAsSecondZone(h) {
		r.currentFault().allowsNotices = true
	}
	r.awaitExit(h)
	r.checkApprovedStopFits()
}

func (r *storageRun) awaitExit(h *storageHost) {
	r.world.waitFor(2*drainTimeout, func() bool { return !h.isRunning() || !h.process.isShuttingDown })
}

// startHost starts a node, and waits until it is ready.
func (r *storageRun) startHost(h *storageHost) {
	h.powerOn()
	h.start()
	r.awaitReady(h)
}

func (r *storageRun) awaitReady(h *storageHost) {
	if r.world.waitFor(nodesReadyTimeout, h.acceptsClients) {
		r.state.checkServingNode(h.site)
	} else if r.isTooSmallReplacement(h) {
		r.counters.RaisedLimits++
		r.currentFault().allowsNotices = true
		h.budgets[syncedBudgetKey] *= 2
		r.restart(h)
	} else if h.isRunning() {
		r.reportUnrepaired("%s is not ready: %s", h.name, h.process.simNode.Readiness().Reason)
	}
}

// isTooSmallReplacement reports whether a node on a new disk asks for a higher limit, which the
// events may indeed require. Its predecessor can have relied on stand-ins.
func (r *storageRun) isTooSmallReplacement(h *storageHost) bool {
	bytes := 0
	for _, e := range r.events {
		if e.topic.isSynced && e.ackedAt != 0 {
			bytes += e.maxBytes()
		}
	}

	runsOnNewDisk := h.isRunning() && !h.isOnOwnDisk
	mayNeedMore := r.hasTightBudgets && bytes > h.budgets[syncedBudgetKey]/2
	return runsOnNewDisk && mayNeedMore && strings.Contains(h.process.simNode.Readiness().Reason, syncedBudgetKey)
}

// awaitLinks waits until a node that is new or may have been forgotten is linked to n peers. Until
// then, the others are right to report a safe cluster without it.
func (r *storageRun) awaitLinks(h *storageHost, n int) {
	isLinked := func(peer *storageHost) bool {
		return h.isRunning() && peer.isRunning() && peer.process.canReach(h.process) && h.process.canReach(peer.process)
	}

	timeout := replicaRepairTime + r.world.params.maxRareAliveReportDelay
	if !r.world.waitFor(timeout, func() bool { return r.countHosts(isLinked) >= n }) {
		r.reportUnrepaired("%s does not rejoin the cluster", h.name)
	}
}
