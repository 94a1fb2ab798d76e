package sim

import (
	"slices"

	"kleeblatt/internal/testing/simnode"
)

// scenario is the interface of a run with --durable, --histories, --disks or --single-faults. Such
// a run brings its own faults and clients in place of the ordinary ones.
type scenario interface {
	// configure is called for each process before it starts.
	configure(*process, *simnode.Config)
	// afterIteration is called after each iteration of a process's first loop.
	afterIteration(*process)
	// onProcessExit is called when a process ends.
	onProcessExit(*process)
}

// hostPool is the hosts of a scenario, by site index. H is the scenario's state for one host.
type hostPool[H any] struct {
	world *World
	hosts []*H
}

func (p *hostPool[H]) shuffledHosts() []*H {
	return p.shuffledHostsWhere(func(*H) bool { return true })
}

// shuffledHostsWhere returns the matching hosts in random order.
func (p *hostPool[H]) shuffledHostsWhere(matches func(*H) bool) []*H {
	hosts := slices.DeleteFunc(slices.Clone(p.hosts), func(h *H) bool { return !matches(h) })
	p.world.random.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	return hosts
}

// randomHostWhere returns a matching host, or nil.
func (p *hostPool[H]) randomHostWhere(matches func(*H) bool) *H {
	if hosts := p.shuffledHostsWhere(matches); len(hosts) > 0 {
		return hosts[0]
	}
	return nil
}

// randomSiteWhere returns the site of a matching host, or nil.
func (p *hostPool[H]) randomSiteWhere(matches func(*H) bool) *site {
	if h := p.randomHostWhere(matches); h != nil {
		return p.world.sites[slices.Index(p.hosts, h)]
	}
	return nil
}

func (p *hostPool[H]) hostAt(s *site) *H { return p.hosts[s.index] }

func (p *hostPool[H]) countHosts(matches func(*H) bool) (n int) {
	for _, h := range p.hosts {
		if matches(h) {
			n++
		}
	}
	return n
}

// checkNoFailure reports a violation if the node has exited with an error.
func (p *process) checkNoFailure() {
	if err := p.simNode.Failure(); err != nil {
		p.site.world.reportViolation("%v has exited: %v", p, err)
	}
}

// commitToHealthyDisk runs a job of the committing goroutine after the latency of a healthy disk.
func (p *process) commitToHealthyDisk(job func()) {
	w := p.site.world
	w.scheduleAfter(w.randomDuration(healthyCommitLatency/4, healthyCommitLatency), func() {
		if !p.hasExited {
			job()
		}
	})
}

// flushStorage makes the last commit of a graceful shutdown, and reports whether it succeeded. On a
// working disk it must.
func (p *process) flushStorage(diskWorks bool) bool {
	err := p.simNode.Cluster().FlushStorage()
	if err != nil && diskWorks {
		p.site.world.reportViolation("%v cannot flush to a working disk: %v", p, err)
	}
	return err == nil
}
