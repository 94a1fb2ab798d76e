package gossip

import (
	"slices"

	"kleeblatt/crdt"
)

// This file passes a set's elements to the routing table in batches, so that a large set does not
// stall the loop.

// routingUpdate is a pending change of the routing table: either a single effect, or a diff between
// two snapshots that yields many effects. The zero value is queued after a peer's elements, to
// signal that all of them have been added to the routing table.
type routingUpdate struct {
	kind       EffectKind
	element    string
	setVersion uint64
	diff       *snapshotDiff
}

// emitUpdate emits a routing update for n. It queues the update instead if earlier updates are
// queued, or if this Step has already emitted its limit of Config.Portion updates.
func (m *Machine) emitUpdate(n *node, update routingUpdate) {
	if len(n.queuedRoutingUpdates) > 0 || !m.emitWithinBudget(n, &update) {
		n.queuedRoutingUpdates = append(n.queuedRoutingUpdates, update)
		m.timersChanged = true
	}
}

// comparisonsPerBudgetUnit is the number of unchanged entries that a diff can compare in the time
// that it takes to execute one effect. That many comparisons use one unit of a Step's budget.
const comparisonsPerBudgetUnit = 8

// emitWithinBudget emits as many effects of update as m.updatesLeftInStep allows, and reports
// whether it emitted all of them.
func (m *Machine) emitWithinBudget(n *node, update *routingUpdate) (done bool) {
	if update.diff == nil {
		done = m.updatesLeftInStep > 0
		if done {
			m.emitSingleUpdate(n, update)
		}
		return done
	}

	for unchanged := 0; m.updatesLeftInStep > 0 && update.diff.remainingEntries() > 0; {
		if kind, element := update.diff.nextUpdate(); kind != 0 {
			m.emitSingleUpdate(n, &routingUpdate{kind: kind, element: element})
		} else {
			unchanged++
			if unchanged%comparisonsPerBudgetUnit == 0 {
				m.updatesLeftInStep--
			}
		}
	}
	return update.diff.remainingEntries() == 0
}

func (m *Machine) emitSingleUpdate(n *node, update *routingUpdate) {
	m.updatesLeftInStep--
	if update.kind == FxShow {
		n.sessionsAnnounced = true
	}

	if update.kind != 0 {
		m.emitEffect(Effect{
			Kind:        update.kind,
			Name:        n.name,
			Incarnation: n.incarnationForEffect(update.kind),
			Element:     update.element,
			Version:     update.setVersion,
		})
		return
	}

	n.addingRoutes = false
	m.digestRootValid = false
	if n.hasWorkingLink() {
		m.setPeerState(n, Reachable)
	} else {
		m.setPeerState(n, Suspect)
	}
}

// incarnationForEffect returns the value of Effect.Incarnation for an effect of kind k.
func (n *node) incarnationForEffect(k EffectKind) Incarnation {
	if k == FxReached {
		return n.incarnation
	}
	return Incarnation{}
}

// emitQueuedUpdates emits as many of n's queued routing updates as m.updatesLeftInStep allows.
func (m *Machine) emitQueuedUpdates(n *node) {
	for len(n.queuedRoutingUpdates) > 0 && m.emitWithinBudget(n, &n.queuedRoutingUpdates[0]) {
		n.queuedRoutingUpdates[0] = routingUpdate{}
		n.queuedRoutingUpdates = n.queuedRoutingUpdates[1:]
	}
	if len(n.queuedRoutingUpdates) == 0 {
		n.queuedRoutingUpdates = nil
	}
}

// queuedEffectCount returns an upper bound on the number of queued effects.
func (n *node) queuedEffectCount() (count int) {
	for i := range n.queuedRoutingUpdates {
		if d := n.queuedRoutingUpdates[i].diff; d != nil {
			count += d.remainingEntries()
		} else {
			count++
		}
	}
	return count
}

// startRouting starts routing to n. It emits n's elements and then its new state, after any
// FxUnroute effects that are still queued.
func (m *Machine) startRouting(n *node) {
	n.addingRoutes = true
	m.emitUpdate(n, routingUpdate{kind: FxShow})
	m.emitUpdate(n, routingUpdate{diff: newSnapshotDiff(new(crdt.Snapshot), n.set.Snapshot())})
	m.emitUpdate(n, routingUpdate{})
	m.emitVersionReached(n)
}

// removeRoutes removes n's elements from the routing table, and drops the changes that are queued
// for it.
func (m *Machine) removeRoutes(n *node) {
	queued := n.queuedRoutingUpdates
	n.queuedRoutingUpdates = nil
	n.addingRoutes = false

	if i := slices.IndexFunc(queued, func(t routingUpdate) bool { return t.kind == FxShow }); i >= 0 {
		clear(queued[i:])
		// The elements of n never reached the routing table, so only the updates queued before
		// FxShow still have to be emitted.
		n.queuedRoutingUpdates = queued[:i]
		return
	}

	m.emitEffect(Effect{Kind: FxHide, Name: n.name})

	// Work out which of n's elements the routing table has now, so that exactly those are removed.
	// If a snapshot diff is queued, the table's contents correspond to that diff's progress.
	// Otherwise they correspond to n's current set. In both cases, the additions and removals that
	// precede that state in the queue have not reached the table yet.
	var d *snapshotDiff
	if i := slices.IndexFunc(queued, func(t routingUpdate) bool { return t.diff != nil }); i >= 0 {
		d = queued[i].diff
		queued = queued[:i]
	} else {
		d = newSnapshotDiff(n.set.Snapshot(), new(crdt.Snapshot))
	}

	changed := map[string]bool{}
	for _, t := range queued {
		if (t.kind != FxAdd && t.kind != FxRemove) || changed[t.element] {
			continue
		}
		changed[t.element] = true
		if t.kind == FxRemove { // if an element's first queued change is a removal, the routing table has the element
			m.emitUpdate(n, routingUpdate{kind: FxUnroute, element: t.element})
		}
	}

	d.startUnrouting(changed)
	m.emitUpdate(n, routingUpdate{diff: d})
}
