package route

import (
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route/procedures"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/wamp"
)

// Disclosure specifies when callees and subscribers learn the identity of a caller or publisher.
// See rules CID-05 and PID-04 in internal/testing/conformance/conformance.md.
type Disclosure uint8

const (
	DiscloseOnRequest Disclosure = iota // if the sender sets disclose_me, or the callee registered with disclose_caller
	DiscloseNever                       // disclose_me fails with option_disallowed.disclose_me
	DiscloseAlways
	DiscloseByRules // only if a rule or an authorizer requires it; disclose_me and disclose_caller are ignored
)

// ConflictPolicy specifies how the losing registration is handled when two callees own the same
// procedure.
type ConflictPolicy uint8

const (
	ConflictRevoke ConflictPolicy = iota // the registration ends, and the callee is notified
	// the registration stays, and the callee gets calls again when the winning registration ends
	ConflictStandby
)

// RealmConfig is the configuration of a realm. While the realm is served, Realms.Reload changes
// only the options that fixedOptionsOf removes.
type RealmConfig struct {
	Name string

	// Strict enforces the specification where the default is lenient: request ids must be
	// sequential (PVI-10), and progressive results require that the callee announced call_canceling
	// (PCR-02).
	Strict bool
	// StrictURI accepts only URIs whose components consist of [0-9a-z_].
	StrictURI  bool
	Disclosure Disclosure
	// NoPassthru disables payload passthru mode. Using it is then a protocol violation (PPT-03).
	NoPassthru bool
	// LikeCrossbar enables compatibility with the Crossbar router: session details include
	// authextra and transport, on_leave has only the session id, and callers and publishers are
	// disclosed unless a rule applies.
	LikeCrossbar bool

	Histories []HistoryConfig
	RetainFor time.Duration // how long retained events last; 0: until they are replaced or cleared
	// nodes with a data directory store the realm's retained events, histories and revocations
	Durable  bool
	Conflict ConflictPolicy // how a conflict between registrations is resolved

	Auth   *auth.Realm            // the realm's authentication settings; nil allows anonymous clients
	Roles  map[string]*RoleConfig // the roles by name; roles that are not listed are unrestricted
	Limits SessionLimits          // the default limits for roles that set none; see CurrentLimits

	// BarrierMillis is the timeout of the barrier for each SUBSCRIBE and REGISTER without
	// x_barrier, or 0 for no barrier.
	BarrierMillis uint32
	// BarrierIsOff stops responses from waiting for near peers, and requests from waiting for their
	// session's subscriptions.
	BarrierIsOff bool

	// RealmlessAuth authenticates the clients that omit their realm, or is nil if none may. It is
	// the same in all realms. See Realms.Realmless.
	RealmlessAuth *auth.Realm

	// TopicHistories lists the realm's per-topic histories. See Policy.TopicHistories.
	TopicHistories TopicHistories

	// HTTPProcedures of a template may include entries that name one of its realms.
	HTTPProcedures []*HTTPProcedure
}

// HistoryConfig names a subscription whose events are stored. A zero limit selects the default.
type HistoryConfig struct {
	Match wamp.Match
	Topic string
	// Events and Bytes limit the number and the total size of the stored events.
	Events int
	Bytes  int
}

const (
	DefaultHistoryEvents = 1000
	DefaultHistoryBytes  = 1 << 20
	MaxHistoryBytes      = 8 << 20 // a whole history must fit in one link frame
)

// Matches reports whether the history covers a topic.
func (h HistoryConfig) Matches(topic string) bool { return auth.Matches(h.Match, h.Topic, topic) }

// WithDefaults returns h with its effective limits.
func (h HistoryConfig) WithDefaults() HistoryConfig {
	if h.Events == 0 {
		h.Events = DefaultHistoryEvents
	}
	if h.Bytes == 0 {
		h.Bytes = DefaultHistoryBytes
	}
	h.Bytes = min(h.Bytes, MaxHistoryBytes)
	return h
}

// Snapshot is the routing table of one realm. It is immutable, including everything that it points
// to.
type Snapshot struct {
	Broker *topics.Index     // the subscriptions
	Dealer *procedures.Index // the registrations
	// Vacated has the procedures whose last callee has just left a node that is shutting down.
	Vacated *procedures.Index

	Watched bool // a client on some node subscribes to meta events about subscriptions
}

