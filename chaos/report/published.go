package report

import (
	"fmt"
	"slices"
	"strings"
)

// rumour is a published figure of another router.
type rumour struct {
	router string
	value  float64
}

// published are the figures of the paper that this router answers to, beside what was measured here. Its draft of June 2019 and the raw files beside it
// are the source; other hardware, one virtual machine.
var published = []struct {
	what, id, system, figure string
	unit                     string
	higher                   bool
	others                   []rumour
}{
	{"memory of all nodes", "L3", "kleeblatt", "resident, all nodes, median", "MiB", false, []rumour{{"Emitter", 37.7}, {"Autobahnkreuz", 3.27}, {"Crossbar", 109.6}}},
	{"uncompressed image size, with kleeblatt's slim build", "L2", "kleeblatt", "slim image, uncompressed", "MB", false, []rumour{{"Emitter", 35.3}, {"Autobahnkreuz", 9.04}, {"Crossbar", 483}}},
	{"successful connections while nodes are killed", "L1", ours, "connect ok", "%", true, []rumour{{"Emitter", 100}, {"Autobahnkreuz", 1.22}, {"Crossbar", 88.44}}},
	{"time for a client to send a publication", "L4", ours, "milliseconds per publication, sent", "ms", false, []rumour{{"Emitter", 0.13}, {"Autobahnkreuz", 0.03}, {"Crossbar", 0.07}}},
}

// behind says where a published figure is better than ours, "" if none is.
func (b *Book) behind() string {
	var says []string
	for _, p := range published {
		v, ok := b.value(p.id, p.system, p.figure, 0)
		if !ok {
			continue
		}
		v = scaled(v)
		var ahead []string
		for _, o := range p.others {
			if p.higher && o.value > v.Median || !p.higher && o.value < v.Median {
				ahead = append(ahead, fmt.Sprintf("%s %s %s", o.router, amount(o.value, p.unit), p.unit))
			}
		}
		if len(ahead) > 0 {
			says = append(says, fmt.Sprintf("%s (%s, kleeblatt %s)", p.what, strings.Join(ahead, ", "), brief(v)))
		}
	}
	if len(says) == 0 {
		return ""
	}
	return "Some published figures are better than kleeblatt's: " + strings.Join(says, "; ") + "."
}

// then is the table of published figures.
func (b *Book) then() *Sheet {
	s := &Sheet{Head: []string{"figure"}}
	for _, p := range published {
		v, ok := b.value(p.id, p.system, p.figure, 0)
		if !ok {
			continue
		}
		if len(s.Rows) == 0 {
			s.Head = append(s.Head, "kleeblatt (measured here)")
		}
		row := []string{p.what, brief(v)}
		for _, o := range p.others {
			if !slices.Contains(s.Head, o.router) {
				s.Head = append(s.Head, o.router)
			}
			row = append(row, amount(o.value, p.unit)+" "+p.unit)
		}
		s.Rows = append(s.Rows, row)
	}
	return s
}

// peers is the table of other routers that run today.
func (b *Book) peers() *Sheet {
	s := b.sheet("measured here", []string{ours, "nats", "single", "crossbar"},
		item{"successful connections while nodes are killed (L1)", "L1", "connect ok", 0},
		item{"SUBSCRIBE accepted on the worst side of a partition (A2)", "A2", "worst component: subscribes ok", 0},
		item{"events per CPU second, publisher/subscriber pairs (H1)", "H1", "pairs: events per CPU second", 0},
		item{"calls per CPU second (H2)", "H2", "many: calls per CPU second", 0},
		item{"memory of all nodes (L3)", "L3", "resident, all nodes, median", 0})
	if len(s.Head) < 3 { // nobody is beside us
		return nil
	}
	return s
}

// paperNotes are what one has to know to read those.
func (b *Book) paperNotes() (lines []string) {
	lines = append(lines,
		"In the published run, Autobahnkreuz failed 6 s after the clients started, long before the first node was killed.",
		"In the published load tests, Autobahnkreuz served only 2 to 7 clients and Emitter rejected the publications. Their memory figures are therefore those of nearly idle routers.")
	if v, ok := b.value("L4", ours, "milliseconds per publication, acknowledged", 0); ok {
		lines = append(lines, fmt.Sprintf("The time to send a publication measures the client, not the router. kleeblatt took %s to acknowledge one.", brief(v)))
	}
	if v, ok := b.value("L1", paper, "connect ok", 0); ok {
		lines = append(lines, fmt.Sprintf("A reimplementation of the Autobahnkreuz design (`%s`) accepted %s of connections, so the 2019 failure was caused by the implementation and not by Raft.", paper, brief(v)))
	}
	return lines
}
