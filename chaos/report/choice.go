package report

import (
	"fmt"
	"slices"
	"strings"

	"kleeblatt/chaos/scenario"
)

const (
	// margin is by how much all runs of one system have to be better than all of the other to be told of.
	margin = 0.1
	// points is the same for shares, in points of percent.
	points = 1.0
	// moment is the same for seconds: nobody chooses by less.
	moment = 0.1
)

// What readers are told of these limits.
const (
	judged  = "by more than 10 %. Percentages must instead differ by at least one point, and times in seconds must also differ by at least 0.1 s"
	ledgers = "A protocol counts as better if each of its runs beats each run of the other " + judged + ". With only one run per protocol, a difference can still be noise. The Raft column shows the best Raft variant."
	winners = "This list has every figure in which each run of a Raft variant beats each gossip run " + judged + ". A lower latency is omitted if it comes with a lower success rate."
)

// What figures are better when they are higher, and when they are lower, by a part of their names. Others are not judged.
var (
	higher = []string{" ok", "per CPU second", "sessions per second", "calls per second", "events per second", "delivered per second", "cycles per second"}
	lower  = []string{
		"back after a fault, longest", "one cluster again", "cold start: complete", "healed after", "part in the cluster after a restart, longest",
		"complete after a start", "resident, all nodes, median", "missed", "lost", "revoked", "p50", "p99",
		"accepted twice", "equal again after", "bytes between nodes", "a new node serves after", "milliseconds per publication", "failed while", "resident per session", "processor time per node",
	}
)

// sameCode are the scenarios in which gossip and Raft run the same code: they forward messages while no table changes.
var sameCode = []string{"L4", "L5", "H1", "H2", "S1"}

func in(name string, parts []string) bool {
	return slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(name, p) })
}

func isHigher(name string) bool { return in(name, higher) }

// better says whether all runs of a are better than all of b, by more than a margin.
func better(a, b Value, by float64) bool {
	switch {
	case isHigher(a.Name):
	case in(a.Name, lower):
		a, b = b, a
	default:
		return false
	}
	if a.Unit == "%" {
		return a.Least >= b.Most+points
	}
	if a.Unit == "s" && a.Least < b.Most+moment {
		return false
	}
	return a.Least > b.Most*(1+by)
}

// noise is by how much runs differ in which gossip and Raft do the very same: S1 with one node, where nothing is replicated and nothing crosses.
func (b *Book) noise() (share float64, ok bool) {
	const name = "even: events per CPU second"
	g, ok1 := b.value("S1", ours, name, 1)
	r, ok2 := b.value("S1", lan, name, 1)
	if !ok1 || !ok2 {
		return 0, false
	}
	return max(g.Most, r.Most)/min(g.Least, r.Least) - 1, true
}

// margin is what counts as a difference in a scenario.
func (b *Book) margin(id string) float64 {
	if share, ok := b.noise(); ok && slices.Contains(sameCode, id) {
		return max(margin, share)
	}
	return margin
}

// ahead says whether one median is better than another one.
func ahead(a, b Value) bool {
	if isHigher(a.Name) {
		return a.Median > b.Median
	}
	return a.Median < b.Median
}

// contest is a figure by which one may choose.
type contest struct {
	id, figure string
	label      string
}

// contests are these figures, what weighs most first. Each stands on the side of who is better in it.
var contests = []contest{
	{"A2", "worst component: subscribes ok", "SUBSCRIBE accepted on the smallest side of a partition"},
	{"A2", "accepted twice, 2 against 3", "procedures with two owners during a partition"},
	{"A2", "registrations revoked, and their owners told", "registrations revoked after a partition"},
	{"A1", "subscribe lost per kill", "SUBSCRIBE downtime per killed node"},
	{"C1-80", "32 clients: SUBSCRIBED p50", "SUBSCRIBE latency, 80 ms RTT between nodes"},
	{"A3", "complete after a start under load", "cluster startup under load"},
	{"R1", "equal again after the heal", "convergence after a partition with 100,000 changes"},
	{"R1", "bytes between nodes for it", "traffic between nodes until they converge"},
	{"G1", "a new node serves after", "time until a new node serves clients"},
	{"C1", "", "sessions per CPU second"}, // with the fewest and with the most clients
	{"C2", atOnce, "events missed right after SUBSCRIBED"},
	{"C2", later, "events missed 10 ms after SUBSCRIBED"},
	{"A2", "2 against 3: subscribes ok in the part of 3", "SUBSCRIBE accepted on the majority side of a partition"},
	{"L3", "resident, all nodes, median", "memory of all nodes"},
	{"M2", "resident per session", "memory per idle session"},
	{"M2", "processor time per node", "CPU use with idle clients"},
	{"H1", "pairs: events per CPU second", "events across nodes per CPU second"},
	{"H2", "many: calls per CPU second", "calls across nodes per CPU second"},
}

// Point is a figure in which one side is better, or neither.
type Point struct {
	Label        string
	Gossip, Raft Value
	Better       string // gossip, Raft or nobody
	chance       bool   // the same code ran, and too seldom
}

// better says who is ahead: one side, or nobody ("").
func (p *Point) better(by float64) string {
	switch {
	case p.chance:
	case better(p.Gossip, p.Raft, by):
		return "gossip"
	case better(p.Raft, p.Gossip, by):
		return "Raft"
	}
	return ""
}

