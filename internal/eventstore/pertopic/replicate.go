package pertopic

import (
	"maps"
	"slices"
	"time"

	"kleeblatt/broker"
	"kleeblatt/gossip"
)

const (
	// keeperCount is how many nodes keep a topic, so that one can fail without losing events.
	keeperCount = 2
	// A push has about maxPushBytes. At most maxPushes, or about maxUnconfirmedBytes, are in flight to one peer.
	maxPushBytes        = 256 << 10
	maxPushes           = 64
	maxUnconfirmedBytes = 1 << 20
	// pushTimeout is only a safety net, because a request fails as soon as its link does.
	pushTimeout = 10 * time.Second
	retryDelay  = int64(250 * time.Millisecond)
)

// Peer is an incarnation that can keep topics.
type Peer struct {
	Name string
	Life gossip.Life
}

// replication is the state of moving events to their keepers.
type replication struct {
	self    *keeper
	peers   []*keeper
	epoch   uint32 // changes with the choice of keepers
	leaving bool
	waiters []waiter
}

// keeper is a node that can keep topics. A peer that disappears and returns is a new keeper, so it gets its topics again.
type keeper struct {
	Peer
	hash    uint64
	gone    bool
	greeted bool // the two nodes have exchanged their clocks

	queue   []*Topic
	from    map[*Topic]int64 // for each queued topic, the stamp from which its events have to be sent
	pruneAt int
	pushes  int // in flight
	bytes   int // of those
	retryAt int64
}

// placement is where the events of a topic have been sent.
type placement struct {
	keepers    [keeperCount]*keeper
	epoch      uint32 // of keepers
	pending    int32  // queue entries and pushes in flight
	configured bool   // this node's configuration has had a history for it
}

type waiter struct {
	deadline int64
	done     func()
}

func newKeeper(p Peer) *keeper { return &keeper{Peer: p, hash: broker.Hash(p.Name)} }

// SetPeers takes over the peers that can keep topics. After a change, Tick moves the topics to their new keepers.
func (h *Histories) SetPeers(peers []Peer) {
	if slices.EqualFunc(h.peers, peers, func(k *keeper, p Peer) bool { return k.Peer == p }) {
		return
	}
	before := h.peers
	h.peers = make([]*keeper, len(peers))
	for i, p := range peers {
		if j := slices.IndexFunc(before, func(k *keeper) bool { return k.Peer == p }); j >= 0 {
			h.peers[i] = before[j]
		} else {
			h.peers[i] = newKeeper(p)
		}
	}
	for _, k := range before {
		if k.gone = !slices.Contains(h.peers, k); k.gone {
			for _, t := range k.queue {
				t.pending--
			}
			k.queue, k.from = nil, nil
		}
	}
	h.epoch, h.unscanned = h.epoch+1, h.store.Len()
}

// Leave hands all topics to other nodes. It calls done when they have confirmed them, or after the timeout.
func (h *Histories) Leave(timeout time.Duration, done func()) {
	h.leaving, h.epoch, h.unscanned = true, h.epoch+1, h.store.Len()
	if h.Confirmed() {
		done()
		return
	}
	h.waiters = append(h.waiters, waiter{h.host.Now() + int64(timeout), done})
}

// Confirmed reports whether the keepers have every event that this node holds.
func (h *Histories) Confirmed() bool {
	return h.store.Len() == 0 ||
		h.unscanned == 0 && !slices.ContainsFunc(h.peers, func(k *keeper) bool { return len(k.queue)+k.pushes > 0 })
}

func (h *Histories) wakeWaiters() {
	waiters := h.waiters
	h.waiters = nil
	for _, w := range waiters {
		if h.host.Now() >= w.deadline || h.Confirmed() {
			w.done()
		} else {
			h.waiters = append(h.waiters, w)
		}
	}
}

// keepersOf ranks the nodes by rendezvous hashing. Entries are nil if there are too few nodes.
func (h *Histories) keepersOf(key Key) (best [keeperCount]*keeper) {
	hash := broker.Prefers(broker.Hash(key.Realm), 0) ^ broker.Hash(key.Topic)
	consider := func(k *keeper) {
		for i := range best {
			if k != nil && (best[i] == nil || broker.Prefers(k.hash, hash) > broker.Prefers(best[i].hash, hash)) {
				best[i], k = k, best[i]
			}
		}
	}
	if !h.leaving || len(h.peers) == 0 {
		consider(h.self)
	}
	for _, k := range h.peers {
		consider(k)
	}
	return best
}

// place brings the keepers of t up to date. With handOver, those that are new get all of its events.
func (h *Histories) place(t *Topic, handOver bool) {
	if t.epoch == h.epoch {
		return
	}
	before := t.keepers
	t.keepers, t.epoch = h.keepersOf(t.Key()), h.epoch
	for _, k := range t.keepers {
		if handOver && !slices.Contains(before[:], k) {
			h.enqueue(k, t, 0)
		}
	}
}

func (h *Histories) keeps(t *Topic) bool { return slices.Contains(t.keepers[:], h.self) }

