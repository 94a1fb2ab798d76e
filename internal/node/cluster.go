package node

import (
	"cmp"
	"time"

	"kleeblatt/broker"
	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/config"
	"kleeblatt/internal/eventstore"
	"kleeblatt/internal/route"
	"kleeblatt/internal/tables"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
	"kleeblatt/internal/worker"
	"kleeblatt/transport"
	"kleeblatt/transport/link"
)

// cluster is what exists once per node, on the first loop: the index writer (Tables), the tables' protocol
// (gossip) and the links. It runs on executor 0's goroutine; other executors reach it by mail.
type cluster struct {
	n      *Node
	h      *executor
	tables *tables.Tables

	directory   *tables.Directory
	retention   *tables.Retention
	histories   histories
	roster      *eventstore.Roster
	sealing     sealing
	estate      estate
	leaveGrace  time.Duration // from when a node is hidden until its sessions are over
	local       bool          // our sessions are not told to the others
	random      func() uint64 // publication ids of meta events
	cuts        []string      // nodes that are cut off, as last told
	cutsChanged bool
	unreadAt    int64 // when it was last warned of elements that cannot be read

	unretainedAt int64 // when it was last warned of events that are not retained

	replicator Replicator // of routes; nil: gossip

	gossip machine[gossip.Input, gossip.Effect]
	g      *gossip.Machine

	peers      map[string]*peer
	slots      [broker.MaxNodes]*peer // slot 0 is this node
	slotsEnd   int                    // slots from here on have never been used
	conns      []*linkConn            // by connection slot
	relayPaths *link.RelayPaths
	near       []byte      // our neighbours, as the links were told last
	nearLook   bool        // they may have changed
	nearAt     int64       // when their round trips are looked at
	greeters   []*linkConn // accepted connections of which it is not known whose they are, the oldest first
	tags       map[uint64]dialled
	tag        uint64
	wakeAt     int64 // of gossip
	tfx        []tables.Effect
	tabling    bool // execTables is at it
	dirty      bool // tables changed since the last commit
	// reached are the versions that gossip has emitted and that count as soon as the tables are committed.
	reached       []reachedVersion
	swim          membership   // nil where there is none, or not yet
	look          bool         // a node's state has changed: perhaps we are ready now
	joined, alone bool         // what membership said of the first exchange
	unmet         []swim.Event // what it said of members before
	// when clients are served although a member is not reachable; 0: they are, or we have not joined
	serveBy     int64
	servingAt   int64  // since when clients are served, 0: not yet
	stopped     bool   // the other nodes' data: a mailbox of ours is full
	weighAt     int64  // when the links' windows are added up again
	overBudget  uint64 // events dropped because of limits.link_total
	windowsShed uint64 // windows given up for the same reason
	keepBytes   int    // of the roster, as last charged to the budget of the tables
	realmSweep  realmSweep
	dropped     uint64                 // frames for a node that has lost its place
	lost        [link.LostKinds]uint64 // given up by links that are no more
	warnedAt    int64                  // of strangers at the link port
	root        [16]byte               // digest of the tables that we route by, as last told
	version     uint64                 // our own part's version, as last told to the links

	questions questions                      // to other nodes
	barriers  map[uint64]func(acked, of int) // those that the node itself waits for
	barrierN  uint64                         // how many there have been
}

type reachedVersion struct {
	p       *peer
	life    gossip.Life
	version uint64
}

func newCluster(n *Node, h *executor) *cluster {
	o := &cluster{n: n, h: h, peers: map[string]*peer{}, tags: map[uint64]dialled{}}
	o.newRelayPaths()
	o.tables = tables.New(n.tablesConfig())
	o.local = n.cfg.Directory == config.Query
	o.directory = tables.NewDirectory(tables.DirectoryConfig{Realms: n.realms, Local: o.local, ResumeGrace: o.resumeGrace()})
	o.retention = tables.NewRetention(n.retentionConfig())
	o.tables.TellBy(o.directory)
	o.newHistories()
	o.estate = newEstate()
	c := n.gossipConfig()
	o.leaveGrace = cmp.Or(c.LeaveGrace, defaultLeaveGrace)
	o.g = gossip.New(c)
	o.random = n.world.random()
	o.newRoster()
	o.applyBudgets()
	o.startRealmSweeps()
	o.gossip = machine[gossip.Input, gossip.Effect]{step: o.g.Step, exec: o.execGossip}
	return o
}

