package release

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// ownBinary returns the test binary, as an example of a Go executable.
func ownBinary(t *testing.T) []byte {
	t.Helper()
	name, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestPlatform(t *testing.T) {
	if p, err := Platform(ownBinary(t)); err != nil || p != runtime.GOOS+"-"+runtime.GOARCH {
		t.Errorf("the test binary's platform is %q (error %v), want %s-%s", p, err, runtime.GOOS, runtime.GOARCH)
	}
	if p, err := Platform([]byte("#!/bin/sh\n")); err == nil {
		t.Errorf("a script is for %s", p)
	}
}

func TestBundle(t *testing.T) {
	with := []File{{"README.md", 0o644, []byte("read me")}}
	for platform, want := range map[string]string{
		"linux-arm64":   "kleeblatt-1.2-linux-arm64.tar.gz: kleeblatt-1.2-linux-arm64/kleeblatt*=program kleeblatt-1.2-linux-arm64/README.md=read me",
		"windows-amd64": "kleeblatt-1.2-windows-amd64.zip: kleeblatt-1.2-windows-amd64/kleeblatt.exe*=program kleeblatt-1.2-windows-amd64/README.md=read me",
	} {
		name, packed, err := Bundle([]byte("program"), platform, with, options)
		if err != nil {
			t.Fatal(err)
		}
		if got := name + ":" + filesOf(t, name, packed); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
		if _, again, _ := Bundle([]byte("program"), platform, with, options); !bytes.Equal(packed, again) {
			t.Errorf("%s: building the bundle twice gave different archives", name)
		}
	}
}

// filesOf lists the files of an archive as NAME=CONTENT, with a star after the names of
// executables.
func filesOf(t *testing.T, name string, packed []byte) (list string) {
	t.Helper()
	add := func(name string, mode os.FileMode, at time.Time, r io.Reader) {
		text, err := io.ReadAll(r)
		if err != nil || !at.Equal(options.Time) {
			t.Errorf("%s: %v, of %v", name, err, at)
		}
		if mode&0o111 != 0 {
			name += "*"
		}
		list += " " + name + "=" + string(text)
	}
	if strings.HasSuffix(name, ".zip") {
		z, err := zip.NewReader(bytes.NewReader(packed), int64(len(packed)))
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range z.File {
			r, err := f.Open()
			if err != nil {
				t.Fatal(err)
			}
			add(f.Name, f.Mode(), f.Modified, r)
		}
		return list
	}
	unzipped, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(unzipped); ; {
		h, err := r.Next()
		if err == io.EOF {
			return list
		}
		if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag != tar.TypeDir {
			add(h.Name, h.FileInfo().Mode(), h.ModTime, r)
		}
	}
}

func TestLicences(t *testing.T) {
	if all, err := Modules(ownBinary(t)); err != nil || all[0] != "kleeblatt" {
		t.Errorf("the test binary's modules are %q (error %v), want kleeblatt first", all, err)
	}
	b, err := Licences([]string{"kleeblatt", "github.com/miekg/dns", "github.com/goccy/go-yaml"})
	if err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(string(b), "\n======== ")[1:]
	for _, want := range []string{
		"kleeblatt: LICENSE\n", "github.com/miekg/dns@v", "github.com/goccy/go-yaml@v", "the library of Go: LICENSE\n",
	} {
		if !slices.ContainsFunc(parts, func(p string) bool { return strings.HasPrefix(p, want) }) {
			t.Errorf("the license text of %s is missing", want)
		}
	}
	for _, p := range parts {
		if len(p) < 200 {
			t.Errorf("too short for a license: %s", p)
		}
	}
}
