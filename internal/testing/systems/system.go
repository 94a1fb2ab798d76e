package systems

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
)

//go:embed *.yaml
var known embed.FS

// NodesMax bounds the cluster size, because every node is a process on this
// machine.
const NodesMax = 40

// describeTimeout is the timeout of the version command. An interpreted program needs
// seconds to load.
const describeTimeout = 30 * time.Second

// System describes how to start a router. Its commands, addresses and files may
// contain these placeholders, which are expanded for node i of n, counted from
// 0:
//
//	{program} {i} {n}
//	{dir}       the node's directory, which is kept across restarts
//	{voters}    5 in a cluster of five or more nodes, otherwise 3
//	{host}      the node's address: 127.0.0.1, unless a [Net] assigns another
//	{far}       the address at which the other nodes reach it
//	{delay}     the one-way delay of the proxy in front of it
//	{port} {gossip} {link} {admin} {status} {log}   the node's ports
//
// An element of Command that is exactly {join} expands to a copy of Join for
// each node to join, filled in with that node's values. {joined} expands to the
// same values as a single comma-separated element.
//
// Clients use WAMP, or NATS if URL begins with nats:.
//
// First specifies whether a node joins the others on its first start, and Again
// on restarts. Element i applies to node i, and the last element to all further
// nodes. Each is "others" or "nobody". With an empty list, all nodes join the
// others.
type System struct {
	Name    string   `yaml:"name"`
	About   string   `yaml:"about"`
	Program string   `yaml:"program"` // looked up next to this executable, then on PATH
	Install string   `yaml:"install"` // installation instructions, shown if Program is missing
	Command []string `yaml:"command"`
	Join    []string `yaml:"join"`
	First   []string `yaml:"first"`
	Again   []string `yaml:"again"`
	URL     string   `yaml:"url"`
	Realm   string   `yaml:"realm"`
	// an HTTP URL that returns 200 when ready; if "", a client session is the check
	Ready string `yaml:"ready"`
	// an HTTP URL that returns 200 once the node has its final role in the cluster
	Settled string   `yaml:"settled"`
	Metrics string   `yaml:"metrics"` // the HTTP URL of kleeblatt's metrics; "" for other routers
	Nodes   int      `yaml:"nodes"`   // the only supported cluster size; 0 means any
	Version []string `yaml:"version"`
	// a regular expression that extracts the version from Version's output; "" takes the first line
	Pattern string            `yaml:"what"`
	Files   map[string]string `yaml:"files"`  // written into {dir} before the first start
	Behind  []string          `yaml:"behind"` // appended to Command if the node is behind a delay proxy
	// the delay proxy's command; it forwards between {far} and {host} with {delay}
	Line []string `yaml:"line"`

	// Apart is the round-trip delay added between nodes. If it is 0, no delay
	// proxies are started.
	Apart time.Duration `yaml:"-"`

	// FirstPort is where the search for free ports starts; 0: the ports are reserved.
	FirstPort int `yaml:"-"`

	path string         // the resolved path of Program
	what *regexp.Regexp // the compiled Pattern
}

// ErrMissing means that a system's program is not installed.
var ErrMissing = errors.New("not installed")

// Names returns the names of the built-in systems.
func Names() []string {
	entries, _ := fs.Glob(known, "*.yaml")
	for i := range entries {
		entries[i] = strings.TrimSuffix(entries[i], ".yaml")
	}
	return entries
}

// variants maps a suffix of a system's name to the change that it makes to that system.
var variants = map[string]func(s *System){
	"-control": func(s *System) {
		s.About = "identical to " + s.Name + ", to show the spread between runs"
	},
	"-barrier-off": func(s *System) {
		s.About = s.Name + " with `barrier: off`, so that no response waits for near nodes"
		s.Command = append(s.Command, "--realm", s.Realm+",barrier=off")
	},
}

// Load reads a system by its name, or from a file whose name ends in .yaml. NAME-control is the
// system NAME again: the difference between the results of the two is the noise of a measurement.
// NAME-barrier-off is NAME with barrier=off in its realm.
func Load(name string) (*System, error) {
	for suffix, change := range variants {
		original, ok := strings.CutSuffix(name, suffix)
		if !ok {
			continue
		}

		s, err := Load(original)
		if err != nil {
			return nil, err
		}

		change(s)
		s.Name += suffix
		return s, nil
	}

	var text []byte
	var err error
	if strings.HasSuffix(name, ".yaml") {
		text, err = os.ReadFile(name)
	} else {
		text, err = known.ReadFile(name + ".yaml")
		if err != nil {
			err = fmt.Errorf("unknown system %q: use one of %s, or a .yaml file", name, strings.Join(Names(), ", "))
		}
	}
	if err != nil {
		return nil, err
	}
	return Parse(text)
}

