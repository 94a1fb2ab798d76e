package compare

import (
	"os"
	"strings"
	"testing"

	"kleeblatt/chaos/raw"
)

// TestPageTakesFigures: a run's tables and its summary replace those of the page, and nothing else.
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

// TestPerformancePageHasPlaces: the page of the project takes all that make compare prints.
func TestPerformancePageHasPlaces(t *testing.T) {
	page, err := os.ReadFile("../../docs/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	var printed string
	for _, x := range []string{
		againstNull.text(nil), againstOneNode.text(nil), againstOneWorker.text(nil), againstMsgPack.text(nil), upkeepHead + "\n", realHead + "\n",
	} {
		printed += x + "\n" + summary(raw.Machine{}, Options{}, nil) + "\n"
	}
	if _, err := WritePage(string(page), printed); err != nil {
		t.Error(err)
	}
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
