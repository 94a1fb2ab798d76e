package systems

import (
	"fmt"
	"path/filepath"
	"slices"
)

// Further starts one more node, which joins the nodes of c. It returns a new
// Cluster in which that node is the last one and the only one running, so c
// does not change for its other users. Stop on the result stops only the new
// node, and must be called even after an error.
func (c *Cluster) Further() (*Cluster, error) {
	n := len(c.places)
	more := &Cluster{
		System: c.System, URLs: slices.Clone(c.URLs), places: slices.Clone(c.places), net: c.net, web: c.web,
	}
	for range n {
		more.nodes = append(more.nodes, &process{})
	}
	if n == 0 || n == NodesMax || c.System.Nodes != 0 {
		return more, fmt.Errorf("%s cannot have more than %d nodes", c.System.Name, n)
	}
	next := c.places[n-1].log + 1
	if err := more.place(n, n+1, filepath.Dir(c.places[0].dir), &next); err != nil {
		return more, err
	}
	return more, more.Restart(n)
}
