package release

import (
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// markdownLinkPattern matches a Markdown link or image. Its groups are the text, the target and the
// anchor.
var markdownLinkPattern = regexp.MustCompile(`\[((?:[^\[\]]|\[[^\[\]]*\])*)\]\(([^)\s#]*)(#[^)\s]*)?\)`)

// Manual returns the manual as a self-contained folder, given the root of the source tree. The
// folder holds the contents of docs/, and below files/ every other file that a page links to. Links
// are rewritten to match. A link to Go source or to a directory becomes plain text with the path,
// because packages do not ship the source. A link to a missing file is an error.
func Manual(source fs.FS) ([]File, error) {
	m := manualBuilder{source: source}
	err := fs.WalkDir(source, "docs", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			m.sourcePaths = append(m.sourcePaths, name)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	var files []File
	// the length is checked on each pass, because rewriteLink appends linked files to m.sourcePaths
	for i := 0; i < len(m.sourcePaths); i++ {
		name := m.sourcePaths[i]
		text, err := fs.ReadFile(source, name)
		if err == nil && path.Ext(name) == ".md" {
			text, err = rewritePageLinks(name, string(text), m.rewriteLink)
		}
		if err != nil {
			return nil, err
		}
		files = append(files, File{pathInManual(name), 0o644, text})
	}
	return files, nil
}

type manualBuilder struct {
	source      fs.FS
	sourcePaths []string // the paths in the source tree of the files that belong to the manual
}

// pathInManual returns the path of a source file within the manual.
func pathInManual(name string) string {
	if rest, ok := strings.CutPrefix(name, "docs/"); ok {
		return rest
	}
	return "files/" + name
}

// rewritePageLinks rewrites the links of a page, except in fenced code blocks and code spans.
func rewritePageLinks(page, text string, rewrite func(page, link string) (string, error)) ([]byte, error) {
	parts := strings.Split(text, "```")
	for i := 0; i < len(parts); i += 2 {
		prose := parts[i]
		copiedUpTo := 0
		var b strings.Builder
		for _, at := range markdownLinkPattern.FindAllStringIndex(prose, -1) {
			line := prose[strings.LastIndexByte(prose[:at[0]], '\n')+1 : at[0]]
			if strings.Count(line, "`")%2 == 1 {
				continue
			}
			link, err := rewrite(page, prose[at[0]:at[1]])
			if err != nil {
				return nil, err
			}
			before := prose[copiedUpTo:at[0]]
			if !strings.HasPrefix(link, "[") {
				before = strings.TrimSuffix(before, "!") // an image has become text
			}
			b.WriteString(before + link)
			copiedUpTo = at[1]
		}
		parts[i] = b.String() + prose[copiedUpTo:]
	}
	return []byte(strings.Join(parts, "```")), nil
}

// rewriteLink rewrites one Markdown link so that it works in the packaged manual, and adds the
// linked file to the manual.
func (m *manualBuilder) rewriteLink(page, link string) (string, error) {
	groups := markdownLinkPattern.FindStringSubmatch(link)
	text := groups[1]
	target := groups[2]
	anchor := groups[3]
	if target == "" || strings.Contains(target, ":") {
		return link, nil
	}
	name := path.Join(path.Dir(page), target)
	info, err := fs.Stat(m.source, name)
	switch {
	case err != nil:
		return "", fmt.Errorf("%s has a broken link: %w", page, err)
	case info.IsDir() && strings.HasPrefix(name, "docs/"): // all of docs/ is in the manual, so the link stays valid
	case info.IsDir() || path.Ext(name) == ".go":
		return fmt.Sprintf("%s (`%s` in the source)", text, name), nil
	case !slices.Contains(m.sourcePaths, name):
		m.sourcePaths = append(m.sourcePaths, name)
	}
	relative, err := filepath.Rel(path.Dir(pathInManual(page)), pathInManual(name))
	return fmt.Sprintf("[%s](%s%s)", text, filepath.ToSlash(relative), anchor), err
}
