package link

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/golden"
)

// TestScenarios runs the data-driven tests in testdata/*.txt. Lines with > are commands, and the
// indented lines below them are the effects at both ends.
func TestScenarios(t *testing.T) {
	golden.RunFiles(t, "testdata/*.txt", func(t *testing.T, text string) string {
		return string(runScenario(t, text))
	})
}

type scenario struct {
	t     *testing.T
	s     *sim
	a, b  *simNode
	start int64
	out   bytes.Buffer
}

func runScenario(t *testing.T, text string) []byte {
	st := &scenario{t: t}
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, "\n")
		switch {
		case strings.HasPrefix(line, "> "):
			fmt.Fprintln(&st.out, line)
			st.command(strings.Fields(line[2:]))
		case strings.HasPrefix(line, "  "):
		default:
			fmt.Fprintln(&st.out, line)
		}
	}
	return st.out.Bytes()
}

// args splits words into positional arguments and key=value pairs.
func args(words []string) (plain []string, set map[string]string) {
	set = map[string]string{}
	for _, w := range words {
		if k, v, ok := strings.Cut(w, "="); ok {
			set[k] = v
		} else {
			plain = append(plain, w)
		}
	}
	return plain, set
}

func (sc *scenario) number(s string, def int) int {
	if s == "" {
		return def
	}

	n, err := strconv.Atoi(s)
	if err != nil {
		sc.t.Fatalf("the scenario has the invalid number %q: %v", s, err)
	}
	return n
}

func (sc *scenario) node(name string) *simNode {
	n := sc.s.nodes[name]
	if n == nil {
		sc.t.Fatalf("the scenario names the unknown node %q", name)
	}
	return n
}

// nodes handles "nodes a.key=… b.name=…", which creates the two nodes.
func (sc *scenario) nodes(set map[string]string) {
	sc.s = newSim()
	sc.s.logf = sc.logf
	sc.s.fail = sc.t.Fatalf
	sc.start = sc.s.now

	cfg := map[string]*Config{}
	for _, n := range []string{"a", "b"} {
		c := testConfig(n, map[string]string{"a": "b", "b": "a"}[n])
		cfg[n] = &c
	}

	for k, v := range set {
		n, field, _ := strings.Cut(k, ".")
		c := cfg[n]
		switch field {
		case "key":
			key, accepted, _ := strings.Cut(v, "+")
			c.Key = []byte(key)
			if accepted != "" {
				c.Accepted = [][]byte{[]byte(accepted)}
			}
		case "cluster":
			c.Cluster = v
		case "name":
			c.Self = v
		case "versions":
			lo, hi, _ := strings.Cut(v, "-")
			c.VersionMin = uint8(sc.number(lo, 1))
			c.VersionMax = uint8(sc.number(hi, 1))
		case "dials":
			c.Dialer = v == "yes"
		case "window":
			c.Window = sc.number(v, 0)
			c.MaxMessage = c.Window / 2
		case "pause":
			c.Pause = sc.number(v, 0)
		default:
			sc.t.Fatalf("unknown setting %q", k)
		}
	}

	sc.a, sc.b = sc.s.addPair(*cfg["a"], *cfg["b"])
	sc.a.onEffect = func(e *Effect) { sc.effect(sc.a, e) }
	sc.b.onEffect = func(e *Effect) { sc.effect(sc.b, e) }
}

func (sc *scenario) command(words []string) {
	plain, set := args(words[1:])
	arg := func(i int) string {
		if i < len(plain) {
			return plain[i]
		}
		return ""
	}

	switch words[0] {
	case "nodes":
		sc.nodes(set)
	case "run":
		d, err := time.ParseDuration(arg(0))
		if err != nil {
			sc.t.Fatal(err)
		}
		sc.s.run(int64(d))
	case "network":
		sc.s.refuse = arg(0) == "refuses"
		sc.s.hole = arg(0) == "swallows"
	case "cut":
		cutAll(sc.s)
		sc.s.run(0)
	case "state":
		for _, n := range []*simNode{sc.a, sc.b} {
			sc.logf("%s is %v", n.name, n.m.State())
		}
	case "stats":
		sc.stats(sc.node(arg(0)), plain[1:])
	default:
		sc.nodeCommand(words[0], sc.node(arg(0)), plain[1:], set)
		sc.s.run(0)
	}
}

