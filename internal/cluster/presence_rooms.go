package cluster

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/topics"
	"kleeblatt/internal/worker"
)

// Rooms returns the presence members of all topics, for queries.
func (c *Cluster) Rooms() *tables.Rooms { return c.presenceRooms }

// roomsWakeAt returns when flushRooms is next due, or 0. It returns 0 while the workers' mailboxes
// are full, so that presence changes accumulate until they can be delivered.
func (c *Cluster) roomsWakeAt() int64 {
	if at := c.presenceRooms.WakeAt(); at != 0 && !c.mesh.Stopped() {
		return at
	}
	return 0
}

// flushRooms sends the presence updates that are due to the workers.
func (c *Cluster) flushRooms(now int64) {
	if !machine.IsDue(c.roomsWakeAt(), now) {
		return
	}
	effects := c.presenceRooms.Flush(now, func(to topics.WorkerSet, update *route.PresenceUpdate) {
		for i := range to.Each {
			c.workers.Send(i, worker.Input{Kind: worker.InPresenceUpdate, Presence: update})
		}
	})
	c.pendingEdits.effects = append(c.pendingEdits.effects, effects...)
	c.execTableEffects()
}

// roomsHost adapts a Cluster to tables.RoomsHost.
type roomsHost struct{ *Cluster }

func (h roomsHost) ClusterTimeMillis() uint64 {
	return uint64(max(h.config.WallMillis(), h.clock.updateExpiryClock(), 0))
}

func (h roomsHost) AnyPeerUnreachable() bool {
	nodes := h.peers.unreachable()
	return !nodes.Empty()
}
