package safety

import (
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/base/reserve"
)

// Budget describes a node's memory for state that moves to other nodes when it stops.
type Budget struct {
	Key        string `json:"key"` // the configuration key of the limit
	LimitBytes int64  `json:"limit"`
	UsedBytes  int64  `json:"used"`
	// Refuses is set if the budget refuses publications from its reserve on. Otherwise it evicts events at its limit.
	Refuses bool `json:"refuses,omitempty"`
	// EvictsRoutinely is set if the budget evicts although all nodes are present.
	EvictsRoutinely bool `json:"evicts_routinely,omitempty"`
	// ExemptFor is how much longer that applies at least, because a peer has stopped recently.
	ExemptFor time.Duration `json:"exempt_for,omitempty"`
	// AddedBytes is what a stop of this node would add to the same budget of each peer.
	AddedBytes map[string]int64 `json:"added,omitempty"`
	// EvictedBy lists the peers that have evicted their copies of this node's events, and have no capacity to take them again.
	EvictedBy []string `json:"evicted_by,omitempty"`
}

// Exemption passes Budget.EvictsRoutinely on to the nodes that have restarted, so that it outlasts the last step of a rollout.
type Exemption struct {
	LimitBytes int64 // it applies to budgets up to this size
	Duration   time.Duration
}

// LongestExemption returns the exemption that ends last, or the zero value.
func LongestExemption(reports []Report) (e Exemption) {
	for _, r := range reports {
		for _, b := range r.Budgets {
			if b.EvictsRoutinely && b.ExemptFor > e.Duration {
				e = Exemption{b.LimitBytes, b.ExemptFor}
			}
		}
	}
	return e
}

// demand summarizes what the other nodes report about one node's budget.
type demand struct {
	costliestNode string // the node whose stop adds most
	addedBytes    int64
	lacksCopies   bool
	// isExempt is set if some budget of at least this size evicts routinely. The peers count because a node that has just
	// restarted has not evicted anything yet.
	isExempt bool
}

func demandOn(node string, own Budget, reports []Report) (d demand) {
	for _, r := range reports {
		for _, b := range r.Budgets {
			if b.Key != own.Key {
				continue
			}
			if b.AddedBytes[node] > d.addedBytes {
				d.costliestNode = r.Node
				d.addedBytes = b.AddedBytes[node]
			}
			d.lacksCopies = d.lacksCopies || slices.Contains(b.EvictedBy, node)
			d.isExempt = d.isExempt || b.EvictsRoutinely && b.LimitBytes >= own.LimitBytes
		}
	}
	return d
}

// evaluateBudget returns the findings about one budget of a node.
func evaluateBudget(node string, b Budget, reports []Report) []Finding {
	d := demandOn(node, b, reports)
	needed, consequence := b.UsedBytes+d.addedBytes, "evict events"
	if b.Refuses {
		needed, consequence = reserve.CapacityWithReserve(needed), "refuse publications"
	}
	switch {
	case !d.lacksCopies && (d.addedBytes == 0 || needed <= b.LimitBytes):
		return nil
	case d.isExempt:
		return []Finding{{Kind: Note, Text: b.Key + " evicts events although all nodes are present, and a stop can evict more"}}
	case d.lacksCopies:
		return []Finding{{
			Kind: NeedsOperator, Node: node, Limit: b.Key, Text: "it has evicted events, which therefore lack a copy", Remedy: RaiseRemedy(b.Key),
		}}
	}
	return []Finding{{
		Kind: LacksCapacity, Node: node, Limit: b.Key, NeededBytes: needed,
		Text: fmt.Sprintf("it would %s if node %s stopped", consequence, d.costliestNode),
		Remedy: fmt.Sprintf("add a node, raise %s to at least %dMiB, or run kleeblatt wait --accept-lack-of-capacity",
			b.Key, (needed+1<<20-1)>>20),
	}}
}
