package compare

import (
	"crypto/tls"
	"strings"
	"testing"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/systems"
)

// ran returns a run with a throughput.
func ran(round int, what, program string, perSecond float64) Result {
	return Result{
		Round:   round,
		What:    what,
		Program: program,
		Report:  &bench.Report{Routers: &bench.RouterUsage{PerCPUSecond: perSecond}},
	}
}

// TestTable checks that ratios are taken within rounds, and that failed runs have no figures.
func TestTable(t *testing.T) {
	failed := ran(2, "events", "ours", 9e6)
	failed.Error = "an event was lost"
	results := []Result{
		ran(1, "calls", "ours", 60e3), ran(1, "calls", "limit", 100e3), ran(1, "calls", "other", 5e3),
		ran(2, "calls", "ours", 30e3), ran(2, "calls", "limit", 60e3),
		ran(3, "calls", "ours", 55e3),
		ran(1, "events", "ours", 1.5e6), ran(1, "events", "limit", 2e6), failed,
	}
	x := table{
		programs: []program{{name: "ours"}, {name: "limit"}},
		rows:     []row{{what: "calls"}, {what: "events"}, {what: "never run"}},
	}
	want := `| workload | limit |
| --- | --- |
| calls | 1.83 (1.67–2.00) |
| events | 1.33 |
`
	if got := x.text(results); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	x.hasRivals = true
	want = `| workload | ours | limit | other | ratio, ours | ratio, limit |
| --- | --- | --- | --- | --- | --- |
| calls | 55.0k (30.0k–60.0k) | 80.0k (60.0k–100k) | 5.00k | 12.00 | 20.00 |
| events | 1.50M | 2.00M | – | – | – |
`
	if got := x.text(results); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestSummaryListsFailures(t *testing.T) {
	lost := ran(1, "calls", "ours", 1)
	lost.Report = &bench.Report{Lost: 1, Unanswered: 2, Duplicates: 4, OutOfOrder: 5}
	lost.Error = "not all arrived"
	got := (&journal{results: []Result{lost, ran(2, "calls", "ours", 1)}}).summary()
	if want := "Lost: 3, duplicated: 4, out of order: 5. Failed: 1 of 2 results.\n- calls (ours, round 1): not all arrived\n"; !strings.HasSuffix(
		got,
		want,
	) {
		t.Errorf("%q does not end with %q", got, want)
	}
}

func TestUnknownPartIsRejected(t *testing.T) {
	if _, err := (&Options{Parts: []string{"room"}}).selectedParts(); err == nil ||
		!strings.Contains(err.Error(), "rooms") {
		t.Error(err)
	}
}

func TestRouter(t *testing.T) {
	s, err := Router("mine ws://127.0.0.1:{port}/ws ./router --port {port}")
	if err != nil || s.Name != "mine" || s.Program != "./router" ||
		strings.Join(s.Command, " ") != "{program} --port {port}" {
		t.Errorf(`parsing the router gave %+v (error %v), want "mine" with ./router and its port flag`, s, err)
	}
	if _, err := Router("mine ws://127.0.0.1:9000/ws"); err == nil {
		t.Error("a router without a command is taken")
	}
}

// In a cross-node row, no receiver connects to the sender's node, unless there is only one node.
func TestReceivers(t *testing.T) {
	three := []string{"a", "b", "c"}
	for _, c := range []struct {
		across bool
		urls   []string
		want   string
	}{{true, three, "b c"}, {false, three, "a b c"}, {true, three[:1], "a"}} {
		if got := strings.Join((&row{across: c.across}).receivers(c.urls), " "); got != c.want {
			t.Errorf("with across=%v, the receivers among %q are %q, want %q", c.across, c.urls, got, c.want)
		}
	}
}

// The router must listen on every transport that a row uses, with a certificate for TLS.
func TestWays(t *testing.T) {
	for _, p := range againstMsgPack.programs {
		s, err := systems.Load(p.system)
		if err != nil {
			t.Fatal(err)
		}
		p.open(s)
		if words := strings.Join(s.Command, " "); p.listen != "" &&
			(p.url != p.listen || !strings.Contains(words, "--listen "+p.listen)) {
			t.Errorf("%s: the generator goes to %s, the router is %s", p.name, p.url, words)
		}
		if !strings.HasPrefix(p.url, "wss") {
			continue
		}
		if _, err := tls.X509KeyPair([]byte(s.Files["cert.pem"]), []byte(s.Files["cert.key"])); err != nil {
			t.Error(err)
		}
	}
	ends, err := Router("ends ws://127.0.0.1:{port}/ws true")
	if err != nil {
		t.Fatal(err)
	}
	if err := ends.Find(); err != nil {
		t.Skip(err)
	}
	c, err := systems.Start(ends, 1, t.TempDir())
	t.Cleanup(c.Stop)
	if err != nil {
		t.Fatal(err)
	}
	usual := c.URLs[0]
	if got := (startedProgram{c, &program{}}).url(); got != usual {
		t.Errorf("a program without options is reached at %s, want the first URL, %s", got, usual)
	}
	if got := (startedProgram{c, &program{url: "rs://{host}:{port}"}}).url(); "ws"+strings.TrimPrefix(got, "rs")+
		"/ws" != usual {
		t.Errorf("RawSocket at %s, WebSocket at %s", got, usual)
	}
}
