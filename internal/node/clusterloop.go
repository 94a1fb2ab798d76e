package node

import (
	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/config"
	"kleeblatt/internal/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/telemetry"
	"kleeblatt/internal/worker"
)

// startClusterLoop adds the cluster loop and the meta API to the first executor. The loops are not running yet.
func (n *Node) startClusterLoop() {
	n.home = n.executors[0]
	settings := n.clusterConfig()
	settings.Mesh.Detach = n.connectLanes()
	n.cluster = cluster.New(settings, clusterHost{n}, workers{n.home})
	n.home.cluster, n.home.mesh = n.cluster, n.cluster.Mesh()
	c := metaapi.Config{Name: n.name, Realms: n.realms, LocalDirectory: n.cfg.Directory == config.Query, Cluster: n.cluster}
	c.Reload = n.reloadForCluster
	c.Log = n.log.Info
	for _, h := range n.executors {
		c.Executors = append(c.Executors, h)
	}
	n.meta = metaapi.New(c)
	n.metaCalls = newMetaCalls(n)
	n.realms.SetSessionLimit(n.maxClients())
	for kind, handler := range n.meta.Handlers() {
		n.home.mesh.Handle(kind, handler)
	}
	n.cluster.LoadStorage()
}

// maxClients returns how many clients the configuration and the file descriptors allow.
func (n *Node) maxClients() int {
	if n.server == nil || n.server.Room() == 0 {
		return n.cfg.Limits.Connections
	}
	return min(n.cfg.Limits.Connections, n.server.Room())
}

// onMembership may be called from any goroutine.
func (n *Node) onMembership(e swim.Event) { n.home.Later(func() { n.cluster.OnMembership(e) }) }

// toClusterLoop handles a worker's mail to the cluster loop.
func (n *Node) toClusterLoop(l *mail) {
	switch l.kind {
	case mailPropose:
		n.cluster.Propose(l.from, l.op, l.token)
	case mailSession:
		n.cluster.Notify(l.op)
	case mailAsk:
		n.metaCalls.call(n.executors[l.from], l.token, l.ask)
	case mailClusterDo:
		l.do()
	}
}

// clusterHost is a Node as its cluster.Host.
type clusterHost struct{ *Node }

func (n clusterHost) Do(f func()) {
	n.home.Later(func() {
		if !n.closing.Load() {
			f()
		}
	})
}

func (n clusterHost) Serve(reason string) {
	before := n.ready.Load()
	if before.Leaving || before.Ready && before.Reason == reason || !n.ready.CompareAndSwap(before, &telemetry.Readiness{Ready: true, Reason: reason}) {
		return
	}
	if reason != cluster.ReasonReady {
		n.log.Warn(reason)
	}
	if !before.Ready {
		n.env.OpenPorts()
	}
}

func (n clusterHost) Reborn(life gossip.Life) {
	n.life.Store(&life)
	if err := n.env.SaveLife(life); err != nil {
		n.log.Error("cannot save the epoch", "err", err)
	}
}

func (n clusterHost) Settings() map[string]uint64 {
	if s := n.settings.Load(); s != nil {
		return *s
	}
	return nil
}

func (n clusterHost) Fail(err error)          { n.fail(err) }
func (n clusterHost) Leaving() bool           { return n.ready.Load().Leaving }
func (n clusterHost) Tags() swim.Tags         { return n.tags() }
func (n clusterHost) SetDigest(digest []byte) { n.digest.Store(&digest) }

func (n clusterHost) PeersChanged() {
	n.reserveClusterLoop()
	n.env.PeersChanged()
}

// workers is the first executor as cluster.Workers.
type workers struct{ home *executor }

func (w workers) Count() int { return len(w.home.n.executors) }

func (w workers) Histories() cluster.HistoryStore { return w.home.worker }

func (w workers) Send(index int, in worker.Input) {
	if index == 0 {
		w.home.Step(in)
	} else {
		w.home.n.executors[index].post(in)
	}
}

// Broadcast hands over the waiting frames first, so that the last responses of a failed node count as responses.
func (w workers) Broadcast(in worker.Input) {
	w.home.Step(in)
	for _, h := range w.home.n.executors[1:] {
		w.home.handOverTo(int(h.index))
		h.post(in)
	}
}

func (w workers) Repeat(index int, in worker.Input, done func() bool, then func()) {
	h := w.home.n.executors[index]
	h.Later(func() {
		if h.Step(in); done() {
			h.ToCluster(then)
		} else {
			w.Repeat(index, in, done, then)
		}
	})
}

func (w workers) Deliver(from uint8, frame []byte, to broker.WorkerSet) {
	h := w.home
	if to&1 != 0 {
		h.frame.Now, h.frame.Node, h.frame.Bytes = h.loop.Now(), route.NodeSlot(from), h.driver.Retain(frame)
		h.feedHot(&h.frame)
	}
	for i := 1; i < len(h.posts); i++ {
		if to>>i&1 != 0 {
			h.batchFor(i).Append(frameAddr{From: from}, frame)
		}
	}
}

func (w workers) HandOver() { w.home.handOverPosts() }
func (w workers) CatchUp()  { w.home.catchUp() }

func (w workers) Editing() {
	if a := &w.home.announcements; a.edits == 0 {
		a.edits = 1
		w.home.n.unannounced.Add(1)
	}
}

func (w workers) FlushForwards() {
	w.home.announced()
	if h, b := w.home, w.home.forward; b != nil {
		h.forward = nil
		h.forwardAll(b)
		h.n.pool.Put(b)
	}
}

func (w workers) Backlogged(resuming bool) bool {
	if resuming {
		return w.home.n.backlogAbove(mailboxBytesMax / 2)
	}
	return w.home.n.backlogAbove(mailboxBytesMax)
}

// IfIdle asks the workers one after the other, and stops at the first that has calls.
func (w workers) IfIdle(slot route.NodeSlot, f func()) {
	var ask func(rest []*executor)
	ask = func(rest []*executor) {
		if len(rest) == 0 {
			f()
			return
		}
		h := rest[0]
		h.Later(func() {
			if !h.worker.CallsWith(slot) {
				h.ToCluster(func() { ask(rest[1:]) })
			}
		})
	}
	if !w.home.worker.CallsWith(slot) {
		ask(w.home.n.executors[1:])
	}
}