// SnapshotCell holds a realm's current Snapshot. Only the cluster loop calls Store; any goroutine
// may call Load.
type SnapshotCell struct {
	current atomic.Pointer[Snapshot]
	version atomic.Uint64
}

// Load returns the current snapshot, which is never nil.
func (c *SnapshotCell) Load() *Snapshot { return c.current.Load() }

// Store makes s the current snapshot.
func (c *SnapshotCell) Store(s *Snapshot) {
	c.current.Store(s)
	c.version.Add(1)
}

// Version counts the calls of Store. A cache can keep it instead of a snapshot, which it would pin
// in memory. It must read the version first.
func (c *SnapshotCell) Version() uint64 { return c.version.Load() }

// Realm is the state of one realm that a node's workers and tables share.
//
// The state of one realm, here or in any other package, must not point to a snapshot of all realms,
// such as a Policy. Each quiet realm would keep another version of it in memory. To notice a
// change, store the snapshot's number.
type Realm struct {
	RealmConfig // without the options that a reload changes
	// the realm's name; unlike RealmConfig.Name, it is safe to read while a reload rewrites the
	// RealmConfig
	Name             string
	Cell             SnapshotCell // holds the current snapshot of the realm's routing table
	retained         atomic.Pointer[topics.Retained]
	Index            int // the realm's index in Realms.All; valid only if Opened returns true
	accessConfig     atomic.Pointer[realmAccess]
	policyAtCreation uint64 // the number of the policy that was current when the realm was created

	openSessionCount atomic.Int64  // the number of the realm's open sessions on this node
	tableBytes       atomic.Int64  // the bytes of the Realms.Tables budget that the realm uses
	refCount         atomic.Int64  // the reference count that prevents the realm from being freed, see Pin
	state            atomic.Uint32 // holds a realmState, which specifies whether the realm is served
}

func newRealm(c RealmConfig, state realmState, p *Policy) *Realm {
	r := &Realm{RealmConfig: fixedOptionsOf(c), Name: c.Name, Index: unopenedRealmIndex, policyAtCreation: p.number}
	r.state.Store(uint32(state))
	r.accessConfig.Store(newRealmAccess(&c))
	r.Cell.Store(&Snapshot{Broker: new(topics.Index), Dealer: new(procedures.Index)})
	return r
}

// fixedOptionsOf returns c without the options that a reload changes. They would become outdated,
// and keep the users and roles of an old configuration in memory.
func fixedOptionsOf(c RealmConfig) RealmConfig {
	c.Auth = nil
	c.RealmlessAuth = nil
	c.Roles = nil
	c.Limits = SessionLimits{}
	c.Histories = nil
	c.TopicHistories = nil
	c.HTTPProcedures = nil
	return c
}

// Sessions returns the number of the realm's open sessions on this node.
func (r *Realm) Sessions() int { return int(r.openSessionCount.Load()) }

// PoolOwner returns the reserve.Owner that is charged when the realm as a whole, rather than one
// user, uses a shared queue or budget.
func (r *Realm) PoolOwner() reserve.Owner {
	return reserve.Owner{Realm: r.Name, RealmFromTemplate: r.Templated()}
}

// TableBytes returns the estimated memory of the realm's table entries. That includes entries whose
// sessions have already ended.
func (r *Realm) TableBytes() int { return int(r.tableBytes.Load()) }

// Retained returns the realm's retained events.
func (r *Realm) Retained() *topics.Retained { return r.retained.Load() }

// SetRetained replaces the retained events. Only the cluster loop may call it.
func (r *Realm) SetRetained(e *topics.Retained) { r.retained.Store(e) }

// History returns the configured history of a subscription, or nil.
func (r *Realm) History(subscription uint64) *HistoryConfig {
	index := r.Cell.Load().Broker
	histories := r.Histories()
	for i := range histories {
		h := &histories[i]
		if e := index.Get(topics.Key{Match: h.Match, Topic: h.Topic}); e != nil && e.ID == subscription {
			return h
		}
	}
	return nil
}
