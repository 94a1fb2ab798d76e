package link

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/golden"
)

// TestRelayScenarios is like TestScenarios, for testdata/relay/*.txt, with several nodes and
// one-way partitions.
func TestRelayScenarios(t *testing.T) {
	golden.RunFiles(t, "testdata/relay/*.txt", func(t *testing.T, text string) string {
		st := &meshScenario{t: t}
		for line := range strings.Lines(text) {
			line = strings.TrimRight(line, "\n")
			if strings.HasPrefix(line, "  ") {
				continue
			}

			fmt.Fprintln(&st.out, line)
			if words, ok := strings.CutPrefix(line, "> "); ok {
				st.command(strings.Fields(words))
			}
		}
		return st.out.String()
	})
}

type meshScenario struct {
	t     *testing.T
	w     *mesh
	start int64
	out   bytes.Buffer
}

func (m *meshScenario) command(words []string) {
	args := words[1:]

	switch words[0] {
	case "nodes": // a b c; old=c marks a node without relay support
		m.nodes(args)
	case "run":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			m.t.Fatal(err)
		}
		m.w.run(int64(d))
	case "cut", "mend": // a b, or a>b for one way
		on := words[0] == "cut"
		if from, to, ok := strings.Cut(args[0], ">"); ok {
			m.w.cut(from, to, on)
		} else {
			m.w.cutBoth(args[0], args[1], on)
		}
	case "full", "roomy": // c b: c's connection to b refuses or accepts relayed frames
		m.w.node(args[0]).full[args[1]] = words[0] == "full"
	case "delay": // a c 20ms, one way
		d, _ := time.ParseDuration(args[2])
		m.w.delay[[2]string{args[0], args[1]}] = int64(d)
		m.w.delay[[2]string{args[1], args[0]}] = int64(d)
	case "call": // a b
		m.w.node(args[0]).number(args[1], 0, 100, true)
		m.w.run(0)
	case "send": // a b n
		n := 0
		fmt.Sscan(args[2], &n)
		for range n {
			m.w.node(args[0]).publish(args[1], 0, 100)
		}
		m.w.run(0)
	case "links":
		m.logf("%s", strings.TrimSpace(m.w.links()))
	case "carried":
		s := m.w.node(args[0]).d.Stats()
		m.logf("%s passed on some: %v, refused some: %v", args[0], s.Frames > 0, s.Refused+s.Crowded > 0)
	case "arrived":
		m.logf("%s has %d from %s", args[1], m.w.node(args[1]).got[args[0]][1], args[0])
	default:
		m.t.Fatalf("unknown command %q", words[0])
	}
}

func (m *meshScenario) nodes(args []string) {
	var names, old []string
	for _, a := range args {
		if o, ok := strings.CutPrefix(a, "old="); ok {
			old = append(old, o)
		} else {
			names = append(names, a)
		}
	}

	m.w = newMesh(func(self, _ string, c *Config) { c.Relay = !slices.Contains(old, self) }, names...)
	m.w.fail = m.t.Fatalf
	m.start = m.w.now
	for _, n := range m.w.nodes {
		n.on = func(peer string, e *Effect) { m.effect(n, peer, e) }
	}

	m.w.meet()
}

func (m *meshScenario) logf(format string, a ...any) {
	fmt.Fprintf(&m.out, "  %8.1f ms  %s\n", float64(m.w.now-m.start)/1e6, fmt.Sprintf(format, a...))
}

func (m *meshScenario) effect(n *meshNode, peer string, e *Effect) {
	who := n.name + ">" + peer
	switch e.Kind {
	case FxUp:
		by := "directly"
		if via := n.d.Via(e.Conn); via != "" {
			by = "over " + via
		}
		m.logf("%s UP %s, resumed %v", who, by, e.Resumed)
	case FxRelayPath:
		m.logf("%s looks for a neighbour", who)
	case FxSuspect:
		m.logf("%s SUSPECT%s",
			who, map[bool]string{true: ", it does not hear us"}[n.m[peer].failureDetector.awaitingEcho])
	case FxCallsFail:
		m.logf("%s CALLS FAIL", who)
	case FxLost:
		m.logf("%s LOST %d", who, e.Lost)
	case FxDown:
		m.logf("%s DOWN: %s", who, e.Text)
	case FxClose:
		if e.Conn&VirtualConn != 0 {
			m.logf("%s closes the virtual connection: %s", who, e.Text)
		}
	}
}
