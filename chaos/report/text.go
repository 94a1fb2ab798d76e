package report

import (
	"cmp"
	"fmt"
	"strings"
)

// The names of the generated files. They link to each other, so they belong in one directory.
const (
	TextFile    = "RESULTS.md"
	FiguresFile = "FIGURES.md"
	ChartFile   = "RESULTS.svg"
)

// Paragraphs that the Markdown and HTML reports share.
const (
	introduction = "kleeblatt replicates its routing table by gossip instead of consensus. To measure that trade-off, this evaluation runs the same router with either protocol and changes nothing else. " +
		"`raft` is a Raft library with its default timeouts, `raft-lan` the same library tuned for a LAN, and `raft-etcd` the library of etcd."
	verdictRules      = "The same rules apply to both protocols. A property holds for Raft if it holds for any Raft variant. A verdict is open if no run addresses the strongest objection."
	peersIntroduction = "`gossip` and `nats` are clusters, so their events and calls cross nodes. `single` is one kleeblatt node, and `crossbar` is one Crossbar process."
	paperIntroduction = "A draft paper from June 2019 compared the Raft-based WAMP router Autobahnkreuz with Emitter and Crossbar, on different hardware. Scenarios L1 to L5 repeat its experiments."
)

// Files are the report as text, its picture, and the page with all figures.
func (b *Book) Files() map[string][]byte {
	return map[string][]byte{TextFile: b.Markdown(), FiguresFile: b.Figures(), ChartFile: []byte(b.Chart())}
}

// page is a text that is being written.
type page struct{ strings.Builder }

func (p *page) say(words string) { p.WriteString("\n" + wrap(words, "") + "\n") }
func (p *page) head(level int, what string) {
	p.WriteString("\n" + strings.Repeat("#", level) + " " + what + "\n")
}

func (p *page) list(lines []string) {
	if len(lines) > 0 {
		p.WriteString("\n")
	}
	for _, line := range lines {
		p.WriteString(wrap("- "+line, "  ") + "\n")
	}
}

func (p *page) sheet(s *Sheet) {
	if s == nil || len(s.Rows) == 0 {
		return
	}
	fmt.Fprintf(p, "\n| %s |\n|---%s|\n", strings.Join(s.Head, " | "), strings.Repeat("|---:", len(s.Head)-1))
	for _, row := range s.Rows {
		fmt.Fprintf(p, "| %s |\n", strings.Join(row, " | "))
	}
}

// Markdown is the report as text: the answer, then a verdict for each property, then how it was measured.
func (b *Book) Markdown() []byte {
	p := &page{}
	p.WriteString("# Evaluation: gossip or Raft?\n")
	p.say(introduction)
	p.say(strings.Join(b.answer(), " "))
	fmt.Fprintf(p, "\n![%s](%s)\n", "Bar charts of the advantages of gossip and of Raft, with the figures of the table below", ChartFile)
	p.sheet(b.sides())
	p.list(b.notes())
	p.say(fmt.Sprintf("This page is generated from the raw results of %s. The [figures page](%s) has the method, the systems, the scenarios (A2, C1 and so on) and the range of each figure.", b.origin(), FiguresFile))
	p.head(2, "Verdicts")
	p.say(verdictRules)
	verdicts := b.Verdicts()
	overview := &Sheet{Head: []string{"", "property", "verdict"}}
	for _, v := range verdicts {
		overview.Rows = append(overview.Rows, []string{v.ID, v.Property, "**" + v.Says() + "**"})
	}
	p.leftSheet(overview)
	for _, v := range verdicts {
		p.head(3, v.ID+": "+v.Says())
		p.say(v.Sentence)
		p.sheet(v.Sheet)
		p.say("**Strongest objection in favor of " + v.Side + ":** " + v.Objection)
		p.say("**Response:** " + v.Answer)
	}
	p.head(2, "Key figures")
	p.say(ledgers)
	p.sheet(b.ledger())
	p.head(2, "Comparison with the 2019 paper")
	p.say(paperIntroduction)
	if said := b.behind(); said != "" {
		p.say(said)
	}
	p.sheet(b.then())
	p.list(b.paperNotes())
	if peers := b.peers(); peers != nil {
		p.head(2, "Comparison with NATS and Crossbar")
		p.say(peersIntroduction)
		p.sheet(peers)
	}
	p.head(2, "Test environment")
	p.list(b.facts())
	p.head(2, "Reproducing the results")
	p.say("`make evaluate` runs a short version in about 15 minutes, and `make evaluate-full` runs the full evaluation. " + needs())
	p.head(2, "Limitations")
	p.list(b.gaps())
	return []byte(p.String())
}

// leftSheet is a table of words.
func (p *page) leftSheet(s *Sheet) {
	fmt.Fprintf(p, "\n| %s |\n|%s\n", strings.Join(s.Head, " | "), strings.Repeat("---|", len(s.Head)))
	for _, row := range s.Rows {
		fmt.Fprintf(p, "| %s |\n", strings.Join(row, " | "))
	}
}

// ledger has all these figures, and who is better.
func (b *Book) ledger() *Sheet {
	s := &Sheet{Head: []string{"", "gossip", "Raft", "better"}}
	for _, p := range b.points() {
		s.Rows = append(s.Rows, []string{p.Label, brief(p.Gossip), brief(p.Raft), cmp.Or(p.Better, "–")})
	}
	return s
}

// sides has what speaks for each side at the same height.
func (b *Book) sides() *Sheet {
	gossip, raft := b.speaking("gossip"), b.speaking("Raft")
	s := &Sheet{Head: []string{"advantage of gossip", "gossip", "Raft", "advantage of Raft", "gossip", "Raft"}}
	half := func(points []Point, i int) []string {
		if i >= len(points) {
			return []string{"", "", ""}
		}
		return []string{points[i].Label, brief(points[i].Gossip), brief(points[i].Raft)}
	}
	for i := range max(len(gossip), len(raft)) {
		s.Rows = append(s.Rows, append(half(gossip, i), half(raft, i)...))
	}
	return s
}
