package mesh

import (
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/route/topics"
)

// DelayWrites calls queue, and lets the frames that it sends wait for each link's next write, at
// most until the deadline. A link with detached lanes does not wait, because the frames of those
// lanes would overtake.
func (m *Mesh) DelayWrites(deadline int64, queue func()) {
	var idle topics.NodeSet
	for p := range m.peers {
		if !p.needsFlush && p.detachedLanes.laneCount == 0 {
			idle.Add(p.slot)
		}
	}

	queue()
	for p := range m.peers {
		p.needsFlush = !idle.Has(p.slot)
	}
	m.writesDelayedUntil = machine.EarlierDeadline(m.writesDelayedUntil, deadline)
}

// EndWriteDelay makes the next Flush write the frames that DelayWrites has left in the queues.
func (m *Mesh) EndWriteDelay() {
	if m.writesDelayedUntil == 0 {
		return
	}
	m.writesDelayedUntil = 0
	for p := range m.peers {
		p.needsFlush = true
	}
}
