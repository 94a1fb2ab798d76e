package sim

import (
	"fmt"
	"time"

	"kleeblatt/chaos/simnode"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/wamp"
)

// A run with --single-faults checks that a cluster with forget_after repairs itself:
//
//	one fault (single_faults.go) ─▶ nodes ◀─ publishers and readers (single_clients.go)
//	     ▲                            │                 │
//	     └─────── safe to stop ───────┴─ alarms ─▶ checks (check_single.go)
//
// The next fault begins as soon as a node reports that it is safe to stop one. If that report is premature, the fault
// destroys events, and a read lacks them. The run never calls forget.

const (
	defaultSingleFaultRunDuration = 3 * time.Minute
	// forget_after needs two surviving nodes, so a fault needs minSingleFaultNodes.
	minSingleFaultNodes, maxSingleFaultNodes = 3, 5
	singleFaultTopicCount                    = 24
)

var singleFaultAuthRules = historyRulesWith(wamp.ProcedureRecheckUser)

// singleFaultScenario is the scenario of a run with --single-faults.
type singleFaultScenario struct {
	hostPool[singleFaultHost]
	forgetAfter time.Duration
	isDurable   bool
	zoneNames   []string // the zones of the hosts; only "" in a run without zones
	histories   route.TopicHistories

	topics     []*topicLog
	events     []*historyEvent // all published events, by payloadIndex
	publishers []*singleFaultPublisher
	isLoaded   bool // the clients publish and read

	faults   []*singleFault // the start of the cluster, and then each injected fault
	checker  historyChecker
	counters *singleFaultCounters
}

// singleFaultHost is a simulated host in a run with --single-faults.
type singleFaultHost struct {
	*site
	zoneName       string
	disk           *cachedDisk
	alarms         alarm.Tracker // of the current process
	lacksHistories bool          // the node's configuration has no histories, or is about to lose them
}

func (h *singleFaultHost) isRunning() bool { return h.process != nil }

func (h *singleFaultHost) acceptsClients() bool {
	return h.process != nil && h.process.isServing && !h.process.isPaused && !h.lacksHistories
}

// randomizeSingleFaultParams leaves out the hosts, because the scenario adds them as it needs them.
func (w *World) randomizeSingleFaultParams(d *runParams) {
	w.randomizeHistoryParams(d)
	d.nodeCount = 0
	d.workerCountBySite = nil
}

func (w *World) runSingleFaultScenario() Result {
	r := w.newSingleFaultScenario()
	r.faults = []*singleFault{{name: "start", beganAt: w.now, safeAt: never, allowsNotices: true}}
	w.params.nodeCount = minSingleFaultNodes + w.random.IntN(maxSingleFaultNodes-minSingleFaultNodes+1)
	for i := range w.params.nodeCount {
		r.addHost(r.zoneNames[i%len(r.zoneNames)]).start()
	}
	r.monitorRepeatedly(0)
	w.advanceRandomTime(5*time.Second, 5*time.Second)
	r.awaitSafety()
	r.startClients()
	for w.now < w.endsAt && len(w.violations) == 0 {
		r.injectFault()
		r.awaitSafety()
		if w.withProbability(0.3) {
			r.checkRecovered()
		}
	}
	if len(w.violations) == 0 {
		r.runFinalChecks()
	}
	return w.result()
}

