package cluster

import (
	"fmt"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/safety"
)

// This file implements safety.Store for the histories without per_topic.

func (hs *histories) Inspect(r *safety.Report) {
	if hs.replicas.IsCatchingUp() {
		r.Add(pending("histories are still being fetched"))
	}
	for i := range hs.byIndex {
		h := &hs.byIndex[i]
		if name := hs.findIdleReplica(h); name != "" {
			r.Add(safety.Finding{
				Kind:   safety.Pending,
				Node:   name,
				Text:   fmt.Sprintf("it does not record the history %q of realm %q", h.Topic, h.realm),
				Remedy: "if its histories differ, " + safety.ReloadRemedy,
			})
			return
		}
	}
}

// findIdleReplica returns a peer that should have a copy of this node's events of a history, but is
// not subscribed to it, or "".
func (hs *histories) findIdleReplica(h *realmHistory) string {
	if len(hs.fetcher.localEvents(h)) == 0 {
		return ""
	}

	subscribed := hs.subscribedNodes(h.realm, &h.HistoryConfig)
	for _, name := range hs.replicas.ReplicasOf(string(h.encodedName())) {
		if p := hs.cluster.Peer(name); p != nil && !subscribed.Has(uint8(p.slot)) {
			return name
		}
	}
	return ""
}

// Verify fetches the histories of which this node is a replica from all peers.
func (hs *histories) Verify(done func([]safety.Finding)) {
	hs.tick(hs.cluster.Now())
	abandonedBefore := hs.fetcher.abandonedCount
	join := machine.NewCompletionGroup(func() {
		if hs.fetcher.abandonedCount != abandonedBefore {
			done([]safety.Finding{pending("not all peers have sent their histories")})
		} else {
			done(nil)
		}
	})

	for i := range hs.byIndex {
		if hs.replicas.IsReplica(i) {
			join.Add()
			hs.Fetch(i, "", join.Done)
		}
	}
	join.Done()
}

func (hs *histories) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for i := range hs.byIndex {
		if h := &hs.byIndex[i]; !isDurable(h.realm) {
			n += len(hs.fetcher.localEvents(h))
		}
	}
	return n, "events of histories"
}
