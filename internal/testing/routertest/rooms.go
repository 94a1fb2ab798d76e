package routertest

import (
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/session"
	"kleeblatt/internal/worker"
)

// ResumeGrace is how long a presence member stays in the member list after its session was lost.
const ResumeGrace = session.DefaultResumeGrace

// FlushPresenceUpdates queues each node's pending presence updates for delivery to the node's
// workers. Test nodes send these updates only when FlushPresenceUpdates is called, so the test
// decides which changes are sent together.
func (c *Cluster) FlushPresenceUpdates() {
	for _, n := range c.Nodes {
		n.tableEffects = n.Rooms.Flush(c.Now, func(to topics.WorkerSet, update *route.PresenceUpdate) {
			for w := range to.Each {
				c.enqueueAction(queueKey{n.Index, -1, n.Index, w, 0}, nil, func() {
					n.Feed(w, worker.Input{Kind: worker.InPresenceUpdate, Presence: update})
				})
			}
		})
		n.execTableEffects()
	}
}

// stubPresenceHost is a stub for the interface through which a test node's presence state queries
// its node. It has no clocks, reports all nodes as reachable, and waits for none.
type stubPresenceHost struct{}

func (stubPresenceHost) ClusterTimeMillis() uint64 { return 0 }

func (stubPresenceHost) AnyPeerUnreachable() bool { return false }

func (stubPresenceHost) AwaitNearPeers(string, func()) bool { return false }

func (stubPresenceHost) Now() int64 { return 0 }
