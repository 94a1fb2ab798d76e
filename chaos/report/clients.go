package report

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
)

// What T2 and T3 rest on: C1, whose clients come in steps, and C2.

const (
	perCPU  = "sessions per CPU second"
	clients = "%d clients: %s"
	waiting = "%d clients, barrier: %s"
)

var (
	clientsFigure  = regexp.MustCompile(`^(\d+) clients: `)
	clientsOffered = regexp.MustCompile(`^(\d+) clients `)
)

// stormed is a figure of C1 with so many clients. Runs with but one number of clients have it in their load, not in the names of figures.
func (b *Book) stormed(system, name string, n, nodes int) (Value, bool) {
	if v, ok := b.value("C1", system, fmt.Sprintf(clients, n, name), nodes); ok {
		return v, true
	}
	for _, c := range b.cells("C1", system) {
		m := clientsOffered.FindStringSubmatch(c.Runs[0].Header.Offered)
		if m != nil && m[1] == strconv.Itoa(n) && (nodes == 0 || c.Nodes == nodes) {
			return c.Value(name)
		}
	}
	return Value{}, false
}

// crowds are the numbers of clients of C1.
func (b *Book) crowds() (all []int) {
	add := func(m []string) {
		if m == nil {
			return
		}
		if n, err := strconv.Atoi(m[1]); err == nil && !slices.Contains(all, n) {
			all = append(all, n)
		}
	}
	for _, c := range b.cells("C1", ours) {
		for _, name := range c.names() {
			add(clientsFigure.FindStringSubmatch(name))
		}
		add(clientsOffered.FindStringSubmatch(c.Runs[0].Header.Offered))
	}
	slices.Sort(all)
	return all
}

// rival is the Raft that does most per processor second there.
func (b *Book) rival(n, nodes int) (best Value, ok bool) {
	for _, system := range rivals {
		v, found := b.stormed(system, perCPU, n, nodes)
		if found && (!ok || v.Median > best.Median) {
			best, ok = v, true
		}
	}
	return best, ok
}

// widest is the most nodes with which C1 has both sides; 0: none.
func (b *Book) widest(n int) (nodes int) {
	for _, c := range b.cells("C1", ours) {
		if _, ok := b.rival(n, c.Nodes); ok && c.Nodes > 1 {
			nodes = max(nodes, c.Nodes)
		}
	}
	return nodes
}

// crowd is a number of clients, what gossip does per processor second with it, and the best Raft.
type crowd struct {
	clients, nodes int
	gossip, raft   Value
}

func (c *crowd) lead() float64 { return c.gossip.Median / c.raft.Median }

// overlap says that some run of either side is as good as one of the other.
func (c *crowd) overlap() bool { return c.gossip.Least <= c.raft.Most && c.raft.Least <= c.gossip.Most }

// says who carries more, and by how much.
func (c *crowd) says(what string) string {
	more, less, who, whom := c.gossip, c.raft, "gossip", "Raft"
	if c.lead() < 1 {
		more, less, who, whom = less, more, whom, who
	}
	return fmt.Sprintf("%s handles %s times as many%s as %s (%s vs. %s)", who, factor(more, less), what, whom, brief(more), brief(less))
}

// leads are the numbers of clients with which both sides ran.
func (b *Book) leads() (all []crowd) {
	for _, n := range b.crowds() {
		nodes := b.widest(n)
		g, ok1 := b.stormed(ours, perCPU, n, nodes)
		r, ok2 := b.rival(n, nodes)
		if nodes > 0 && ok1 && ok2 && r.Median > 0 {
			all = append(all, crowd{n, nodes, g, r})
		}
	}
	return all
}