// Parse parses and validates a system's YAML file. Unknown keys are errors.
func Parse(text []byte) (*System, error) {
	var s System
	if err := yaml.UnmarshalWithOptions(text, &s, yaml.Strict()); err != nil {
		return nil, err
	}
	for what, missing := range map[string]bool{
		"name": s.Name == "", "program": s.Program == "", "command": len(s.Command) == 0, "url": s.URL == "",
		"realm": s.Realm == "",
	} {
		if missing {
			return nil, fmt.Errorf("a system needs a %s", what)
		}
	}
	for _, joinTarget := range append(append([]string(nil), s.First...), s.Again...) {
		if joinTarget != joinOthers && joinTarget != joinNone {
			return nil,
				fmt.Errorf("invalid value %q in first or again: must be %s or %s", joinTarget, joinOthers, joinNone)
		}
	}
	var err error
	s.what, err = regexp.Compile(s.Pattern)
	if err != nil {
		return nil, fmt.Errorf("what: %w", err)
	}
	if s.Nodes < 0 || s.Nodes > NodesMax {
		return nil, fmt.Errorf("nodes: %d is not between 0 and %d", s.Nodes, NodesMax)
	}
	for name := range s.Files {
		if !filepath.IsLocal(name) {
			return nil, fmt.Errorf("file %q is outside the node's directory", name)
		}
	}
	return &s, nil
}

// Find locates the program. The error wraps [ErrMissing] if it is not
// installed.
func (s *System) Find() error {
	if me, err := os.Executable(); err == nil && !strings.ContainsRune(s.Program, filepath.Separator) {
		if path := filepath.Join(filepath.Dir(me), s.Program); isProgram(path) {
			s.path = path
			return nil
		}
	}
	path, err := exec.LookPath(s.Program)
	if err != nil {
		return fmt.Errorf("%s is %w; to install it: %s", s.Name, ErrMissing, s.Install)
	}
	s.path, err = filepath.Abs(path)
	return err
}

func isProgram(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// Path returns the program's path after a successful Find.
func (s *System) Path() string { return s.path }

// What returns the program's version: the match of Pattern in the output of the
// Version command, or the first line if there is no Pattern. It returns
// "unknown" if that fails or takes more than 30 s.
func (s *System) What() string {
	if len(s.Version) == 0 {
		return "unknown"
	}
	ctx, cancel := context.WithTimeout(context.Background(), describeTimeout)
	defer cancel()
	words := fill(s.Version, strings.NewReplacer("{program}", s.path))
	out, err := exec.CommandContext(ctx, words[0], words[1:]...).CombinedOutput()
	if err != nil {
		return "unknown"
	}
	if s.Pattern != "" {
		if found := s.what.Find(out); len(found) > 0 {
			return string(found)
		}
		return "unknown"
	}
	for line := range strings.Lines(string(out)) {
		line = strings.TrimSpace(line)
		if line != "" {
			return line
		}
	}
	return "unknown"
}

// place holds a node's directory, addresses and ports.
type place struct {
	dir, host, far                         string
	port, gossip, link, admin, status, log int
}

func (s *System) words(i, n int, p place) *strings.Replacer {
	voters := "3"
	if n >= 5 {
		voters = "5"
	}
	text := strconv.Itoa
	return strings.NewReplacer(
		"{program}", s.path, "{i}", text(i), "{n}", text(n), "{dir}", p.dir, "{voters}", voters,
		"{host}", p.host, "{far}", cmp.Or(p.far, p.host), "{delay}", (s.Apart / 2).String(),
		"{port}", text(p.port), "{gossip}", text(p.gossip), "{link}", text(p.link), "{admin}", text(p.admin),
		"{status}", text(p.status), "{log}", text(p.log),
	)
}

// The values of First and Again.
const joinOthers, joinNone = "others", "nobody"

// joins reports whether node i joins the others.
func (s *System) joins(i int, again bool) bool {
	list := s.First
	if again {
		list = s.Again
	}
	return len(list) == 0 || list[min(i, len(list)-1)] == joinOthers
}

// command returns the command line of node i, for a restart if again is true.
func (s *System) command(i int, places []place, again bool) (words []string) {
	own := s.words(i, len(places), places[i])
	printed := s.Command
	if s.Apart > 0 {
		printed = slices.Concat(printed, s.Behind)
	}
	for _, w := range printed {
		switch w {
		case "{join}":
			words = append(words, s.joined(i, places, again)...)
		case "{joined}":
			words = append(words, strings.Join(s.joined(i, places, again), ","))
		default:
			words = append(words, own.Replace(w))
		}
	}
	return words
}

// joined expands Join once for each node that node i joins.
func (s *System) joined(i int, places []place, again bool) (words []string) {
	for j := range places {
		if j != i && s.joins(i, again) {
			words = append(words, fill(s.Join, s.words(j, len(places), places[j]))...)
		}
	}
	return words
}

func fill(words []string, with *strings.Replacer) (filled []string) {
	for _, w := range words {
		filled = append(filled, with.Replace(w))
	}
	return filled
}