// points are the contests that were run on both sides, with the most nodes that both had.
func (b *Book) points() (all []Point) {
	for _, c := range contests {
		found := []Point{}
		if c.figure == "" {
			found = b.crowdPoints(c.label)
		} else if g, r, n := b.both(c.id, c.figure); n > 0 {
			found = append(found, Point{Label: c.label, Gossip: g, Raft: r, chance: slices.Contains(sameCode, c.id) && min(g.Runs, r.Runs) < 2})
		}
		for _, p := range found {
			p.Better = p.better(b.margin(c.id))
			all = append(all, p)
			if c.figure == "worst component: subscribes ok" && p.Better == "gossip" { // the same read from the other side
				p = Point{Label: "SUBSCRIBE rejected on the minority side of a partition", Gossip: rest(p.Gossip), Raft: rest(p.Raft)}
				p.Better = p.better(margin)
				all = append(all, p)
			}
		}
	}
	return all
}

// rest is what is left of a share to all.
func rest(v Value) Value {
	v.Median, v.Least, v.Most = 100-v.Median, 100-v.Most, 100-v.Least
	return v
}

// speaking are the first of those that speak for a side.
func (b *Book) speaking(side string) (points []Point) {
	for _, p := range b.points() {
		if p.Better == side && len(points) < pointsMax {
			points = append(points, p)
		}
	}
	return points
}

func (b *Book) crowdPoints(label string) (found []Point) {
	leads := b.leads()
	for i, l := range leads {
		if i == 0 || i == len(leads)-1 {
			found = append(found, Point{Label: fmt.Sprintf("%s, %s clients", label, Number(float64(l.clients))), Gossip: l.gossip, Raft: l.raft})
		}
	}
	return found
}

// String is a point in words.
func (p Point) String() string {
	return fmt.Sprintf("%s: gossip %s, Raft %s", p.Label, brief(p.Gossip), brief(p.Raft))
}

// both are a figure of gossip and of the best Raft, with the most nodes that both had, above one; n 0: there is none.
func (b *Book) both(id, name string) (g, r Value, n int) {
	for _, x := range b.cells(id, ours) {
		v, ok1 := x.Value(name)
		w, ok2 := b.best(id, name, x.Nodes)
		if ok1 && ok2 && x.Nodes > max(n, 1) {
			g, r, n = v, w, x.Nodes
		}
	}
	return g, r, n
}

// answer is the report in a few sentences: when to take which.
func (b *Book) answer() (lines []string) {
	does := map[string][]string{}
	for _, v := range b.Verdicts() {
		does[v.Says()] = append(does[v.Says()], v.Does)
	}
	for _, side := range []string{"gossip", "Raft"} {
		if list := does["holds for "+side]; len(list) > 0 {
			lines = append(lines, fmt.Sprintf("**Choose %s if your cluster must %s.**", side, listed(list)))
		} else {
			lines = append(lines, fmt.Sprintf("None of the tested properties holds only for %s.", side))
		}
	}
	if list := does["holds for both"]; len(list) > 0 {
		lines = append(lines, fmt.Sprintf("Both %s.", listed(list)))
	}
	return lines
}

// notes are what one should know besides before choosing.
func (b *Book) notes() (lines []string) {
	for _, line := range []string{b.lead(), b.barred()} {
		if line != "" {
			lines = append(lines, line)
		}
	}
	one, ok1 := b.value("H2", "single", "many: calls per CPU second", 0)
	many, ok2 := b.value("H2", ours, "many: calls per CPU second", 0)
	if ok1 && ok2 && better(one, many, margin) {
		lines = append(lines, fmt.Sprintf("If one node is enough, use one. It handles %s times as many calls per CPU second as a cluster in which every call crosses nodes (%s vs. %s).", factor(one, many), brief(one), brief(many)))
	}
	return lines
}

// raftWins are all figures in which a Raft is better than gossip, by a margin and in all runs.
func (b *Book) raftWins() (lines []string) {
	for _, s := range scenario.All {
		for _, g := range b.cells(s.ID, ours) {
			for _, system := range rivals {
				for _, r := range b.cells(s.ID, system) {
					if wins := r.wins(g, b.margin(s.ID)); r.Nodes == g.Nodes && g.Nodes > 1 && len(wins) > 0 {
						lines = append(lines, fmt.Sprintf("%s with %d nodes, `%s` vs. gossip%s: %s.", s.ID, g.Nodes, system, doubt(s.ID, r, g), strings.Join(wins, "; ")))
					}
				}
			}
		}
	}
	return lines
}

// doubt says why a difference may be chance.
func doubt(id string, r, g *Cell) string {
	var why []string
	if min(len(r.Runs), len(g.Runs)) < 2 {
		why = append(why, "single runs")
	}
	if slices.Contains(sameCode, id) {
		why = append(why, "identical code")
	}
	if len(why) == 0 {
		return ""
	}
	return " (" + strings.Join(why, ", ") + "; may be noise)"
}

// wins are the figures in which a cell is better than another one. Latencies are those of successes: who fails more has no better ones.
func (c *Cell) wins(o *Cell, by float64) (all []string) {
	for _, name := range c.names() {
		v, _ := c.Value(name)
		w, ok := o.Value(name)
		if !ok || !better(v, w, by) {
			continue
		}
		if what, isLatency := strings.CutSuffix(name, " p99"); isLatency {
			good, has := c.Value(what + " ok")
			if theirs, _ := o.Value(what + " ok"); has && good.Median < theirs.Median {
				continue
			}
		}
		all = append(all, fmt.Sprintf("%s: %s vs. %s", displayName(name), said(v), said(w)))
	}
	return all
}
