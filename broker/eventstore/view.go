package eventstore

import (
	"crypto/sha256"
	"encoding/binary"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/pattern"
)

// RosterView is the state that a node's Roster passes to the Store of each worker. It is immutable.
// Workers receive views in order with the frames from other nodes.
type RosterView struct {
	// Base is greater than every publication number that a worker has used under an earlier view.
	// Each worker raises its publication counter to Base, so a publication's number shows under
	// which view it was routed.
	Base   uint64
	Topics *Topics // the kept subscriptions
	Nodes  *Nodes  // the known incarnations, and this node's replicas
	// expiredSubscriptionsUpTo is the highest Base at which a subscription that has since expired
	// lost its last subscriber. If a cursor is at or above this point, none of its subscriptions
	// can have expired in the meantime.
	expiredSubscriptionsUpTo timedPublicationNumber
}

// Nodes is the cluster as one node sees it.
type Nodes struct {
	All []Node // the known incarnations, this node's first
	// Replicas lists the nodes to which the workers copy their logs. A publication may be
	// acknowledged once one of the nodes in AckFrom has it, or immediately if Alone is true.
	Replicas, AckFrom []uint64
	// OtherZoneReplicas lists the Replicas outside this node's zone if there is also one inside it.
	// One of them must then have the publication too.
	OtherZoneReplicas []uint64
	Alone             bool
	Sealing           bool // this node has stopped publishing and is about to exit
}

// Status is the information that a node announces about itself.
type Status struct {
	ID      uint64 // the random id of the node's incarnation
	Name    string
	Workers int
	// Secret signs the parts of tokens that must not be forgeable even if the cluster has no
	// identity secret. Only nodes learn it.
	Secret  string
	Version uint64 // orders the node's announcements; a higher version is more recent
	// Replicas are the nodes that hold copies of the replay buffers.
	Replicas []uint64
	// Debt is the publication number above which Replicas hold every acknowledged publication.
	// Earlier ones may have been acknowledged by former replicas, or without one. See also initialDebt.
	Debt    uint64
	Leaving bool // the node is shutting down
}

// Node is an incarnation that this node knows of.
type Node struct {
	Status
	Slot      uint8 // the node's index among this node's peers
	Up        bool  // the node can be reached through Slot
	DownSince int64 // when the node became unreachable; meaningful only if it is not Up
	// ContactAt is when the node has last responded before its latest outage, or 0 if only peers have
	// met it. A return for less than rejoinTime does not end an outage.
	ContactAt  int64
	ReturnedAt int64 // when its link has last reconnected, or 0
	Started    int64 // when the node started, on the local clock
	// StartReportedAt is when the node itself has last reported Started, or 0 if only peers have.
	StartReportedAt int64

	// Resets counts the times that frames between the two nodes were lost.
	Resets uint64
	// Met is true if the peer received this node's subscriptions before one of the two nodes began
	// to serve clients.
	Met bool

	Ended   bool  // the node's process has ended
	EndedAt int64 // when the node ended, on the local clock; may be an estimate
	Left    bool  // the node shut down gracefully
	// Witnessed is true if some peer was in contact with the node until the node ended. The Status
	// field is then known to be the node's final status.
	Witnessed bool
}

// Topics is the set of subscriptions that a node keeps. All of its workers share it.
type Topics struct {
	// all kept subscriptions, indexed by the 8 bytes of their Key as an exact URI
	byKey    pattern.Map[keptSubscription]
	patterns pattern.Map[pattern.Map[keptSubscription]] // prefix and wildcard subscriptions, by realm
	// the highest keptSubscription.bufferedSince of any subscription that was added
	latestBufferingStart uint64
}

// SubscriptionKey returns the number by which all nodes identify a subscription. Subscription ids
// are unsuitable, because nodes resolve their collisions independently.
func SubscriptionKey(realm string, match wamp.Match, topic []byte) uint64 {
	var scratch [128]byte
	digest := sha256.Sum256(append(append(append(scratch[:0], realm...), 0, byte(match)), topic...))
	return binary.BigEndian.Uint64(digest[:])
}

// Len returns the number of kept subscriptions.
func (t *Topics) Len() int {
	if t == nil {
		return 0
	}
	return t.byKey.Len()
}

// Has reports whether the subscription with this key is kept.
func (t *Topics) Has(key uint64) bool { return t.get(key) != nil }

func (t *Topics) get(key uint64) *keptSubscription {
	if t == nil {
		return nil
	}

	var text [8]byte
	binary.BigEndian.PutUint64(text[:], key)
	return t.byKey.Get(wamp.Exact, wamp.UnsafeString(text[:]))
}

// Match appends the keys of the kept subscriptions that a topic matches. t may be nil.
func (t *Topics) Match(dst []uint64, realm string, topic []byte) []uint64 {
	if t == nil {
		return dst
	}

	if x := t.get(SubscriptionKey(realm, wamp.Exact, topic)); x != nil {
		dst = append(dst, x.keyAsUint64())
	}

	if patterns := t.patterns.Get(wamp.Exact, realm); patterns != nil {
		var few [8]*keptSubscription
		for _, x := range patterns.Match(topic, few[:0]) {
			dst = append(dst, x.keyAsUint64())
		}
	}
	return dst
}
