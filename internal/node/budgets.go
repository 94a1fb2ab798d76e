package node

import (
	"cmp"

	"kleeblatt/internal/cluster"
	"kleeblatt/internal/config"
	"kleeblatt/internal/eventstore"
)

// The defaults of the memory budgets without a memory limit. Those of the tables and the replay buffers are higher on a
// large machine, because they decide how many sessions a cluster takes.
const (
	defaultTablesTotal   = 1 << 30   // well over a million subscriptions
	defaultRetainedTotal = 256 << 20 // eight realms at the default of limits.retained_bytes
	defaultOutboxTotal   = 1 << 30
)

// With a memory limit the defaults are these fractions of it. The collector lets the heap grow to twice the live data, so
// the four that a client can fill at will add up to under half.
const (
	tablesShare   = 6
	retainedShare = 8
	keptShare     = 16
	historyShare  = 16
	linksShare    = 4
	outboxShare   = 4 // outboxes reuse their buffers and drain, so they need less headroom for the collector
)

// budgets are the node-wide limits in bytes, with the defaults filled in.
type budgets struct{ tables, retained, kept, links, history, outbox int64 }

// newBudgets computes the budgets for a memory limit and the memory of the machine. Each is 0 if there is none or it is unknown.
func newBudgets(l *config.Limits, memory, machine int64) budgets {
	links := cmp.Or(l.OutboxTotalBytes, defaultOutboxTotal)
	d := budgets{
		max(defaultTablesTotal, machine/tablesShare), defaultRetainedTotal, max(eventstore.DefaultMaxBytes, machine/keptShare), links,
		cluster.DefaultHistoryBytes, defaultOutboxTotal,
	}
	if memory > 0 {
		d = budgets{
			memory / tablesShare, memory / retainedShare, memory / keptShare, min(d.links, memory/linksShare),
			min(d.history, memory/historyShare), min(d.outbox, memory/outboxShare),
		}
	}
	return budgets{
		cmp.Or(l.TablesTotalBytes, d.tables), cmp.Or(l.RetainedTotalBytes, d.retained),
		cmp.Or(int64(l.KeptBytes), d.kept), cmp.Or(l.LinkTotalBytes, d.links), cmp.Or(int64(l.HistoryBytes), d.history),
		cmp.Or(l.OutboxTotalBytes, d.outbox),
	}
}
