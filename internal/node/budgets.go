package node

import (
	"cmp"
	"math"
	"runtime/debug"

	"kleeblatt/crdt"
	"kleeblatt/internal/config"
	"kleeblatt/internal/eventstore"
	"kleeblatt/transport/link"
)

// The defaults of the memory budgets without a memory limit.
const (
	defaultTablesTotal   = 1 << 30   // well over a million subscriptions
	defaultRetainedTotal = 256 << 20 // eight realms at the default of limits.retained_bytes
)

// With a memory limit the defaults are these fractions of it. The collector lets the heap grow to twice the live data, so
// the three that a client can fill at will add up to well under half.
const (
	tablesShare   = 6
	retainedShare = 8
	keptShare     = 16
	linksShare    = 4
)

// budgets are the node-wide limits in bytes, with the defaults filled in.
type budgets struct{ tables, retained, kept, links int64 }

// newBudgets computes the budgets for a memory limit, which is 0 if there is none.
func newBudgets(l *config.Limits, memory int64) budgets {
	d := budgets{defaultTablesTotal, defaultRetainedTotal, eventstore.DefaultMaxBytes, l.OutboxTotalBytes}
	if memory > 0 {
		d = budgets{memory / tablesShare, memory / retainedShare, min(d.kept, memory/keptShare), min(d.links, memory/linksShare)}
	}
	return budgets{
		cmp.Or(l.TablesTotalBytes, d.tables), cmp.Or(l.RetainedTotalBytes, d.retained),
		cmp.Or(int64(l.KeptBytes), d.kept), cmp.Or(l.LinkTotalBytes, d.links),
	}
}

// memoryLimit returns the Go runtime's memory limit, or 0 if there is none.
func memoryLimit() int64 {
	if limit := debug.SetMemoryLimit(-1); limit != math.MaxInt64 {
		return limit
	}
	return 0
}

// applyBudgets enforces the smallest budgets among the members. Every node holds all tables and retained events, and
// only their origin can refuse them.
func (o *cluster) applyBudgets() {
	tables, retained := o.n.budgets.tables, o.n.budgets.retained
	for _, p := range o.places() {
		if p != nil && p.alive && p.traits.tables > 0 {
			tables, retained = min(tables, p.traits.tables), min(retained, p.traits.retained)
		}
	}
	o.n.realms.Tables.SetLimit(tables)
	o.n.realms.Retained.SetLimit(retained)
}

// chargeOwn accounts for a change of this node's part of the tables.
func (o *cluster) chargeOwn(element string, add bool) {
	if len(element) <= crdt.ElementBytesMax { // gossip refuses a longer one
		o.n.realms.ChargeElement(element, add)
	}
}

// chargeKeeps accounts for the roster's kept subscriptions, which include those whose subscribers have left.
func (o *cluster) chargeKeeps() {
	if bytes := o.roster.KeepBytes(); bytes != o.keepBytes {
		o.n.realms.Tables.Add(bytes - o.keepBytes)
		o.keepBytes = bytes
	}
}

// controlLane is the bit of lane 0 in peer.full.
const controlLane = 1

// weighWindows holds the links' windows to their budget, a hundred times per second. Above it, only the peers with more
// than an equal share lose events, so a stalled node does not affect the others.
func (o *cluster) weighWindows(now int64) {
	if now < o.weighAt {
		return
	}
	o.weighAt = now + windowsEvery
	var total, waiting int64
	for _, p := range o.places() {
		if p != nil && p.l.WindowBytes() > 0 {
			total += int64(p.l.WindowBytes())
			waiting++
		}
	}
	budget := o.n.budgets.links
	for _, p := range o.places() {
		if p == nil {
			continue
		}
		p.overBudget = total > budget && int64(p.l.WindowBytes())*waiting >= budget
		// Table changes and responses cannot be dropped one by one. Without a path the whole window goes.
		if p.overBudget && total > budget+budget/4 && p.l.State() != link.Up {
			o.windowsShed++
			p.feed(link.Input{Kind: link.InShed})
		}
		// The control lane carries retained events, and the link does not pause it by itself.
		backlog, pauseAt := p.l.ControlBytes(), int(min(budget/(2*max(waiting, 1)), link.DefaultPause))
		if p.full&controlLane != 0 {
			pauseAt /= 2
		}
		p.lanePaused(0, backlog > pauseAt)
	}
}
