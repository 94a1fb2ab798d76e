package blocks

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

const (
	startPrefix = "<!-- generated: "
	startSuffix = " -->"
	endMarker   = "<!-- end generated -->"
)

// Update returns the page with the content of each block replaced. A page may use any subset of the
// contents.
func Update(page string, contents map[string]string) (string, error) {
	var updated strings.Builder
	open := "" // the name of the current block
	for line := range strings.Lines(page) {
		text := strings.TrimSpace(line)
		name, isStart := strings.CutPrefix(text, startPrefix)
		switch {
		case isStart && open != "":
			return "", fmt.Errorf("the block %q has no end marker", open)
		case isStart:
			open = strings.TrimSuffix(name, startSuffix)
			content, ok := contents[open]
			if !ok {
				return "", fmt.Errorf("the results have no block %q, only %q", open, slices.Sorted(maps.Keys(contents)))
			}
			fmt.Fprintf(&updated, "%s\n\n%s\n\n", text, strings.TrimSpace(content))
		case text == endMarker && open == "":
			return "", fmt.Errorf("%s has no start marker", endMarker)
		case text == endMarker:
			open = ""
			updated.WriteString(line)
		case open == "":
			updated.WriteString(line)
		}
	}
	if open != "" {
		return "", fmt.Errorf("the block %q has no end marker", open)
	}
	return updated.String(), nil
}

// Table formats a Markdown table.
func Table(head []string, rows [][]string) string {
	var b strings.Builder
	for _, cells := range slices.Concat([][]string{head, slices.Repeat([]string{"---"}, len(head))}, rows) {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(cells, " | "))
	}
	return b.String()
}
