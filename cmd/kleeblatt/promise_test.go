//go:build unix

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/ports"
	"kleeblatt/internal/wamp"
)

// These tests check that the interfaces of version 0.1 remain available to clients, dashboards and
// scripts. testdata/released holds the responses and files of two 0.1 nodes for the same requests.
// Fields may be added, but existing ones keep their name, position and type.

// TestPromises queries two nodes that were started on the data directories of version 0.1.
func TestPromises(t *testing.T) {
	var addresses []string
	for range 8 {
		addresses = append(addresses, ports.Address(t))
	}
	at := func(i int) string { return addresses[i] }
	dirs := map[string]string{}
	start := func(name string, i int, more ...string) {
		dir := filepath.Join(t.TempDir(), name)
		if err := os.CopyFS(dir, os.DirFS("testdata/released/data/"+name)); err != nil {
			t.Fatal(err)
		}
		dirs[name] = dir
		nodetest.Start(t,
			append([]string{
				"--data", dir, "--listen", "ws://" + at(i) + "/ws", "--admin", at(i + 1), "--gossip", at(i + 2),
				"--link", at(i + 3),
			}, more...)...)
	}
	start("node1", 0) // the name comes from the data directory
	start("node2", 4, "--join", at(2))
	web := func(path string) (*http.Response, []byte) {
		t.Helper()
		answer, err := http.Get("http://" + at(1) + path)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer, body
	}
	e2e.Eventually(t, "two nodes in one cluster", func() bool {
		_, body := web("/cluster")
		return strings.Contains(string(body), `"reachable"`)
	})

	c := &askingPeer{RawPeer: e2e.DialRaw(t, at(0), e2e.Protocol{Serializer: wamp.JSON}, 0)}
	hello := c.ask(1, `[1,"realm1",{"roles":{"publisher":{},"subscriber":{},"caller":{},"callee":{}}}]`)
	compare(t, "WELCOME.Details", fromFile(t, "welcome.json"), hello[2], true)
	session := fmt.Sprint(hello[1])
	e2e.JoinRaw(t, at(4), e2e.Protocol{Serializer: wamp.CBOR}, 0)
	e2e.Eventually(t, "the other node's session is known", func() bool {
		return fmt.Sprint(c.ask(2, `[48,%d,{},"wamp.session.count"]`, c.next())[3]) == "[2]"
	})
	checkIDs(t, c)
	checkProcedures(t, c, session)

	var routes map[string]struct {
		Status int
		Type   string `json:"content_type"`
	}
	unpack(t, saved(t, "admin_routes.json"), &routes)
	for path, want := range routes {
		if got, _ := web(path); got.StatusCode != want.Status || got.Header.Get("Content-Type") != want.Type {
			t.Errorf("GET %s: %s, %s", path, got.Status, got.Header.Get("Content-Type"))
		}
	}
	_, body := web("/cluster")
	var cluster any
	unpack(t, body, &cluster)
	compare(t, "GET /cluster", fromFile(t, "cluster.json"), cluster, true)
	_, body = web("/metrics")
	there := metricNames(string(body))
	for line := range strings.Lines(string(saved(t, "metrics.names"))) {
		line = strings.TrimSpace(line)
		if !there[line] {
			t.Errorf("/metrics has no %s", line)
		}
	}
	checkData(t, dirs)
}

// askingPeer sends handwritten JSON messages.
type askingPeer struct {
	*e2e.RawPeer
	request int
}

