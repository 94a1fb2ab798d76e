package revocations

import (
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/route/wire"
)

const (
	// exchangeDelay is the time between a change, or a failed exchange, and the next exchange with
	// a peer. The change has usually been pushed to the peer by then, so the exchange ends after
	// comparing digests.
	exchangeDelay = int64(500 * time.Millisecond)
	// maintenanceInterval is the interval at which entries expire and all peers are compared.
	maintenanceInterval = int64(time.Minute)
)

// Host is the cluster loop.
type Host interface {
	peer.Set
	// NodeName returns the name of this node.
	NodeName() string
	Now() int64
	// WallMillis returns the wall clock in milliseconds.
	WallMillis() int64
	// ExpiryWall returns the wall-clock time in milliseconds that decides which entries have
	// expired. It lags behind WallMillis while the wall clock is implausible.
	ExpiryWall() int64
	// MaxTokenLifetimeMillis returns for how many milliseconds a token that a realm accepts can be
	// valid after it was issued.
	MaxTokenLifetimeMillis(realm string) int64
	// IsTemplatedRealm reports whether a realm is created from a template.
	IsTemplatedRealm(realm string) bool
	// PublishSnapshot makes the workers check logins against a snapshot.
	PublishSnapshot(*revocation.Snapshot)
	// PublishHorizon makes the workers check logins against a horizon, and stores it behind the
	// entries that the set has got so far.
	PublishHorizon(revocation.Horizon)
	// AwaitCommit calls done once the revocations of a realm are on disk, or with false if the disk
	// has failed or is too slow. If the realm is not durable, it calls done with true at once.
	AwaitCommit(realm string, done func(ok bool))
	// EndSessions ends the local sessions whose tokens the entries revoke, and starts their
	// rechecks. It then calls done with the latest token issue time among all sessions that match
	// the key of an entry, including the sessions that were not ended.
	EndSessions(entries []revocation.Entry, done func(latestIssuedAt int64))
	// ReportDroppedEntries reports that entries from a peer could not be decoded or stored.
	ReportDroppedEntries(from string, err error)
	// OnProgress reports that the result of IsSynced may have changed.
	OnProgress()
}

// Replica is one node's revocations, and its side of the protocol.
type Replica struct {
	host          Host
	set           *revocation.Set
	peers         [topics.MaxNodes]peerState // the state of the exchange with each peer, indexed by slot
	isServing     bool
	isRefreshing  bool // see BeginRefresh
	refusalCounts RefusalCounts
	droppedCount  uint64 // the number of entries of peers that a limit has dropped
	rechecks      recheckState
	horizon       revocation.Horizon

	nextExchangeAt    int64 // the earliest peerState.nextExchangeAt of any peer
	nextMaintenanceAt int64 // when entries next expire and all peers are compared; 0 while the set is empty
	nextClockCheckAt  int64 // see limitHorizonToPresent; it needs no timer
}

type peerState struct {
	nextExchangeAt int64 // when the next exchange with the peer starts; 0 if none is needed
	exchange       peer.Retrier
	isSynced       bool // an exchange has completed since the peer became reachable
	horizon        peerHorizon
}

// New returns the replica of a node that is about to join. All nodes should use the same salt.
// Its horizon is the present time, which the caller has to publish.
func New(host Host, salt []byte) *Replica {
	return &Replica{host: host, set: revocation.NewSet(salt), horizon: revocation.Horizon{All: host.WallMillis()}}
}

// Set returns the revocations, for reading only.
func (r *Replica) Set() *revocation.Set { return r.set }

// RegisterHandlers passes the handlers for the peers' requests to handle.
func (r *Replica) RegisterHandlers(
	handle func(wire.RequestKind, func(from string, body []byte, respond func([]byte, bool))),
) {
	handle(wire.RequestRevocationPush, r.servePush)
	handle(wire.RequestRevocationCompare, r.serveDigestComparison)
	handle(wire.RequestRevocationExchange, r.serveShardExchange)
	handle(wire.RequestRevocationHorizon, r.serveHorizonSwap)
}

// MarkPeerReachable records that the peer in a slot has become reachable, and may have missed
// changes or made some.
func (r *Replica) MarkPeerReachable(slot uint8) {
	r.peers[slot].isSynced = false
	r.scheduleExchange(slot, max(r.host.Now(), 1))
}

// IsSynced reports whether this node has the revocations of every reachable peer, or has stopped
// waiting for them.
func (r *Replica) IsSynced() bool { return r.isServing || r.IsRefreshed() }

// BeginRefresh makes a node that serves clients fetch the revocations of all peers as a joining
// node does, until EndRefresh.
func (r *Replica) BeginRefresh() {
	r.isRefreshing = true
	for p := range r.host.PeerInfos {
		r.peers[p.Slot].exchange.Reset()
		r.MarkPeerReachable(uint8(p.Slot))
	}
}

// EndRefresh ends the effect of BeginRefresh.
func (r *Replica) EndRefresh() { r.isRefreshing = false }

// IsRefreshed reports whether this node has fetched the revocations of every reachable peer since
// BeginRefresh.
func (r *Replica) IsRefreshed() bool {
	return !peer.AnyMatches(r.host, func(p peer.Info) bool { return r.canExchange(p) && !r.peers[p.Slot].isSynced })
}

