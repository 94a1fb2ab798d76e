package report

import (
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/testing/golden"
)

// evaluated are the runs of the last full evaluation.
var evaluated = sync.OnceValues(func() ([]*raw.Run, error) { return raw.ReadAll("testdata/results") })

func results(t *testing.T) []*raw.Run {
	t.Helper()
	runs, err := evaluated()
	if err != nil {
		t.Fatal(err)
	}
	return runs
}

// TestPagesMatchResults checks the manual's generated blocks and charts against the raw results.
// -rewrite updates them.
func TestPagesMatchResults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	book := Bind(results(t))
	for _, row := range book.environment().Rows {
		if !regexp.MustCompile(`^[0-9a-f]+$`).MatchString(row[0]) {
			t.Errorf("the results must be of a commit without changes, not of %s", row[0])
		}
	}

	files, err := book.pages("../../..")
	if err != nil {
		t.Fatal(err)
	}
	for path, content := range files {
		golden.ExpectFileContent(t, path, content)
	}
}

func expectValidXML(t *testing.T, svg string) {
	t.Helper()
	for d := xml.NewDecoder(strings.NewReader(svg)); ; {
		_, err := d.Token()
		if err == io.EOF {
			return
		}
		if err != nil {
			t.Fatalf("the chart is not valid XML: %v\n%s", err, svg)
		}
	}
}

func filesOf(t *testing.T, runs ...*raw.Run) map[string][]byte {
	t.Helper()
	files, err := Bind(runs).Files()
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// The HTML page has valid plots and no external references.
func TestPage(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	files := filesOf(t, results(t)...)

	page := regexp.MustCompile(`base64,[^"]*`).ReplaceAllString(string(files[pageFile]), "")
	// The reason of an invalid run can quote a URL. In the text of a cell, that loads nothing.
	page = regexp.MustCompile(`&#34;http://127\.0\.0\.1:\d+/readyz&#34;`).ReplaceAllString(page, "")

	for _, bad := range []string{"http:", "https:", "<script", `src="/`, "ZgotmplZ", "@import", "url(", "NaN", "Inf"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page has %q", bad)
		}
	}
	plots := regexp.MustCompile(`<svg.*?</svg>`).FindAllString(page, -1)
	if len(plots) < 2 {
		t.Error("there is no plot")
	}
	for _, plot := range plots {
		expectValidXML(t, plot)
	}
}

// newRun returns a valid run of a scenario. figures alternates names and values.
func newRun(name, system string, nodes int, figures ...any) *raw.Run {
	r := &raw.Run{
		Header: raw.Header{Scenario: name, System: system, Nodes: nodes, Seconds: 14},
		Done:   true,
	}
	if scenario.Find(name).Network {
		r.Header.Split = fmt.Sprintf("%d/%d", nodes/2, nodes-nodes/2)
	}
	for i := 0; i < len(figures); i += 2 {
		r.Rows = append(r.Rows, raw.Row{Kind: raw.Figure, Name: figures[i].(string), Value: figures[i+1].(float64)})
	}
	return r
}

const bothOwners = "both owners answer"

// Invalid runs are listed but not used, and the median of the valid ones is a measured value.
func TestInvalidRunsAreNotUsed(t *testing.T) {
	var runs []*raw.Run
	for _, seconds := range []float64{1, 100, 98, 99, 97} {
		runs = append(runs, newRun(ownerScenario, "gossip", 5, bothOwners, seconds))
	}
	runs[0].Void = "client 1 did not report"

	text := string(filesOf(t, runs...)[textFile])

	for _, want := range []string{"| 98 (97..100) |", "| 0 | client 1 did not report |"} {
		if !strings.Contains(text, want) {
			t.Errorf("the text lacks %q:\n%s", want, text)
		}
	}
}