// ask sends a message and returns the response, with numbers as json.Number.
func (p *askingPeer) ask(from int, format string, args ...any) (answer []any) {
	p.T.Helper()
	p.Send(fmt.Appendf(nil, format, args...))
	_, size, err := p.Header()
	if err != nil {
		p.T.Fatal(err)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(p.In, body); err != nil {
		p.T.Fatal(err)
	}
	unpack(p.T, body, &answer)
	if len(answer) < from+2 {
		p.T.Fatalf("%s got the response %s", fmt.Sprintf(format, args...), body)
	}
	return answer
}

func (p *askingPeer) next() int {
	p.request++
	return p.request
}

// checkIDs checks that subscriptions and registrations get the same ids as in version 0.1.
func checkIDs(t *testing.T, c *askingPeer) {
	t.Helper()
	var want struct{ Subscriptions, Registrations map[string]json.Number }
	unpack(t, saved(t, "ids.json"), &want)
	for kind, ids := range map[string]map[string]json.Number{"32": want.Subscriptions, "64": want.Registrations} {
		for of, id := range ids {
			match, uri, _ := strings.Cut(of, " ")
			options := fmt.Sprintf(`{"match":%q}`, match)
			if strings.HasSuffix(uri, ".shared") {
				options = `{"invoke":"roundrobin"}`
			}
			if got := c.ask(1, `[%s,%d,%s,%q]`, kind, c.next(), options, uri); got[2] != id {
				t.Errorf("%s has id %v, but had %v in version 0.1", of, got[2], id)
			}
		}
	}
}

// checkProcedures repeats the meta calls recorded from version 0.1, which are written as NAME or
// NAME[ARGUMENTS].
func checkProcedures(t *testing.T, c *askingPeer, session string) {
	t.Helper()
	for of, want := range fromFile(t, "meta_procedures.json").(map[string]any) {
		name, args, _ := strings.Cut(of, "[")
		args = strings.ReplaceAll("["+args, releasedSession, session)
		if args == "[" {
			args = "[]"
		}
		got := c.ask(0, `[48,%d,{},%q,%s]`, c.next(), name, args)
		if refusal, refused := want.(map[string]any); refused {
			if len(got) < 5 || got[4] != refusal["error"] {
				t.Errorf("%s returned %v, but %s in version 0.1", of, got, refusal["error"])
			}
			continue
		}
		if got[0] != json.Number("50") {
			t.Errorf("%s returned %v, want RESULT", of, got)
			continue
		}
		compare(t, of, want, any(got[2:]), false)
	}
}

// releasedSession is the id of the session that made the recorded calls.
const releasedSession = "4198879683233539"

// checkData checks that the nodes kept their names, advanced their epochs, and wrote files that
// version 0.1 can read.
func checkData(t *testing.T, dirs map[string]string) {
	t.Helper()
	form := regexp.MustCompile(`^kleeblatt life 1\nname (\S+)\nepoch (\d+)\n$`)
	peers := regexp.MustCompile(`^kleeblatt peers 1\n([0-9.]+:\d+\n)*$`)
	for name, dir := range dirs {
		incarnation, err := os.ReadFile(filepath.Join(dir, "life"))
		was := form.FindStringSubmatch(string(saved(t, "data/"+name+"/life")))
		is := form.FindStringSubmatch(string(incarnation))
		if err != nil || is == nil || is[1] != name || len(is[2]) < len(was[2]) || is[2] <= was[2] {
			t.Errorf("%s wrote the incarnation file %q, %v", name, incarnation, err)
		}
		if b, err := os.ReadFile(filepath.Join(dir, "peers")); err != nil || !peers.Match(b) {
			t.Errorf("%s has written its peers as %q, %v", name, b, err)
		}
	}
}

// compare reports each part of old that is missing in now or has changed its type. If exact is set,
// true values must also stay true.
func compare(t *testing.T, place string, old, now any, exact bool) {
	t.Helper()
	switch old := old.(type) {
	case map[string]any:
		now, ok := now.(map[string]any)
		if !ok {
			t.Errorf("%s is no longer a dict", place)
			return
		}
		for key, v := range old {
			if _, there := now[key]; !there {
				t.Errorf("%s no longer has %q", place, key)
				continue
			}
			compare(t, place+"."+key, v, now[key], exact)
		}
	case []any:
		now, ok := now.([]any)
		if !ok || len(now) < len(old) {
			t.Errorf("%s is %v, and was %v", place, now, old)
			return
		}
		for i := range old {
			compare(t, fmt.Sprintf("%s[%d]", place, i), old[i], now[i], exact)
		}
	case nil:
	default:
		if fmt.Sprintf("%T", old) != fmt.Sprintf("%T", now) || (exact && old == true && now != true) {
			t.Errorf("%s is %v, and was %v", place, now, old)
		}
	}
}

// metricNames returns a line "NAME TYPE {LABELS}" for each metric in a scrape.
func metricNames(scrape string) map[string]bool {
	types := map[string]string{}
	labels := map[string]string{}
	keys := regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
	for line := range strings.Lines(scrape) {
		if rest, ok := strings.CutPrefix(line, "# TYPE "); ok {
			name, typ, _ := strings.Cut(strings.TrimSpace(rest), " ")
			types[name] = typ
			continue
		}
		name, rest, labelled := strings.Cut(line, "{")
		if !labelled || strings.HasPrefix(line, "#") {
			continue
		}
		var all []string
		for _, m := range keys.FindAllStringSubmatch(rest, -1) {
			all = append(all, m[1])
		}
		slices.Sort(all)
		labels[name] = " {" + strings.Join(all, ",") + "}"
	}
	out := map[string]bool{}
	for name, typ := range types {
		out[name+" "+typ+labels[name]] = true
	}
	return out
}

func saved(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "released", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func fromFile(t *testing.T, name string) (v any) {
	t.Helper()
	unpack(t, saved(t, name), &v)
	return v
}

// unpack decodes JSON with json.Number, so that 53-bit ids keep their exact text.
func unpack(t *testing.T, b []byte, to any) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(string(b)))
	d.UseNumber()
	if err := d.Decode(to); err != nil {
		t.Fatalf("cannot decode %s as JSON: %v", b, err)
	}
}
