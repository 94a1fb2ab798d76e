package safety

import (
	"fmt"
	"slices"

	"kleeblatt/internal/base/reserve"
)

// Budget describes a node's memory for state that moves to other nodes when it stops.
type Budget struct {
	Key        string `json:"key"` // the configuration key of the limit
	LimitBytes int64  `json:"limit"`
	UsedBytes  int64  `json:"used"`
	// Refuses is set if the budget refuses publications from its reserve on. Otherwise it evicts
	// events at its limit.
	Refuses bool `json:"refuses,omitempty"`
	// EvictsRoutinely is set if the budget evicts although all nodes are present.
	EvictsRoutinely bool `json:"evicts_routinely,omitempty"`
	// HeadroomBytes is by how much the node may exceed the limit during the restart of a peer.
	HeadroomBytes int64 `json:"headroom,omitempty"`
	// AddedBytes is what a stop of this node would add to the same budget of each peer.
	AddedBytes map[string]int64 `json:"added,omitempty"`
	// EvictedBy lists the peers that have evicted their copies of this node's events, and have no
	// capacity to take them again.
	EvictedBy []string `json:"evicted_by,omitempty"`
}

// demand summarizes what the other nodes report about one node's budget.
type demand struct {
	costliestNode string // the node whose stop adds most
	addedBytes    int64
	lacksCopies   bool
	isTooSmall    bool // it lacks copies of a node with a higher limit
	// isExempt is set if some budget of at least this size evicts routinely. The peers count
	// because the nodes of a full cluster do not all reach their limits.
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
			d.isTooSmall = d.isTooSmall || (slices.Contains(b.EvictedBy, node) && b.LimitBytes > own.LimitBytes)
			d.isExempt = d.isExempt || (b.EvictsRoutinely && b.LimitBytes >= own.LimitBytes)
		}
	}

	return d
}

// evaluateBudget returns the findings about one budget of a node. It compares with the limit and
// not with the headroom, because a node that is stopped may never return.
func evaluateBudget(node string, b Budget, reports []Report) []Finding {
	d := demandOn(node, b, reports)
	needed := b.UsedBytes + d.addedBytes
	if b.Refuses {
		needed = reserve.CapacityWithReserve(needed)
	}

	isExceeded := !b.Refuses && b.UsedBytes > b.LimitBytes
	// A headroom as large as the limit evicts only events that the limit would have evicted without
	// the restart.
	coversRestart := b.HeadroomBytes >= min(needed-b.LimitBytes, b.LimitBytes)

	const lacksCopiesText = "it has evicted events, which therefore lack a copy"
	var text string
	switch {
	case !d.lacksCopies && !isExceeded && (d.addedBytes == 0 || needed <= b.LimitBytes):
		return nil
	case d.isExempt && d.isTooSmall: // a rollout that raises a full budget passes through this state
		return []Finding{
			{
				Kind:   LacksCapacity,
				Node:   node,
				Limit:  b.Key,
				Text:   lacksCopiesText,
				Remedy: RaiseRemedy(b.Key) + ", or " + acceptRemedy,
			},
		}
	case d.isExempt && coversRestart:
		return []Finding{
			{Kind: Note, Text: b.Key + " evicts events although all nodes are present, and more if a node stays away"},
		}
	case d.isExempt:
		return []Finding{{
			Kind: Note,
			Node: node,
			Text: b.Key + " evicts events although all nodes are present, and a stop can evict more " +
				"because the node lacks the headroom for a restart",
		}}
	case d.lacksCopies:
		return []Finding{
			{Kind: NeedsOperator, Node: node, Limit: b.Key, Text: lacksCopiesText, Remedy: RaiseRemedy(b.Key)},
		}
	case isExceeded:
		text = "it exceeds its limit, and will evict events within an hour"
	case b.Refuses:
		text = "it would refuse publications if node " + d.costliestNode + " stopped"
	case coversRestart:
		text = "it would evict events if node " + d.costliestNode + " stayed away"
	default:
		text = "it would evict events if node " + d.costliestNode + " stopped"
	}

	return []Finding{{
		Kind: LacksCapacity, Node: node, Limit: b.Key, NeededBytes: needed, Text: text,
		Remedy: fmt.Sprintf("add a node, raise %s to at least %dMiB, or %s", b.Key, (needed+1<<20-1)>>20, acceptRemedy),
	}}
}
