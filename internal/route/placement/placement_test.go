package placement

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

type scoredNode struct {
	zone  string
	score uint64
}

func choose(nodes []scoredNode) []scoredNode {
	var choice Choice[scoredNode]
	for _, n := range nodes {
		choice.Consider(n, n.zone, n.score)
	}
	holders, n := choice.Holders()
	return holders[:n]
}

func TestChoice(t *testing.T) {
	for _, c := range []struct {
		name  string
		nodes []scoredNode
		want  string
	}{
		{"no nodes", nil, "[]"},
		{"one node", []scoredNode{{"a", 0}}, "[{a 0}]"},
		{"no zones", []scoredNode{{"", 1}, {"", 3}, {"", 2}}, "[{ 3} { 2}]"},
		{"one zone", []scoredNode{{"a", 1}, {"a", 3}, {"a", 2}}, "[{a 3} {a 2}]"},
		{"two zones", []scoredNode{{"b", 1}, {"a", 3}, {"a", 2}}, "[{a 3} {b 1}]"},
		{"a node without a zone", []scoredNode{{"a", 2}, {"a", 3}, {"", 1}}, "[{a 3} { 1}]"},
		{"equal scores", []scoredNode{{"a", 1}, {"b", 1}, {"c", 1}}, "[{a 1} {b 1}]"},
	} {
		if got := fmt.Sprint(choose(c.nodes)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestChoiceProperties(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		nodes := make([]scoredNode, 3+random.IntN(6))
		zones := []string{"a", "", "b", "c"}[:1+random.IntN(4)]
		for i := range nodes {
			nodes[i] = scoredNode{zones[random.IntN(len(zones))], random.Uint64()}
		}
		ranked := slices.SortedFunc(slices.Values(nodes), func(a, b scoredNode) int {
			return cmp.Compare(b.score, a.score)
		})
		second := 1 + max(slices.IndexFunc(ranked[1:], func(n scoredNode) bool {
			return !SameZone(n.zone, ranked[0].zone)
		}), 0)
		got := choose(nodes)
		if !slices.Equal(got, []scoredNode{ranked[0], ranked[second]}) {
			t.Fatalf("%v: got %v", nodes, got)
		}
		for i, leaving := range nodes {
			after := choose(slices.Delete(slices.Clone(nodes), i, i+1))
			if slices.ContainsFunc(got, func(n scoredNode) bool { return n != leaving && !slices.Contains(after, n) }) {
				t.Fatalf("%v: the holders change from %v to %v when %v leaves", nodes, got, after, leaving)
			}
		}
	}
}

// TestSharesOfUnequalZones checks the figures in docs/operate/lost-nodes.md.
func TestSharesOfUnequalZones(t *testing.T) {
	const items = 50_000
	for zones, want := range map[string]float64{"aabbcc": 0.33, "aaaabc": 0.53, "aaaaab": 1} {
		random := rand.New(rand.NewPCG(1, 1))
		held := 0
		nodes := make([]scoredNode, len(zones))
		for range items {
			for i := range nodes {
				nodes[i] = scoredNode{zones[i : i+1], random.Uint64()}
			}
			if slices.Contains(choose(nodes), nodes[len(nodes)-1]) {
				held++
			}
		}
		if share := float64(held) / items; math.Abs(share-want) > 0.01 {
			t.Errorf("%s: the last node holds %.2f of the items, want %.2f", zones, share, want)
		}
	}
}
