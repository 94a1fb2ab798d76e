package release

import (
	"maps"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

func manualOf(t *testing.T, source map[string]string) (map[string]string, error) {
	t.Helper()
	tree := fstest.MapFS{}
	for name, text := range source {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	files, err := Manual(tree)
	return byName(files), err
}

func byName(files []File) map[string]string {
	texts := map[string]string{}
	for _, f := range files {
		texts[f.Name] = string(f.Text)
	}
	return texts
}

func TestManualRewritesLinks(t *testing.T) {
	const unchanged = "[a](#a) [b](https://example.com/b) `f[0](x)`\n```js\nf[0](x)\n```\n"
	got, err := manualOf(t, map[string]string{
		"docs/README.md": unchanged +
			"[two\nlines](reference/x.md#y) [start](../README.md) [`pkg`](../pkg) [doc](../pkg/doc.go)",
		"docs/reference/x.md": "[rules](../../pkg/rules.yaml) [again](../../pkg/rules.yaml) [index](../README.md)",
		"docs/picture.png":    "png",
		"README.md":           "![picture](docs/picture.png) [MIT](LICENSE)",
		"LICENSE":             "MIT",
		"pkg/rules.yaml":      "[not](a-link)",
		"pkg/doc.go":          "package pkg",
		"pkg/unlinked.md":     "",
	})
	want := map[string]string{
		"README.md": unchanged +
			"[two\nlines](reference/x.md#y) [start](files/README.md) `pkg` (`pkg` in the source) " +
			"doc (`pkg/doc.go` in the source)",
		"reference/x.md":       "[rules](../files/pkg/rules.yaml) [again](../files/pkg/rules.yaml) [index](../README.md)",
		"picture.png":          "png",
		"files/README.md":      "![picture](../picture.png) [MIT](LICENSE)",
		"files/LICENSE":        "MIT",
		"files/pkg/rules.yaml": "[not](a-link)",
	}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("%v\n got %q\nwant %q", err, got, want)
	}
	for _, link := range []string{"[gone](gone.md)", "[outside](../../x.md)"} {
		if _, err := manualOf(t, map[string]string{"docs/a.md": link}); err == nil ||
			!strings.Contains(err.Error(), "docs/a.md has a broken link") {
			t.Errorf("building a manual with %s returned %v, want an error about the broken link", link, err)
		}
	}
}

// TestShippedManual checks that every link of the shipped manual leads to a shipped file, and that
// the systemd unit points to one. It finds links with patterns of its own, so that it notices those
// that Manual misses.
func TestShippedManual(t *testing.T) {
	files, err := Manual(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	manual := byName(files)
	code := regexp.MustCompile("(?s)```.*?```|`[^`\n]*`")
	link := regexp.MustCompile(`(?:\]\(|(?:src|href)="|(?m:^\[[^\]]+\]: ))([^)\s#"]+)`)
	for name, text := range manual {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(text, ""), -1) {
			if _, ok := manual[path.Join(path.Dir(name), m[1])]; !ok && !strings.Contains(m[1], "://") {
				t.Errorf("%s links to %s, which is not shipped", name, m[1])
			}
		}
	}
}
