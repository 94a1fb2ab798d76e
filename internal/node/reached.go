package node

import (
	"kleeblatt/internal/admin"
	"kleeblatt/internal/alarm"
	"kleeblatt/internal/route"
	"kleeblatt/internal/worker"
)

// reached adds up how often each limit was reached, for alarms and metrics.
type reached struct {
	counts                     route.LimitCounts
	rate, message, kept, links uint64
}

func (r *reached) addWorker(s *worker.Stats) {
	r.counts.Add(&s.Limited)
	r.rate += s.Throttled + s.RateClosed
	r.message += s.Oversized
	r.kept += s.Store.Trimmed
}

func (r *reached) addCluster(o *cluster) {
	s := o.retention.Stats()
	r.counts.Add(&s.Limited)
	r.links += o.overBudget + o.windowsShed
}

// list returns the counts of the limits that refuse requests or drop data. Those that refuse clients are in
// refusedByLimit.
func (r *reached) list(n *Node) (out []alarm.Count) {
	for i, count := range r.counts {
		if l := route.Limit(i); l != route.NoLimit && l != route.LimitRealms {
			out = append(out, alarm.Count{Label: l.String(), Value: count})
		}
	}
	return append(out,
		alarm.Count{Label: "limits.rate", Value: r.rate},
		alarm.Count{Label: "limits.message", Value: r.message + n.count.tooLong.Load()},
		alarm.Count{Label: "limits.body", Value: n.count.bodyTooLarge.Load()},
		alarm.Count{Label: "limits.kept_bytes", Value: r.kept},
		alarm.Count{Label: "limits.link_total", Value: r.links})
}

// budgetFacts returns the use of the budgets for replicated state.
func (n *Node) budgetFacts() []alarm.Budget {
	of := func(l route.Limit, b *route.Budget, own int64) alarm.Budget {
		return alarm.Budget{Name: l.String(), Used: uint64(max(b.Used(), 0)), Limit: uint64(b.Limit()), OfPeer: b.Limit() <= own-traitUnit}
	}
	return []alarm.Budget{
		of(route.LimitTables, &n.realms.Tables, n.budgets.tables),
		of(route.LimitRetainedTotal, &n.realms.Retained, n.budgets.retained),
	}
}

func (r *reached) count(n *Node, c *admin.Counters) {
	for _, x := range r.list(n) {
		c.LimitsReached = append(c.LimitsReached, admin.Count(x))
	}
	c.LimitsReached = append(c.LimitsReached, admin.Count{Label: route.LimitRealms.String(), Value: r.counts[route.LimitRealms]})
	for _, b := range n.budgetFacts() {
		c.BudgetUsed = append(c.BudgetUsed, admin.Count{Label: b.Name, Value: b.Used})
		c.BudgetLimit = append(c.BudgetLimit, admin.Count{Label: b.Name, Value: b.Limit})
	}
}
