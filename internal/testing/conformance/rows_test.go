package conformance

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// later maps each row without a test to the reason.
var later = map[string]string{
	"SER-11": "UBJSON is not supported, because two incompatible encodings use that name.",
	"SER-12": "FlatBuffers is not supported, because the specification defines no schema for it.",

	"SCR-09": "kleeblatt does not, because that would reveal which part an attacker guessed correctly.",
	"CSG-04": "The option is not used. The client can reconnect without channel binding.",
	"CSG-07": "Trust roots and remote attestation are optional and not supported.",
	"TMO-07": "kleeblatt has no such setting.",
}

// unbuilt gives the reason for groups of rows whose feature is missing or incomplete. It does not
// apply to rows that have a test.
var unbuilt = map[string]string{
	"R2R": "Nodes use kleeblatt's own link protocol.",
	"RSM": "Session resumption is a draft and not supported.",
	"EVR": "Acknowledged events are a draft and not supported.",
}

// alsoHere lists the other packages whose tests cover checklist rows.
var alsoHere = []string{
	"../../../transport", "../../route/wire", "../../worker", "../../cluster/tables", "../../auth",
}

var (
	// rowID matches a row id in a test name, as in TestPVI_17_PVI_18_…, TestTRP03to05… or
	// TestP23_SER_08_….
	rowID     = regexp.MustCompile(`([A-Z][A-Z0-9]{2,3})_?(\d\d)(?:to(\d\d))?`)
	pitfallID = regexp.MustCompile(`(?:^Test|_)(P\d{1,2})(?:_|[A-Z])`)
)

// idsOf returns the ids of the rows that a test's name cites.
func idsOf(test string) (ids []string) {
	for _, m := range rowID.FindAllStringSubmatch(test, -1) {
		from, _ := strconv.Atoi(m[2])
		to := from
		if m[3] != "" {
			to, _ = strconv.Atoi(m[3])
		}
		for i := from; i <= to; i++ {
			ids = append(ids, m[1]+"-"+strconv.Itoa(i/10)+strconv.Itoa(i%10))
		}
	}
	// Matches may overlap, because one underscore can end an id and begin the next.
	for rest := test; ; {
		m := pitfallID.FindStringSubmatchIndex(rest)
		if m == nil {
			return ids
		}
		ids = append(ids, rest[m[2]:m[3]])
		rest = rest[m[3]:]
	}
}

// testsIn returns the names of the test functions in a directory.
func testsIn(t *testing.T, folder string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no tests in %s: %v", folder, err)
	}
	for _, path := range files {
		f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && strings.HasPrefix(fn.Name.Name, "Test") {
				names = append(names, fn.Name.Name)
			}
		}
	}
	return names
}

// rule is a row of the checklist: a requirement and its section in the specification.
type rule struct{ id, level, section, text string }

// rows returns the requirement level of each row, by id.
func rows(t *testing.T) map[string]string {
	t.Helper()
	levels := map[string]string{}
	for _, r := range rowList(t) {
		levels[r.id] = r.level
	}
	return levels
}

var ruleLine = regexp.MustCompile(`^([A-Z0-9]+(?:-\d\d)?) ([MSPO-]) (-|(?:basic|advanced)/[a-z0-9_]+) (\S.*[.])$`)

// rowList returns the rows in file order.
func rowList(t *testing.T) (all []rule) {
	t.Helper()
	known := map[string]bool{}
	for _, line := range dataLines(t, "rows.txt") {
		m := ruleLine.FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("rows.txt: invalid row %q: want ID LEVEL SECTION TEXT, with a full stop at the end", line)
		}
		if known[m[1]] {
			t.Errorf("rows.txt lists %s twice", m[1])
		}
		known[m[1]] = true
		all = append(all, rule{m[1], m[2], m[3], m[4]})
	}
	return all
}

// dataLines returns the lines of a file in testdata, except for comments and blank lines.
func dataLines(t *testing.T, file string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines
}

// headings returns the heading of each line of a file in testdata, by id.
func headings(t *testing.T, file string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	byID := map[string]string{}
	heading := ""
	for line := range strings.Lines(string(text)) {
		if first, rest, _ := strings.Cut(strings.TrimSpace(line), " "); first == "##" {
			heading = rest
		} else {
			byID[first] = heading
		}
	}
	return byID
}

// testedRows returns the tests that cite each row, as PACKAGE.TestName. Tests of this package come
// first.
func testedRows(t *testing.T) map[string][]string {
	t.Helper()
	tested := map[string][]string{}
	for _, folder := range append([]string{"."}, alsoHere...) {
		room := "conformance"
		if folder != "." {
			room = filepath.Base(folder)
		}
		for _, name := range testsIn(t, folder) {
			for _, id := range idsOf(name) {
				tested[id] = append(tested[id], room+"."+name)
			}
		}
	}
	return tested
}

func TestEveryRowHasATest(t *testing.T) {
	all := rows(t)
	tested := testedRows(t)
	for _, name := range testsIn(t, ".") {
		for _, id := range idsOf(name) {
			if all[id] == "" {
				t.Errorf("%s: there is no row %s", name, id)
			}
		}
	}
	for id := range all {
		if len(tested[id]) == 0 && later[id] == "" && unbuilt[group(id)] == "" {
			t.Errorf("%s has neither a test nor a reason", id)
		}
	}
	for id := range later {
		if all[id] == "" || len(tested[id]) > 0 {
			t.Errorf("%s has a reason, and a test or no row", id)
		}
	}
}

// group returns the feature prefix of a row id.
func group(id string) string {
	g, _, _ := strings.Cut(id, "-")
	return g
}

// TestIdsOf checks the parsing of test names, on which the coverage checks rely.
func TestIdsOf(t *testing.T) {
	for name, want := range map[string]string{
		"TestPVI_17_PVI_18_NothingBehind":  "PVI-17 PVI-18",
		"TestTRP03to05Opcodes":             "TRP-03 TRP-04 TRP-05",
		"TestP23_SER_08_TheSame":           "SER-08 P23",
		"TestP2_P20_PBS_05_OneFrame":       "PBS-05 P2 P20",
		"TestP21LastMessageBeforeClose":    "P21",
		"TestEveryRowHasATest":             "",
		"TestHTTP_01_Publish":              "HTTP-01",
		"TestPUB_10_P8_TenThousandInOrder": "PUB-10 P8",
	} {
		if got := strings.Join(idsOf(name), " "); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