// lead says how gossip's lead depends on the number of clients, "" if C1 was not run for both.
func (b *Book) lead() string {
	all := b.leads()
	if len(all) == 0 {
		return ""
	}
	first, last := all[0], all[len(all)-1]
	says := fmt.Sprintf("With %d nodes and %d clients that repeatedly connect, subscribe and leave, %s.", first.nodes, first.clients, first.says(" sessions per CPU second"))
	if len(all) > 1 {
		says += fmt.Sprintf(" With %s clients, %s.", Number(float64(last.clients)), last.says(""))
	}
	if first.overlap() || last.overlap() {
		says += " These are medians, and the ranges of the two protocols overlap."
	}
	return says
}

// crowded says that nodes shared processors in a scenario: how many nodes, on how many processors.
func (b *Book) crowded(id string) (nodes, processors int, yes bool) {
	for _, c := range b.cells(id, ours) {
		if p := c.Runs[0].Header.Machine.Processors; c.Nodes > p && c.Nodes > nodes {
			nodes, processors, yes = c.Nodes, p, true
		}
	}
	return nodes, processors, yes
}

// scaling is T2: whether more nodes carry more sessions.
func (b *Book) scaling() *Verdict {
	v := &Verdict{
		ID: "T2", Property: "More nodes handle at least as much session churn as one node", Does: "handle more session churn with more nodes", Side: "Raft",
		Objection: "The cost of a log is per batch, not per session. Few clients make small batches, so the cost per session falls as more clients connect at once.",
	}
	crowds := b.crowds()
	if len(crowds) == 0 {
		v.Sentence, v.Sheet = "C1 was not run.", &Sheet{}
		return v
	}
	few := crowds[0]
	judge := func(system string) State {
		one, ok1 := b.stormed(system, perCPU, few, 1)
		many, ok2 := b.stormed(system, perCPU, few, b.widest(few))
		if !ok1 || !ok2 || b.widest(few) == 0 {
			return Open
		}
		return has(many.Median >= levelMin*one.Median)
	}
	nodes, processors, shared := b.crowded("C1")
	if shared {
		v.Sentence = fmt.Sprintf("This machine cannot settle the question: up to %d nodes shared %s, so additional nodes added no capacity.", nodes, plural(processors, "CPU"))
	} else {
		v.Gossip, v.Raft = judge(ours), raftHas(judge)
		v.Sentence = beside(v.Gossip, v.Raft, "with %s, a cluster handles as many sessions as one node", "with %s, a cluster handles fewer sessions than one node")
	}
	v.Sheet = b.crowdSheet(crowds)
	if leads := b.leads(); len(leads) > 1 {
		v.Answered = true
		first, last := leads[0], leads[len(leads)-1]
		was := "The runs do not confirm this."
		if last.lead() < first.lead()*(1-margin) {
			was = "Correct."
		}
		v.Answer = was + " " + b.lead()
	}
	return v
}

// crowdSheet has sessions per processor second by clients, then by nodes.
func (b *Book) crowdSheet(crowds []int) *Sheet {
	systems := slices.DeleteFunc(slices.Clone(all), func(system string) bool { return b.cells("C1", system) == nil })
	s := &Sheet{Head: append([]string{"sessions per CPU second (C1)"}, systems...)}
	add := func(label string, of func(system string) (Value, bool)) {
		row, any := []string{label}, false
		for _, system := range systems {
			if v, ok := of(system); ok {
				row, any = append(row, brief(v)), true
			} else {
				row = append(row, "–")
			}
		}
		if any {
			s.Rows = append(s.Rows, row)
		}
	}
	for _, n := range crowds {
		nodes := b.widest(n)
		who := fmt.Sprintf("%s clients, %s", Number(float64(n)), plural(nodes, "node"))
		add(who, func(system string) (Value, bool) { return b.stormed(system, perCPU, n, nodes) })
		add(who+", `x_barrier`", func(system string) (Value, bool) {
			return b.value("C1", system, fmt.Sprintf(waiting, n, perCPU), nodes)
		})
	}
	few := crowds[0]
	for _, c := range b.cells("C1", ours) {
		if c.Nodes < b.widest(few) {
			add(fmt.Sprintf("%d clients, %s", few, plural(c.Nodes, "node")), func(system string) (Value, bool) { return b.stormed(system, perCPU, few, c.Nodes) })
		}
	}
	return s
}

