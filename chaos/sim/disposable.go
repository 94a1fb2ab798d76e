package sim

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
)

// A run with the feature disposable is a deployment on a container platform. The platform replaces
// instances under new names, and lists them in a DNS name that is late, fails and omits some
// (disposable_dns.go). No operator acts. After each operation, the cluster has to recover by itself
// (check_disposable.go).

const (
	platformOperationsPerRun = 3
	maxPlatformReplicas      = 3
)

// platformRun is the platform of such a run.
type platformRun struct {
	hostPool[instance]
	dns platformDNS
	app platformApp
}

// instance is a container. It gets a new process only if it keeps crashing.
type instance struct {
	*site
	listed    timePeriod // when the platform has listed its address; until is never while it does
	isSettled bool       // it was running when the cluster last recovered
	// mayBeForgotten is true if some node's lookups have omitted it for leave_grace since then.
	mayBeForgotten bool
	// By instance: since when the lookups of this one have listed it, and since when they have
	// omitted it although they were valid.
	listedSince, omittedSince map[*instance]int64
}

func (i *instance) isServing() bool { return i.process != nil && i.process.isServing }

// needsFixedHosts reports whether a feature cannot run while hosts come and go.
func needsFixedHosts(f feature) bool {
	return !slices.Contains([]feature{
		withDisposable, withResumers, withSteadyResumers, withRevocations, withPresence, withRenewals, withSmallLimits,
		withZones,
		withSlowStarts, withShortTimers,
	}, f)
}

func (o *Options) forcesDisposable() bool {
	return slices.ContainsFunc(o.forcedSpecs(), func(s featureSpec) bool { return s.name == withDisposable })
}

// conflictWithDisposable names an option that a run with the feature disposable cannot honor, or
// returns "".
func (o *Options) conflictWithDisposable() string {
	for _, s := range o.forcedSpecs() {
		if needsFixedHosts(s.name) {
			return "--with " + string(s.name)
		}
	}

	if o.Calm || o.Mode == Liveness || o.Nodes != 0 || o.Duration != 0 {
		return "--calm, --mode liveness, --nodes or --duration"
	}
	return ""
}

// restrictForDisposable drops the drawn features that conflict with disposable, or that one if the
// options conflict with it.
func (o *Options) restrictForDisposable(speeds map[feature]float64) {
	if speeds[withDisposable] == 0 || o.conflictWithDisposable() != "" {
		delete(speeds, withDisposable)
		return
	}

	maps.DeleteFunc(speeds, func(f feature, _ float64) bool { return needsFixedHosts(f) })
	for f := range speeds { // the run is longer than others
		speeds[f] /= 2
	}
}

func disposableHooks(w *World) featureHooks {
	r := &platformRun{hostPool: hostPool[instance]{world: w}}
	r.dns = platformDNS{run: r, maxLag: pickRandom(w.random, []time.Duration{0, 2 * time.Second, 8 * time.Second})}
	r.app = platformApp{run: r, counters: &w.counters.platformCounters}

	w.faultsStopped = true
	w.options.Calm = false
	return featureHooks{adjustParams: r.adjustParams, configure: r.configure, drive: r.drive}
}

func (r *platformRun) adjustParams(d *runParams) {
	w := r.world
	d.mode = Safety
	d.faultRegime = regimeNodeLosses
	d.restartsWithoutPause = false

	d.packetLossRate = 0
	d.meanFalseFailureInterval = 0
	d.dropsSlowLinkEvents = false
	d.maxUsualAliveReportDelay = fastAliveReportDelay
	d.maxRareAliveReportDelay = fastAliveReportDelay
	d.maxFailureReportDelay = 5 * time.Second

	d.nodeCount = min(d.nodeCount, maxPlatformReplicas)
	d.forgetAfter = d.leaveGrace // the other checkers take from this how soon a node may be forgotten

	w.options.Duration = time.Hour // drive ends the run
	w.endsAt = w.startedAt + int64(w.options.Duration)
}

func (r *platformRun) configure(p *process, c *simnode.Config) {
	for _, s := range r.world.sites[len(r.hosts):] {
		r.hosts = append(r.hosts, &instance{site: s, listed: timePeriod{r.world.now, never}})
	}

	adjust := c.Config
	c.Config = func(c *config.Config) {
		adjust(c)
		c.Cluster.Disposable = true
	}

	r.hostAt(p.site).listed.until = never
	r.dns.startLookups(p)
	r.app.configure(p, c)
}

func (r *platformRun) drive() {
	w := r.world
	for _, s := range w.sites {
		s.clockSkew = 0
	}
	w.advanceRandomTime(faultFreeStartupTime, faultFreeStartupTime)
	r.app.checkRecovery("start")
	r.app.start()

	operations := []struct {
		name        string
		run         func()
		minReplicas int
	}{
		{"deploy", r.deploy, 1}, {"deploy without grace", r.deployWithoutGrace, 1},
		{"loss of a machine", r.loseMachine, 2},
		{"crash loop", r.crashRepeatedly, 1}, {"partition", r.partition, 2},
		{"partition with a wrong list", r.partitionWithWrongList, 2},
	}
	for i := 0; i < platformOperationsPerRun && len(w.violations) == 0; i++ {
		operation := pickRandom(w.random, operations)
		if len(r.replicas()) < operation.minReplicas {
			r.awaitReady(r.launch())
			r.app.checkRecovery("start of a second replica")
		}
		w.advanceRandomTime(time.Second, 5*time.Second)

		w.logf("fault: %s", operation.name)
		w.counters.Faults++
		r.dns.drawFaults()
		operation.run()
		r.dns.repair()

		r.app.checkRecovery(operation.name)
	}

	r.app.stop()
	w.endsAt = w.now + int64(idleTimeBeforeRunEnd)
	if w.trafficDriver != nil {
		w.trafficDriver.stopActions()
	}
}

