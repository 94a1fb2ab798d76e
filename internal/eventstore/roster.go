package eventstore

import (
	"cmp"
	"math"
	"slices"

	"kleeblatt/broker"
	"kleeblatt/internal/machine"
	"kleeblatt/internal/wire"
)

const (
	// minBaseStep is the least distance between the bases of two views: more publications than a worker routes
	// between receiving them. Bases also advance by a number per nanosecond, which no worker can outrun.
	minBaseStep = 1 << 24
	// witnessTime is how recently a peer must have heard a node to witness its end. An idle link carries a
	// heartbeat every 2 s.
	witnessTime = 3 * second
	// maxNodes bounds the incarnations that are remembered. Beyond it the one without contact for longest goes.
	maxNodes = 4 * broker.MaxNodes
	// retryTime is how long after a node's end its clients may retry what they have sent to it.
	retryTime = minute
)

// RosterConfig configures a Roster.
type RosterConfig struct {
	ID      uint64 // this incarnation: random, not 0
	Secret  string // random, see Status
	Name    string
	Workers int
	Grace   int64 // resume_grace, see KeepTime
	Now     int64
	// Charge, if set, is called with each change of the memory of a realm's kept subscriptions, without their buffers.
	Charge func(realm string, bytes int)
}

// Message is a message that the Roster's owner has to send to the peer in Slot.
type Message struct {
	Slot  uint8
	Lane  uint64
	Bytes []byte
}

// member is the Roster's record of an incarnation.
type member struct {
	Node
	contact   int64  // when any node last had contact with it, if it is not Up
	confirmed uint64 // the version of our status that it has
	direct    bool   // it has had a link to this node
	// staleSince is when its link lost a path, if no hello or reply has arrived since: its Status may be outdated.
	staleSince int64
	newsAt     int64 // when this node learned of its start or end
	rumor      int64 // when another node reported its end while it was still Up here; 0: never
}

// link is what the Roster knows about the peer in one slot.
type link struct {
	member    *member // nil until the peer's first status
	life      uint64  // identifies the other end of the link; changes with the process and with its gossip epoch
	known     bool    // member is the process behind life
	up        bool    // and it has an event store
	greeting  bool    // our hello has no reply yet
	toldUntil int64   // the peer has been sent the news of other nodes from before this time
	// reset has the workers for which a reset was sent and no page since. Nobody there reads them live.
	reset broker.WorkerSet
	// stopped is set if forwarding stopped while there was no path. The resets go ahead of the next message.
	stopped bool
	listing listing
}

// Roster is the node-wide part of the event store. It tracks the kept subscriptions and the incarnations of the
// cluster, and chooses the node's replicas. Its owner reports what happens, and after each call sends Messages and
// hands View to every worker, before anything else that it hands them.
type Roster struct {
	members []*member // this node first
	links   [broker.MaxNodes]link
	keeps   keeps
	config  replicaConfigs
	serving bool
	sealing bool
	// countedIDs is as in Nodes. Peers share when a node has ended, so they all switch at about the same time.
	countedIDs bool

	now      int64
	last     point // Base and time of the last view
	next     point // of the view being prepared; zero if none is
	nodes    *Nodes
	out      []Message
	gossipAt int64 // when news of other nodes is sent to all peers; 0: there is none
	wakeAt   int64
}

// NewRoster returns the roster of a node that has no peers yet.
func NewRoster(c RosterConfig) *Roster {
	self := &member{Node: Node{Status: Status{ID: c.ID, Secret: c.Secret, Name: c.Name, Workers: c.Workers, Version: 1, HashesIDs: true}, Up: true, Met: true, Started: c.Now}}
	if c.Charge == nil {
		c.Charge = func(string, int) {}
	}
	r := &Roster{members: []*member{self}, now: c.Now, last: point{at: c.Now}}
	r.keeps = keeps{grace: c.Grace, charge: c.Charge, single: map[holders]*holders{}}
	r.config.add(1, nil)
	r.changed()
	return r
}

func (r *Roster) self() *member { return r.members[0] }

// base returns the Base of the next view.
func (r *Roster) base() point {
	if r.next.number == 0 {
		r.next = point{r.last.number + uint64(max(r.now-r.last.at, minBaseStep)), r.now}
	}
	return r.next
}

