//go:build !slim

package js

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestPackageContents checks that the npm package holds package.json and the files that it lists,
// unchanged.
func TestPackageContents(t *testing.T) {
	var listed struct{ Files []string }
	if err := json.Unmarshal(packageJSON, &listed); err != nil {
		t.Fatal(err)
	}

	z, err := gzip.NewReader(bytes.NewReader(Package()))
	if err != nil {
		t.Fatal(err)
	}
	if !z.ModTime.IsZero() {
		t.Errorf("the archive is dated %v, want no date", z.ModTime)
	}

	var names []string
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			t.Fatal(err)
		}

		name, inFolder := strings.CutPrefix(h.Name, "package/")
		names = append(names, name)
		if !inFolder {
			t.Errorf("%s is outside the folder package", h.Name)
		}
		if !h.ModTime.Equal(npmPackModTime) {
			t.Errorf("%s is dated %v, want %v", h.Name, h.ModTime, npmPackModTime)
		}

		got, _ := io.ReadAll(r)
		if name == "package.json" {
			checkManifest(t, got)
			continue
		}

		want, err := os.ReadFile(name)
		if err != nil {
			t.Fatalf("read the source of %s: %v", h.Name, err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s differs from its source", h.Name)
		}
	}

	want := append(listed.Files, "package.json")
	slices.Sort(names)
	slices.Sort(want)
	if !slices.Equal(names, want) {
		t.Errorf("the package has %q, want %q", names, want)
	}
}

func checkManifest(t *testing.T, text []byte) {
	t.Helper()
	var fields map[string]any
	if err := json.Unmarshal(text, &fields); err != nil {
		t.Fatalf("parse the shipped package.json: %v", err)
	}
	if fields["exports"] == nil {
		t.Error("the shipped package.json has no exports")
	}

	for _, name := range []string{"scripts", "dependencies", "devDependencies", "optionalDependencies"} {
		if fields[name] != nil {
			t.Errorf("the shipped package.json has %s, want none", name)
		}
	}
}

// TestPackageServed checks that the package is never compressed a second time, which would confuse
// curl -O and npm.
func TestPackageServed(t *testing.T) {
	if !Has("/kleeblatt.tgz") {
		t.Error("Has does not report the served package")
	}

	for _, encoding := range []string{"identity", "gzip"} {
		w := ask("/kleeblatt.tgz", "Accept-Encoding: "+encoding)
		h := w.Header()
		if !bytes.Equal(w.Body.Bytes(), Package()) {
			t.Errorf("%s: the response of %d bytes differs from the package", encoding, w.Body.Len())
		}
		if got := h.Get("Content-Encoding"); got != "" {
			t.Errorf("%s: the package is served with the encoding %q, want none", encoding, got)
		}
		if got := h.Get("Content-Type"); got != "application/gzip" {
			t.Errorf("%s: the package has the type %q, want application/gzip", encoding, got)
		}
		if got := h.Get("Access-Control-Allow-Origin"); got != "*" {
			t.Errorf("%s: the package is allowed for the origin %q, want *", encoding, got)
		}

		again := ask("/kleeblatt.tgz", "Accept-Encoding: "+encoding, "If-None-Match: "+h.Get("ETag"))
		if again.Code != http.StatusNotModified {
			t.Errorf("%s: the request for the cached package got status %d, want 304", encoding, again.Code)
		}
	}
}
