package crdt

import (
	"maps"
)

// Context is a causal context: the set of change identifiers (dots) that a replica has seen. It
// stores the contiguous dots of each incarnation as one counter (the version vector), and holds
// dots that follow a gap separately until the gap is filled. The zero value is an empty context.
type Context struct {
	// for each incarnation, the counter up to which all changes (dots) have been seen
	versionVector map[Incarnation]uint64
	// the changes (dots) that arrived out of order, which the version vector does not cover yet
	outOfOrderDots map[Dot]struct{}
}

// Contains reports whether the change that d identifies has been seen.
func (c *Context) Contains(d Dot) bool {
	if d.Counter <= c.versionVector[d.Incarnation] {
		return d.Counter != 0
	}
	_, ok := c.outOfOrderDots[d]
	return ok
}

// Next allocates the identifier (dot) of the next change by incarnation l, records it as seen, and
// returns it. Only the node that runs as l may call Next.
func (c *Context) Next(l Incarnation) Dot {
	d := Dot{l, c.versionVector[l] + 1}
	c.Add(d)
	return d
}

// Add records the change that d identifies as seen. A Dot with counter 0 identifies no change and
// is ignored.
func (c *Context) Add(d Dot) {
	if d.Counter == 0 || c.Contains(d) {
		return
	}

	if c.outOfOrderDots == nil {
		c.outOfOrderDots = map[Dot]struct{}{}
	}
	c.outOfOrderDots[d] = struct{}{}
	c.advanceVersionVector(d.Incarnation)
}

// Merge adds to c all change identifiers (dots) that o has seen.
func (c *Context) Merge(o *Context) {
	if len(o.versionVector) > 0 && c.versionVector == nil {
		c.versionVector = map[Incarnation]uint64{}
	}
	for l, n := range o.versionVector {
		c.versionVector[l] = max(c.versionVector[l], n)
	}

	for d := range o.outOfOrderDots {
		c.Add(d)
	}

	// Discard the out-of-order change identifiers (dots) that the merged version vector now covers.
	for d := range c.outOfOrderDots {
		if d.Counter <= c.versionVector[d.Incarnation] {
			delete(c.outOfOrderDots, d)
		}
	}

	for l := range o.versionVector {
		c.advanceVersionVector(l)
	}
}

// advanceVersionVector advances the version vector of incarnation l over the changes that arrived
// out of order and are now contiguous with it. It deletes those changes from outOfOrderDots.
func (c *Context) advanceVersionVector(l Incarnation) {
	for {
		d := Dot{l, c.versionVector[l] + 1}
		if _, ok := c.outOfOrderDots[d]; !ok {
			return
		}
		delete(c.outOfOrderDots, d)

		if c.versionVector == nil {
			c.versionVector = map[Incarnation]uint64{}
		}
		c.versionVector[l] = d.Counter
	}
}

// Equal reports whether c and o have seen the same changes.
func (c *Context) Equal(o *Context) bool {
	return maps.Equal(c.versionVector, o.versionVector) && maps.Equal(c.outOfOrderDots, o.outOfOrderDots)
}

// Clone returns a deep copy of c.
func (c *Context) Clone() Context {
	return Context{versionVector: maps.Clone(c.versionVector), outOfOrderDots: maps.Clone(c.outOfOrderDots)}
}