// SetServing records that the node serves clients.
func (r *Replica) SetServing() { r.isServing = true }

// WakeAt returns when Tick is due, or 0.
func (r *Replica) WakeAt() int64 {
	return machine.EarlierDeadline(r.nextExchangeAt, r.nextMaintenanceAt)
}

// Tick expires entries and starts the exchanges that are due.
func (r *Replica) Tick(now int64) {
	r.limitHorizonToPresent(now)
	if machine.IsDue(r.nextMaintenanceAt, now) {
		r.nextMaintenanceAt = 0
		r.maintainRechecks(now)
		r.removeExpired()
		r.scheduleAllExchanges()
	}

	if !machine.IsDue(r.nextExchangeAt, now) {
		return
	}

	r.nextExchangeAt = 0
	for p := range r.host.PeerInfos {
		switch s := &r.peers[p.Slot]; {
		case s.exchange.IsInFlight(): // finishExchange schedules the next exchange
			continue
		case !machine.IsDue(s.nextExchangeAt, now):
			r.nextExchangeAt = machine.EarlierDeadline(r.nextExchangeAt, s.nextExchangeAt)
		case r.canExchange(p) && r.needsExchange(p):
			s.nextExchangeAt = 0
			attempt := s.exchange.Begin()
			r.exchange(p, func(ok bool) { r.finishExchange(p, attempt, ok) })
		default: // a change or the peer's return schedules the next exchange
			s.nextExchangeAt = 0
		}
	}
}

func (r *Replica) canExchange(p peer.Info) bool {
	return p.State == gossip.Reachable
}

// needsExchange reports whether a scheduled exchange has to take place. A node that already serves
// clients and has no revocations needs one only for the horizon, because a peer that has
// revocations starts the exchange itself.
func (r *Replica) needsExchange(p peer.Info) bool {
	return !r.isServing || r.isRefreshing || r.set.Len() > 0 || r.needsHorizonSwap(p)
}

// scheduleExchange schedules an exchange with the peer in slot.
func (r *Replica) scheduleExchange(slot uint8, at int64) {
	s := &r.peers[slot]
	s.nextExchangeAt = machine.EarlierDeadline(s.nextExchangeAt, at)
	r.nextExchangeAt = machine.EarlierDeadline(r.nextExchangeAt, s.nextExchangeAt)
}

// finishExchange ends the exchange with a peer.
func (r *Replica) finishExchange(p peer.Info, attempt uint64, ok bool) {
	s := &r.peers[p.Slot]
	if !s.exchange.End(attempt, r.host.Now(), nil) {
		return
	}

	r.nextExchangeAt = machine.EarlierDeadline(r.nextExchangeAt, s.nextExchangeAt)
	if ok {
		s.isSynced = true
		r.host.OnProgress()
	} else {
		r.scheduleExchange(uint8(p.Slot), r.host.Now()+exchangeDelay)
	}
}

// scheduleAllExchanges schedules an exchange with every peer, and the next maintenance.
func (r *Replica) scheduleAllExchanges() {
	if r.set.Len() == 0 {
		return
	}

	now := r.host.Now()
	r.nextMaintenanceAt = machine.EarlierDeadline(r.nextMaintenanceAt, now+maintenanceInterval)
	for p := range r.host.PeerInfos {
		r.scheduleExchange(uint8(p.Slot), now+exchangeDelay)
	}
}

// removeExpired drops the expired entries. It precedes every comparison, so that nodes with equal
// clocks have equal digests.
func (r *Replica) removeExpired() {
	if r.set.Expire(r.host.ExpiryWall(), r.host.MaxTokenLifetimeMillis) {
		r.host.PublishSnapshot(r.set.Snapshot())
	}
}

// publishChange publishes the set after a merge has changed it. It must precede Host.EndSessions: a
// login then either sees the new snapshot, or has completed before its worker searches for revoked
// sessions.
func (r *Replica) publishChange() {
	r.host.PublishSnapshot(r.set.Snapshot())
	r.scheduleAllExchanges()
}

// Restore merges entries from a disk or backup. An expired entry is extended if the realm's token
// lifetime has been raised since the entry was created.
func (r *Replica) Restore(entries []revocation.Entry) {
	for i := range entries {
		if e := &entries[i]; e.Until <= r.host.ExpiryWall() {
			e.Until = max(e.Until, e.At+r.host.MaxTokenLifetimeMillis(e.Realm))
		}
	}

	r.merge("storage", entries)
}

// merge applies a peer's entries, and ends the sessions that they cover.
func (r *Replica) merge(from string, entries []revocation.Entry) {
	var added []revocation.Entry
	wall := r.host.ExpiryWall()
	changed := false

	for _, e := range entries {
		old, known := r.set.Get(e.Key)
		merged, err := r.set.Merge(e, wall)
		if err != nil {
			r.droppedCount++
			r.host.ReportDroppedEntries(from, err)
		}

		changed = changed || merged
		isNew := merged && (!known || e.At > old.At)
		if !merged && !known {
			isNew = r.rechecks.addUnstored(e, r.host.Now())
		}
		if isNew {
			added = append(added, e)
		}
	}

	if changed {
		r.publishChange()
	}
	if len(added) > 0 {
		r.host.EndSessions(added, func(int64) {})
	}
}
