package compare

import (
	"fmt"
	"slices"
	"strings"
)

// WritePage puts the output of Run into a page. Each table replaces the one with the same first
// three columns, and its summary replaces the summary below that table. The rest of the page stays
// as it is.
func WritePage(page, printed string) (string, error) {
	blocks := strings.Split(page, "\n\n")
	at := -1 // the block that was replaced last
	for block := range strings.SplitSeq(strings.TrimSpace(printed), "\n\n") {
		name := nameOf(block)
		if strings.HasPrefix(block, summaryStart) {
			at++
			if at == 0 || at == len(blocks) || !strings.HasPrefix(blocks[at], summaryStart) {
				return "",
					fmt.Errorf("each table of the page needs a paragraph below it that starts with %q", summaryStart)
			}
		} else if at = slices.IndexFunc(blocks, func(old string) bool { return nameOf(old) == name }); at < 0 {
			return "", fmt.Errorf("the page has no table or paragraph that starts with %q", name)
		}
		blocks[at] = strings.TrimSpace(block)
	}
	return strings.TrimSpace(strings.Join(blocks, "\n\n")) + "\n", nil
}

// nameOf returns the key that identifies a block: the first three column names of a table, or the
// first words of a paragraph.
func nameOf(block string) string {
	first, _, _ := strings.Cut(strings.TrimSpace(block), "\n")
	if cells := strings.SplitN(first, "|", 5); len(cells) == 5 {
		return strings.Join(cells[1:4], "|")
	}
	words := strings.Fields(first)
	return strings.Join(words[:min(len(words), 5)], " ")
}
