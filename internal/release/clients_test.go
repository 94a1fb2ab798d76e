package release

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

// TestClientPackagesHaveGuides checks that both packages have the same guides, that the index lists
// each, and that no link leads out of the package.
func TestClientPackagesHaveGuides(t *testing.T) {
	var served bytes.Buffer
	if err := packTarAtLevel(&served, "package/", []File{{"kleeblatt.js", 0o644, []byte("code")}}, options.Time,
		gzip.BestSpeed); err != nil {
		t.Fatal(err)
	}
	packages, err := ClientPackages(os.DirFS("../.."), served.Bytes(), options)
	if err != nil {
		t.Fatal(err)
	}
	wheel, err := zip.NewReader(bytes.NewReader(packages[0].Text), int64(len(packages[0].Text)))
	if err != nil {
		t.Fatal(err)
	}
	files, err := unpackNPM(packages[1].Text)
	if err != nil {
		t.Fatal(err)
	}
	npm := byName(files)
	if npm["kleeblatt.js"] != "code" || npm["docs/build/sync.md"] == "" ||
		!strings.Contains(npm["README.md"], "](docs/README.md)") {
		t.Error("the npm package lacks the code, a guide, or a README that leads to the index")
	}
	code := regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	link := regexp.MustCompile(`\]\(([^)#:]+)[#)]`)
	for name, text := range npm {
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
			if npm[path.Join(path.Dir(name), m[1])] == "" {
				t.Errorf("%s links to %s, which the package lacks", name, m[1])
			}
		}
		page, isGuide := strings.CutPrefix(name, "docs/")
		if !isGuide {
			continue
		}
		if inWheel, err := fs.ReadFile(wheel, "kleeblatt/"+name); string(inWheel) != text {
			t.Errorf("%s differs in the wheel (%v)", name, err)
		}
		if page != "README.md" && !strings.Contains(npm["docs/README.md"], "]("+page+")") {
			t.Errorf("the index lacks %s", page)
		}
	}
}
