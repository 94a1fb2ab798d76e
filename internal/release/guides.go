package release

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// guidePages lists the pages of the manual that the clients' packages include, in the order of
// their index. Both packages have all of them, because an application often uses both clients.
var guidePages = []string{
	"start/wamp.md", "start/guarantees.md", "start/installation.md", "start/production.md",
	"start/http-backend.md", "start/nextjs.md", "start/django.md", "start/postgres.md", "start/board-tutorial.md",
	"clients/javascript.md", "clients/react.md", "clients/python.md", "clients/backend-libraries.md",
	"clients/http-bridge.md",
	"build/choosing.md", "build/sync.md", "build/pubsub.md", "build/calls.md",
	"build/http-procedures.md", "build/recovery.md", "build/presence.md", "build/history.md",
	"build/retained-events.md", "build/streams.md", "build/outbox.md",
	"build/tenants.md", "build/tracing.md", "build/testing-applications.md",
	"security/authentication.md", "security/tokens.md", "security/authorization.md", "security/withdrawing-access.md",
	"reference/clients.md", "reference/errors.md", "reference/serialization.md", "reference/postgres.md",
}

const guideIndexHeader = `# Application guides

These pages of the kleeblatt manual describe version %s. To keep a page equal to your database, begin with
[sync](build/sync.md). The release's archives and Debian packages have the full manual.

| page | contents |
|---|---|
`

// applicationGuides returns the guides and their index, with paths below docs/, given the root of
// the source tree. The index repeats their rows in that of the manual.
func applicationGuides(source fs.FS, version string) ([]File, error) {
	manualIndex, err := fs.ReadFile(source, "docs/README.md")
	if err != nil {
		return nil, err
	}
	rows := slices.Collect(strings.Lines(string(manualIndex)))
	index := fmt.Appendf(nil, guideIndexHeader, version)
	var files []File
	for _, page := range guidePages {
		row := slices.IndexFunc(rows, func(line string) bool { return strings.Contains(line, "]("+page+") | ") })
		if row < 0 {
			return nil,
				fmt.Errorf("docs/README.md has no row for %s: add one, or remove the page from guidePages", page)
		}
		index = append(index, rows[row]...)
		text, err := fs.ReadFile(source, "docs/"+page)
		if err != nil {
			return nil, err
		}
		files = append(files, File{"docs/" + page, 0o644, text})
	}
	files = append(files, File{"docs/README.md", 0o644, index})
	for i, f := range files {
		files[i].Text, err = rewritePageLinks(f.Name, string(f.Text), rewriteGuideLink)
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

// rewriteGuideLink turns a link to anything but a guide into plain text with the path.
func rewriteGuideLink(page, link string) (string, error) {
	groups := markdownLinkPattern.FindStringSubmatch(link)
	text := groups[1]
	target := groups[2]
	name, inManual := strings.CutPrefix(path.Join(path.Dir(page), target), "docs/")
	switch {
	case target == "" || strings.Contains(target, ":") || slices.Contains(guidePages, name):
		return link, nil
	case inManual:
		return fmt.Sprintf("%s (`%s` in the full manual)", text, name), nil
	case strings.HasSuffix(name, ".d.ts"):
		return text + " in the npm package", nil
	}
	return fmt.Sprintf("%s (`%s` in the source)", text, name), nil
}