// changed notes that the next view needs a new list of nodes.
func (r *Roster) changed() {
	r.nodes = nil
	r.base()
}

// Changed reports whether View has something new.
func (r *Roster) Changed() bool { return r.next.number != 0 }

// View returns the next view, or nil if nothing has changed.
func (r *Roster) View() *View {
	if !r.Changed() {
		return nil
	}
	if r.nodes == nil {
		r.nodes = &Nodes{All: make([]Node, 0, len(r.members)), Replicas: r.self().Replicas, Sealing: r.sealing, CountedIDs: r.countedIDs}
		r.nodes.AckFrom, r.nodes.Alone = r.config.ackFrom()
		for _, m := range r.members {
			r.nodes.All = append(r.nodes.All, m.Node)
		}
	}
	r.last, r.next = r.next, point{}
	return &View{Base: r.last.number, Topics: r.keeps.publish(), Nodes: r.nodes, floor: r.keeps.floor}
}

// Messages returns what has to be sent, and hands it over.
func (r *Roster) Messages() (out []Message) {
	out, r.out = r.out, nil
	return out
}

// WakeAt returns when Tick is due, or 0.
func (r *Roster) WakeAt() int64 {
	return machine.Earlier(machine.Earlier(r.wakeAt, r.gossipAt), r.keeps.wakeAt())
}

// Tick handles the deadlines that have passed.
func (r *Roster) Tick(now int64) {
	r.now = now
	if r.keeps.expire(now) || r.keeps.changed {
		r.base()
	}
	if r.wakeAt != 0 && now >= r.wakeAt {
		r.review()
	}
	if r.gossipAt != 0 && now >= r.gossipAt {
		r.gossipAt = 0
		r.broadcast(true)
	}
}

// review forgets old incarnations and reconsiders the replicas. It runs after every change of a member.
func (r *Roster) review() {
	r.wakeAt = 0
	for _, m := range slices.Clone(r.members) {
		switch due := m.contact + nodeRetention; {
		case m.Up:
		case r.now >= due:
			r.forget(m)
		default:
			r.wakeAt = machine.Earlier(r.wakeAt, due)
		}
	}
	r.chooseReplicas()
	r.confirmReplicas()
	r.chooseIDs()
}

// chooseIDs decides whether the ids of x_once publications have to be those of release 0.3.
func (r *Roster) chooseIDs() {
	counted := false
	for _, m := range r.members {
		switch due := m.EndedAt + retryTime; {
		case m.HashesIDs || m.legacy():
		case !m.Ended:
			counted = true
		case r.now < due:
			counted = true
			r.wakeAt = machine.Earlier(r.wakeAt, due)
		}
	}
	if counted != r.countedIDs {
		r.countedIDs = counted
		r.changed()
	}
}

func (r *Roster) find(id uint64) *member {
	if i := slices.IndexFunc(r.members, func(m *member) bool { return m.ID == id }); i >= 0 {
		return r.members[i]
	}
	return nil
}

func (r *Roster) add(s Status) *member {
	if len(r.members) >= maxNodes {
		var oldest *member
		for _, m := range r.members {
			if !m.Up && (oldest == nil || m.contact < oldest.contact) {
				oldest = m
			}
		}
		r.forget(oldest) // at most broker.MaxNodes are Up
	}
	m := &member{Node: Node{Status: s, DownSince: r.now, Started: r.now, Met: !r.serving}, contact: r.now}
	r.members = append(r.members, m)
	r.news(m)
	return m
}

func (r *Roster) forget(m *member) {
	r.members = slices.DeleteFunc(r.members, func(x *member) bool { return x == m })
	if l := &r.links[m.Slot]; l.member == m {
		l.member = nil
	}
	r.changed()
}

// news notes a change of m that the other nodes have to learn of. Changes in quick succession share a message.
func (r *Roster) news(m *member) {
	m.newsAt = r.now
	r.changed()
	r.gossipAt = machine.Earlier(r.gossipAt, r.now+retryInterval)
}

// SetServing notes that this node accepts clients.
func (r *Roster) SetServing() { r.serving = true }

// Greeting reports whether a peer has yet to reply to this node's hello. A node waits for that before it accepts
// clients: the reply confirms that the peer knows of it, and brings the subscriptions whose subscribers are away.
func (r *Roster) Greeting() bool {
	return slices.ContainsFunc(r.links[:], func(l link) bool { return l.up && l.greeting })
}

