package gossip

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/golden"
)

// TestScenarios runs the data-driven tests in testdata/*.txt. Each block of commands is followed by
// ---- and its expected output. Lines that begin with # are comments.
//
//	nodes a b c        creates nodes, which link and discover each other as time passes
//	propose a +x -y    adds x to a's OR-Set and removes y
//	run 1s             advances time
//	cut a b, heal a b  breaks or restores the direct path between two nodes
//	restart a          restarts a with a higher epoch
//	clone a 3          restarts a with epoch 3, as from a restored disk
//	stop a             kills a
//	retire a           shuts a down gracefully
//	acks               makes nodes acknowledge the versions that they have applied
//	barrier a 1s       waits until all nodes have a's changes
//	refuse b a x       makes b refuse a's element x
//	retain 500         limits the bytes retained for departed nodes; must precede nodes
//	hush               omits comparisons, which repeat forever while routing tables differ
//	tables             prints each node's routing tables
//
// The output lists frames as they arrive and effects as they are performed. Digest comparisons
// appear only if the digests differ.
func TestScenarios(t *testing.T) {
	golden.RunFiles(t, "testdata/*.txt", play)
}

type scenarioRun struct {
	t           *testing.T
	w           *network
	out         strings.Builder
	retainBytes int
	hushed      bool
}

func play(t *testing.T, text string) string {
	s := &scenarioRun{t: t}
	var result strings.Builder
	for _, paragraph := range strings.Split(strings.TrimRight(text, "\n"), "\n\n") {
		commands, _, _ := strings.Cut(paragraph, "\n----")
		result.WriteString(commands + "\n")

		s.out.Reset()
		acted := false
		for _, line := range strings.Split(commands, "\n") {
			if !strings.HasPrefix(line, "#") {
				acted = true
				s.command(strings.Fields(line))
			}
		}

		if acted {
			result.WriteString("----\n" + s.out.String())
		}
		result.WriteString("\n")
	}

	return strings.TrimRight(result.String(), "\n") + "\n"
}

func (s *scenarioRun) logf(format string, args ...any) { fmt.Fprintf(&s.out, format+"\n", args...) }

func (s *scenarioRun) command(words []string) {
	s.t.Helper()
	if len(words) == 0 {
		s.t.Fatal("the scenario contains an empty command")
	}

	switch args := words[1:]; words[0] {
	case "nodes":
		s.w = newNetwork(s.t, 1, args...)
		for i, h := range s.w.hosts {
			h.m = New(s.config(h.name, Incarnation{Epoch: 1, Nonce: uint64(i + 1)}))
		}

		begin := s.w.now
		s.w.trace = func(format string, args ...any) {
			line := fmt.Sprintf(format, args...)
			if s.hushed && strings.Contains(line, ": heads ") {
				return
			}
			if strings.HasSuffix(line, ": digest") || strings.HasSuffix(line, ": applied") {
				return
			}
			s.logf("%7.3f %s", time.Duration(s.w.now-begin).Seconds(), line)
		}
	case "hush":
		s.hushed = true
	case "retain":
		n, err := strconv.Atoi(args[0])
		if err != nil {
			s.t.Fatal(err)
		}
		s.retainBytes = n
		return
	case "propose":
		for _, a := range args[1:] {
			s.w.propose(args[0], a[0] == '+', a[1:])
		}
	case "run":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			s.t.Fatal(err)
		}
		s.w.run(d)
	case "cut":
		s.w.cut(args[0], args[1])
	case "heal":
		s.w.heal(args[0], args[1])
	case "restart":
		s.w.restart(args[0])
		s.fix(args[0], s.w.epoch)
	case "clone":
		epoch, err := strconv.ParseUint(args[1], 10, 64)
		if err != nil {
			s.t.Fatal(err)
		}
		s.w.stop(args[0])
		s.w.start(s.w.host(args[0]), epoch)
		s.fix(args[0], epoch)
	case "stop":
		s.w.stop(args[0])
	case "retire":
		s.w.feed(s.w.host(args[0]), Input{Kind: InRetire})
		s.w.run(50 * time.Millisecond)
		s.w.stop(args[0])
	case "tables":
		s.tables()
	case "acks":
		s.w.acks = true
	case "barrier":
		d, err := time.ParseDuration(args[1])
		if err != nil {
			s.t.Fatal(err)
		}
		s.w.barrier(args[0], d)
	case "refuse":
		s.w.feed(s.w.host(args[0]), Input{Kind: InRefuse, Name: args[1], Element: args[2]})
	default:
		s.t.Fatalf("unknown command %q", words)
	}

	s.w.check()
}

// fix gives a restarted node a readable incarnation and a constant random source.
func (s *scenarioRun) fix(name string, epoch uint64) {
	s.w.host(name).m = New(s.config(name, Incarnation{Epoch: epoch, Nonce: 1}))
}

func (s *scenarioRun) config(name string, incarnation Incarnation) Config {
	return Config{Name: name, Incarnation: incarnation, Rand: func() uint64 { return 1 }, RetainBytes: s.retainBytes}
}

func (s *scenarioRun) tables() {
	for _, h := range s.w.hosts {
		if !h.alive {
			continue
		}

		own := slices.Sorted(maps.Keys(h.own))
		own = slices.DeleteFunc(own, func(e string) bool { return !h.own[e] })
		self := h.m.Self()
		s.logf("%s@%v:%d %v", h.name, self.Incarnation, self.Version, own)
		for _, p := range h.m.Parts() {
			s.logf("  %s@%v:%d %v %v",
				p.Owner, p.Incarnation, p.Version, p.State, slices.Sorted(maps.Keys(h.routed[p.Owner])))
		}
	}
}
