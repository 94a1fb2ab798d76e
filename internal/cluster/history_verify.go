package cluster

import (
	"fmt"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/store/safety"
)

// This file implements safety.Store for the histories without per_topic.

func (x *histories) Inspect(r *safety.Report) {
	if x.replicas.IsCatchingUp() {
		r.Add(pending("histories are still being fetched"))
	}
	for i := range x.byIndex {
		h := &x.byIndex[i]
		if name := x.findIdleReplica(h); name != "" {
			r.Add(safety.Finding{
				Kind: safety.Pending, Node: name, Text: fmt.Sprintf("it does not record the history %q of realm %q", h.Topic, h.realm),
				Remedy: "if its histories differ, " + safety.ReloadRemedy,
			})
			return
		}
	}
}

// findIdleReplica returns a peer that should have a copy of this node's events of a history, but is not subscribed to it, or "".
func (x *histories) findIdleReplica(h *realmHistory) string {
	if len(x.fetcher.localEvents(h)) == 0 {
		return ""
	}
	subscribed := x.subscribedNodes(h.realm, &h.HistoryConfig)
	for _, name := range x.replicas.ReplicasOf(string(h.encodedName())) {
		if m := x.cluster.Member(name); m != nil && !subscribed.Has(uint8(m.slot)) {
			return name
		}
	}
	return ""
}

// Verify fetches the histories of which this node is a replica from all peers.
func (x *histories) Verify(done func([]safety.Finding)) {
	x.tick(x.cluster.Now())
	abandonedBefore := x.fetcher.abandonedCount
	join := machine.NewCompletionGroup(func() {
		if x.fetcher.abandonedCount != abandonedBefore {
			done([]safety.Finding{pending("not all peers have sent their histories")})
		} else {
			done(nil)
		}
	})
	for i := range x.byIndex {
		if x.replicas.IsReplica(i) {
			join.Add()
			x.Fetch(i, "", join.Done)
		}
	}
	join.Done()
}

func (x *histories) CountVolatile(isDurable func(realm string) bool) (n int, name string) {
	for i := range x.byIndex {
		if h := &x.byIndex[i]; !isDurable(h.realm) {
			n += len(x.fetcher.localEvents(h))
		}
	}
	return n, "events of histories"
}