// Leave asks the other nodes to move their copies elsewhere.
func (r *Roster) Leave(now int64) {
	if r.now = now; !r.self().Leaving {
		r.self().Leaving = true
		r.announce()
	}
}

// Seal tells the workers that the node publishes nothing more.
func (r *Roster) Seal(now int64) {
	r.now, r.sealing = now, true
	r.changed()
}

// Topics returns the number of kept subscriptions.
func (r *Roster) Topics() int { return r.keeps.edit.Len() }

// EachTopic calls f with every kept subscription.
func (r *Roster) EachTopic(f func(Subscription)) {
	for x := range r.keeps.edit.byKey.All {
		f(x.subscription())
	}
}

// KeepForNode notes whether the node in slot has x_keep subscribers of the subscription in a wire.Keep element.
func (r *Roster) KeepForNode(now int64, element string, slot uint8, on bool) {
	r.now = now
	s, err := parseSubscription(element)
	if err != nil {
		return
	}
	x := r.keepOf(s, element, on)
	if x == nil {
		return
	}
	nodes := x.holders.nodes
	nodes.Remove(slot)
	if on {
		nodes.Add(slot)
	}
	r.setHolders(x, nodes, x.holders.workers)
}

// KeepForWorker notes whether a worker has x_keep subscribers of s. If that changes for the node as a whole, it returns the
// element to add to the node's set or to remove from it.
func (r *Roster) KeepForWorker(now int64, s Subscription, worker int, on bool) (element string, changed bool) {
	r.now = now
	x := r.keepOf(s, "", on)
	if x == nil {
		return "", false
	}
	before := x.holders.workers
	workers := before
	workers.Remove(worker)
	if on {
		workers.Add(worker)
	}
	r.setHolders(x, x.holders.nodes, workers)
	return x.element, before.Empty() != workers.Empty()
}

// keepOf returns the keep of s. If there is none, it adds one or returns nil. A new keep shares element, unless that is "".
func (r *Roster) keepOf(s Subscription, element string, add bool) *keep {
	key := s.key()
	if x := r.keeps.edit.get(key); x != nil || !add {
		return x
	}
	if element == "" {
		element = s.Element()
	}
	return r.keeps.add(key, element, r.base())
}

func (r *Roster) setHolders(x *keep, nodes broker.NodeSet, workers broker.WorkerSet) {
	if nodes.Empty() && workers.Empty() {
		r.keeps.abandon(x, r.base()) // a new base, so that later cursors are above the lapse
	} else {
		r.keeps.hold(x, nodes, workers)
	}
}

// LinkUp notes that the link to the peer in slot has a path. life identifies the other end.
func (r *Roster) LinkUp(now int64, slot uint8, name string, life uint64, version uint8, resumed bool) {
	r.now = now
	l := &r.links[slot]
	m := l.member
	if l.life != life {
		r.down(m)
		l.known = false
	}
	if !l.known {
		m = nil // until its status tells whether this is another process
	}
	if !resumed {
		l.toldUntil = math.MinInt64
		l.listing = listing{} // the peer sends a new hello
	}
	l.life, l.up, l.greeting = life, Supports(version), true
	if !l.up {
		if m = r.find(life); m == nil {
			m = r.add(Status{ID: life, Name: name})
		}
	}
	if m != nil {
		if !resumed && m.direct {
			m.Resets++
		}
		r.up(slot, m)
	}
	if l.up && l.stopped {
		r.resetAll(slot)
	}
	if l.up {
		r.sendStatus(slot, statusHello, true, nil)
	}
	r.review()
}

// up makes m the incarnation behind a slot. An earlier incarnation there has ended.
func (r *Roster) up(slot uint8, m *member) {
	l := &r.links[slot]
	for _, old := range r.members[1:] {
		if old != m && old.Name == m.Name && !old.Ended {
			r.end(old)
		}
	}
	l.member, l.known = m, true
	m.Slot, m.Up, m.direct = slot, true, true
	m.Ended, m.Left, m.Witnessed, m.rumor = false, false, false, 0
	r.changed()
}