func (sc *scenario) nodeCommand(what string, n *simNode, plain []string, set map[string]string) {
	word := strings.Join(plain, " ")

	switch what {
	case "member":
		n.input(Input{Kind: InMember, Alive: word == "alive"})
	case "lose": // only this end notices that its connections have broken
		for _, c := range sc.s.live() {
			sc.s.cut(c, [2]bool{c.end[0] == n, c.end[1] == n})
		}
	case "dial":
		sc.s.connect(n)
	case "send":
		in := Input{
			Kind:  InData,
			Lane:  uint64(sc.number(set["lane"], 1) - 1),
			Call:  set["kind"] == "call",
			Event: set["kind"] == "event",
		}

		for i := range sc.number(set["n"], 1) {
			in.Bytes = []byte(word)
			if sc.number(set["n"], 1) > 1 {
				in.Bytes = fmt.Appendf(nil, "%s%d", word, i+1)
			}
			in.Bytes = append(in.Bytes, make([]byte, max(0, sc.number(set["size"], 0)-len(in.Bytes)))...)
			n.input(in)
		}
	case "control":
		n.input(Input{Kind: InControl, Bytes: []byte(word)})
	case "version":
		n.input(Input{Kind: InVersion, Version: uint64(sc.number(word, 0))})
	case "reached":
		n.input(Input{Kind: InReached, Version: uint64(sc.number(word, 0))})
	case "credit":
		n.input(Input{Kind: InCredit, On: word == "on"})
	case "keys":
		var keys [][]byte
		for _, key := range plain {
			keys = append(keys, []byte(key))
		}
		n.m.SetKeys(keys[0], keys[1:])
		n.input(Input{Kind: InWithdrawn})
	case "redial":
		n.input(Input{Kind: InRedial})
	case "retire":
		n.input(Input{Kind: InRetire})
	case "stall":
		n.stalled = true
	case "wake":
		n.resume()
	case "restart":
		n.restart(Incarnation{Epoch: n.cfg.Incarnation.Epoch + 1, Nonce: n.cfg.Incarnation.Nonce})
	case "forget":
		n.restart(Incarnation{Epoch: n.cfg.Incarnation.Epoch - 1, Nonce: n.cfg.Incarnation.Nonce})
	default:
		sc.t.Fatalf("unknown command %q", what)
	}
}

func (sc *scenario) logf(format string, a ...any) {
	fmt.Fprintf(&sc.out, "  %8.1f ms  %s\n", float64(sc.s.now-sc.start)/1e6, fmt.Sprintf(format, a...))
}

func (sc *scenario) stats(n *simNode, names []string) {
	s := n.m.Stats()
	all := map[string]uint64{
		"lost": s.Lost, "peerlost": s.PeerLost, "dropped": s.Dropped, "cancelled": s.Cancelled, "voided": s.Voided,
		"heldtoolong": s.HeldTooLong, "held": s.Held, "duplicates": s.Duplicates, "refused": s.Refused,
		"window": uint64(s.WindowBytes), "resumed": s.Resumed, "shortened": s.Shortened, "ups": s.Ups,
		"faults": s.Faults,
	}

	for _, name := range names {
		v, ok := all[name]
		if !ok {
			sc.t.Fatalf("the scenario names the unknown counter %q", name)
		}
		sc.logf("%s counts %s: %d", n.name, name, v)
	}
}

var handshakeNames = map[byte]string{
	kindHello:          "hello",
	kindHelloResponse:  "answer",
	kindProof:          "proof",
	kindHandshakeState: "state",
	kindRefuse:         "refuse",
}

func (sc *scenario) effect(n *simNode, e *Effect) {
	text := string(bytes.TrimRight(e.Bytes, "\x00"))
	if len(text) != len(e.Bytes) {
		text = fmt.Sprintf("%s and zeros, %d bytes", text, len(e.Bytes))
	}

	switch e.Kind {
	case FxWrite:
		if k := handshakeNames[e.Bytes[1]]; k != "" {
			sc.logf("%s: %s on %d", n.name, k, e.Conn)
		}
	case FxData:
		sc.logf("%s: data on lane %d: %s", n.name, e.Lane, text)
	case FxControl:
		sc.logf("%s: control: %s", n.name, text)
	case FxUp:
		sc.logf("%s: UP by %d, peer's life %d, version %d, resumed %v",
			n.name, e.Conn, e.Incarnation.Epoch, e.Version, e.Resumed)
	case FxSuspect:
		sc.logf("%s: SUSPECT", n.name)
	case FxCallsFail:
		sc.logf("%s: CALLS FAIL", n.name)
	case FxLost:
		sc.logf("%s: LOST %d", n.name, e.Lost)
	case FxDown:
		sc.logf("%s: DOWN: %s", n.name, e.Text)
	case FxPaused:
		sc.logf("%s: lane %d %s", n.name, e.Lane, map[bool]string{true: "PAUSED", false: "goes on"}[e.On])
	case FxRefused:
		sc.logf("%s: REFUSED: %s", n.name, e.Text)
	}
}
