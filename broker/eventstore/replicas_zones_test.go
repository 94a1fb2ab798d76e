package eventstore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// zonedRoster is the roster of a node in zone a, whose peers confirm only its first replicas.
type zonedRoster struct {
	*Roster
	t     *testing.T
	zones map[uint64]string // the zones of the peers that are up, by id
}

func newZonedRoster(t *testing.T) *zonedRoster {
	return &zonedRoster{NewRoster(RosterConfig{ID: 100, Name: "self", Zone: "a", Workers: 1}), t, map[uint64]string{}}
}

// link connects the peer whose id and slot are both id.
func (r *zonedRoster) link(id uint64, zone string) {
	name := fmt.Sprint(id)
	peer := NewRoster(RosterConfig{ID: id, Name: name, Zone: zone, Workers: 1})
	peer.LinkUp(r.now, 1, 100, false)
	r.SetPeerZone(r.now, uint8(id), zone)
	r.LinkUp(r.now, uint8(id), id, false)
	for _, m := range peer.Messages() {
		if err := r.Receive(r.now, uint8(id), m.Bytes, 0); err != nil {
			r.t.Fatal(err)
		}
	}
	r.zones[id] = zone

	if r.replicaSets[0].isInitial {
		deliverStatuses(r.t, r.Roster, uint8(id), peer, 1)
		deliverStatuses(r.t, peer, 1, r.Roster, uint8(id))
	}
}

func (r *zonedRoster) unlink(id uint64) {
	r.LinkDown(r.now, uint8(id))
	r.Tick(r.now + replicaReplacementDelay)
	delete(r.zones, id)
}

// isAcknowledged reports whether the confirmations of these replicas release an acknowledgement.
func (r *zonedRoster) isAcknowledged(confirmedBy ...uint64) bool {
	r.invalidateNodes()
	s := &Store{rosterView: *r.View(), ownLog: new(publicationLog)}
	for _, id := range confirmedBy {
		s.ownLog.replicaSenders = append(s.ownLog.replicaSenders, &replicaSender{replicaNodeID: id, ackedUpTo: 1})
	}
	return s.IsReplicated(1)
}

// Peers that know only an earlier replica set need the replica in the own zone, and the loss of
// that zone needs the other.
func TestAcknowledgementNeedsBothZonesWhileTheReplicasChange(t *testing.T) {
	r := newZonedRoster(t)
	r.link(1, "a")
	if !r.isAcknowledged(1) {
		t.Error("the only peer does not suffice")
	}
	r.link(2, "b")
	if r.isAcknowledged(1) || r.isAcknowledged(2) || !r.isAcknowledged(1, 2) {
		t.Error("the acknowledgement does not wait for exactly both replicas")
	}
	r.unlink(2)
	if !r.isAcknowledged(1) {
		t.Error("the acknowledgement waits for an unreachable zone")
	}
}

func TestReplicasAreInOtherZones(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := newZonedRoster(t)
		for range 30 {
			id := 1 + random.Uint64N(6)
			if _, isUp := r.zones[id]; isUp && random.IntN(4) > 0 {
				r.unlink(id)
			} else { // for a peer that is up, membership reports the zone late
				r.link(id, []string{"a", "a", "b", "b", "c", ""}[random.IntN(6)])
			}
			replicas := r.localNodeRecord().Replicas
			var all []uint64
			for id := range r.zones {
				all = append(all, id)
			}
			nodes, zones := r.countOutside(replicas)
			maxNodes, maxZones := r.countOutside(all)
			if len(replicas) != min(len(all), 2) || nodes != min(maxNodes, 2) || zones != min(maxZones, 2) {
				t.Fatalf("seed %d: the replicas among %v are %v", seed, r.zones, replicas)
			}
			inOwnZone := slices.DeleteFunc(slices.Clone(replicas), func(id uint64) bool { return r.zones[id] != "a" })
			if maxNodes > 0 && r.isAcknowledged(inOwnZone...) {
				t.Fatalf("seed %d: %v suffice among %v", seed, inOwnZone, r.zones)
			}
		}
	}
}

// countOutside returns how many of the peers are outside zone a, and in how many zones they are.
func (r *zonedRoster) countOutside(ids []uint64) (nodes, zones int) {
	seen := map[string]bool{}
	for _, id := range ids {
		zone := r.zones[id]
		if zone == "" {
			zone = fmt.Sprint(id)
		}
		if zone != "a" {
			nodes++
			seen[zone] = true
		}
	}
	return nodes, len(seen)
}

// A node is killed before its worker has sent anything to the replicas that it has just announced.
func TestCrashRightAfterAChangeOfReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		change       func(*zonedRoster)
		losesNothing bool
	}{
		"it has found them while starting": {func(r *zonedRoster) {
			r.link(1, "")
			r.link(2, "")
			r.SetServing()
		}, true},
		"it has gained a second one": {func(r *zonedRoster) {
			r.link(1, "")
			r.SetServing()
			r.link(2, "")
		}, true},
		"it has served alone": {func(r *zonedRoster) {
			r.SetServing()
			r.link(1, "")
			r.link(2, "")
		}, false},
		"it has lost one": {func(r *zonedRoster) {
			r.link(1, "")
			r.link(2, "")
			r.SetServing()
			r.unlink(1)
		}, false},
	} {
		r := newZonedRoster(t)
		c.change(r)
		source := &sourceNode{Node: r.View().Nodes.All[0]}
		query := replicaQuery{wasInContactUntilSourceEnd: true, respondedNodeIDs: source.Replicas}
		if got := query.isComplete(source); got != c.losesNothing {
			t.Errorf("%s: the notice has complete: %v", name, got)
		}
	}
}

func TestStartingNodeAcknowledgesNothingWithoutAReplica(t *testing.T) {
	r := newZonedRoster(t)
	if r.isAcknowledged() {
		t.Error("a starting node acknowledges before it has a replica")
	}

	r.link(1, "")
	r.unlink(1)
	r.Tick(r.now + statusLease)
	if r.isAcknowledged() {
		t.Error("a starting node acknowledges after it has lost its replica")
	}
}
