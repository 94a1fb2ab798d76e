package cluster

import (
	"slices"

	"kleeblatt/internal/wire"
)

// maxSweep bounds the entries of one peer that a loop iteration removes from the tables. One takes about 3 µs.
const maxSweep = 1024

// hiding tracks the subscriptions that stay in the tables while a peer lingers, and until it has sent them again.
type hiding struct {
	unrouted bool  // gossip has hidden the peer
	since    int64 // when it did
	lingers  bool  // events still go to its link
	kept     []string
	// stale has the entries of kept that it has not sent again since it was shown. It is nil otherwise.
	stale map[string]struct{}
}

// show keeps the old subscriptions until all new ones have arrived, so that no event is missed in between.
func (h *hiding) show() {
	if h.unrouted, h.lingers = false, false; len(h.kept) == 0 {
		return
	}
	h.stale = make(map[string]struct{}, len(h.kept))
	for _, e := range h.kept {
		h.stale[e] = struct{}{}
	}
}

// refresh notes that the peer has sent an entry.
func (h *hiding) refresh(element string) {
	if h.stale != nil {
		delete(h.stale, element)
	}
}

// keepStale drops the refreshed entries from kept.
func (h *hiding) keepStale() {
	if h.stale == nil {
		return
	}
	h.kept = slices.DeleteFunc(h.kept, func(e string) bool {
		_, stale := h.stale[e]
		return !stale
	})
	if h.unrouted || len(h.kept) == 0 {
		h.stale = nil
	}
}

// Lingers reports whether events still go to the peer although it is hidden.
func (m *Member) Lingers() bool { return m.hiding.lingers }

// unroute removes an entry of a hidden peer. Subscriptions stay while it lingers. Sessions stay in the directory,
// because they may be alive behind a partition, and retained events stay valid in any case.
func (m *Member) unroute(element string) {
	switch h := &m.hiding; {
	case wire.IsDirectory(element) || wire.IsRetained(element):
	case wire.IsMember(element):
		m.cluster.rooms.RemoteRemove(element, h.since, m.cluster.Now())
	case h.lingers && (wire.IsInterest(element) || wire.IsKeep(element)):
		h.kept = append(h.kept, element)
	default:
		m.remove(element)
	}
}

func (m *Member) remove(element string) {
	c := m.cluster
	if c.edits.dirty = true; wire.IsKeep(element) {
		c.keepForPeer(m, element, false)
	} else {
		c.tables.RemoteRemove(m.slot, m.name, element)
	}
}

// stopLingering is called when no process will return to the peer's subscriptions.
func (m *Member) stopLingering() {
	if m.hiding.lingers {
		m.hiding.lingers = false
		m.stopForwarding()
		m.sweep()
	}
}

func (m *Member) needsSweep() bool {
	h := &m.hiding
	return len(h.kept) > 0 && !h.lingers && (h.unrouted || m.routed())
}

// sweep removes a batch of the kept entries that are no longer needed.
func (m *Member) sweep() {
	if m.needsSweep() {
		m.sweepBatch()
	}
}

func (m *Member) sweepBatch() {
	h := &m.hiding
	n := min(len(h.kept), maxSweep)
	for i, e := range h.kept[:n] {
		h.kept[i] = ""
		if h.stale != nil {
			if _, stale := h.stale[e]; !stale {
				continue
			}
			delete(h.stale, e)
		}
		m.remove(e)
	}
	if h.kept = h.kept[n:]; len(h.kept) == 0 {
		h.kept, h.stale = nil, nil
	}
}
