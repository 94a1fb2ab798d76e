//go:build !slim

package admin

import (
	"embed"
	"html/template"
	"net/http"
	"path"
)

// The page is HTML, CSS and JavaScript as they stand in the folder page. index.html is a template, so that the
// page has something to tell without JavaScript, too.

//go:embed page
var pageFiles embed.FS

var pageTemplate = template.Must(template.ParseFS(pageFiles, "page/index.html"))

// pageTypes are the files that a browser may ask for, by the end of their names.
var pageTypes = map[string]string{
	".css": "text/css; charset=utf-8",
	".js":  "text/javascript; charset=utf-8",
	".svg": "image/svg+xml",
}

// pagePolicy allows the node's own files and nothing else. Names and URIs come from strangers: no browser makes
// markup of a text here, even if the page's script told it to.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

func init() {
	openPaths["/"] = true
	files, _ := pageFiles.ReadDir("page")
	for _, f := range files {
		openPaths["/page/"+f.Name()] = true
	}
}

func (h *handler) addPage(mux *http.ServeMux) {
	l := &live{h: h}
	mux.HandleFunc("GET /{$}", l.page)
	mux.HandleFunc("GET /page/{file}", pageFile)
	mux.HandleFunc("GET /live", l.stream)
}

func (l *live) page(w http.ResponseWriter, r *http.Request) {
	head := w.Header()
	head.Set("Content-Type", "text/html; charset=utf-8")
	head.Set("Content-Security-Policy", pagePolicy)
	head.Set("Referrer-Policy", "no-referrer")
	p := guarded
	if !l.h.guarded || l.h.trusts(r) {
		p = l.tell().picture
	}
	if err := pageTemplate.Execute(w, p); err != nil {
		return // the reader is gone
	}
}

func pageFile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("file")
	kind := pageTypes[path.Ext(name)]
	b, err := pageFiles.ReadFile("page/" + name)
	if kind == "" || err != nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", kind)
	w.Write(b)
}
