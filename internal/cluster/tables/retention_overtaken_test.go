package tables

import (
	"slices"
	"testing"
)

// retainOvertaken retains a publication whose version is below those of all earlier ones.
func (c *retentionCluster) retainOvertaken(i int, id uint64) {
	n := c.nodes[i]
	n.tx = n.r.Retain("r", retainedFrame("t", id, ""), 0, 1, n.tx)
	c.run(i)
}

// Node 2 reaches only node 0, whose PUBLISHED promises it no older value than the publication.
func TestOvertakenPublicationReplicatesTheWinner(t *testing.T) {
	c := newRetentionCluster(t, 3, 0)
	c.retain(0, "t", 1, "")
	c.partition(1, 2)
	c.retain(1, "t", 3, "")

	c.retainOvertaken(0, 2)

	c.expectLatest(3)
}

func TestOvertakenPublicationStaysCleared(t *testing.T) {
	c := newRetentionCluster(t, 3, 0)
	c.retain(0, "t", 1, "")
	c.partition(1, 2)
	c.nodes[1].tx, _ = c.nodes[1].r.Clear("r", "t", 10, nil)
	c.run(1)

	c.retainOvertaken(0, 2)

	for i := range c.nodes {
		if got := c.holds(i); !slices.Equal(got, []string{"t void"}) {
			t.Errorf("node %d holds %v, want only the tombstone", i, got)
		}
	}
}

type onePublication uint64

func (p onePublication) Contains(publication uint64) bool { return uint64(p) == publication }

// An x_once publisher has moved from a node with a fast clock.
func TestPredecessorDoesNotOvertake(t *testing.T) {
	c := newRetentionCluster(t, 2, 0)
	c.clock = 10
	c.retain(1, "t", 1, "")

	c.nodes[0].r.SetPredecessors(onePublication(1))
	c.retainOvertaken(0, 2)

	c.expectLatest(2)
}
