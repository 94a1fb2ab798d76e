package netlab

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Kind is a type of fault.
type Kind string

const (
	Split   Kind = "split"   // a partition into two sides
	Isolate Kind = "isolate" // one node is partitioned from all others
	Pair    Kind = "pair"    // two nodes cannot reach each other, but all others reach both
	OneWay  Kind = "oneway"  // packets are dropped in one direction only
	Flap    Kind = "flap"    // one node is repeatedly isolated and reconnected
	KillOne Kind = "kill"    // kill -9, followed by a restart
	StopOne Kind = "stop"    // SIGSTOP, followed by SIGCONT
	NoUDP   Kind = "noudp"   // membership gossip is blocked, but links work
	NoTCP   Kind = "notcp"   // links are blocked, but membership gossip works
	Long    Kind = "long"    // a split that outlasts the links' resend window
)

// deck lists the kinds that Plan draws without replacement, so that even a
// short run covers different faults. Plan schedules Long separately.
var deck = []Kind{Split, Isolate, Pair, OneWay, Flap, KillOne, StopOne, NoUDP, NoTCP}

const (
	// The range of a fault's duration. Membership declares a node dead after 5 to
	// 7 s, so some faults end before that and some after.
	shortest, longest = time.Second, 9 * time.Second
	// minLongFault and maxLongFault exceed a link's 30 s resend window.
	minLongFault, maxLongFault = 33 * time.Second, 38 * time.Second
	// longEvery is the number of other faults per long one, which takes as much
	// time as ten of them.
	longEvery = 24
	// minFlap and maxFlap bound each phase of a Flap. minFlaps and maxFlaps bound
	// its number of partitions.
	minFlap, maxFlap = 200 * time.Millisecond, 2500 * time.Millisecond
	minFlaps         = 3
	maxFlaps         = 6
	// minDowntime and maxDowntime bound the time until a killed node is restarted.
	minDowntime, maxDowntime = 200 * time.Millisecond, 4 * time.Second
)

// Fault is one step of a plan. Nodes are numbered from 0.
type Fault struct {
	Number int // starts at 1
	Kind   Kind
	Side   []int           // one side of the partition, or the affected node; all others form the other side
	Other  int             // the second node of a Pair
	Phases []time.Duration // alternately partitioned and healed; the length is odd
}

// Kinds returns all fault kinds.
func Kinds() []Kind { return append(slices.Clone(deck), Long) }

// Plan generates cuts faults for a cluster of the given size. It uses the kinds
// in only, or all kinds if only is empty. The same arguments always produce the
// same plan.
func Plan(seed uint64, cuts, nodes int, only []Kind) []Fault {
	r := rand.New(rand.NewPCG(seed, 0x6b6c6565626c6174))
	cards := only
	if len(only) == 0 {
		cards = deck
	}
	var faults []Fault
	var left []Kind
	for n := 1; n <= cuts; n++ {
		f := Fault{Number: n, Kind: Long}
		if n%(longEvery+1) != 0 || len(only) > 0 {
			if len(left) == 0 {
				left = slices.Clone(cards)
				r.Shuffle(len(left), func(i, j int) { left[i], left[j] = left[j], left[i] })
			}
			f.Kind = left[0]
			left = left[1:]
		}
		f.draw(r, nodes)
		faults = append(faults, f)
	}
	return faults
}

// draw picks the affected nodes and the durations.
func (f *Fault) draw(r *rand.Rand, nodes int) {
	order := r.Perm(nodes)
	f.Side = order[:1]
	f.Phases = []time.Duration{between(r, shortest, longest)}
	switch f.Kind {
	case Split, OneWay, NoUDP, NoTCP:
		f.Side = order[:1+r.IntN(nodes-1)]
	case Long:
		f.Side = order[:1+r.IntN(nodes-1)]
		f.Phases = []time.Duration{between(r, minLongFault, maxLongFault)}
	case Pair:
		f.Other = order[1]
	case KillOne:
		f.Phases = []time.Duration{between(r, minDowntime, maxDowntime)}
	case Flap:
		f.Phases = f.Phases[:0]
		for range 2*(minFlaps+r.IntN(maxFlaps-minFlaps+1)) - 1 {
			f.Phases = append(f.Phases, between(r, minFlap, maxFlap))
		}
	}
	slices.Sort(f.Side)
}

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return (low + time.Duration(r.Int64N(int64(high-low)))).Round(time.Millisecond)
}

// Lasts returns the total duration of the fault.
func (f *Fault) Lasts() (sum time.Duration) {
	for _, p := range f.Phases {
		sum += p
	}
	return sum
}

func (f *Fault) String() string {
	var nodeNames []string
	for _, n := range f.Side {
		nodeNames = append(nodeNames, nodeName(n))
	}
	s := fmt.Sprintf("%-7s %s", f.Kind, strings.Join(nodeNames, "+"))
	if f.Kind == Pair {
		s += "/" + nodeName(f.Other)
	}
	return s
}

func nodeName(i int) string { return fmt.Sprint("n", i+1) }

// Cut is a rule that drops packets from one node to another.
type Cut struct {
	From, To int
	What     Traffic
}

// Traffic selects the packets that a Cut drops.
type Traffic string

const (
	All Traffic = "all"
	UDP Traffic = "udp"
	TCP Traffic = "tcp"
)

// Cuts returns the bridge rules for the fault, or nil if it kills or stops a
// process.
func (f *Fault) Cuts(nodes int) (cuts []Cut) {
	what := All
	switch f.Kind {
	case KillOne, StopOne:
		return nil
	case Pair:
		return []Cut{{f.Side[0], f.Other, All}, {f.Other, f.Side[0], All}}
	case NoUDP:
		what = UDP
	case NoTCP:
		what = TCP
	}
	for _, a := range f.Side {
		for b := range nodes {
			if slices.Contains(f.Side, b) {
				continue
			}
			cuts = append(cuts, Cut{a, b, what})
			if f.Kind != OneWay {
				cuts = append(cuts, Cut{b, a, what})
			}
		}
	}
	return cuts
}

// Touches reports whether the fault lies between two different nodes. Only
// calls between such nodes may fail, and only their messages may be delayed.
func (f *Fault) Touches(i, j int) bool {
	if f.Kind == Pair {
		return f.has(i) && f.has(j)
	}
	return f.has(i) != f.has(j)
}

func (f *Fault) has(i int) bool {
	return slices.Contains(f.Side, i) || (f.Kind == Pair && i == f.Other)
}

// Severs reports whether the fault blocks all TCP traffic between two nodes,
// including traffic relayed by a third node.
func (f *Fault) Severs(i, j int) bool {
	return f.Kind != Pair && f.Kind != NoUDP && f.has(i) != f.has(j)
}
