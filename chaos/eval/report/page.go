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
		"plots": (*Table).plots, "table": (*Table).table, "headlines": (*Chapter).headlines,
		"charts": (*Chapter).charts, "dataURL": dataURL,
	}).Parse(pageText))
	code = regexp.MustCompile("`([^`]*)`")
)

// words escapes a text, and formats its `code`.
func words(s string) template.HTML {
	return template.HTML(code.ReplaceAllString(template.HTMLEscapeString(s), "<code>$1</code>"))
}

func dataURL(svg string) template.URL {
	return template.URL("data:image/svg+xml;base64," + base64.StdEncoding.EncodeToString([]byte(svg)))
}

// html writes the report as a self-contained page.
func (b *Book) html(w io.Writer) error {
	return pageTemplate.Execute(w, map[string]any{
		"Warnings": b.Warnings(), "Legend": legend, "Sections": b.conditions(), "Chapters": b.Chapters,
	})
}
