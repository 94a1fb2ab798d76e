package report

import (
	"bytes"
	"encoding/xml"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	jetstream "kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/blocks"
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
	jetStreamBlocks, err := jetstream.Blocks("testdata/jetstream")
	if err != nil {
		t.Fatal(err)
	}
	book := Bind(results(t))
	contents := book.manualBlocks()
	maps.Copy(contents, jetStreamBlocks)
	if commit := book.environment().Rows[0][0]; !regexp.MustCompile(`^[0-9a-f]+$`).MatchString(commit) {
		t.Errorf("the results must be of one commit without changes, not of %s", commit)
	}
	for _, file := range []string{"../../../docs/internals/evaluation.md", "evaluation-figures.md"} {
		page, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		updated, err := blocks.Update(string(page), contents)
		if err != nil {
			t.Fatalf("cannot update the generated blocks of %s: %v", file, err)
		}
		golden.ExpectFileContent(t, file, updated)
		for _, link := range regexp.MustCompile(`\((evaluation-[\w-]+\.svg)\)`).FindAllStringSubmatch(updated, -1) {
			chart, ok := contents[link[1]]
			if !ok {
				t.Fatalf("%s: the results have no chart %s", file, link[1])
			}
			golden.ExpectFileContent(t, "../../../docs/internals/"+link[1], chart)
		}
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

// The HTML page has valid plots and no external references.
func TestPage(t *testing.T) {
	b, err := Load("testdata/results")
	if err != nil {
		t.Fatal(err)
	}
	var page bytes.Buffer
	if err := b.HTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{"http:", "https:", "<script", `src="/`, "ZgotmplZ", "@import", "url(", "NaN", "Inf"} {
		if strings.Contains(page.String(), bad) {
			t.Errorf("the page has %q", bad)
		}
	}
	if n := strings.Count(page.String(), "<figure>"); n == 0 {
		t.Error("there is no plot")
	}
	expectValidXML(t, b.Chart())
	for _, c := range b.Chapters {
		for _, table := range c.Tables {
			for _, p := range append(table.plots(), c.sweeps()...) {
				expectValidXML(t, p.SVG())
			}
		}
	}
}

func run(system, length string, nodes int, void string, value float64) *raw.Run {
	return &raw.Run{
		Header: raw.Header{Scenario: "L1", System: system, Length: length, Nodes: nodes, Seconds: 6},
		Done:   void != "broken", Void: void,
		Rows: []raw.Row{{Kind: raw.Figure, Name: "connect ok", Unit: "%", Value: value, Count: 100}},
	}
}

// Invalid runs are listed but not used, and the median of the valid ones is a
// measured value.
func TestBook(t *testing.T) {
	b := Bind([]*raw.Run{
		run("gossip", "short", 5, "", 100), run("gossip", "short", 5, "", 98), run("gossip", "short", 5, "", 99),
		run("gossip", "short", 5, "", 97),
		run("gossip", "short", 5, "client 1 did not report", 1), run("raft", "short", 5, "broken", 1),
		run("single", "short", 1, "", 50),
	})
	if len(b.Void) != 2 || len(b.Chapters) != 1 || len(b.Chapters[0].Tables) != 1 {
		t.Fatalf("binding the runs gave %+v, want 2 void runs and one chapter with one table", b)
	}
	table := b.Chapters[0].Tables[0]
	v, _ := table.Cell("gossip").Value("connect ok")
	if v.String() != "98 (97..100)" || v.Runs != 4 {
		t.Errorf("the gossip cell is %v from %d runs, want 98 (97..100) from 4", v, v.Runs)
	}
	if !table.has("single") || table.has("raft") {
		t.Errorf("systems %v", table.Cells)
	}
	text := string(b.Markdown()) + string(b.Figures())
	for _, want := range []string{
		"client 1 did not report", "| L1 | `raft` | 5 | 0 | broken |", "98 (97..100)", "| 5 | 2 |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the text lacks %q", want)
		}
	}
}

// newRun returns a full run of a scenario. figures alternates names and values.
func newRun(id, system string, nodes int, figures ...any) *raw.Run {
	r := &raw.Run{
		Header: raw.Header{Scenario: id, System: system, Length: raw.Full, Nodes: nodes, Seconds: 24},
		Done:   true,
	}
	for i := 0; i < len(figures); i += 2 {
		row := raw.Row{Kind: raw.Figure, Name: figures[i].(string), Value: figures[i+1].(float64), Count: 6}
		if strings.HasSuffix(row.Name, " ok") {
			row.Unit = "%"
		}
		r.Rows = append(r.Rows, row)
	}
	return r
}

