//go:build !slim

package js

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func ask(path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	for _, h := range headers {
		k, v, _ := strings.Cut(h, ": ")
		r.Header.Set(k, v)
	}
	w := httptest.NewRecorder()
	ServeHTTP(w, r)
	return w
}

// TestServedClientIsSmall: a page gets the client in less than 34 KB, as one module that imports
// nothing.
func TestServedClientIsSmall(t *testing.T) {
	plain := ask("/kleeblatt.js")
	gzipped := ask("/kleeblatt.js", "Accept-Encoding: br, gzip")
	if n := gzipped.Body.Len(); n >= 34_000 || gzipped.Header().Get("Content-Encoding") != "gzip" {
		t.Errorf("%d bytes, %v", n, gzipped.Header())
	}
	z, err := gzip.NewReader(gzipped.Body)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err != nil || !bytes.Equal(text, plain.Body.Bytes()) {
		t.Errorf("another text, or none: %v", err)
	}
	if found := regexp.MustCompile(`\bimport\s*["({*]|\bfrom\s*"|\brequire\(`).Find(text); found != nil {
		t.Errorf("the module is not self-contained: %s", found)
	}
}

// TestFiles checks that pages of any origin may read the files, and that a browser's cached copy is
// not sent again.
func TestFiles(t *testing.T) {
	for path, kind := range map[string]string{
		"/kleeblatt.js": "text/javascript", "/kleeblatt.d.ts": "application/typescript",
		"/kleeblatt-outbox.js": "text/javascript", "/kleeblatt-outbox.d.ts": "application/typescript",
		"/kleeblatt-sync.js": "text/javascript", "/kleeblatt-sync.d.ts": "application/typescript",
	} {
		for _, encoding := range []string{"identity", "gzip"} {
			w := ask(path, "Accept-Encoding: "+encoding, "Origin: https://app.example")
			h := w.Header()
			if !Has(path) || w.Code != http.StatusOK || !strings.HasPrefix(h.Get("Content-Type"), kind) ||
				h.Get("Access-Control-Allow-Origin") != "*" {
				t.Errorf("%s: %d %v", path, w.Code, h)
			}
			if types := h.Get("X-TypeScript-Types"); kind == "text/javascript" &&
				types != "."+strings.TrimSuffix(path, "js")+"d.ts" {
				t.Errorf("%s has the types %q", path, types)
			}
			if w := ask(path, "Accept-Encoding: "+encoding, "If-None-Match: "+h.Get("ETag")); w.Code !=
				http.StatusNotModified || w.Body.Len() > 0 {
				t.Errorf("%s again, %s: %d, %d bytes", path, encoding, w.Code, w.Body.Len())
			}
		}
	}
	if Has("/kleeblatt") || Has("/") || Has("/README.md") {
		t.Error("other paths are not ours")
	}
}

// TestConditionalRequests checks that weak tags and lists of tags match, as proxies send them, and
// that HEAD returns the length without the file.
func TestConditionalRequests(t *testing.T) {
	whole := ask("/kleeblatt.js")
	tag := whole.Header().Get("ETag")
	for ifNoneMatch, want := range map[string]int{
		"W/" + tag: http.StatusNotModified, `"old", ` + tag: http.StatusNotModified, "*": http.StatusNotModified,
		`"old"`: http.StatusOK, strings.TrimSuffix(tag, `"`) + `-gzip"`: http.StatusOK,
	} {
		if w := ask("/kleeblatt.js", "If-None-Match: "+ifNoneMatch); w.Code != want {
			t.Errorf("%s: %d, want %d", ifNoneMatch, w.Code, want)
		}
	}
	head := httptest.NewRecorder()
	ServeHTTP(head, httptest.NewRequest(http.MethodHead, "/kleeblatt.js", nil))
	if head.Body.Len() > 0 || head.Result().ContentLength != int64(whole.Body.Len()) {
		t.Errorf("HEAD: %d bytes, %v", head.Body.Len(), head.Header())
	}
}
