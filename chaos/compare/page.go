package compare

import (
	"fmt"
	"strings"
)

// WritePage puts what Run has printed into a page: each table takes the place of the one with the same two
// programs, and the summary that of the paragraph with the same first words. The rest stays as it is.
func WritePage(page, printed string) (string, error) {
	blocks := strings.Split(page, "\n\n")
	for block := range strings.SplitSeq(strings.TrimSpace(printed), "\n\n") {
		name := nameOf(block)
		found := false
		for i, old := range blocks {
			if nameOf(old) == name {
				blocks[i], found = strings.TrimSpace(block), true
			}
		}
		if !found {
			return "", fmt.Errorf("the page has no table or paragraph that starts with %q", name)
		}
	}
	return strings.TrimSpace(strings.Join(blocks, "\n\n")) + "\n", nil
}

// nameOf is what tells a block from others: of a table the names of its first three columns, of a paragraph
// its first words.
func nameOf(block string) string {
	first, _, _ := strings.Cut(strings.TrimSpace(block), "\n")
	if cells := strings.SplitN(first, "|", 5); len(cells) == 5 {
		return strings.Join(cells[1:4], "|")
	}
	words := strings.Fields(first)
	return strings.Join(words[:min(len(words), 5)], " ")
}
