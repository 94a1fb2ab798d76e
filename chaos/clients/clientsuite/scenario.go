package clientsuite

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
)

//go:embed scenarios/*.txt
var scenarioFiles embed.FS

// A Scenario is one script that a client must pass.
type Scenario struct {
	Name        string   // the file's name and the title, such as "calls/a call times out"
	SpecClauses []string // the clauses of the specification that it checks

	requiredFeatures []string // the features that the adapters must declare
	ruledOutDesign   string   // the faulty design that it rules out, if it has a name
	ownNodeCount     int      // the size of its own cluster; 0 if it uses the shared node
	usesTwoAdapters  bool     // it has clients of a second adapter
	steps            []step
}

// A step is one statement: [NAME =] WORD... [& | => PATTERN... | fails URI PATTERN...].
type step struct {
	sourceLine     string // the file, line and text, for errors
	resultName     string
	words          []any
	outcomeKeyword string // "", "&", "=>" or "fails"
	wantPatterns   []any
	repeatBody     []step // of a repeat statement
}

// BuiltinScenarios returns the scenarios of the client specification.
func BuiltinScenarios() ([]*Scenario, error) {
	dir, err := fs.Sub(scenarioFiles, "scenarios")
	if err != nil {
		return nil, err
	}
	return LoadScenarios(dir)
}

// LoadScenarios parses the files *.txt in dir.
func LoadScenarios(dir fs.FS) ([]*Scenario, error) {
	files, err := fs.Glob(dir, "*.txt")
	if err != nil {
		return nil, err
	}
	var scenarios []*Scenario
	for _, file := range files {
		text, err := fs.ReadFile(dir, file)
		if err != nil {
			return nil, err
		}
		parsed, err := parseFile(file, string(text))
		if err != nil {
			return nil, err
		}
		scenarios = append(scenarios, parsed...)
	}
	return scenarios, nil
}

func parseFile(file, text string) ([]*Scenario, error) {
	var scenarios []*Scenario
	for i, line := range strings.Split(text, "\n") {
		indented := strings.HasPrefix(line, " ")
		line = strings.TrimSpace(line)
		at := fmt.Sprintf("%s:%d: %s", file, i+1, line)
		title, isTitle := strings.CutPrefix(line, "== ")
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case isTitle:
			scenarios = append(scenarios, &Scenario{Name: strings.TrimSuffix(file, ".txt") + "/" + title})
		case len(scenarios) == 0:
			return nil, fmt.Errorf(`%s: a scenario must start with "== TITLE"`, at)
		default:
			if err := scenarios[len(scenarios)-1].addLine(at, line, indented); err != nil {
				return nil, fmt.Errorf("%s: %w", at, err)
			}
		}
	}
	return scenarios, nil
}

func (s *Scenario) addLine(at, line string, indented bool) (err error) {
	keyword, rest, _ := strings.Cut(line, " ")
	switch keyword {
	case "clauses":
		s.SpecClauses = strings.Fields(rest)
	case "needs":
		s.requiredFeatures = strings.Fields(rest)
	case "history":
		s.ruledOutDesign = rest
	case "nodes":
		s.ownNodeCount, err = strconv.Atoi(rest)
	case "mixed":
		s.usesTwoAdapters = true
	default:
		return s.addStep(at, line, indented)
	}
	return err
}

func (s *Scenario) addStep(at, line string, indented bool) error {
	words, err := parseValues(line)
	if err != nil {
		return err
	}
	st := step{sourceLine: at, words: words}
	if len(words) > 2 && words[1] == "=" {
		st.resultName = fmt.Sprint(words[0])
		st.words = words[2:]
	}
	end := slices.IndexFunc(st.words, func(w any) bool { return w == "&" || w == "=>" || w == "fails" })
	if end >= 0 {
		st.outcomeKeyword = fmt.Sprint(st.words[end])
		st.wantPatterns = st.words[end+1:]
		st.words = st.words[:end]
	}
	if len(st.words) == 0 || (st.outcomeKeyword == "fails" && len(st.wantPatterns) == 0) {
		return errors.New("the statement is incomplete")
	}
	if !indented {
		s.steps = append(s.steps, st)
		return nil
	}
	if len(s.steps) == 0 || s.steps[len(s.steps)-1].words[0] != "repeat" {
		return errors.New("only the body of repeat is indented")
	}
	loop := &s.steps[len(s.steps)-1]
	loop.repeatBody = append(loop.repeatBody, st)
	return nil
}
