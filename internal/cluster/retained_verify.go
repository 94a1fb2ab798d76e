package cluster

import (
	"fmt"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/safety"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
)

// This file implements safety.Store for the retained events, their tombstones and the testaments.
// Every node has all of them.

// droppedFetches records the retained events that a limit has dropped while those of a peer were
// merged.
type droppedFetches struct {
	count     uint64
	lastLimit route.Limit
}

// record ignores the tombstones of expired and refused events, which each node drops on its own.
func (d *droppedFetches) record(effects []tables.Effect, hasEvictedClear bool) {
	for i := range effects {
		e := &effects[i]
		if e.Kind == tables.TxLogNotRetained && (e.Limit != route.LimitRetainedTombstones || hasEvictedClear) {
			d.count++
			d.lastLimit = e.Limit
		}
	}
}

func (re *retainedEvents) Inspect(r *safety.Report) {
	for _, realm := range re.realms.All() {
		if events, _ := realm.Retained().Live(); events > 0 && !realm.Served() {
			r.UnservedRealms = append(r.UnservedRealms, realm.Name)
		}
	}
}

// Verify begins with a barrier, because the testaments of open sessions are replicated only in
// their node's set.
func (re *retainedEvents) Verify(done func([]safety.Finding)) {
	re.replication.Barrier(peer.RequestTimeout, func(acked, expected int) {
		if acked < expected {
			done([]safety.Finding{pending("not all peers have confirmed its testaments and retained events")})
		} else {
			re.fetchFromAllPeers(done)
		}
	})
}

func (re *retainedEvents) fetchFromAllPeers(done func([]safety.Finding)) {
	var obstacles []safety.Finding
	droppedBefore := re.droppedFetches.count
	join := machine.NewCompletionGroup(func() {
		if key := re.droppedFetches.lastLimit.String(); re.droppedFetches.count != droppedBefore {
			obstacles = append(obstacles, safety.Finding{
				Kind:   safety.NeedsOperator,
				Text:   "it cannot store all retained events and clears of its peers",
				Remedy: safety.RaiseRemedy(key),
				Limit:  key,
			})
		}
		done(obstacles)
	})

	for p := range re.peers.all {
		info := p.Info()
		if !info.Routed() {
			continue
		}

		join.Add()
		re.handover.Fetch(info, func(err error) {
			if err != nil {
				text := fmt.Sprintf("cannot compare the retained events with node %s: %v", info.Name, err)
				obstacles = append(obstacles, pending(text))
			}
			join.Done()
		})
	}
	join.Done()
}

func (re *retainedEvents) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for _, realm := range re.realms.All() {
		if events, _ := realm.Retained().Live(); !isDurable(realm.Name) {
			n += events
		}
	}
	return n, "retained events"
}