// A change that a worker proposes goes to the tables, from there to the replicating protocol (see
// Replicator), and comes back applied. From gossip it comes back at once.

func (o *cluster) propose(from uint8, op route.Op, token uint64) {
	op.Worker = from
	if op.Kind == route.OpKeepsApplied {
		o.tfx = append(o.tfx, tables.Effect{Kind: tables.TxApplied, Worker: from, Token: token})
		o.execTables()
		return
	}
	if op.Kind == route.OpRetain {
		o.retainRequired(&op, token)
		return
	}
	if op.Keep {
		o.ownKeep(&op, true)
	}
	o.tfx = o.tables.Propose(op, token, o.n.world.wall(), o.tfx)
	o.dirty = true // some changes have no answer: an UNREGISTER is in the tables already
	o.execTables()
}

// execTables carries out o.tfx, which grows on the way. If gossip or the tables call it while it runs, the
// outer call does the rest.
func (o *cluster) execTables() {
	if o.tabling {
		return
	}
	o.tabling = true
	for i := 0; i < len(o.tfx); i++ {
		switch e := o.tfx[i]; e.Kind {
		case tables.TxPropose:
			o.hand(&e.Op, e.Token)
		case tables.TxBarrier:
			o.startBarrier(e.Token, millis(e.Wait))
		case tables.TxRefuse, tables.TxRevoked, tables.TxConflict, tables.TxClockAhead, tables.TxTaken:
			o.execClaims(&e)
		case tables.TxUnretained:
			o.unretained(e.Realm, e.Topic, e.Limit)
		case tables.TxApplied:
			o.dirty = true
			in := worker.Input{Kind: worker.InApplied, Token: e.Token, ID: e.ID, Err: e.Err, Level: uint8(e.Limit)}
			o.commit()
			if e.Worker == o.h.index {
				o.h.step(in)
			} else {
				o.n.executors[e.Worker].deliver(mail{kind: mailInput, input: in})
			}
		}
	}
	clear(o.tfx)
	o.tfx = o.tfx[:0]
	o.tabling = false
}

func (o *cluster) feedGossip(in gossip.Input) {
	in.Now = o.h.loop.Now()
	o.gossip.feed(in)
	o.afterGossip()
}

func (o *cluster) flushGossip(now int64) {
	o.gossip.flush(func(out []gossip.Effect) []gossip.Effect { return o.g.Flush(now, out) })
	o.afterGossip()
}

// afterGossip tells the tables what has become of their proposals, unless gossip is still at work.
func (o *cluster) afterGossip() {
	if len(o.tfx) > 0 && !o.gossip.busy {
		o.execTables()
	}
}

