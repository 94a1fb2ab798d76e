//go:build !slim

package js

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip" // its output is smaller than that of the standard library
)

//go:embed kleeblatt*.js kleeblatt*.cjs kleeblatt*.d.ts kleeblatt*.d.cts
var embeddedClientFiles embed.FS

// contentTypes maps file extensions to content types. Browsers run a module only if it has a
// JavaScript content type.
var contentTypes = map[string]string{
	".js":  "text/javascript; charset=utf-8",
	".ts":  "application/typescript; charset=utf-8",
	".tgz": "application/gzip",
}

// servedFile is a response body with its ETag.
type servedFile struct {
	plainBytes, gzippedBytes []byte // gzippedBytes is nil if the file is already compressed
	etag                     string
}

// servedFiles prepares the responses on first use.
var servedFiles = sync.OnceValue(func() map[string]servedFile {
	all := map[string]servedFile{}
	entries, _ := embeddedClientFiles.ReadDir(".")
	for _, e := range entries {
		if !Has("/" + e.Name()) {
			continue
		}

		plain, _ := embeddedClientFiles.ReadFile(e.Name())
		var gzipped bytes.Buffer
		z, _ := gzip.NewWriterLevel(&gzipped, gzip.BestCompression)
		z.Write(plain)
		z.Close()

		digest := sha256.Sum256(plain)
		all["/"+e.Name()] = servedFile{
			plainBytes:   plain,
			gzippedBytes: gzipped.Bytes(),
			etag:         hex.EncodeToString(digest[:8]),
		}
	}

	packed := Package()
	digest := sha256.Sum256(packed)
	// The archive is already compressed.
	all["/kleeblatt.tgz"] = servedFile{plainBytes: packed, etag: hex.EncodeToString(digest[:8])}
	return all
})

// ServeHTTP serves a path for which [Has] returns true. The files are public, so pages of any
// origin may read them. Browsers cache them but revalidate on every use, because the node may have
// been upgraded.
func ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := servedFiles()[r.URL.Path]
	body := f.plainBytes

	h := w.Header()
	h.Set("Content-Type", contentTypes[path.Ext(r.URL.Path)])
	h.Set("Access-Control-Allow-Origin", "*")
	h.Set("Cache-Control", "no-cache")
	h.Set("Vary", "Accept-Encoding")
	if module, ok := strings.CutSuffix(r.URL.Path, ".js"); ok {
		h.Set("X-TypeScript-Types", "."+module+".d.ts") // Deno finds the type declarations through this header
	}

	if f.gzippedBytes != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.gzippedBytes
		f.etag += "-gzip"
	}

	tag := `"` + f.etag + `"`
	h.Set("ETag", tag)
	// http.ServeContent would add range requests and MIME tables to the binary, which these small
	// files do not need.
	if ifNoneMatch := r.Header.Get("If-None-Match"); ifNoneMatch == "*" || strings.Contains(ifNoneMatch, tag) {
		h.Del("Content-Encoding")
		w.WriteHeader(http.StatusNotModified)
		return
	}

	h.Set("Content-Length", strconv.Itoa(len(body)))
	if r.Method != http.MethodHead {
		w.Write(body)
	}
}