// A missing cell is not replaced by one with other nodes. Only a system that is always a single
// node appears beside clusters.
func TestMissing(t *testing.T) {
	const name = "sessions per CPU second"
	b := Bind([]*raw.Run{
		newRun("C4", "gossip", 1, name, 5000.0), newRun("C4", "gossip", 7, name, 4000.0),
		newRun("C4", "raft-lan", 1, name, 5000.0), newRun("C4", "single", 1, name, 50.0),
	})
	seven := b.Chapters[0].Tables[1]
	if seven.Nodes != 7 || seven.has("raft-lan") || !seven.has("single") {
		t.Errorf("with %d nodes: %+v", seven.Nodes, seven.Cells)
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
	want := `| 2/3 split, owner in the minority | gossip | raft-etcd |
| --- | --- | --- |
| the majority grants the procedure again after | 2 [1 of 2 runs] | – |
| both owners answer calls for | 9 (9..12) | 0 |
`
	if got := b.manualBlocks()["raft-owner"]; got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestSlowLeaderHasARowForTheRunsThatDeposedIt(t *testing.T) {
	const failed, changes = "requests failed", "changes of the leader"
	b := Bind([]*raw.Run{
		newRun(slowFollowerScenario, "gossip", 3, failed, 0.0),
		newRun(slowFollowerScenario, "raft-lan", 3, failed, 0.0, changes, 0.0),
		newRun(slowLeaderScenario, "raft-etcd", 3, failed, 0.0, changes, 0.0),
		newRun(slowLeaderScenario, "raft-etcd", 3, failed, 0.0, changes, 1.0,
			"leader deposed after", 0.2, "new leader: SUBSCRIBE p50", 1.5),
		newRun(slowLeaderScenario, "raft-etcd-1s", 3, failed, 0.0, changes, 0.0),
	})

	contents := b.manualBlocks()

	for block, wanted := range map[string][]string{
		"raft-slow": {
			"| gossip | – |", "| raft-etcd-1s, leader, never deposed |",
			"| the same once deposed, from second 0.2 [1 of 2 runs] | 1.5 |",
		},
		"raft-slow-variants": {"| raft-lan, follower |"},
	} {
		for _, want := range wanted {
			if !strings.Contains(contents[block], want) {
				t.Errorf("%s lacks %q:\n%s", block, want, contents[block])
			}
		}
	}
}

func TestOwnersChartHasABarForEachChangeOfOutcome(t *testing.T) {
	r := newRun(ownerScenario, "gossip", 5)
	for i, outcome := range []string{"first owner", "first owner", "timeout", "second owner", "second owner"} {
		r.Rows = append(r.Rows, raw.Row{Kind: raw.Attempt, T: float64(i), What: "other side: call", Name: outcome})
	}
	chart := Bind([]*raw.Run{r}).Chart()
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

func TestReportBeginsWithOmissions(t *testing.T) {
	skipped := newRun(ownerScenario, "gossip", 5)
	skipped.Void = scenario.Skipped + "network namespaces need root"
	b := Bind([]*raw.Run{
		skipped, run("gossip", "short", 5, "retried", 0), run("gossip", "short", 5, "", 100),
		run("raft", "short", 5, "no leader", 0),
	})
	var page bytes.Buffer
	if err := b.HTML(&page); err != nil {
		t.Fatal(err)
	}
	for _, report := range []string{page.String(), string(b.Markdown())} {
		top, rest, _ := strings.Cut(report, "Chart of the results")
		for _, want := range []string{
			"partition was not measured", "with gossip: skipped, network namespaces need root", "with raft: no leader",
			"L5: not selected",
		} {
			if !strings.Contains(top, want) {
				t.Errorf("the top lacks %q:\n%s", want, top)
			}
		}
		if strings.Contains(top, "retried") || strings.Contains(rest, "need root") {
			t.Errorf("a retried run counts as missing, or a skipped one as invalid:\n%s", report)
		}
	}
	if !strings.Contains(b.Chart(), "not measured") {
		t.Error("another chart has replaced that of the partition")
	}
}