func (o *cluster) execGossip(e *gossip.Effect) {
	switch e.Kind {
	case gossip.FxAdd, gossip.FxRemove, gossip.FxUnroute:
		o.n.realms.ChargeElement(e.Element, e.Kind == gossip.FxAdd)
	case gossip.FxApplied:
		if tables.IsDirectoryToken(e.Token) {
			o.tfx = o.directory.Applied(e.Token, o.tfx)
			return
		}
		o.tfx = o.tables.Applied(e.Token, o.tfx)
		o.dirty = true
		return
	case gossip.FxRefused:
		if tables.IsDirectoryToken(e.Token) {
			o.n.log.Error("a session or testament was not added to the directory: "+e.Text, "node", o.n.name)
			o.tfx = o.directory.Refused(e.Token, o.tfx)
			return
		}
		o.n.log.Error("a subscription or registration was refused: "+e.Text, "node", o.n.name)
		o.tfx = o.tables.Refused(e.Token, wamp.ErrUnavailable, o.tfx)
		return
	case gossip.FxWakeAt:
		o.wakeAt = earlier(o.wakeAt, e.At)
		return
	case gossip.FxRefusal:
		o.tfx = o.tables.RefusedBy(e.Element, o.tfx)
		return
	case gossip.FxBarrier:
		o.barrierOver(e.Token, e.Acked, e.Of)
		return
	case gossip.FxReborn:
		o.reborn(e.Life)
		return
	case gossip.FxAlarm:
		o.n.count.alarms.Add(1)
		o.n.log.Error("routing table inconsistency: " + e.Text)
		return
	}
	p := o.peers[e.Name]
	if p == nil {
		return
	}
	switch e.Kind {
	case gossip.FxControl:
		p.control(e.Bytes)
	case gossip.FxAdd, gossip.FxRemove:
		o.element(p, e)
	case gossip.FxShow:
		p.show()
		p.shown()
		if o.replicator != nil {
			o.replicator.Shown(p.name)
		}
	case gossip.FxHide:
		p.hide()
		p.unshown()
		if o.replicator != nil {
			o.replicator.Hidden(p.name)
		}
	case gossip.FxUnroute:
		p.unroute(e.Element)
	case gossip.FxGone:
		o.gone(p)
	case gossip.FxState:
		p.become(e.State)
		if e.State == gossip.Buried {
			p.reportEnd(true)
		}
		if e.State == gossip.Forgotten || e.State == gossip.Buried {
			p.stopLingering()
		}
		if e.State == gossip.Buried { // who is only forgotten may still be cut off
			p.cutOff(false)
			o.directory.Over(p.name)
		}
		p.maybeAllTold()
		o.look = true
		o.n.log.Info(stateLine(e.State), "node", p.name)
	case gossip.FxReached:
		o.directory.Reached(p.slot)
		o.estate.reached(p.owner())
		o.reached = append(o.reached, reachedVersion{p, e.Life, e.Version})
	}
}

// settle makes what gossip emitted visible to every worker, and only then counts it as reached.
func (o *cluster) settle() {
	if o.uncommitted() {
		o.dirty = false
		o.commit()
	}
	for i := 0; i < len(o.reached); i++ {
		r := o.reached[i]
		r.p.reached = r
		r.p.reachedVersion(r.life, r.version)
		o.feedGossip(gossip.Input{Kind: gossip.InSettled, Name: r.p.name, Life: r.life, Version: r.version})
	}
	o.reached = o.reached[:0]
}

// uncommitted says that the workers have to see changes now. A node that takes no clients yet leaves a part that it is being
// shown alone until all of it is in: each commit makes the next edits copy the index.
func (o *cluster) uncommitted() bool {
	return o.dirty && (o.servingAt != 0 || len(o.reached) > 0 || !o.g.Showing())
}

// send gives frames for other nodes to their links.
func (o *cluster) send(b *frameBatch) {
	b.Each(func(a *frameAddr, frame []byte) {
		event := wire.IsEvent(frame)
		for n := range a.To.Each {
			p := o.slots[n]
			switch {
			case event && p != nil && p.unrouted && !p.lingers: // its interest is being taken out of the tables
			case p != nil && eventstore.Supports(frame[0]):
				p.sendSequenced(a.Lane, frame)
			case p == nil:
				o.dropped++
			case event && p.overBudget:
				o.overBudget++
			default:
				p.send(a.Lane, frame)
			}
		}
	})
}

// places are the nodes' slots; those that are free are nil.
func (o *cluster) places() []*peer { return o.slots[:o.slotsEnd] }

// connections is the number of link connections.
func (o *cluster) connections() (n int64) {
	for _, lc := range o.conns {
		if lc != nil {
			n++
		}
	}
	return n
}

