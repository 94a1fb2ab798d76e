package swim

import (
	"time"

	"kleeblatt/crdt"
)

// Incarnation identifies an incarnation of a node.
type Incarnation = crdt.Incarnation

// EventKind is the type of an [Event]. The comment on each constant lists the fields that it sets.
type EventKind uint8

const (
	// EvMember (Name, Addr, Incarnation, Alive, Left and the tag fields) reports whether SWIM
	// considers this incarnation alive. A suspect member counts as alive. When a node restarts, the
	// end of the old incarnation is reported first.
	EvMember EventKind = iota + 1
	// EvProbe (Name, Incarnation, Digest, RTT) reports that this incarnation responded to a probe.
	// It may precede the incarnation's EvMember.
	EvProbe
	// EvHead (Name, Incarnation, Version) reports the version that a member's table has reached. It
	// may be delayed, duplicated or lost.
	EvHead
	// EvGhost (Incarnation, Addr) reports that the cluster remembers another incarnation with the
	// local node's name, so the local node needs a higher epoch. It is not reported if the local
	// node has joined and the other process has not, because that process will exit.
	EvGhost
	// EvConflict (Addr, Incarnation, Yield, Text) reports, once, that another running process has
	// the local node's name. If Yield is set, the other process has precedence and this one must
	// exit. Text gives the remedy.
	EvConflict
	// EvRefused (Addr, Text) reports that either side rejected a join, because the cluster keys
	// differ or the other node belongs to a different cluster with the same node names. Text gives
	// the remedy.
	EvRefused
	// EvJoined (Alone, Text) reports that the first exchange with a member is complete, or that
	// there is no member to wait for. If Alone is set, no member accepted the node within
	// AloneAfter, and the event is repeated when one does, or when the seeds lead only to the node
	// itself. If Text is set, the cluster is reachable but rejects the node, and Text gives the
	// remedy.
	EvJoined
	// EvVacated (Name, Addr, Left) reports, once, that a member of an earlier run is no longer at
	// its saved address. If Left is set, another member has taken the address. Otherwise the
	// address refuses connections.
	EvVacated
	// EvSeeds (Lookup) reports each lookup of the seeds until the node has joined and is not alone,
	// or with [Config.SeedsListAll] for as long as it runs. It requires [Config.ReportSeeds]. These
	// events are never coalesced.
	EvSeeds
)

// Event is a membership event. The receiver may store its strings and slices.
type Event struct {
	Kind     EventKind
	Alive    bool   // in an EvMember, SWIM considers the incarnation alive or suspect
	Left     bool   // the member shut down gracefully instead of failing
	Alone    bool   // in an EvJoined, no member accepted the node within AloneAfter
	Yield    bool   // in an EvConflict, the local process has lost the name conflict and must exit
	Proto    uint8  // in an EvMember, the member's link protocol version
	Name     string // the name of the member that the event is about
	Addr     string // the member's gossip address, as host:port
	LinkAddr string // the member's [Tags.LinkAddr], with the host filled in
	LinkUnix string // the Unix socket on which the member accepts links; see [Tags.LinkUnix]
	Tables   string // how the member replicates its tables; see [Tags.Tables]

	Directory   string        // how the member shares its session directory; see [Tags.Directory]
	Traits      string        // the member's additional properties; see [Tags.Traits]
	Zone        string        // the member's zone; see [Tags.Zone]
	Text        string        // advice for the operator on how to fix the problem
	Incarnation Incarnation   // the incarnation that the event is about
	Version     uint64        // in an EvHead, the version that the member's table has reached
	RTT         time.Duration // in an EvProbe, the round-trip time of the probe
	Digest      []byte        // in an EvProbe, the table digest from the member's response
	Lookup      *SeedLookup   // in an EvSeeds, the result of the lookup
}
