package lint

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxCodeColumns is the width of a code block that a reader sees without scrolling sideways.
const maxCodeColumns = 100

func TestPageCodeWidth(t *testing.T) {
	for _, page := range files(t, func(path string) bool { return strings.HasSuffix(path, ".md") }) {
		for _, number := range wideCodeLines(read(t, page)) {
			t.Errorf("%s:%d: this line of code has more than %d columns; break it", page, number, maxCodeColumns)
		}
	}
}

// wideCodeLines returns the numbers of the lines in fenced code blocks that are too wide. A tab
// counts as four columns. It skips Mermaid blocks, which readers see as diagrams.
func wideCodeLines(page string) (numbers []int) {
	inBlock := false
	var language, indent string
	for i, line := range strings.Split(page, "\n") {
		if before, after, found := strings.Cut(line, "```"); found && strings.TrimSpace(before) == "" {
			inBlock = !inBlock
			indent = before
			language = after
			continue
		}
		shown := strings.ReplaceAll(strings.TrimPrefix(line, indent), "\t", "    ")
		if inBlock && language != "mermaid" && utf8.RuneCountInString(shown) > maxCodeColumns {
			numbers = append(numbers, i+1)
		}
	}
	return numbers
}

func TestWideCodeLines(t *testing.T) {
	full := strings.Repeat("é", maxCodeColumns)
	page := strings.Join([]string{
		"```go", full, full + "x", strings.Repeat("\t", 25) + "x", "```",
		full + " in prose",
		"   ```sh", "   " + full, "   " + full + "x", "   ```",
		"```mermaid", full + "x", "```",
	}, "\n")
	if got, want := wideCodeLines(page), []int{3, 4, 9}; !slices.Equal(got, want) {
		t.Errorf("got lines %v, want %v", got, want)
	}
}
