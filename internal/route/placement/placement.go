package placement

// Node is a node that can hold copies.
type Node struct {
	Name string
	Zone string // "" if the node has no zone
}

// SameZone reports whether two different nodes with these zones may fail together. A node without a
// zone is its own zone.
func SameZone(a, b string) bool { return a != "" && a == b }

// Choice selects the holders of one item's copies from the nodes that are passed to Consider. The
// zero value is ready to use. Among nodes with equal scores, it prefers the one that was considered
// first.
type Choice[N any] struct {
	best, runnerUp  candidate[N]
	bestInOtherZone candidate[N] // the best node outside the zone of best
}

type candidate[N any] struct {
	node  N
	zone  string
	score uint64
	isSet bool
}

func (c *candidate[N]) outranks(other *candidate[N]) bool {
	return !other.isSet || c.score > other.score
}

// Consider adds a node to the candidates.
func (c *Choice[N]) Consider(node N, zone string, score uint64) {
	x := candidate[N]{node, zone, score, true}
	if x.outranks(&c.best) {
		c.best, x = x, c.best
		c.runnerUp = x
		if !SameZone(x.zone, c.best.zone) {
			c.bestInOtherZone = x
		}
		return
	}

	if x.outranks(&c.runnerUp) {
		c.runnerUp = x
	}
	if x.outranks(&c.bestInOtherZone) && !SameZone(x.zone, c.best.zone) {
		c.bestInOtherZone = x
	}
}

// Holders returns the chosen nodes, the one with the higher score first. n is less than 2 if there
// were fewer candidates. The remaining entries are then zero.
func (c *Choice[N]) Holders() (nodes [2]N, n int) {
	second := &c.runnerUp
	if c.bestInOtherZone.isSet {
		second = &c.bestInOtherZone
	}

	for _, x := range [...]*candidate[N]{&c.best, second} {
		if x.isSet {
			nodes[n] = x.node
			n++
		}
	}
	return nodes, n
}
