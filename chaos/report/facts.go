package report

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"kleeblatt/chaos/raw"
	"kleeblatt/chaos/scenario"
)

// rules are what holds for all scenarios.
var rules = []string{
	"Every system gets the same clients, load and duration. Nodes are real processes on one machine, and clients connect over sockets. The systems alternate, so that changing conditions on the machine affect all of them.",
	"A measurement starts when the cluster is complete: every node is ready, every Raft voter has joined, and an event from each node has reached every other node.",
	"An operation that was due but did not happen counts as failed. Latencies cover successful operations only, so a system that fails more often can show lower latencies. A run is invalid if a client did not report its results.",
	"Any node can be killed, starting with the one that founded the cluster. It restarts after 1 s. The next kill waits up to 20 s for the cluster to be complete again, so that Raft regains its voters.",
	"Clients try the nodes in random order, as they would behind a load balancer. An attempt on a closed port carries no penalty.",
	"In L1, most systems run concurrently because the clients are mostly idle. All other runs have the machine to themselves.",
	"The gossip and Raft variants are the same router. They differ only in how they replicate subscriptions and registrations, so they run identical code in the messaging scenarios (H1, H2, L4, L5 and S1).",
	"Raft keeps its log in memory. A log on disk would be slower, but would preserve the routing table when all nodes fail at once.",
}

// method is the rules, and how large the noise is.
func (b *Book) method() []string {
	share, ok := b.noise()
	if !ok {
		return rules
	}
	return append(slices.Clone(rules), fmt.Sprintf("On a single node in S1, gossip and Raft run identical code, yet the best run handled %.0f %% more events per CPU second than the worst. In the messaging scenarios, differences of that size are noise.", 100*share))
}

// needs says what the scenarios that cut networks need.
func needs() string {
	var ids []string
	for _, s := range scenario.All {
		if s.Network {
			ids = append(ids, s.ID)
		}
	}
	verb := "needs"
	if len(ids) > 1 {
		verb = "need"
	}
	return fmt.Sprintf("%s %s root, iproute2 and nftables to create real network partitions. Without them, the evaluation skips these runs.", listed(ids), verb)
}

// listed are words with commas, and an "and" before the last one.
func listed(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " and " + words[n-1]
	}
	return strings.Join(words, "")
}

// origin is when the runs took place, and of which commit they are.
func (b *Book) origin() string {
	commits, days, runs := map[string]bool{}, map[string]bool{}, 0
	b.each(func(r *raw.Run) {
		commits["`"+r.Header.Commit+"`"] = true
		days[r.Header.Began.Format("2 January 2006")] = true
		runs++
	})
	what := "commit"
	if len(commits) > 1 {
		what = "commits"
	}
	return fmt.Sprintf("%s on %s, %s %s", plural(runs, "run"), listed(slices.Sorted(maps.Keys(days))), what, listed(slices.Sorted(maps.Keys(commits))))
}

// each calls f for all runs that count.
func (b *Book) each(f func(*raw.Run)) {
	for _, c := range b.Chapters {
		seen := map[*raw.Run]bool{}
		for _, t := range c.Tables {
			for _, x := range t.Cells {
				for _, r := range x.Runs {
					if !seen[r] {
						seen[r] = true
						f(r)
					}
				}
			}
		}
	}
}

// facts are machine, commits, seeds and versions.
func (b *Book) facts() (lines []string) {
	machines := map[string]int{} // processors: a run that is bound to some sees fewer
	pins, seeds := map[string]bool{}, map[uint64]bool{}
	b.each(func(r *raw.Run) {
		h := &r.Header
		m := h.Machine
		machine := fmt.Sprintf("%s GiB, %s, Linux %s, %s, %s", Number(float64(m.Memory>>20)/1024), m.Model, m.Kernel, m.OS, m.Go)
		machines[machine] = max(machines[machine], m.Processors)
		seeds[h.Seed] = true
		pinning, _, _ := strings.Cut(h.Pinned, "; ") // the rest explains that there were too few CPUs
		pins[displayName(pinning)] = true
	})
	var all, numbers []string
	for _, m := range slices.Sorted(maps.Keys(machines)) {
		all = append(all, plural(machines[m], "CPU")+", "+m)
	}
	for _, n := range slices.Sorted(maps.Keys(seeds)) {
		numbers = append(numbers, fmt.Sprint(n))
	}
	lines = append(lines, "Runs: "+b.origin()+"; seeds "+listed(numbers)+".", "Machine: "+strings.Join(all, "; ")+".",
		"CPU pinning, depending on the scenario: "+strings.Join(slices.Sorted(maps.Keys(pins)), "; ")+".")
	if n := b.beside(); n > 0 {
		lines = append(lines, fmt.Sprintf("%s overlapped with another run, so these timings come from a shared machine.", plural(n, "run")))
	}
	busy, unknown := b.busy()
	if busy > 0 {
		lines = append(lines, fmt.Sprintf("Before %s, the machine had other load (CPUs less than %d %% idle).", plural(busy, "run"), idleMin))
	}
	if unknown > 0 {
		lines = append(lines, fmt.Sprintf("The background load is unknown for %s.", plural(unknown, "run")))
	}
	return lines
}

// tested are the systems, and what their programs say of themselves.
func (b *Book) tested() *Sheet {
	s := &Sheet{Head: []string{"system", "description", "version"}}
	seen := map[string]bool{}
	b.each(func(r *raw.Run) {
		h := &r.Header
		if key := h.System + h.Version; !seen[key] {
			seen[key] = true
			s.Rows = append(s.Rows, []string{"`" + h.System + "`", displayName(h.About), h.Version})
		}
	})
	slices.SortStableFunc(s.Rows, func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	return s
}

// beside counts the runs that overlap another one.
func (b *Book) beside() (n int) {
	var all []*raw.Run
	b.each(func(r *raw.Run) { all = append(all, r) })
	for _, r := range all {
		if slices.ContainsFunc(all, func(o *raw.Run) bool {
			return o != r && o.Header.Began.Before(lastSeen(r)) && r.Header.Began.Before(lastSeen(o))
		}) {
			n++
		}
	}
	return n
}

// lastSeen is when a run was under way for sure, by its rows: a load may end before its time is over. Files may have whole seconds alone.
func lastSeen(r *raw.Run) time.Time {
	last := 0.0
	for _, row := range r.Rows {
		last = max(last, row.T)
	}
	return r.Header.Began.Add(time.Duration(last) * time.Second)
}

// idleMin is the share of the processors, in percent, that nobody else may want before a run.
const idleMin = 90

// busy counts the runs before which the machine had something else to do, and those that do not say.
func (b *Book) busy() (busy, unknown int) {
	b.each(func(r *raw.Run) {
		switch v, ok := r.Figure(scenario.Idle); {
		case !ok:
			unknown++
		case v.Value < idleMin && r.Header.Scenario != "L1": // that has its own runs beside it
			busy++
		}
	})
	return busy, unknown
}