// turn is the cluster loop's part of the end of a turn: deltas leave ahead of the data that follows them. again
// says that what happened at the end of it has still to leave.
func (o *cluster) turn(now int64) (next int64, again bool) {
	o.tables.SetTime(o.n.world.wall())
	if o.wakeAt != 0 && now >= o.wakeAt {
		o.wakeAt = 0
		o.feedGossip(gossip.Input{Kind: gossip.InTick})
	}
	for _, p := range o.places() {
		if p != nil {
			p.sweep()
		}
	}
	o.settle()
	o.tickTables(now)
	o.tickRetention(now)
	o.tickHistories(now)
	o.tickRoster(now)
	o.tickEstate(now)
	o.questionsDue(now)
	o.directory.Tick(now)
	if at := o.realmSweep.at; at != 0 && now >= at {
		o.sweepRealms(now)
	}
	if o.look || o.serveBy != 0 && now >= o.serveBy {
		o.look = false
		o.checkReady()
	}
	o.publishNews()
	o.flushGossip(now)
	o.tell()
	o.tellNeighbours(now)
	o.weighWindows(now)
	if b := o.h.forward; b != nil {
		o.h.forward = nil
		o.send(b)
		o.n.pool.Put(b)
	}
	o.credit()
	o.expireGreeters(now)
	for _, p := range o.places() {
		if p != nil {
			p.turn(now)
			p.listen(now)
		}
	}
	// Links speak to gossip, gossip to other links, and both to the worker: what they want is asked for when
	// all have had their turn.
	next = earlier(earlier(earlier(o.wakeAt, o.serveBy), o.greetBy()), earlier(o.tables.WakeAt(), o.questions.dueAt))
	next = earlier(next, earlier(earlier(o.retentionWakeAt(), o.histories.wakeAt()), earlier(o.directory.WakeAt(), o.estateWakeAt(now))))
	next = earlier(next, earlier(o.roster.WakeAt(), earlier(o.sealing.until, o.realmSweep.at)))
	if o.stopped {
		next = earlier(next, now+mailboxRetryAfter)
	}
	for _, p := range o.places() {
		if p != nil {
			if next = earlier(next, p.wake(now)); p.full&controlLane != 0 {
				next = earlier(next, o.weighAt)
			}
			again = again || p.fed || p.sweeps()
		}
	}
	again = again || o.uncommitted() || o.look || len(o.reached) > 0 || o.h.forward != nil || o.g.Self().Version != o.version || o.g.Unsent()
	again = again || o.sealing.until != 0 && o.sealing.workers == 0
	again = again || o.cutsChanged || o.directory.Pending() && !o.stopped
	return next, again
}

// credit stops the other nodes' data while a worker of ours has more in its mailbox than it should, and lets
// it flow again later.
func (o *cluster) credit() {
	limit := int64(mailboxBytesMax)
	if o.stopped {
		limit /= 2
	}
	full := false
	for _, h := range o.n.executors {
		full = full || h.box.bytes.Load() > limit
	}
	if full == o.stopped {
		return
	}
	o.stopped = full
	for _, p := range o.places() {
		if p != nil {
			p.feed(link.Input{Kind: link.InCredit, On: !full})
		}
	}
}

// tell makes known what our tables are now: to the links (table stamps and heartbeats) and to membership
// (probe acks and heads).
func (o *cluster) tell() {
	if root := o.g.DigestRoot(); root != o.root || o.n.digest.Load() == nil {
		o.root = root
		d := o.g.AppendDigest(nil)
		o.n.digest.Store(&d)
		for _, p := range o.places() {
			if p != nil {
				p.l.SetDigest(root)
			}
		}
	}
	v := o.g.Self().Version
	if v == o.version {
		return
	}
	o.version = v
	for _, p := range o.places() {
		if p != nil {
			p.ownVersion(v)
		}
	}
	if o.swim != nil {
		o.swim.Announce(v)
	}
}

// everywhere feeds an input to the workers of all executors, behind the frames that came before it: the last
// answers of a node that is lost are answers.
func (o *cluster) everywhere(in worker.Input) {
	for w, h := range o.n.executors {
		if h == o.h {
			h.step(in)
		} else {
			o.h.handOverTo(w)
			h.deliver(mail{kind: mailInput, input: in})
		}
	}
}

func (o *cluster) isLink(c transport.ConnID) bool {
	i := int(c.Slot())
	return i < len(o.conns) && o.conns[i] != nil && o.conns[i].id == c
}

// retire tells the other nodes that this life is over: the last delta, then the links' goodbye.
func (o *cluster) retire() {
	o.feedGossip(gossip.Input{Kind: gossip.InRetire})
	o.flushGossip(o.h.loop.Now())
	for _, p := range o.places() {
		if p != nil {
			p.feed(link.Input{Kind: link.InRetire})
		}
	}
}

// retired reports whether nothing waits for a link any more.
func (o *cluster) retired() bool {
	for _, p := range o.places() {
		if p != nil && p.l.State() == link.Up {
			return false
		}
	}
	return o.sealing.until == 0
}