func (w *World) newSingleFaultScenario() *singleFaultScenario {
	r := &singleFaultScenario{hostPool: hostPool[singleFaultHost]{world: w}, counters: &w.counters.singleFaultCounters}
	w.scenario = r
	w.healthHistory.world = w
	r.forgetAfter = w.randomDuration(5*time.Second, 25*time.Second).Truncate(time.Second)

	// Six consecutive seeds cover each kind of storage with and without zones.
	r.isDurable = w.options.Seed%3 > 0
	r.zoneNames = []string{""}
	if w.options.Seed%2 == 1 {
		r.zoneNames = []string{"a", "b", "c"}[:2+w.random.IntN(2)]
	}
	limits := route.TopicLimits{Events: 4 + w.random.IntN(12), Bytes: 1 << 20, MaxAge: w.options.Duration + time.Hour}
	r.histories = route.TopicHistories{{Match: wamp.Prefix, Pattern: roomTopicPrefix, TopicLimits: limits}}
	if w.options.Seed%3 == 2 {
		r.histories = append(r.histories, route.TopicHistory{Match: wamp.Prefix, Pattern: syncedTopicPrefix, TopicLimits: limits, Disks: 2})
	}
	for i := range singleFaultTopicCount {
		r.topics = append(r.topics, &topicLog{index: i, name: fmt.Sprint(r.histories[i%len(r.histories)].Pattern, i)})
	}
	r.checker = historyChecker{limits: limits, counters: &w.counters.historyCounters, reportViolation: w.reportViolation}
	w.logf("forget_after %v, durable %v, zones %q, histories %+v", r.forgetAfter, r.isDurable, r.zoneNames, r.histories)
	return r
}

// addHost adds a stopped host with a new name and address.
func (r *singleFaultScenario) addHost(zoneName string) *singleFaultHost {
	w := r.world
	w.params.workerCountBySite = append(w.params.workerCountBySite, 1+w.random.IntN(2))
	h := &singleFaultHost{site: w.addSite(nodeName(len(w.sites))), zoneName: zoneName}
	h.clockSkew = 0
	h.installBlankDisk()
	r.hosts = append(r.hosts, h)
	w.logf("%s is in zone %q", h.name, zoneName)
	return h
}

func (h *singleFaultHost) installBlankDisk() {
	h.disk = &cachedDisk{random: h.world.random, onSync: func([]durable.Record) {}}
	h.diskEpoch = 0
}

// startHost starts a node, and waits until it is ready.
func (r *singleFaultScenario) startHost(h *singleFaultHost) {
	h.powerOn()
	h.start()
	if !r.world.waitFor(nodesReadyTimeout, h.acceptsClients) && h.isRunning() {
		r.reportUnrepaired("%s is not ready: %s", h.name, h.process.simNode.Readiness().Reason)
	}
}

func (r *singleFaultScenario) configure(p *process, c *simnode.Config) {
	w, h := r.world, r.hosts[p.site.index]
	h.alarms = alarm.Tracker{}
	c.Realms = []string{durableRealm}
	c.TokenLifetimes = nil
	c.Histories = nil
	c.Frame = nil
	c.Rules = singleFaultAuthRules
	c.TopicHistories = r.histories
	c.Zone = h.zoneName
	c.RetainFor = time.Hour
	c.Ready = func() {
		w.logf("%v is ready", p)
		p.isServing = true
		w.faultJournal.recordSiteUp(p.site)
	}
	c.Config = func(c *config.Config) {
		w.adjustNodeConfig(c)
		c.Cluster.ForgetAfter = r.forgetAfter
	}
	if r.isDurable {
		c.Durable = true
		c.Storage = h.disk
		c.Commit = p.commitToHealthyDisk
	}
}

func (r *singleFaultScenario) afterIteration(*process) {}

func (r *singleFaultScenario) onProcessExit(p *process) {
	p.checkNoFailure()
	if !p.shutdownComplete {
		return
	}
	p.flushStorage(true)
	if err := p.simNode.Cluster().HandoverError(); err != nil {
		r.world.reportViolation("%v exits with an error, although it was safe to stop: %v", p, err)
	}
}

// reloadHistories reloads a node's configuration with other histories, and waits until they apply.
func (r *singleFaultScenario) reloadHistories(h *singleFaultHost, histories route.TopicHistories) {
	isApplied := false
	h.process.reload(func(c *simnode.Config) { c.TopicHistories = histories }, func() { isApplied = true })
	r.world.waitFor(callTimeout, func() bool { return isApplied })
}
