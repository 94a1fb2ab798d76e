package lint

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests keep the manual a description of today's product.

// pagesAboutReleases may name any release: the upgrade notes, and the measurements.
var pagesAboutReleases = []string{
	"docs/CHANGELOG.md", "docs/operate/rolling-restarts.md",
	"docs/internals/performance.md", "docs/internals/evaluation.md",
}

var (
	// decimalInText matches a number such as 0.8, but not a part of an address or a file name.
	decimalInText = regexp.MustCompile(`(?:^|[ (])(0\.\d+)[.,;:)]*(?: |$)`)
	// A number is a release if it has these words before or after it, and no unit.
	beforeRelease = regexp.MustCompile(
		`(?i)\b(releases?|versions?|kleeblatt|runs?|before|since|than|node of|nodes of) $`,
	)
	afterRelease = regexp.MustCompile(`^ (nodes?|clients?|peers?|(or|and) (later|newer|older|earlier))\b`)
	unitInText   = regexp.MustCompile(`^ (%|(m?s|[KMG]i?B|CPUs?|times)\b)`)

	releaseEntry = regexp.MustCompile(`newRelease\("(\d+\.\d+)"`)

	hexWord        = regexp.MustCompile(`\b[0-9a-f]{7,40}\b`)
	urlInText      = regexp.MustCompile(`\w+://\S+`)
	exceptionsLink = regexp.MustCompile(`(?i)\[(\w+ )?exceptions?\]\(`)
)

func isManualPage(path string) bool {
	return path == "README.md" || (under(path, "docs") && strings.HasSuffix(path, ".md"))
}

// checkProse reports each text that find returns for a line of a page. It skips code blocks and
// generated blocks.
func checkProse(t *testing.T, page string, find func(line string) []string, remedy string) {
	t.Helper()
	inCode := false
	inGenerated := false
	for i, line := range strings.Split(read(t, page), "\n") {
		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			inCode = !inCode
		case strings.HasPrefix(line, "<!-- generated:"):
			inGenerated = true
		case strings.HasPrefix(line, "<!-- end generated"):
			inGenerated = false
		case !inCode && !inGenerated:
			for _, text := range find(line) {
				t.Errorf("%s:%d has %q: %s", page, i+1, text, remedy)
			}
		}
	}
}

// releasesIn returns the release numbers in a line, except that of a measured build, as in "ran on
// a development build of release 0.7".
func releasesIn(line string) (releases []string) {
	for _, at := range decimalInText.FindAllStringSubmatchIndex(line, -1) {
		before := line[:at[2]]
		number := line[at[2]:at[3]]
		after := line[at[3]:]

		isRelease := beforeRelease.MatchString(before) || afterRelease.MatchString(after)
		if isRelease && !unitInText.MatchString(after) && !strings.HasSuffix(before, "build of release ") {
			releases = append(releases, number)
		}
	}
	return releases
}

// commitsIn returns the commit ids in a line. It skips URLs, which may pin the revision of another
// project.
func commitsIn(line string) []string {
	return slices.DeleteFunc(hexWord.FindAllString(urlInText.ReplaceAllString(line, ""), -1), func(word string) bool {
		return !strings.ContainsAny(word, "abcdef") || !strings.ContainsAny(word, "0123456789")
	})
}

func exceptionsLinksIn(line string) []string { return exceptionsLink.FindAllString(line, -1) }

func TestGuidesNameNoEarlierRelease(t *testing.T) {
	// A number that no earlier release had is the current version, or that of another program.
	earlier := map[string]bool{}
	for _, m := range releaseEntry.FindAllStringSubmatch(read(t, "internal/testing/e2e/release.go"), -1) {
		earlier[m[1]] = true
	}
	if len(earlier) == 0 {
		t.Fatal("found no releases in internal/testing/e2e/release.go: check releaseEntry")
	}
	earlierReleasesIn := func(line string) []string {
		return slices.DeleteFunc(releasesIn(line), func(release string) bool { return !earlier[release] })
	}

	for _, page := range files(t, isManualPage) {
		if !slices.Contains(pagesAboutReleases, page) {
			checkProse(t, page, earlierReleasesIn, "describe today's release, and move the remark to the changelog")
		}
	}
}

func TestPagesNameNoCommit(t *testing.T) {
	// Releases have no tags, so their commits are the only way to name their source.
	releases := read(t, "internal/testing/e2e/release.go")
	otherCommitsIn := func(line string) []string {
		return slices.DeleteFunc(commitsIn(line), func(id string) bool { return strings.Contains(releases, `"`+id) })
	}

	for _, page := range files(t, isManualPage) {
		checkProse(t, page, otherCommitsIn, "only generated text may name a commit, so name the release instead")
	}
}

func TestNoLinkIsCalledExceptions(t *testing.T) {
	for _, page := range files(t, isManualPage) {
		checkProse(t, page, exceptionsLinksIn, "name the situations in which the guarantee does not hold")
	}
}

func TestProseIsParsed(t *testing.T) {
	for _, c := range []struct {
		find       func(string) []string
		line, want string
	}{
		{releasesIn, "All nodes must run 0.8 or later.", "0.8"},
		{releasesIn, "The node is older than version 0.4.", "0.4"},
		{releasesIn, "A 0.2 node ignores it, as does a node of 0.10, too.", "0.2 0.10"},
		{releasesIn, "It takes less than 0.5 s, and 0.1 CPUs.", ""},
		{releasesIn, "Run 10.0.0.1 before 127.0.0.1, with httpx-sse 0.4 installed.", ""},
		{releasesIn, "It ran on a development build of release 0.7.", ""},
		{commitsIn, "The figures are from commit `971705d4`.", "971705d4"},
		{commitsIn, "It was defaced 1048576 times, see https://example.com/blob/971705d4/README.md.", ""},
		{exceptionsLinksIn, "It has [exceptions](a.md#b).", "[exceptions]("},
		{exceptionsLinksIn, "See [exceptions in handlers](a.md).", ""},
	} {
		if got := strings.Join(c.find(c.line), " "); got != c.want {
			t.Errorf("found %q in %q, want %q", got, c.line, c.want)
		}
	}
}
