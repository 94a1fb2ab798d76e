//go:build !slim

package js

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

//go:embed kleeblatt.js kleeblatt.d.ts
var sources embed.FS

// types are those of the files, by the end of their names. Browsers run a module only if it is JavaScript by its type.
var types = map[string]string{".js": "text/javascript; charset=utf-8", ".ts": "application/typescript; charset=utf-8", ".tgz": "application/gzip"}

// comment is a line of JavaScript that has nothing else.
var comment = regexp.MustCompile(`(?m)^ *(//.*|/\*\*.*\*/|/\*\*|\* .*|\*/)$`)

// file is one of them as it is sent.
type file struct {
	plain, small []byte // small: by gzip
	tag          string
}

// files are made when somebody asks for the first time. In place of comments the client has empty lines, so that it is
// smaller by a fifth, and what a browser says of a line is true of the source.
var files = sync.OnceValue(func() map[string]file {
	all := map[string]file{}
	entries, _ := sources.ReadDir(".")
	for _, e := range entries {
		plain, _ := sources.ReadFile(e.Name())
		if path.Ext(e.Name()) == ".js" {
			plain = comment.ReplaceAll(plain, nil)
		}
		var small bytes.Buffer
		z, _ := gzip.NewWriterLevel(&small, gzip.BestCompression)
		z.Write(plain)
		z.Close()
		sum := sha256.Sum256(plain)
		all["/"+e.Name()] = file{plain: plain, small: small.Bytes(), tag: hex.EncodeToString(sum[:8])}
	}
	packed := Package()
	sum := sha256.Sum256(packed)
	all["/kleeblatt.tgz"] = file{plain: packed, tag: hex.EncodeToString(sum[:8])} // already compressed
	return all
})

// ServeHTTP answers a request for a path that [Has] knows. Any page may read the files, as anybody else may. A browser
// keeps them, and asks each time whether they have changed: the node may have got another version.
func ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := files()[r.URL.Path]
	body := f.plain
	h := w.Header()
	h.Set("Content-Type", types[path.Ext(r.URL.Path)])
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Cache-Control", "no-cache")
	h.Set("Vary", "Accept-Encoding")
	h.Set("X-TypeScript-Types", "./kleeblatt.d.ts") // Deno reads it
	if f.small != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body, f.tag = f.small, f.tag+"-gzip"
	}
	tag := `"` + f.tag + `"`
	h.Set("ETag", tag)
	// http.ServeContent would link ranges and tables of types into the program, which files of this size do not need.
	if had := r.Header.Get("If-None-Match"); had == "*" || strings.Contains(had, tag) {
		h.Del("Content-Encoding")
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Length", strconv.Itoa(len(body)))
	if r.Method != http.MethodHead {
		w.Write(body)
	}
}
