package compare

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"kleeblatt/chaos/internal/blocks"
	"kleeblatt/internal/testing/golden"
	"kleeblatt/internal/testing/stats"
)

// WritePage replaces the tables and the summary, and leaves the rest of the page unchanged.
func TestPageTakesFigures(t *testing.T) {
	page := "# Title\n\nWords.\n\n| what | a | b | ratio |\n| --- | --- | --- | --- |\n| x | 1 | 2 | 0.50 |\n\nMessages per second of something.\nOld.\n\nMore words.\n"
	got, err := WritePage(page, "| what | a | b | ratio | c |\n| --- |\n| x | 3 | 4 | 0.75 | 5 |\n\nMessages per second of something.\nNew.\n")
	want := "# Title\n\nWords.\n\n| what | a | b | ratio | c |\n| --- |\n| x | 3 | 4 | 0.75 | 5 |\n\nMessages per second of something.\nNew.\n\nMore words.\n"
	if err != nil || got != want {
		t.Errorf("%v\n%s", err, got)
	}
	if _, err := WritePage(page, "| what | a | c | ratio |\n"); err == nil || !strings.Contains(err.Error(), "a | c") {
		t.Errorf("a table without a place: %v", err)
	}
}

// TestPagesMatchResults checks the generated tables of the manual against the raw results. -rewrite updates them.
func TestPagesMatchResults(t *testing.T) {
	contents := publishedBlocks(t)
	for _, file := range []string{"../../docs/internals/performance.md", "../../README.md"} {
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		updated, err := blocks.Update(string(page), contents)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		golden.ExpectFileContent(t, file, updated)
	}
}

// publishedBlocks returns the table of each part that has results, the README's table, and their common conditions.
func publishedBlocks(t *testing.T) map[string]string {
	contents := map[string]string{}
	var all journal
	var connections []Result
	for _, p := range pageParts {
		j, err := readJournal("testdata/results/" + p.name + ".jsonl.gz")
		if errors.Is(err, fs.ErrNotExist) {
			continue // a page that has its block fails to update
		}
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`^[0-9a-f]+$`).MatchString(j.Commit) || j.Scale != 1 || j.Program != "" {
			t.Fatalf("part %s is not a full-size run of a commit without changes: %+v", p.name, j.conditions)
		}
		contents[p.name] = p.table(j.results)
		if p.name == connectionsName {
			connections = j.results
		}
		if all.results != nil && j.conditions != all.conditions {
			t.Fatalf("part %s was measured under other conditions:\n%+v\n%+v", p.name, j.conditions, all.conditions)
		}
		all.conditions = j.conditions
		all.results = append(all.results, j.results...)
		contents["conditions"] = all.summary()
		if p.name == "node" {
			contents["headline"] = headline(connections, j.results)
		}
	}
	return contents
}

// headline returns the medians of kleeblatt, Bun and NATS for the main workloads. Bun runs only the first.
func headline(connections, results []Result) string {
	programs := measuredServers(connections, connectionsName)
	first := []string{"18,000 clients in rooms of six, 25,000 deliveries a second"}
	for _, program := range programs {
		first = append(first, short(stats.Median(column(valuesOf(connections, connectionsName, program), 0))))
	}
	rows := [][]string{first}
	for _, w := range []row{fanOutRow, pairsRow, documentsRow, callsRow, singleCallRow} {
		cells := []string{w.what}
		for _, program := range programs {
			if values := sorted(rounds(results, w.what, program, perSecond)); len(values) > 0 {
				cells = append(cells, short(stats.Median(values)))
			} else {
				cells = append(cells, absent)
			}
		}
		rows = append(rows, cells)
	}
	return blocks.Table(append([]string{"deliveries or calls per CPU-second, on one node with one worker"}, programs...), rows)
}

// TestSectionKeepsOtherSummaries: rewriting one table leaves the commit of the others as it is.
func TestSectionKeepsOtherSummaries(t *testing.T) {
	section := func(program, commit string) string {
		return "| what | " + program + " | b | ratio |\n\n" + summaryStart + commit + ".\n\n"
	}
	got, err := WritePage(section("x", "old")+section("y", "old")+section("z", "old"), section("y", "new"))
	if want := section("x", "old") + section("y", "new") + section("z", "old"); err != nil || got+"\n" != want {
		t.Errorf("%v\n%s", err, got)
	}
	if _, err := WritePage("| what | y | b | ratio |\n\nWords.\n", section("y", "new")); err == nil {
		t.Error("a summary has replaced another paragraph")
	}
}
