package alarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// shutdownMentionDuration is how long the summary mentions a node that has shut down
	// gracefully.
	shutdownMentionDuration = time.Hour
	// maxNameListBytes is the maximum length of a list of node names in a summary. A longer list is
	// replaced by the number of nodes.
	maxNameListBytes = 24
)

// Summary describes the cluster in a few short sentences, the most important first. It states only
// what this node has observed, or what a reachable peer has reported: the state of an unreachable
// peer and its clients is unknown.
func (f *Facts) Summary(now time.Time) string {
	peersByState := map[PeerState]peerGroup{}
	for _, n := range f.Nodes {
		if n.State != Left || now.Sub(n.Since) < shutdownMentionDuration {
			peersByState[n.State] = append(peersByState[n.State], n)
		}
	}

	var sentences []string
	add := func(format string, args ...any) { sentences = append(sentences, fmt.Sprintf(format, args...)) }
	if len(f.NameConflicts) > 0 {
		add("Two nodes are named %s.", slices.Sorted(maps.Keys(f.NameConflicts))[0])
	}
	if f.isCutOff() {
		add("This node is cut off from most of the cluster.")
	}
	if g := peersByState[Unreachable]; len(g) > 0 {
		add("%s %s been unreachable from this node for %s.",
			g.namesOrCount(), g.singularOrPlural("has", "have"), g.formatTimeInState(now))
		if n := g.totalSessions(); n > 0 {
			add("%s had %s when last seen.", g.singularOrPlural("It", "They"), countWithNoun(n, "client"))
		}
	}
	if g := peersByState[Crashed]; len(g) > 0 {
		add("%s probably crashed %s ago.", g.namesOrCount(), g.formatTimeInState(now))
	}
	if g := peersByState[Unknown]; len(g) > 0 {
		add("%s %s absent.", g.namesOrCount(), g.singularOrPlural("is", "are"))
	}

	add("%s", describeConnectivity(peersByState[Reachable], len(sentences) > 0))
	if f.UnderReplicatedTopics > 0 {
		add("This node has %s.", countWithNoun(f.UnderReplicatedTopics, "under-replicated topic"))
	}
	if g := peersByState[Joining]; len(g) > 0 {
		add("%s %s joining.", g.namesOrCount(), g.singularOrPlural("is", "are"))
	}
	if g := peersByState[Left]; len(g) > 0 {
		add("%s shut down %s ago.", g.namesOrCount(), g.formatTimeInState(now))
	}
	return strings.Join(sentences, " ")
}

// describeConnectivity returns a sentence about the reachable peers. The degraded parameter is true
// if any other peer is unreachable, crashed or absent, or a name is in use twice.
func describeConnectivity(reachable peerGroup, degraded bool) string {
	for _, n := range reachable {
		if len(n.Apart) > 0 {
			return fmt.Sprintf("%s reports no direct link to %s.", n.Name, namesOrCount(n.Apart))
		}
	}
	switch {
	case degraded && len(reachable) == 0:
		return "This node reaches no other node."
	case degraded:
		return fmt.Sprintf("This node reaches %s.", countWithNoun(len(reachable), "other node"))
	case len(reachable) == 0:
		return "This node is running alone."
	case len(reachable) == 1:
		return "Both nodes are connected."
	}
	return fmt.Sprintf("All %d nodes are connected.", len(reachable)+1)
}

// peerGroup is a list of peers that are in the same State.
type peerGroup []Node

func (g peerGroup) namesOrCount() string {
	var names []string
	for _, n := range g {
		names = append(names, n.Name)
	}
	return namesOrCount(names)
}

func (g peerGroup) singularOrPlural(singular, plural string) string {
	if len(g) == 1 {
		return singular
	}
	return plural
}

// formatTimeInState formats how long the peers have been in their state. If the durations differ,
// it returns "up to" and the longest.
func (g peerGroup) formatTimeInState(now time.Time) string {
	shortest := now.Sub(g[0].Since)
	longest := now.Sub(g[0].Since)
	for _, n := range g {
		shortest = min(shortest, now.Sub(n.Since))
		longest = max(longest, now.Sub(n.Since))
	}
	if longest-shortest >= time.Second {
		return "up to " + FormatDuration(longest)
	}
	return FormatDuration(longest)
}

func (g peerGroup) totalSessions() (sum int) {
	for _, n := range g {
		sum += n.Sessions
	}
	return sum
}

// namesOrCount returns a list of the node names if there is only one name or a few short ones.
// Otherwise it returns a count such as "7 nodes", and the operator finds the names in the alarms.
func namesOrCount(names []string) string {
	if list := JoinNames(names); len(names) == 1 || (len(names) <= maxListedNames && len(list) <= maxNameListBytes) {
		return list
	}
	return countWithNoun(len(names), "node")
}

func countWithNoun(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// maxListedNames is the largest number of names that JoinNames writes in full.
const maxListedNames = 5

// JoinNames lists names: "n1", "n1 and n2", "n1, n2 and n3", "n1, n2, n3, n4 and 9 others".
func JoinNames(names []string) string {
	if len(names) > maxListedNames {
		return fmt.Sprintf("%s and %d others",
			strings.Join(names[:maxListedNames-1], ", "), len(names)-maxListedNames+1)
	}
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}

// FormatDuration formats d with at most two units: "40 s", "4 min 10 s", "3 h 5 min", "2 d 4 h".
func FormatDuration(d time.Duration) string {
	s := int64(max(d, 0) / time.Second)
	units := []struct {
		name    string
		seconds int64
	}{{"d", 24 * 3600}, {"h", 3600}, {"min", 60}, {"s", 1}}

	for i, u := range units {
		if s < u.seconds || u.seconds == 1 {
			continue
		}
		text := fmt.Sprintf("%d %s", s/u.seconds, u.name)
		if next := units[i+1]; s%u.seconds >= next.seconds {
			text += fmt.Sprintf(" %d %s", s%u.seconds/next.seconds, next.name)
		}
		return text
	}
	return fmt.Sprintf("%d s", s)
}
