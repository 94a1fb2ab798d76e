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

// TestServedClientIsSmall: a page gets the client in less than 44 KB, as one module that imports
// nothing.
func TestServedClientIsSmall(t *testing.T) {
	plain := ask("/kleeblatt.js")
	gzipped := ask("/kleeblatt.js", "Accept-Encoding: br, gzip")
	if n := gzipped.Body.Len(); n >= 44_000 {
		t.Errorf("the compressed client has %d bytes, want less than 44000", n)
	}
	if got := gzipped.Header().Get("Content-Encoding"); got != "gzip" {
		t.Errorf("the client is served with the encoding %q, want gzip", got)
	}

	z, err := gzip.NewReader(gzipped.Body)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err != nil {
		t.Fatalf("decompress the client: %v", err)
	}
	if !bytes.Equal(text, plain.Body.Bytes()) {
		t.Error("the decompressed client differs from the one that is served without compression")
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
		if !Has(path) {
			t.Errorf("Has does not report the served file %s", path)
		}

		for _, encoding := range []string{"identity", "gzip"} {
			w := ask(path, "Accept-Encoding: "+encoding, "Origin: https://app.example")
			h := w.Header()
			if w.Code != http.StatusOK {
				t.Errorf("%s with %s got status %d, want 200", path, encoding, w.Code)
			}
			if got := h.Get("Content-Type"); !strings.HasPrefix(got, kind) {
				t.Errorf("%s with %s has the type %q, want %s", path, encoding, got, kind)
			}
			if got := h.Get("Access-Control-Allow-Origin"); got != "*" {
				t.Errorf("%s with %s is allowed for the origin %q, want *", path, encoding, got)
			}
			wantTypes := "." + strings.TrimSuffix(path, "js") + "d.ts"
			if types := h.Get("X-TypeScript-Types"); kind == "text/javascript" && types != wantTypes {
				t.Errorf("%s has the types %q, want %q", path, types, wantTypes)
			}

			again := ask(path, "Accept-Encoding: "+encoding, "If-None-Match: "+h.Get("ETag"))
			if again.Code != http.StatusNotModified {
				t.Errorf("the cached %s with %s got status %d, want 304", path, encoding, again.Code)
			}
			if again.Body.Len() > 0 {
				t.Errorf("the cached %s with %s got %d bytes, want no body", path, encoding, again.Body.Len())
			}
		}
	}

	for _, path := range []string{"/kleeblatt", "/", "/README.md"} {
		if Has(path) {
			t.Errorf("Has reports %s, want only the client's files", path)
		}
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
			t.Errorf("a request with If-None-Match: %s got status %d, want %d", ifNoneMatch, w.Code, want)
		}
	}

	head := httptest.NewRecorder()
	ServeHTTP(head, httptest.NewRequest(http.MethodHead, "/kleeblatt.js", nil))
	if head.Body.Len() > 0 {
		t.Errorf("HEAD got %d bytes, want no body", head.Body.Len())
	}
	if got := head.Result().ContentLength; got != int64(whole.Body.Len()) {
		t.Errorf("HEAD reports the length %d, want %d", got, whole.Body.Len())
	}
}
