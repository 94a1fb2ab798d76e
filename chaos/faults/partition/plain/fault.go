package plain

import (
	"slices"
	"time"
)

// MaxSuspension is the longest time for which a fault may suspend a node.
const MaxSuspension = 9 * time.Second

// Fault describes what a fault does to the nodes, from which the checks derive what it may do to
// the clients. Unless a field specifies otherwise, it is a partition between Side and all others.
type Fault struct {
	Number int // starts at 1
	Side   []int
	Lasts  time.Duration

	Kills    bool // the node in Side is killed and restarted
	Suspends bool // the node in Side is suspended and resumed
	IsPair   bool // the two nodes in Side cannot reach each other, but all others reach both
	KeepsTCP bool // only UDP is dropped
	Flaps    bool // the partition heals and returns several times
}

// touches reports whether the fault lies between two different nodes. Only calls between such nodes
// may fail, and only their messages may be delayed.
func (f *Fault) touches(i, j int) bool {
	if f.IsPair {
		return f.has(i) && f.has(j)
	}
	return f.has(i) != f.has(j)
}

// severs reports whether the fault blocks all TCP traffic between two nodes, including traffic
// relayed by a third node.
func (f *Fault) severs(i, j int) bool { return !f.IsPair && !f.KeepsTCP && f.touches(i, j) }

// stops reports whether the fault kills or suspends node i.
func (f *Fault) stops(i int) bool { return (f.Kills || f.Suspends) && f.has(i) }

func (f *Fault) has(i int) bool { return slices.Contains(f.Side, i) }