// LinkDown notes that the link to the peer in slot has no path. Its frames are not lost yet.
func (r *Roster) LinkDown(now int64, slot uint8) {
	r.now = now
	r.links[slot].up = false
	r.down(r.links[slot].member)
	r.review()
}

func (r *Roster) down(m *member) {
	if m == nil || !m.Up {
		return
	}
	m.Up, m.DownSince, m.contact = false, r.now, r.now
	m.staleSince = cmp.Or(m.staleSince, r.now)
	if m.rumor != 0 && r.now-m.rumor < witnessTime {
		r.end(m)
	} else {
		m.Witnessed = false
	}
	r.changed()
}

// LinkLost notes that frames to or from the peer in slot were given up.
func (r *Roster) LinkLost(now int64, slot uint8) {
	r.now = now
	if m := r.links[slot].member; m != nil {
		m.Resets++
		r.changed()
	}
}

// Ended notes that the process behind slot is gone. left means that it announced this. closedAfter is when this node
// last heard from it, if the peer closed a working connection after that, and 0 otherwise.
func (r *Roster) Ended(now int64, slot uint8, left bool, closedAfter int64) {
	r.now = now
	m := r.links[slot].member
	if m == nil {
		return
	}
	r.links[slot].up = false
	r.end(m)
	m.Left = m.Left || left
	if m.staleSince != 0 && closedAfter > m.staleSince {
		// It was heard on a new path, but its status is from the previous one, which may have been silent for a second.
		closedAfter = max(m.staleSince-second, 1)
	}
	if closedAfter != 0 && now-closedAfter < witnessTime && !m.Witnessed {
		m.Witnessed = true
		r.news(m)
	}
	r.review()
}

func (r *Roster) end(m *member) {
	if m.Ended {
		return
	}
	if m.Up {
		m.Up, m.DownSince, m.contact = false, r.now, r.now
	}
	m.Ended, m.EndedAt, m.staleSince = true, r.now, cmp.Or(m.staleSince, r.now)
	r.news(m)
}

// Evict notes that a slot is given to another node. It scans all keeps if the owner has not removed those of the slot.
func (r *Roster) Evict(now int64, slot uint8) {
	r.LinkDown(now, slot)
	r.links[slot] = link{}
	if r.keeps.ofNode[slot] == 0 {
		return
	}
	for x := range r.keeps.edit.byKey.All {
		if nodes := x.holders.nodes; nodes.Has(slot) {
			nodes.Remove(slot)
			r.setHolders(x, nodes, x.holders.workers)
		}
	}
}

// StopForwarding notes that events are no longer routed to the peer in slot. Its readers have to fetch again.
func (r *Roster) StopForwarding(slot uint8) {
	if l := &r.links[slot]; !l.up { // the peer has probably exited, and the link would count the resets as lost
		l.stopped = true
		return
	}
	r.resetAll(slot)
}

func (r *Roster) resetAll(slot uint8) {
	r.links[slot].reset, r.links[slot].stopped = 0, false // a fetch in flight may have been accepted since the last ones
	for w := range r.self().Workers {
		r.Dropped(slot, uint8(w))
	}
}

// Dropped notes that a numbered frame of a worker was not given to the link to the peer in slot.
func (r *Roster) Dropped(slot, worker uint8) {
	if l := &r.links[slot]; !l.reset.Has(int(worker)) && l.member != nil && !l.member.legacy() {
		l.reset.Add(int(worker))
		var e encoder
		e.begin(msgReset, wire.Source{Node: r.self().ID, Worker: worker}, AllWorkers)
		r.out = append(r.out, Message{slot, wire.LaneOf(int(worker)), e.b})
	}
}

// Bypassed notes that workers have sent messages to the peer in slot without a call of Sending.
func (r *Roster) Bypassed(slot uint8) { r.links[slot].reset = 0 }

// Sending notes a message of a worker on its way to the peer in slot. It reports whether Messages have to be sent
// ahead of it.
func (r *Roster) Sending(slot uint8, msg []byte) (flush bool) {
	l, t := &r.links[slot], messageType(msg[offsetType])
	if flush = l.stopped && (t == msgMark || t == msgPage); flush {
		r.resetAll(slot)
	}
	if t == msgPage {
		l.reset.Remove(int(msg[offsetFrom]))
	}
	return flush
}
