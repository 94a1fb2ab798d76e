package config

import (
	"fmt"
	"sort"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
)

// Problem is one thing that is wrong.
type Problem struct {
	Line int    // of the file; 0 for the command line
	At   string // file:line, or the flag
	Text string
}

func (p Problem) String() string {
	if p.At == "" { // what is missing from a configuration that is no file
		return p.Text
	}
	return p.At + ": " + p.Text
}

// Problems is everything that is wrong with a configuration; never empty as an error. The command line's come
// first, then the file's by line.
type Problems []Problem

func (ps Problems) Error() string {
	lines := make([]string, 0, len(ps)+1)
	if len(ps) > 1 {
		lines = append(lines, strconv.Itoa(len(ps))+" problems:")
	}
	for _, p := range ps {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n  ")
}

func (ps Problems) sorted() Problems {
	sort.SliceStable(ps, func(i, j int) bool { return ps[i].Line < ps[j].Line })
	return ps
}

// place is where a value comes from.
type place struct {
	file string
	line int    // > 0: in the file
	flag string // else the flag, or the key of a default
	key  string // that stands there, where an error has to name it
}

func (p place) String() string {
	if p.line > 0 {
		return p.file + ":" + strconv.Itoa(p.line)
	}
	return p.flag
}

// named puts the key before what is wrong with it; a flag names itself.
func (p place) named(text string) string {
	if p.line == 0 || p.key == "" {
		return text
	}
	return p.key + ": " + text
}

// assignment is one value for one option.
type assignment struct {
	opt   *option
	value string
	at    place
	empty bool // no value: the list is to be empty
}

// parser gathers what is wrong.
type parser struct {
	env       env
	config    Config
	given     []byte // in place of a file; nil: none
	givenName string
	at        map[string][]place  // by key: where its values came from, in order
	said      map[string][]string // by key: these values, as they are written
	rolesAt   map[string]place    // where the rules of each role stand
	problems  Problems

	authenticatorsAt []place
	roleUses         []roleUse
	pluginAt         []place // where each plugin is
	usersAt          place   // where the key is
	userAt           []place // where each user is
	usersWrong       bool    // some were not taken
	realmLimits      map[string]SessionLimits
	realmRoles       []*realmRoles

	parts       []part            // what stands in the file alone
	secrets     map[ast.Node]bool // the values among them that nobody is to see
	secretsFrom map[string]bool   // the variables that hold secrets
}

func newParser(e env) *parser {
	return &parser{
		env: e, at: map[string][]place{}, said: map[string][]string{}, realmLimits: map[string]SessionLimits{},
		rolesAt: map[string]place{},
		secrets: map[ast.Node]bool{}, secretsFrom: map[string]bool{},
	}
}

func (p *parser) fail(at place, format string, a ...any) {
	p.problems = append(p.problems, Problem{Line: at.line, At: at.String(), Text: at.named(fmt.Sprintf(format, a...))})
}

// warn is for what works and should not stay so.
func (p *parser) warn(at place, format string, a ...any) {
	p.config.Warnings = append(p.config.Warnings, at.String()+": "+at.named(fmt.Sprintf(format, a...)))
}

// shownMax is how much of a value an error shows, in letters.
const shownMax = 60

// quote shows a text from the configuration in an error: in quotes, redacted, cut, with unprintable characters escaped.
func quote(s string) string {
	s = redact(s)
	if utf8.RuneCountInString(s) > shownMax {
		s = string([]rune(s)[:shownMax]) + "…"
	}
	return strconv.Quote(s)
}

// cut is quote without the quotes, for names.
func cut(s string) string {
	s = quote(s)
	return s[1 : len(s)-1]
}

// where is the place of a key's i-th value; of a default, the flag that would change it.
func (p *parser) where(key string, i int) place {
	if places := p.at[key]; i < len(places) {
		at := places[i]
		at.key = key
		return at
	}
	return place{flag: "--" + find(key).flag()}
}

// didYouMean suggests the nearest of the names, or nothing.
func didYouMean(word string, names []string) string {
	best, bestAt := 3, -1 // more than two letters off is no slip of the finger
	for i, n := range names {
		if d := distance(word, n); d < best {
			best, bestAt = d, i
		}
	}
	if bestAt < 0 {
		return ""
	}
	return "; did you mean " + names[bestAt] + "?"
}

// instead names the valid words near one that is not valid.
func instead(word string, names []string) string {
	const fewest = 10 // that an error can name
	if meant := didYouMean(word, names); meant != "" {
		return meant
	}
	if len(names) <= fewest {
		return "; expected one of " + strings.Join(names, ", ")
	}
	return "; see kleeblatt serve --help"
}

// distance is Levenshtein's. Words longer than any option are far from all.
func distance(a, b string) int {
	const wordMax = 64
	if len(a) > wordMax || len(b) > wordMax {
		return wordMax
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(row[j+1]+1, row[j]+1, diagonal+cost)
		}
	}
	return row[len(b)]
}
