package report

import (
	_ "embed"
	"html/template"
	"io"
	"regexp"
	"strings"
)

//go:embed page.html
var pageText string

var (
	pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
		"svg": func(p *Plot) template.HTML { return template.HTML(p.SVG()) }, "words": words,
		"plots": (*Table).plots, "sweeps": (*Chapter).sweeps, "table": (*Table).table, "heading": (*Table).heading,
	}).Parse(pageText))
	code = regexp.MustCompile("`([^`]*)`")
	bold = regexp.MustCompile(`\*\*([^*]*)\*\*`)
)

// words is a sentence in which `code` and **what counts** are marked.
func words(s string) template.HTML {
	return template.HTML(bold.ReplaceAllString(code.ReplaceAllString(template.HTMLEscapeString(s), "<code>$1</code>"), "<b>$1</b>"))
}

// HTML writes the report as one page that needs nothing else.
func (b *Book) HTML(w io.Writer) error {
	return pageTemplate.Execute(w, map[string]any{
		"Introduction": introduction, "Rules": verdictRules, "PaperIntroduction": paperIntroduction, "PeersIntroduction": peersIntroduction,
		"Answer": b.answer(), "Chart": template.HTML(strings.Replace(b.Chart(), standalone, "", 1)), "Notes": b.notes(), "Behind": b.behind(), "Peers": b.peers(), "Judged": ledgers, "Ledger": b.ledger(), "Verdicts": b.Verdicts(), "Then": b.then(), "Paper": b.paperNotes(),
		"Origin": b.origin(), "Needs": needs(), "Winners": winners, "Raft": b.raftWins(), "Method": b.method(), "Facts": b.facts(), "Tested": b.tested(), "Gaps": b.gaps(), "Chapters": b.Chapters,
	})
}
