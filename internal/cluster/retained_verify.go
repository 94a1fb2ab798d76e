package cluster

import (
	"fmt"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/route"
	"kleeblatt/internal/router/tables"
	"kleeblatt/internal/store/safety"
)

// retainedStore is the safety.Store of the retained events, their tombstones and the testaments. Every node has all of them.
type retainedStore struct{ *Cluster }

// droppedFetches records the retained events that a limit has dropped while those of a peer were merged.
type droppedFetches struct {
	count     uint64
	lastLimit route.Limit
}

// record ignores the tombstones of expired and refused events, which each node drops on its own.
func (d *droppedFetches) record(effects []tables.Effect, hasEvictedClear bool) {
	for i := range effects {
		if e := &effects[i]; e.Kind == tables.TxLogNotRetained && (e.Limit != route.LimitRetainedTombstones || hasEvictedClear) {
			d.count++
			d.lastLimit = e.Limit
		}
	}
}

func (s retainedStore) Inspect(r *safety.Report) {
	for _, realm := range s.realms.All() {
		if events, _ := realm.Retained().Live(); events > 0 && !realm.Served() {
			r.UnservedRealms = append(r.UnservedRealms, realm.Name)
		}
	}
}

// Verify begins with a barrier, because the testaments of open sessions are replicated only in their node's set.
func (s retainedStore) Verify(done func([]safety.Finding)) {
	s.Barrier(peer.RequestTimeout, func(acked, expected int) {
		if acked < expected {
			done([]safety.Finding{pending("not all peers have confirmed its testaments and retained events")})
		} else {
			s.fetchFromAllPeers(done)
		}
	})
}

func (s retainedStore) fetchFromAllPeers(done func([]safety.Finding)) {
	var obstacles []safety.Finding
	droppedBefore := s.droppedFetches.count
	join := machine.NewCompletionGroup(func() {
		if key := s.droppedFetches.lastLimit.String(); s.droppedFetches.count != droppedBefore {
			obstacles = append(obstacles, safety.Finding{
				Kind: safety.NeedsOperator, Text: "it cannot store all retained events and clears of its peers", Remedy: safety.RaiseRemedy(key), Limit: key,
			})
		}
		done(obstacles)
	})
	for p := range s.Peers {
		if !p.Routed() {
			continue
		}
		join.Add()
		s.handover.Fetch(p, func(err error) {
			if err != nil {
				obstacles = append(obstacles, pending(fmt.Sprintf("cannot compare the retained events with node %s: %v", p.Name, err)))
			}
			join.Done()
		})
	}
	join.Done()
}

func (s retainedStore) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for _, realm := range s.realms.All() {
		if events, _ := realm.Retained().Live(); !isDurable(realm.Name) {
			n += events
		}
	}
	return n, "retained events"
}
