package node

import (
	"cmp"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/worker"
)

// A node ends in an order that loses nothing. It stops being ready, and still takes clients for as long as load
// balancers need to notice. The other nodes take over what it keeps. Its clients get GOODBYE one after the
// other, each when its calls are over. The last answers leave by the links, and membership hears of it.
// Supervisors kill a node after a while (Docker after 10 s, Kubernetes after 30 s). So each step has its time,
// and all together have a bound.

const (
	// drainRest is what the end may take after the calls have had their time: GOODBYE, links and membership.
	drainRest = time.Second
	// goodbyeRest, retireRest and leaveRest are what is kept back of it for the steps behind each.
	goodbyeRest = 700 * time.Millisecond
	retireRest  = 400 * time.Millisecond
	leaveRest   = 100 * time.Millisecond
	// switchTime is the time over which clients spread that go on at another node: a thousand in a second are no
	// load.
	switchTime = 2 * time.Second
	// retireTimeout is how long a leaving node waits for the links to take its last frames, if there is time:
	// a little more than they take by themselves.
	retireTimeout = 2500 * time.Millisecond
	// leaveTimeout is how long the node waits until membership has told another one: a little more than that
	// usually takes.
	leaveTimeout = 2500 * time.Millisecond
	// stopTimeout is how long the loops may take to flush and close what is left.
	stopTimeout = 2 * time.Second
)

// Drain ends a node's work, as described above. It returns after the drain timeout and a second at the
// latest.
func (n *Node) Drain() {
	calls := time.Now().Add(n.cfg.DrainTimeout)
	end := calls.Add(drainRest)
	n.deadline.Store(&end)
	if n.setLeaving().Ready {
		select {
		case <-time.After(n.cfg.DrainDelay):
		case <-n.closed:
		}
	}
	n.server.StopAccepting()
	taken := make(chan struct{})
	n.home.wait(func() { n.cluster.Leave(cmp.Or(n.hooks.leave, cluster.HandoverTimeout), func() { close(taken) }) })
	n.letGoOn(calls)
	in := worker.Input{Kind: worker.InDrain, On: true}
	alone := !n.heard()
	if !alone { // those who leave at once would all come to the other nodes at once
		in.Within = int64(time.Until(calls) * 3 / 4) // the last ones have calls to finish, too
	}
	// The clients of a single node can only return to its restart. Those that get no GOODBYE are disconnected last, so
	// that their first retry has a chance: under Node.js 22, autobahn-js gives up after one refused connection.
	n.everyWorker(worker.Input{Kind: worker.InPostpone, On: alone})
	n.everyWorker(in)
	if alone {
		n.waitUntil(calls, func() bool { return n.openClients() <= n.postponed() })
		n.everyWorker(worker.Input{Kind: worker.InPostpone})
	}
	n.waitUntil(calls, func() bool { return closed(taken) && n.openClients() == 0 })
	if n.openClients() > 0 {
		n.log.Warn("drain_timeout expired while clients were still active: their calls will fail",
			"clients", n.openClients())
		n.everyWorker(worker.Input{Kind: worker.InDrain})
		n.waitUntil(end.Add(-goodbyeRest), func() bool { return n.openClients() == 0 })
	}
	for _, h := range n.executors[1:] {
		h.wait(func() {}) // another turn: what it had for other nodes has reached the cluster loop by then
	}
	n.home.wait(func() { n.cluster.Seal(min(time.Until(end.Add(-retireRest))/2, cluster.SealTimeout)) })
	n.waitUntil(time.Now().Add(min(cmp.Or(n.hooks.leave, retireTimeout), time.Until(end)-retireRest)), func() (done bool) {
		n.home.wait(func() { done = n.cluster.Retired() })
		return done
	})
	n.leaveMembership(time.Now().Add(min(cmp.Or(n.hooks.leave, leaveTimeout), time.Until(end)-leaveRest)))
}

// setLeaving makes the node unready for good, and returns its readiness before.
func (n *Node) setLeaving() *telemetry.Readiness {
	return n.ready.Swap(&telemetry.Readiness{Leaving: true, Reason: "shutting down"})
}

// letGoOn tells the clients that want to hear of it to go on at another node, and waits until they have. They make
// their new sessions while the old ones still deliver, each at a time of its own.
func (n *Node) letGoOn(calls time.Time) {
	if !n.heard() {
		return
	}
	within := min(time.Until(calls)/4, switchTime)
	there := func() (some bool) {
		n.home.wait(func() { some = n.cluster.Directory().Heard(tables.TopicDrain) })
		return some
	}
	if within <= 0 || !there() {
		return
	}
	n.home.wait(func() {
		n.cluster.Directory().Tell(tables.TopicDrain, n.name, uint64(within/time.Millisecond))
	})
	n.waitUntil(time.Now().Add(2*within), func() bool { return !there() })
}

// leaveMembership says goodbye by SWIM, if there is another node to hear it. Nodes that leave together do not
// wait for each other.
func (n *Node) leaveMembership(end time.Time) {
	if n.swim == nil || !n.heard() {
		return
	}
	left := make(chan struct{})
	go func() {
		defer close(left)
		defer func() {
			if recover() != nil { // memberlist cannot bear to be closed meanwhile: then it is too late anyway
				n.log.Debug("membership closed before the node could announce its shutdown")
			}
		}()
		if err := n.swim.Leave(); err != nil {
			n.log.Debug("could not announce the shutdown to peers", "err", err)
		}
	}()
	n.waitUntil(end, func() bool { return closed(left) || !n.heard() })
}

// stopTimeout is how long the loops may take to flush and close what is left.
func (n *Node) stopTimeout() time.Duration {
	if end := n.deadline.Load(); end != nil {
		return min(max(time.Until(*end), leaveRest), stopTimeout)
	}
	return stopTimeout
}

// endMembership ends gossip. It may be in the middle of a join, whose end a drained node does not wait for.
func (n *Node) endMembership() {
	if n.swim == nil {
		return
	}
	over := make(chan struct{})
	go func() {
		defer close(over)
		if err := n.swim.Shutdown(); err != nil {
			n.log.Debug("membership stopped with an error", "err", err)
		}
	}()
	if n.deadline.Load() == nil {
		<-over
		return
	}
	select {
	case <-over:
	case <-time.After(n.stopTimeout()):
	}
}

// heard says whether another node is there that has not said goodbye.
func (n *Node) heard() (somebody bool) {
	n.home.wait(func() {
		somebody = peer.Any(n.cluster, func(p peer.Info) bool { return p.Alive && p.State != gossip.Buried })
	})
	return somebody
}

// everyWorker feeds an input to all workers.
func (n *Node) everyWorker(in worker.Input) {
	for _, h := range n.executors {
		h.post(in)
	}
}

// postponed returns the number of sessions that wait to be disconnected last.
func (n *Node) postponed() (sessions int64) {
	for _, h := range n.executors {
		h.wait(func() { sessions += int64(h.worker.Postponed()) })
	}
	return sessions
}

// openClients is the number of connections that are no links.
func (n *Node) openClients() int64 {
	var links int64
	n.home.wait(func() { links = int64(n.cluster.Mesh().Stats().Connections) })
	return max(n.server.Stats().Connections-links, 0)
}

// waitUntil polls done until it holds, the time is over or the node is closed.
func (n *Node) waitUntil(end time.Time, done func() bool) {
	for !done() && !closed(n.closed) && time.Now().Before(end) {
		time.Sleep(5 * time.Millisecond)
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
