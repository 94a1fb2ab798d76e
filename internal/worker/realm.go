package worker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"kleeblatt/broker"
	"kleeblatt/dealer"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

// realmsMax bounds the realms of a node: each worker has an index by realm, and a wrong configuration should
// fail early.
const realmsMax = 1 << 16

// Disclosure says when a caller or publisher is named to callees and subscribers (CID and PID rows).
type Disclosure uint8

const (
	// when it asks for it by disclose_me, or the callee registered with disclose_caller
	DiscloseOnRequest Disclosure = iota
	DiscloseNever                // asking for it is answered option_disallowed.disclose_me
	DiscloseAlways               // whether it asks or not
)

// RealmConfig is what the operator says of a realm.
type RealmConfig struct {
	Name string
	// Strict makes the realm follow the letter where the default is lenient: sequential request ids (PVI-10)
	// and no progressive results for callees that did not announce call_canceling (PCR-02).
	Strict bool
	// StrictURI accepts only the strict URIs of the specification: components of [0-9a-z_].
	StrictURI  bool
	Disclosure Disclosure
	// NoPassthru leaves payload passthru mode out. The router does not announce it, and a client that uses it
	// violates the protocol (PPT-03).
	NoPassthru bool
	// LikeCrossbar gives clients that were written for crossbar what they expect: session details with
	// authextra and transport, on_leave with only the session id, and the names of callers and publishers if
	// no rule decides about that.
	LikeCrossbar bool
	Histories    []History // subscriptions whose events are kept
	Conflict     ConflictPolicy
	Auth         *auth.Realm // how clients get in; nil: anonymously. It and Roles may change, see Realms.Reload
	// Roles are those of which anything is said. The others may do everything.
	Roles map[string]*RoleConfig
	// Limits are those of its sessions, where their roles have none of their own.
	Limits SessionLimits
}

// Snapshot is all that routing in one realm reads of the tables. It and what it points to never change.
type Snapshot struct {
	Broker *broker.Index
	Dealer *dealer.Index

	Watched bool // a client, on any node, listens to events about subscriptions (tables/metaevents.go)
}

// Cell holds a realm's current Snapshot. Store is called by the owner of the Tables only, Load by anyone.
type Cell struct{ p atomic.Pointer[Snapshot] }

// Load returns the current snapshot, never nil.
func (c *Cell) Load() *Snapshot { return c.p.Load() }

// Store makes s the current snapshot.
func (c *Cell) Store(s *Snapshot) { c.p.Store(s) }

// Realm is one realm of this node, shared by its workers.
type Realm struct {
	RealmConfig
	Cell     Cell
	retained atomic.Pointer[broker.Retained]
	Index    int // in the set; onDemand for one that no client has joined yet
	rights   atomic.Pointer[rights]
	under    *policy // what its first rights were made of

	sessions   atomic.Int64 // that are open on this node
	tableBytes atomic.Int64 // its part of Realms.Tables
	pins       atomic.Int64 // see freerealm.go
	templated  bool
}

// Sessions is how many are open on this node. Any goroutine may call it.
func (r *Realm) Sessions() int { return int(r.sessions.Load()) }

// Realms are the realms of a node, the same for all of its workers and its Tables. Configured realms stay.
// Templated ones are opened (template.go) and freed (freerealm.go), and a new one reuses the index of a freed one.
type Realms struct {
	// The memory budgets that all realms share.
	Tables, Retained Budget

	set        atomic.Pointer[realmSet]
	policy     atomic.Pointer[policy]
	max        int // of realms, all together, for the clients of this node
	configured int

	route []*broker.Entry // scratch of WorkersFor, which the cluster loop alone calls
}

// NewRealms returns the realms with empty tables.
func NewRealms(configs ...RealmConfig) (*Realms, error) { return NewRealmsOf(configs, nil, 0) }

