package clientsuite

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func builtin(t *testing.T) []*Scenario {
	t.Helper()
	scenarios, err := BuiltinScenarios()
	if err != nil {
		t.Fatal(err)
	}
	return scenarios
}

func TestEveryClauseHasAScenario(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/client-spec.md")
	if err != nil {
		t.Fatal(err)
	}
	covered := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^- \*\*(\d+\.\d+)\*\* `).FindAllStringSubmatch(string(page), -1) {
		if _, repeated := covered[m[1]]; repeated {
			t.Errorf("two clauses have the number %s", m[1])
		}
		covered[m[1]] = false
	}
	for _, s := range builtin(t) {
		if len(s.SpecClauses) == 0 {
			t.Errorf("%s lists no clauses", s.Name)
		}
		for _, clause := range s.SpecClauses {
			if _, ok := covered[clause]; !ok {
				t.Errorf("%s lists the clause %s, which the specification does not have", s.Name, clause)
			}
			covered[clause] = true
		}
	}
	for clause, ok := range covered {
		if !ok {
			t.Errorf("the clause %s has no scenario", clause)
		}
	}
}

// TestEveryFaultyDesignHasAScenario lists the mistakes that a simple implementation of resumable
// calls or of the outbox would make.
func TestEveryFaultyDesignHasAScenario(t *testing.T) {
	scenarios := builtin(t)
	for _, name := range []string{
		"start_at_open", "caller_id", "bare_errors", "no_numbers", "confirm_on_send", "drop_passed", "hard_window",
		"no_keepalive",
		"no_timeout", "cancel_once", "no_sync", "delete_on_send", "key_at_send", "counter_key", "oldest_first", "rkey",
	} {
		if !slices.ContainsFunc(scenarios, func(s *Scenario) bool { return s.ruledOutDesign == name }) {
			t.Errorf("no scenario has the line: history %s", name)
		}
	}
}

func TestInvalidScenariosNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"a = connect":                    "x.txt:1: a = connect: a scenario must start",
		"== t\na = connect {":            "x.txt:2: a = connect {: unexpected EOF",
		"== t\n\n=> {}":                  "x.txt:3: => {}: the statement is incomplete",
		"== t\na close fails":            "x.txt:2: a close fails: the statement is incomplete",
		"== t\na = connect\n  a close\n": "x.txt:3: a close: only the body of repeat is indented",
		"== t\nnodes many":               "x.txt:2: nodes many: ",
	} {
		_, err := LoadScenarios(fstest.MapFS{"x.txt": {Data: []byte(text)}})
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, value string
		want           bool
	}{
		{`CALL _ {} a.b`, `48 1 {x: 1} a.b [2]`, true},
		{`CALL _ {} a.b`, `50 1 {} a.b`, false},
		{`1 2`, `1`, false},
		{`1 [] {}`, `1`, true},
		{`[1]`, `[1, 2]`, false},
		{`[1, ...]`, `[1, 2]`, true},
		{`[1, ...]`, `[2, 1]`, false},
		{`{a: 1}`, `{a: 1, b: 2}`, true},
		{`{a: 1}`, `{b: 1}`, false},
		{`{a: 1}`, `[1]`, false},
		{`{a: unset, b: unset}`, `{a: false}`, true},
		{`{a: unset}`, `{a: 0}`, false},
		{`{a: !unset}`, `{}`, false},
		{`@new @new`, `[1] [1]`, true},
		{`@new @new`, `[1] [2]`, false},
		{`@new`, ``, false},
		{`@known "a.@known"`, `x a.x`, true},
		{`@known`, `y`, false},
		{`!@known`, `x`, false},
		{`"~^a" <=2 >2`, `ab 2 3`, true},
		{`"~^a"`, `ba`, false},
		{`<2`, `2`, false},
		{`null`, `false`, false},
		{`1`, `[1]`, false},
	} {
		patterns, err := parseValues(c.pattern)
		if err != nil {
			t.Fatal(err)
		}
		values, err := parseValues(c.value)
		if err != nil {
			t.Fatal(err)
		}
		if _, got := (variables{"@known": "x"}).match(patterns, values); got != c.want {
			t.Errorf("%s matches %s: got %v, want %v", c.pattern, c.value, got, c.want)
		}
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add("== t\nclauses 1.1\nrepeat 2\n  x = a call {args: [@i, \"~x\"]} => {}\n")
	f.Fuzz(func(t *testing.T, text string) {
		scenarios, _ := parseFile("x.txt", text)
		for _, s := range scenarios {
			for _, st := range s.steps {
				variables{}.match(st.wantPatterns, st.words)
			}
		}
	})
}
