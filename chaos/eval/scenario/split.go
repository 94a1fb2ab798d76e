package scenario

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"kleeblatt/internal/testing/systems"
)

// Split is the number of nodes on each side of a partition, as in "2/3". It is "" without one.
type Split string

// ParseSplit validates a split.
func ParseSplit(text string) (Split, error) {
	sizes := Split(text).Sizes()
	if len(sizes) < 2 || slices.Min(sizes) < 1 || slices.Max(sizes) > systems.NodesMax {
		return "", fmt.Errorf("%q is no split: write the number of nodes on each side, as in 2/3 or 2/2/1", text)
	}
	return splitOf(sizes...), nil
}

func splitOf(sizes ...int) Split {
	var words []string
	for _, size := range sizes {
		words = append(words, strconv.Itoa(size))
	}
	return Split(strings.Join(words, "/"))
}

func minorityAndMajority(nodes int) Split {
	minority := max((nodes-1)/2, 1)
	return splitOf(minority, nodes-minority)
}

func threeMinorities(nodes int) Split {
	side := (nodes - 1) / 2
	return splitOf(side, side, nodes-2*side)
}

// Sizes returns the size of each side, with 0 for one that is no number.
func (s Split) Sizes() (sizes []int) {
	for word := range strings.SplitSeq(string(s), "/") {
		size, _ := strconv.Atoi(word)
		sizes = append(sizes, size)
	}
	return sizes
}

func (s Split) nodes() (sum int) {
	for _, size := range s.Sizes() {
		sum += size
	}
	return sum
}

// roles are the parts that the nodes have in Raft. In a system without Raft, the first node counts
// as the leader, and all nodes as voters.
type roles struct {
	leader    int
	voters    []int // other than the leader
	nonVoters []int
}

// shuffled returns the roles with their nodes in random order.
func (r roles) shuffled(random *rand.Rand) roles {
	for _, nodes := range []*[]int{&r.voters, &r.nonVoters} {
		list := slices.Clone(*nodes)
		random.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		*nodes = list
	}
	return r
}

func (r roles) followers() []int { return slices.Concat(r.voters, r.nonVoters) }

// groups assigns the nodes to the sides. The leader is the last node of leaderSide, or of the next
// side that has a voter.
func (s Split) groups(r roles, leaderSide int) [][]int {
	sizes := s.Sizes()
	voterCounts := s.shareVoters(len(r.voters) + 1)
	for voterCounts[leaderSide] == 0 {
		leaderSide = (leaderSide + 1) % len(sizes)
	}

	groups := make([][]int, len(sizes))
	for side, size := range sizes {
		voters := voterCounts[side]
		nonVoters := size - voters
		if side == leaderSide {
			voters--
		}

		groups[side] = slices.Concat(r.voters[:voters], r.nonVoters[:nonVoters])
		r.voters = r.voters[voters:]
		r.nonVoters = r.nonVoters[nonVoters:]
	}

	groups[leaderSide] = append(groups[leaderSide], r.leader)
	return groups
}

// shareVoters returns the number of voters on each side. As far as the sizes allow, a side has the
// majority of the voters if and only if it has the majority of the nodes. Otherwise the seed would
// decide which side of a large cluster can commit.
func (s Split) shareVoters(voters int) []int {
	sizes := s.Sizes()
	quorum := voters/2 + 1
	counts := make([]int, len(sizes))
	left := voters

	limits := make([]int, len(sizes))
	for side, size := range sizes {
		limits[side] = min(size, quorum-1)
		if 2*size > s.nodes() {
			limits[side] = size
			counts[side] = quorum
			left -= quorum
		}
	}

	for _, limit := range [][]int{limits, sizes} {
		for turn := range voters * len(sizes) {
			if side := turn % len(sizes); left > 0 && counts[side] < limit[side] {
				counts[side]++
				left--
			}
		}
	}
	return counts
}
