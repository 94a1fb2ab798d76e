package report

import (
	_ "embed"
	"encoding/base64"
	"html/template"
	"io"
	"regexp"
)

//go:embed page.html
var pageText string

var (
	pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{
		"svg": func(p *Plot) template.HTML { return template.HTML(p.SVG()) }, "words": words,
		"plots": (*Table).plots, "sweeps": (*Chapter).sweeps, "table": (*Table).table, "heading": (*Table).heading,
	}).Parse(pageText))
	code = regexp.MustCompile("`([^`]*)`")
)

// words escapes a text, and formats its `code`.
func words(s string) template.HTML {
	return template.HTML(code.ReplaceAllString(template.HTMLEscapeString(s), "<code>$1</code>"))
}

// HTML writes the report as a self-contained page.
func (b *Book) HTML(w io.Writer) error {
	return pageTemplate.Execute(w, map[string]any{
		"Omissions": b.omissions(), "Legend": legend, "Sections": b.sections(), "Chapters": b.Chapters,
		"Chart": template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(b.Chart()))),
	})
}
