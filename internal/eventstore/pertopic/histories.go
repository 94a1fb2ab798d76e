package pertopic

import (
	"time"

	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/machine"
	"kleeblatt/internal/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

const (
	// scanInterval is how often all topics are checked for expired events. Reads never return those.
	scanInterval = int64(time.Minute)
	// maxScan bounds the topics that one loop iteration checks.
	maxScan = 1024
	// unconfiguredAge is how long a node keeps an idle topic that only its peers have a history for. That lets the nodes
	// reload a new history one after the other.
	unconfiguredAge = 10 * time.Minute
	// clockJump is the step of the ordering clock, in microseconds, that a node announces to its peers.
	clockJump = 100_000
)

// Host is the cluster loop.
type Host interface {
	peer.Set
	Now() int64 // monotonic, in nanoseconds
	// Wall returns the median of the nodes' wall clocks in Unix milliseconds, or an earlier time until that is known. Events
	// expire by it, and it advances the clock that orders them, which cannot go back.
	Wall() int64
	// CaughtUp reports that the result of Behind may have changed.
	CaughtUp()
}

// Stats describe the per-topic histories of one node.
type Stats struct {
	Topics, Bytes int
	Evicted       uint64 // events, because of the budget
	TooLarge      uint64 // events that were not recorded
	ReadsRefused  uint64 // because too many were waiting
}

// Histories is one node's part of the per-topic histories.
type Histories struct {
	host     Host
	policy   *route.Policy
	store    Store
	clock    clock
	tooLarge uint64
	frame    wire.Frame

	replication
	reads reads
	start start

	unscanned int   // the topics below this index have yet to be checked
	scanAt    int64 // of the next periodic scan; 0: none is scheduled
}

// New returns the histories of a node without peers. budget is in bytes.
func New(name string, budget int, policy *route.Policy, host Host) *Histories {
	h := &Histories{host: host, policy: policy, store: Store{Budget: budget}}
	h.self, h.epoch = newKeeper(Peer{Name: name}), 1
	h.reads.pool.Rule = reserve.Rule{Limit: reserve.Enlarge(maxQueuedReads), UserWeight: reserve.WeightPlaces}
	return h
}

// Stats returns the counters.
func (h *Histories) Stats() Stats {
	return Stats{h.store.Len(), h.store.Bytes(), h.store.Evicted(), h.tooLarge, h.reads.refused}
}

// InUse reports whether the node has any history, or events of one. If not, Tick has no work.
func (h *Histories) InUse() bool {
	return h.policy.HasTopicHistories() || h.store.Len() > 0 || len(h.reads.queued) > 0 || len(h.start.waiters) > 0
}

// SetPolicy applies the current configuration. The events of histories that it has removed are dropped.
func (h *Histories) SetPolicy(p *route.Policy) {
	if p != h.policy {
		h.policy, h.unscanned = p, h.store.Len()
	}
}

// now returns the time of the clock that orders events.
func (h *Histories) now() int64 {
	before := h.clock.offset
	h.clock.observe(h.host.Now(), h.host.Wall()*1e3)
	if h.clock.offset-before >= clockJump {
		for _, k := range h.peers {
			k.greeted = false
		}
	}
	return h.clock.at(h.host.Now())
}

// Record adds a publication of one of this node's workers to the history of its topic.
func (h *Histories) Record(frame string) {
	f := &h.frame
	if f.Parse(wamp.Octets(frame)) != nil {
		return
	}
	k := Key{wamp.Text(f.Realm), wamp.Text(f.URI)}
	entry, ok := h.policy.TopicHistories(k.Realm).Entry(k.Topic)
	if !ok {
		return // a reload has just removed it
	}
	if !entry.Fits(len(frame)) {
		h.tooLarge++
		return
	}
	h.now()
	wall, known := h.host.Wall(), h.store.Get(k) != nil
	r := wire.Record{Stamp: h.clock.stamp(h.host.Now()), At: max(wall, 0), ID: f.ID, Key: f.Key(), Frame: frame}
	t := h.store.Add(wall, k, entry, r)
	if t.configured = true; !t.Removed() {
		h.place(t, known)
		h.push(t, r.Stamp)
	}
}

// Tick does a bounded amount of the pending work. The host calls it at the end of each loop iteration.
func (h *Histories) Tick() {
	now := h.host.Now()
	if machine.Due(h.scanAt, now) {
		h.scanAt, h.unscanned = 0, h.store.Len()
	}
	for n := 0; n < maxScan; n++ {
		if h.unscanned = min(h.unscanned, h.store.Len()); h.unscanned == 0 {
			break
		}
		h.unscanned--
		h.check(h.store.At(h.unscanned))
	}
	if h.scanAt == 0 && h.store.Len() > 0 {
		h.scanAt = now + scanInterval
	}
	for _, k := range h.peers {
		h.send(k, &k.live)
		h.send(k, &k.handover)
	}
	h.startReads()
	h.tickStart(now)
}

// check applies the configuration, the maximum age and the current keepers to a topic.
func (h *Histories) check(t *Topic) {
	wall := h.host.Wall()
	entry, ok := h.policy.TopicHistories(t.realm.name).Entry(t.name)
	switch {
	case ok:
		t.configured = true
		h.store.Configure(t, entry)
		h.store.Trim(wall, t)
	case t.configured || wall-publishedAt(t.records[len(t.records)-1]) > unconfiguredAge.Milliseconds():
		h.store.Remove(t)
	default:
		h.store.Trim(wall, t)
	}
	h.settle(t)
}

// WakeAt returns when Tick is due, or 0.
func (h *Histories) WakeAt() int64 {
	if !h.InUse() {
		return 0
	}
	now, at := max(h.host.Now(), 1), h.scanAt
	if h.unscanned > 0 || h.reads.canStart() {
		return now
	}
	for _, k := range h.peers {
		if k.canSend(&k.live) || k.canSend(&k.handover) {
			at = machine.Earlier(at, max(k.retryAt, now))
		}
	}
	return machine.Earlier(at, h.startWakeAt())
}