// replicas returns the instances that serve clients, in random order.
func (r *platformRun) replicas() []*instance { return r.shuffledHostsWhere((*instance).isServing) }

// launch starts an instance with a new name and address.
func (r *platformRun) launch() *instance {
	w := r.world
	w.params.workerCountBySite = append(w.params.workerCountBySite, 1+w.random.IntN(2))
	w.params.nodeCount++

	s := w.addSite(nodeName(len(w.sites)))
	s.clockSkew = 0
	s.start()
	r.app.counters.LaunchedInstances++
	return r.hostAt(s)
}

func (r *platformRun) awaitReady(x *instance) {
	w := r.world
	isReady := w.waitFor(nodesReadyTimeout, x.isServing)
	if !isReady && !w.isAborted() {
		w.reportViolation("disposable: %s does not become ready", x.name)
	}
}

// remove ends an instance at once. Its address disappears with its machine, or shortly after its
// process.
func (r *platformRun) remove(x *instance, losesMachine bool) {
	w := r.world
	x.isPoweredOff = losesMachine
	if x.process != nil {
		w.counters.Crashes++
		x.process.kill()
		w.healthHistory.recordFaultLevels()
	}

	x.listed.until = min(x.listed.until, w.now)
	w.scheduleAfter(w.randomDuration(time.Second, 3*time.Second), func() { x.isPoweredOff = x.process == nil })
}

// deploy starts the new replicas, and then drains all old ones together.
func (r *platformRun) deploy() {
	w := r.world
	old := r.replicas()
	r.launchReplicas()

	for _, x := range old {
		if w.withProbability(0.5) {
			x.listed.until = w.now
		}
		x.process.drain(drainTimeout)
	}

	for _, x := range old {
		w.waitFor(2*drainTimeout, func() bool { return x.process == nil })
		r.remove(x, false)
	}
}

func (r *platformRun) launchReplicas() {
	var launched []*instance
	for range 1 + r.world.random.IntN(2) {
		launched = append(launched, r.launch())
	}

	for _, x := range launched {
		r.awaitReady(x)
	}
}

// deployWithoutGrace kills all old replicas once the new ones are ready, at times in the middle of
// their drain.
func (r *platformRun) deployWithoutGrace() {
	w := r.world
	old := r.replicas()
	r.launchReplicas()
	r.app.mayHaveLostCopies = len(old) > 1

	if w.withProbability(0.5) {
		for _, x := range old {
			x.process.drain(drainTimeout)
		}
		w.advanceRandomTime(0, 200*time.Millisecond)
	}

	for _, x := range old {
		r.remove(x, w.withProbability(0.5))
	}
}

// loseMachine ends one instance. At times the next deploy follows, so that nodes which have never
// met it have to forget it.
func (r *platformRun) loseMachine() {
	w := r.world
	r.remove(r.replicas()[0], true)
	w.advanceRandomTime(0, 2*w.params.leaveGrace)

	switch w.random.IntN(3) {
	case 0:
		r.awaitReady(r.launch())
	case 1:
		w.advanceRandomTime(w.params.maxFailureReportDelay, w.params.maxFailureReportDelay)
		r.deploy()
	}
}

// crashRepeatedly adds an instance that crashes a few times, and then stays listed without a
// process.
func (r *platformRun) crashRepeatedly() {
	w := r.world
	x := r.launch()
	for range 1 + w.random.IntN(3) {
		x.start()
		w.advanceRandomTime(0, 3*time.Second)

		w.counters.Crashes++
		x.process.kill()
		w.healthHistory.recordFaultLevels()
		w.advanceRandomTime(0, 4*time.Second)
	}
}

// partition isolates an instance, which may be a new one that has met no peer.
func (r *platformRun) partition() {
	x := r.replicas()[0]
	if len(r.replicas()) < maxPlatformReplicas && r.world.withProbability(0.3) {
		x = r.launch()
	}

	r.isolate(x, func() {})
	r.awaitReady(x)
}

// partitionWithWrongList isolates an instance, and hides the other side from the lookups of one
// side or both.
func (r *platformRun) partitionWithWrongList() {
	w := r.world
	x := r.replicas()[0]
	hidesIsolated := w.withProbability(0.8)
	hidesOthers := !hidesIsolated || w.withProbability(0.4)

	r.dns.repair()
	r.dns.hides = func(asker, target *instance) bool {
		return (hidesIsolated && target == x) || (hidesOthers && asker == x)
	}

	r.isolate(x, func() {
		if w.withProbability(0.5) { // the forgotten nodes are listed again before they return
			r.dns.repair()
			w.advanceRandomTime(4*time.Second, 8*time.Second)
		}
	})
}

// isolate partitions an instance from all others, usually for long enough to be forgotten.
func (r *platformRun) isolate(x *instance, beforeHealing func()) {
	w := r.world
	setBlocked := func(on bool) {
		w.logf("%s is isolated: %v", x.name, on)
		for _, other := range w.sites {
			if other != x.site {
				w.network.setPairBlocked(x.site, other, on)
			}
		}
		w.healthHistory.recordFaultLevels()
	}

	w.counters.Partitions++
	incident := w.faultJournal.beginIncident(severeFault)
	setBlocked(true)

	forgottenAfter := w.params.maxFailureReportDelay + w.params.leaveGrace
	w.advanceRandomTime(forgottenAfter, forgottenAfter+15*time.Second)
	beforeHealing()

	setBlocked(false)
	incident.until = w.now
}