// NewRealmsOf returns the realms with empty tables, and up to onDemandMax more that come to be by the
// templates; of two that fit a name the first one counts.
func NewRealmsOf(configs []RealmConfig, templates []RealmTemplate, onDemandMax int) (*Realms, error) {
	r := &Realms{max: len(configs) + onDemandMax, configured: len(configs)}
	if len(configs)+len(templates) == 0 {
		return nil, errors.New("no realm is configured, so no client can join")
	}
	if r.max > realmsMax {
		return nil, fmt.Errorf("%d realms exceed the limit of %d", r.max, realmsMax)
	}
	p := newPolicy(configs, templates)
	r.policy.Store(p)
	set := new(realmSet)
	for _, c := range configs {
		if !validURI([]byte(c.Name), wamp.Exact, false) {
			return nil, fmt.Errorf("realm %q is not a valid URI", c.Name)
		}
		if set.get([]byte(c.Name)) != nil {
			return nil, fmt.Errorf("realm %q is defined twice", c.Name)
		}
		set.add(newRealm(c, p))
	}
	r.set.Store(set)
	return r, checkTemplates(templates)
}

func newRealm(c RealmConfig, p *policy) *Realm {
	r := &Realm{RealmConfig: c, Index: onDemand, under: p}
	r.rights.Store(newRights(&c))
	r.Cell.Store(&Snapshot{Broker: new(broker.Index), Dealer: new(dealer.Index)})
	return r
}

// Get returns the realm of that name, or nil.
func (r *Realms) Get(name string) *Realm { return r.set.Load().get(wamp.Octets(name)) }

// All returns the realms by index, including freed ones. The slice is not to be changed.
func (r *Realms) All() []*Realm { return r.set.Load().list }

func (r *Realms) get(name []byte) *Realm { return r.set.Load().get(name) }

// At is the realm with that index.
func (r *Realms) At(index int) *Realm { return r.set.Load().list[index] }

// realmSet are the realms at one moment; it never changes.
type realmSet struct {
	list   []*Realm
	free   []int // indexes of freed realms
	byName [realmShards]map[string]*Realm
}

// realmShards is how many maps the names are spread over: one more realm copies one of them.
const realmShards = 64

func (s *realmSet) get(name []byte) *Realm {
	return (*s.shard(name))[string(name)]
}

// with is the set with one realm more, which gets its index.
func (s *realmSet) with(r *Realm) *realmSet {
	out := &realmSet{list: slices.Clip(s.list), free: s.free, byName: s.byName}
	shard := out.shard(wamp.Octets(r.Name))
	*shard = maps.Clone(*shard)
	out.add(r)
	return out
}

// add is for a set that no other goroutine has seen yet.
func (s *realmSet) add(r *Realm) {
	if len(s.free) > 0 {
		r.Index, s.free, s.list = s.free[0], s.free[1:], slices.Clone(s.list)
		s.list[r.Index] = r
	} else {
		r.Index, s.list = len(s.list), append(s.list, r)
	}
	shard := s.shard(wamp.Octets(r.Name))
	if *shard == nil {
		*shard = map[string]*Realm{}
	}
	(*shard)[r.Name] = r
}

func (s *realmSet) shard(name []byte) *map[string]*Realm {
	return &s.byName[fingerprint(name)/2%realmShards]
}

// WorkersFor tells which of this node's workers (of which there are count) a frame from another node is for:
// the owner of the session that it names, or the workers with receivers of the topic. The cluster loop alone may
// call it.
func (r *Realms) WorkersFor(frame []byte, count int) (broker.WorkerSet, error) {
	session, publish, realm, topic, err := wire.Route(frame)
	if err != nil {
		return 0, err
	}
	if !publish {
		return 1 << (session % uint64(count)), nil
	}
	in := r.get(realm)
	if in == nil {
		return 0, nil // a realm that this node does not serve
	}
	r.route = in.Cell.Load().Broker.Match(topic, r.route[:0])
	var set broker.WorkerSet
	for _, e := range r.route {
		set |= e.Workers
	}
	return set, nil
}

// ConflictPolicy is what becomes of the loser when two owners of a procedure meet.
type ConflictPolicy uint8

const (
	Revoke  ConflictPolicy = iota // its registration ends, and it is told
	Standby                       // it stays in reserve: called when the winner is gone
)

// Retained are the events that new subscribers of the realm may ask for. Any goroutine may call it.
func (r *Realm) Retained() *broker.Retained { return r.retained.Load() }

// SetRetained makes e the events that Retained returns. The owner of Retention alone calls it.
func (r *Realm) SetRetained(e *broker.Retained) { r.retained.Store(e) }