// settle drops a topic that other nodes keep, once they have confirmed it. A leaving node with a disk drops nothing, because its
// successors may be leaving too, and each would rely on the other to store the topic.
func (h *Histories) settle(t *Topic) {
	if t.Removed() {
		return
	}
	if h.place(t, true); t.pending == 0 && !h.keeps(t) && !(h.leaving && h.store.observer != nil) {
		h.store.remove(t, true)
	}
}

// push queues the events of t from a stamp on for its keepers.
func (h *Histories) push(t *Topic, from int64) {
	for _, k := range t.keepers {
		h.enqueue(k, t, from)
	}
}

// enqueue adds a topic to a keeper's queue. The queue has each topic once, so the store's budget bounds it.
func (h *Histories) enqueue(k *keeper, t *Topic, from int64) {
	if k == nil || k == h.self || k.gone {
		return
	}
	if earlier, queued := k.from[t]; queued {
		k.from[t] = min(earlier, from)
		return
	}
	if len(k.queue) > k.pruneAt {
		k.queue = slices.DeleteFunc(k.queue, (*Topic).Removed)
		maps.DeleteFunc(k.from, func(t *Topic, _ int64) bool { return t.Removed() })
		k.pruneAt = 2*len(k.queue) + maxScan
	}
	if k.from == nil {
		k.from = map[*Topic]int64{}
	}
	k.queue, k.from[t] = append(k.queue, t), from
	t.pending++
}

func (k *keeper) canSend() bool {
	return (len(k.queue) > 0 || !k.greeted) && k.pushes < maxPushes && k.bytes < maxUnconfirmedBytes
}

// sent is a topic in a push.
type sent struct {
	topic *Topic
	from  int64
}

// send pushes as much of a keeper's queue as may be in flight.
func (h *Histories) send(k *keeper) {
	for k.canSend() && h.host.Now() >= k.retryAt {
		if p, _ := h.host.Peer(k.Name); p.State != gossip.Reachable {
			k.retryAt = h.host.Now() + retryDelay
			return
		}
		body, topics := h.nextPush(k)
		size := len(body)
		k.greeted, k.pushes, k.bytes = true, k.pushes+1, k.bytes+size
		h.host.Request(k.Name, QuestionPush, body, pushTimeout, func(response []byte, ok bool) {
			k.pushes, k.bytes = k.pushes-1, k.bytes-size
			if _, ok = h.receive(response, ok); !ok {
				k.greeted, k.retryAt = false, h.host.Now()+retryDelay
			}
			for _, s := range topics {
				if s.topic.pending--; !ok {
					h.enqueue(k, s.topic, s.from)
				}
				h.settle(s.topic)
			}
		})
	}
}

// nextPush takes topics from the front of a keeper's queue. A topic that does not fit stays there with its remaining events.
func (h *Histories) nextPush(k *keeper) (body []byte, topics []sent) {
	now := h.now()
	body = appendClock(nil, now)
	for len(k.queue) > 0 && len(body) < maxPushBytes {
		t := k.queue[0]
		records, n := h.store.Read(now, t, k.from[t]), 0
		// The rest is identified by its first stamp, so equal stamps stay together.
		for size := len(body); n < len(records) && (size < maxPushBytes || records[n].Stamp == records[n-1].Stamp); n++ {
			size += len(records[n].Frame)
		}
		if topics = append(topics, sent{t, k.from[t]}); n > 0 {
			body = appendSection(body, section{t.Key(), t.limits, records[:n]})
		}
		if n < len(records) {
			k.from[t] = records[n].Stamp
			t.pending++
			break
		}
		delete(k.from, t)
		k.queue[0], k.queue = nil, k.queue[1:]
	}
	if len(k.queue) == 0 {
		k.queue, k.from = nil, nil
	}
	return body, topics
}

// receive decodes a peer's message, if there is one, and observes its clock.
func (h *Histories) receive(message []byte, ok bool) ([]section, bool) {
	if !ok {
		return nil, false
	}
	clock, sections, ok := parseMessage(message)
	if ok {
		h.clock.observe(h.host.Now(), clock)
	}
	return sections, ok
}

// ServePush stores a peer's events. If the peer has chosen this node from an outdated list, the events are passed on. That
// cannot form a loop, because each hop goes to a node with a higher rank, and a leaving node accepts nothing.
func (h *Histories) ServePush(body []byte) (response []byte, ok bool) {
	sections, ok := h.receive(body, !h.leaving)
	now := h.now()
	for _, s := range sections {
		if len(s.records) == 0 {
			continue
		}
		entry, configured := h.policy.TopicHistories(s.Realm).Entry(s.Topic)
		if !configured {
			entry.TopicLimits = s.limits
		}
		known := h.store.Get(s.Key) != nil
		t := h.store.Add(now, s.Key, entry, s.records...)
		if t.configured = t.configured || configured; t.Removed() {
			continue
		}
		if h.place(t, known); !h.keeps(t) {
			h.push(t, s.records[0].Stamp)
		}
	}
	return appendClock(nil, now), ok
}
