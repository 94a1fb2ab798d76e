package revocations

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/safety"
)

// This file implements safety.Store.

// Inspect reports nothing, because only a comparison reveals a missing revocation.
func (r *Replica) Inspect(*safety.Report) {}

// Verify exchanges the differing revocations and horizons with all routed peers.
func (r *Replica) Verify(done func(obstacles []safety.Finding)) {
	var obstacles []safety.Finding
	droppedBefore := r.droppedCount
	join := machine.NewCompletionGroup(func() {
		if r.droppedCount != droppedBefore {
			obstacles = append(obstacles, safety.Finding{
				Kind: safety.Pending,
				Text: "it cannot store all revocations of its peers until some have expired",
			})
		}
		done(obstacles)
	})

	for p := range r.host.PeerInfos {
		if !p.Routed() {
			continue
		}

		join.Add()
		r.exchange(p, func(ok bool) {
			if !ok {
				obstacles = append(obstacles,
					safety.Finding{Kind: safety.Pending, Text: "cannot compare the revocations with node " + p.Name})
			}
			join.Done()
		})
	}

	join.Done()
}

// CountVolatile counts the revocations.
func (r *Replica) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for e := range r.set.Snapshot().All {
		if !e.Kind.IsRecheck() && !isDurable(e.Realm) {
			n++
		}
	}
	return n, "revocations"
}