const (
	atOnce  = "missed right after SUBSCRIBED"
	later   = "missed 10 ms after SUBSCRIBED"
	barrier = "barrier: "
	loaded  = "under load: "
)

// barred says what gossip missed with a barrier, "" if that was not run.
func (b *Book) barred() string {
	gossip := b.missed(ours)
	if gossip == "" {
		return ""
	}
	says := "The option `x_barrier` delays SUBSCRIBED until all nodes know the subscription. With it, gossip missed " + gossip + " events published right after SUBSCRIBED"
	if v, ok := b.best("C2", barrier+atOnce, 0); ok {
		says += fmt.Sprintf(", and `%s` missed %s", v.System, b.missed(v.System))
	}
	return says + "."
}

// missed is how many events were missed with a barrier, and of how many: "0 of 451"; "" if that was not run.
func (b *Book) missed(system string) string {
	missed, of := 0.0, 0
	for _, c := range b.cells("C2", system) {
		for _, r := range c.Runs {
			if row, ok := r.Figure(barrier + atOnce); ok {
				missed += row.Value / 100 * float64(row.Count)
				of += row.Count
			}
		}
	}
	if of == 0 {
		return ""
	}
	return Number(math.Round(missed)) + " of " + Number(float64(of))
}

// staleness is T3: what is missed right after SUBSCRIBED.
func (b *Book) staleness() *Verdict {
	judge := func(system string) State {
		v, ok := b.value("C2", system, later, 0)
		if !ok {
			return Open
		}
		return has(v.Median <= missedMax)
	}
	v := &Verdict{
		ID: "T3", Property: fmt.Sprintf("On a low-latency network, an event published on another node 10 ms after SUBSCRIBED is delivered (at most %d %% missed)", missedMax),
		Does: "activate a subscription on all nodes within 10 ms on a low-latency network", Gossip: judge(ours), Raft: raftHas(judge), Side: "Raft",
		Objection: "A log can guarantee more. If the publishing node first does a linearizable read, it misses no subscriber.",
	}
	v.Sentence = beside(v.Gossip, v.Raft, "with %s, almost no events are missed 10 ms after SUBSCRIBED", "with %s, events are still missed 10 ms after SUBSCRIBED")
	g, ok1 := b.value("C2", ours, atOnce, 0)
	r, ok2 := b.best("C2", atOnce, 0)
	if ok1 && ok2 && min(g.Median, r.Median) > missedMax {
		v.Sentence += " Both miss some events right after SUBSCRIBED, unless the subscriber uses `x_barrier`."
	}
	items := []item{{"missed right after SUBSCRIBED", "C2", atOnce, 0}, {"missed after 1 ms", "C2", "missed 1 ms after SUBSCRIBED", 0}, {"missed after 10 ms", "C2", later, 0},
		{"missed right after SUBSCRIBED, with `x_barrier`", "C2", barrier + atOnce, 0},
		{"missed right after SUBSCRIBED, under load", "C2", loaded + atOnce, 0}, {"missed after 10 ms, under load", "C2", loaded + later, 0}}
	for _, ms := range []string{"20", "80"} {
		items = append(items, item{"missed right after SUBSCRIBED, " + ms + " ms RTT", "C2-" + ms, atOnce, 0},
			item{"missed right after SUBSCRIBED, " + ms + " ms RTT, with `x_barrier`", "C2-" + ms, barrier + atOnce, 0},
			item{"missed after 10 ms, " + ms + " ms RTT", "C2-" + ms, later, 0})
	}
	v.Sheet = b.sheet("events from another node (C2)", all, items...)
	if said := b.barred(); said != "" {
		v.Answered = true
		v.Answer = "Linearizable reads were not measured, but a barrier closes the same gap on the subscriber's side. " + said
	} else if ok1 {
		v.Answer = "No run addresses this objection: neither linearizable reads nor a barrier were measured."
	}
	return v
}
