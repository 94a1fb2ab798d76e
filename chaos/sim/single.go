package sim

import (
	"time"

	"kleeblatt/internal/testing/simnode"
)

const (
	defaultSingleFaultRunDuration = 3 * time.Minute
	// forget_after needs two surviving nodes, so a fault needs minSingleFaultNodes.
	minSingleFaultNodes, maxSingleFaultNodes = 3, 5
	singleFaultTopicCount                    = 24
)

// singleFaultScenario is the scenario of a run with --single-faults: a long storageRun with an
// operator, histories and forget_after, and without other clients.
type singleFaultScenario struct{ *storageRun }

// randomizeSingleFaultParams leaves out the hosts, because the scenario adds them as it needs them.
func (w *World) randomizeSingleFaultParams(d *runParams) {
	w.randomizeHistoryParams(d)
	d.nodeCount = 0
	d.workerCountBySite = nil
}

func (w *World) runSingleFaultScenario() Result {
	r := w.newSingleFaultScenario()
	w.params.nodeCount = minSingleFaultNodes + w.random.IntN(maxSingleFaultNodes-minSingleFaultNodes+1)
	for range w.params.nodeCount {
		r.addHost(r.nextZone()).start()
	}

	r.monitorRepeatedly(0)
	w.advanceRandomTime(5*time.Second, 5*time.Second)
	r.operate(2*time.Second, w.endsAt)

	r.isLoaded = false
	w.advanceRandomTime(replicaRepairTime, replicaRepairTime) // some alarms begin late
	r.checkRecovered()
	r.checkAllNodes()
	return w.result()
}

func (w *World) newSingleFaultScenario() singleFaultScenario {
	// Six consecutive seeds cover each kind of storage with and without zones.
	seed := w.options.Seed
	features := map[feature]bool{
		withHistories: true, withForgetAfter: true,
		withDurability: seed%3 > 0, withDisks: seed%3 == 2, withZones: seed%2 == 1, withTightBudgets: seed%5 == 0,
		withFullBudget: seed%3 > 0 && (seed%25 == 10 || seed%25 == 20),
	}

	r := singleFaultScenario{w.newStorageRun(func(f feature) bool { return features[f] }, singleFaultTopicCount)}
	r.keepsHosts = r.hasTightBudgets // a new name gets another share of the topics, which may not fit
	w.scenario = r
	w.healthHistory.world = w
	return r
}

// addHost adds a stopped host with a new name and address.
func (r *storageRun) addHost(zoneName string) *storageHost {
	w := r.world
	w.params.workerCountBySite = append(w.params.workerCountBySite, 1+w.random.IntN(2))
	w.addSite(nodeName(len(w.sites))).clockSkew = 0
	return r.adoptSite(zoneName)
}

func (s singleFaultScenario) configure(p *process, c *simnode.Config) {
	c.Histories = nil
	c.Frame = nil
	c.Ready = func() {
		s.world.logf("%v is ready", p)
		p.isServing = true
		s.world.faultJournal.recordSiteUp(p.site)
	}
	s.configureStorage(p, c)
}

func (singleFaultScenario) afterIteration(p *process) { p.checkNoFailure() }