func TestRunsOfDifferentConditionsAreNotPooled(t *testing.T) {
	for want, change := range map[string]func(*raw.Header){
		"50s":        func(h *raw.Header) { h.Seconds = 50 },
		"split 1/4":  func(h *raw.Header) { h.Split = "1/4" },
		"delay 80ms": func(h *raw.Header) { h.DelayMs = 80 },
		"commit abc": func(h *raw.Header) { h.Commit = "abc" },
		"64 CPUs":    func(h *raw.Header) { h.Machine.Processors = 64 },
	} {
		other := newRun(ownerScenario, "gossip", 5, bothOwners, 47.0)
		change(&other.Header)

		rows := Bind([]*raw.Run{
			newRun(ownerScenario, "gossip", 5, bothOwners, 11.0), other,
		}).Chapters[0].headlines().Rows

		isOwnRow := func(cells []string) bool { return strings.Contains(cells[1], want) && cells[2] == "47" }
		if len(rows) != 2 || !slices.ContainsFunc(rows, isOwnRow) {
			t.Errorf("got the rows %q, want one of its own for %s", rows, want)
		}
	}
}

func TestSweepHasCSVAndALinePerSystem(t *testing.T) {
	var runs []*raw.Run
	for _, nodes := range []int{7, 3, 5} {
		runs = append(runs, newRun(ownerScenario, "gossip", nodes, bothOwners, float64(nodes)),
			newRun(ownerScenario, "hybrid", nodes, bothOwners, 0.0))
	}

	files := filesOf(t, runs...)

	if want := "two-owners,7,3/4,0,14,,gossip,both owners answer,,7,7,7,1\n"; !strings.Contains(string(files[csvFile]),
		want) {
		t.Errorf("the CSV file lacks %q:\n%s", want, files[csvFile])
	}
	chart := string(files["two-owners.svg"])
	expectValidXML(t, chart)
	if lines := regexp.MustCompile(`points="\S+ \S+ \S+"`).FindAllString(chart, -1); len(lines) != 2 {
		t.Errorf("the chart has %d lines of three points, want 2:\n%s", len(lines), chart)
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{
		0: "0", 100: "100", 99.876: "99.9", 1234567: "1,230,000", 0.00123456: "0.00123", -12345.6: "-12,300",
		12.5: "12.5", 1000: "1,000", 2676: "2,676", 2676.4: "2,680",
	} {
		if got := Number(v); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}

func TestPercentagesNearHundred(t *testing.T) {
	for v, want := range map[float64]string{99.001: "99", 99.25: "99.25", 99.9987: "99.9987", 100: "100"} {
		if got := amount(v, "%"); got != want {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
}

// A figure that some runs lack is marked, and one that a system lacks stays empty.
func TestSummaryShowsAbsentFigures(t *testing.T) {
	const granted, both = "procedure granted again after", "both owners answer"
	b := Bind([]*raw.Run{
		newRun(ownerScenario, "gossip", 5, granted, 2.0, both, 9.0), newRun(ownerScenario, "gossip", 5, both, 12.0),
		newRun(ownerScenario, "raft-etcd", 5, both, 0.0),
	})
	want := "```sh\nsudo bin/kleeblatt-chaos evaluate two-owners --split 2/3 --duration 14s\n```\n\n" +
		`| owner in the minority | gossip | raft-etcd |
| --- | --- | --- |
| the majority grants the procedure again after | 2 [1 of 2 runs] | – |
| both owners answer calls for | 9 (9..12) | 0 |
`
	if got := b.manualBlocks()[ownerScenario]; got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestOwnersChartHasABarForEachChangeOfOutcome(t *testing.T) {
	r := newRun(ownerScenario, "gossip", 5)
	for i, outcome := range []string{"first owner", "first owner", "timeout", "second owner", "second owner"} {
		r.Rows = append(r.Rows, raw.Row{Kind: raw.Attempt, T: float64(i), What: "other side: call", Name: outcome})
	}
	chart := string(filesOf(t, r)["two-owners.svg"])
	expectValidXML(t, chart)
	_, body, _ := strings.Cut(chart, "<g ")
	var classes []string
	for _, bar := range regexp.MustCompile(`<rect class="(\w+)"`).FindAllStringSubmatch(body, -1) {
		classes = append(classes, bar[1])
	}
	if !slices.Equal(classes, []string{"series0", "failed", "series2"}) {
		t.Errorf("the chart's bars have the classes %v, want [series0 failed series2]", classes)
	}
}

// Two figures must not get the same display name, because the rows of a table could not be told
// apart.
func TestDisplayNamesAreUnique(t *testing.T) {
	recorded := map[string]string{}
	for _, r := range results(t) {
		for _, row := range r.Rows {
			if row.Kind != raw.Figure {
				continue
			}
			shown := displayName(row.Name)
			if other, ok := recorded[shown]; ok && other != row.Name {
				t.Fatalf("%q and %q are both shown as %q", other, row.Name, shown)
			}
			recorded[shown] = row.Name
		}
	}
}

func TestReportBeginsWithWarnings(t *testing.T) {
	invalid := func(system, reason string) *raw.Run {
		r := newRun(ownerScenario, system, 5, bothOwners, 84.0)
		r.Void = reason
		return r
	}

	files := filesOf(t, newRun(ownerScenario, "gossip", 5), invalid("gossip", "retried"),
		invalid("hybrid", scenario.Saturated+": 0 % idle"), invalid("raft-etcd", scenario.Skipped+"it needs root"))

	for _, name := range []string{pageFile, textFile} {
		top, _, _ := strings.Cut(string(files[name]), "Each figure is")
		for _, want := range []string{
			"machine was saturated in 1 of 4 runs", "with raft-etcd: skipped, it needs root",
		} {
			if !strings.Contains(top, want) {
				t.Errorf("the top of %s lacks %q:\n%s", name, want, top)
			}
		}
		if strings.Contains(top, "retried") {
			t.Errorf("a retried run counts as missing in %s:\n%s", name, top)
		}
	}
}

func TestValidRerunEndsTheWarning(t *testing.T) {
	seeded := func(seed uint64, void string) *raw.Run {
		r := newRun(ownerScenario, "gossip", 5, bothOwners, 10.0)
		r.Header.Seed = seed
		r.Void = void
		return r
	}
	runs := []*raw.Run{seeded(1, scenario.Saturated), seeded(2, scenario.Saturated), seeded(1, "")}

	warnings := Bind(runs).Warnings()
	if len(warnings) != 1 || !strings.Contains(warnings[0], "saturated in 1 of 2 runs") {
		t.Errorf("after the rerun of one seed, got the warnings %q, want one for the other seed", warnings)
	}

	if warnings := Bind(append(runs, seeded(2, ""))).Warnings(); len(warnings) > 0 {
		t.Errorf("after the rerun of both seeds, got the warnings %q, want none", warnings)
	}
}

// Publishing replaces the results of one scenario, keeps the others, and shows a new chart.
func TestPublish(t *testing.T) {
	root := t.TempDir()
	write := func(path, content string) {
		t.Helper()
		path = filepath.Join(root, path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755),
			os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	write(manualPage, "<!-- generated: convergence-chart -->\n<!-- end generated -->\n")
	write(figuresPage, "")
	write(StoredResults+"/convergence_old.jsonl.gz", "")
	write(StoredResults+"/latency_old.txt", "")

	dir := t.TempDir()
	for _, nodes := range []int{3, 15} {
		r := newRun("convergence", "gossip", nodes, "convergence time", 1.0)
		w, err := raw.Create(filepath.Join(dir, fmt.Sprintf("convergence_n%d.jsonl", nodes)), r.Header)
		if err != nil {
			t.Fatal(err)
		}
		w.Add(r.Rows[0])
		if err := w.End(""); err != nil {
			t.Fatal(err)
		}
	}
	runs, err := raw.ReadAll(dir)
	if err != nil {
		t.Fatal(err)
	}

	if err := Publish(root, dir, runs); err != nil {
		t.Fatal(err)
	}

	for path, wanted := range map[string]bool{
		StoredResults + "/convergence_old.jsonl.gz": false,
		StoredResults + "/convergence_n15.jsonl.gz": true,
		StoredResults + "/latency_old.txt":          true,
		"docs/internals/evaluation-convergence.svg": true,
	} {
		if _, err := os.Stat(filepath.Join(root, path)); (err == nil) != wanted {
			t.Errorf("%s: %v, want it to exist: %v", path, err, wanted)
		}
	}
}
