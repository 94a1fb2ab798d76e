package node

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/node/plugin"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/alarm"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// actor is a fake plugin that needs no WebAssembly. Its module is the text "actor". It refuses
// messages to the URI in its settings, and fails on "com.trap".
type actor struct {
	t        *testing.T
	open     *atomic.Int64 // instances
	settings string
	log      func(string)
	closed   bool
}

func (a actor) Instance(log func(string)) (pluginInstance, error) {
	a.open.Add(1)
	a.log = log
	return &a, nil
}

func (a *actor) Evaluate(m *hook.Message) hook.Verdict {
	if a.closed {
		a.t.Error("a closed plugin was called")
	}
	switch string(m.URI) {
	case a.settings:
		a.log("there it is")
		return hook.Verdict{Action: hook.Refuse, Error: "com.example.error.refused", Text: "refused by " + a.settings}
	case "com.trap":
		return hook.Verdict{Action: hook.Refuse, Failed: true, Text: "unreachable"}
	}
	return hook.Verdict{}
}

func (a *actor) Counters() []plugin.Counter { return []plugin.Counter{{Name: "seen", Value: 1}} }

func (a *actor) Close() {
	if a.open != nil && !a.closed {
		a.closed = true
		a.open.Add(-1)
	}
}

// stage returns settings that compile plugins to actors. open counts their instances.
func stage(t *testing.T, open *atomic.Int64) embedderSettings {
	return embedderSettings{compilePlugin: func(name string, module, settings []byte) (pluginCode, error) {
		if string(module) != "actor" {
			return nil, errors.New("plugin " + name + ": this is no module")
		}
		return actorCode{actor{t: t, open: open, settings: strings.Trim(string(settings), `"`)}}, nil
	}}
}

// actorCode is a compiled actor, which holds no resources.
type actorCode struct{ actor }

func (actorCode) Close() {}

// Plugins evaluate the messages of every transport, and their verdicts appear in the metrics, the
// alarms and the log.
func TestPluginsApplyToAllTransports(t *testing.T) {
	t.Parallel()
	var open atomic.Int64
	var log testutil.Log
	yaml := fmt.Sprintf(
		"plugins: [{file: %q, settings: com.no}, {file: %[1]q, name: tried, settings: com.odd, report_only: true}]",
		testutil.TempFile(t, "actor.wasm", "actor"))
	n, err := launch(slog.New(slog.NewTextHandler(&log, nil)), stage(t, &open), "--config", configFile(t, yaml),
		"--workers", "2",
		"--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1", "--longpoll", "on")
	if err != nil {
		t.Fatal(err)
	}
	closeAtEnd(t, n)
	c := join(t, n)
	for uri, want := range map[string]string{
		"com.no":   "com.example.error.refused",
		"com.odd":  wamp.ErrNoSuchProcedure,
		"com.trap": wamp.ErrUnavailable,
	} {
		if m := c.call(uri, 1); string(m.URI) != want {
			t.Errorf("%s returned %s", uri, m.URI)
		}
	}
	base := strings.TrimSuffix(strings.Replace(n.URLs()[1], "ws://", "http://", 1), "/ws")
	post := func(path, body string) string {
		a, err := http.Post(base+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer a.Body.Close()
		b, _ := io.ReadAll(a.Body)
		return string(b)
	}
	for _, path := range []string{"/call", "/publish"} {
		if got := post(path, `{"procedure": "com.no", "topic": "com.no", "args": [1]}`); !strings.Contains(got,
			"refused by com.no") {
			t.Errorf("%s returned %s", path, got)
		}
	}
	_, id, _ := strings.Cut(post("/longpoll/open", `{"protocols":["wamp.2.json"]}`), `"transport":"`)
	id, _, _ = strings.Cut(id, `"`)
	post("/longpoll/"+id+"/send", `[1,"realm1",{"roles":{"caller":{}}}]`)
	post("/longpoll/"+id+"/receive", "")
	post("/longpoll/"+id+"/send", `[48,1,{},"com.no"]`)
	if got := post("/longpoll/"+id+"/receive", ""); !strings.Contains(got, "refused by com.no") {
		t.Errorf("long polling returned %s", got)
	}
	counted := n.Status().Plugins
	if len(counted) != 2 || counted[0].Name != "actor" || counted[0].Refused != 5 || counted[0].Failed != 1 ||
		counted[0].Time == 0 ||
		counted[1].Refused != 1 || counted[1].Own[0] != (admin.Count{Label: "seen", Value: 2}) {
		t.Errorf("counted %+v", counted)
	}
	eventually(t, "an alarm", func() bool {
		_, alarms := n.Alarms()
		return len(alarms) > 0 && alarms[0].Name == "plugin_fails" && alarms[0].Severity == alarm.Warning &&
			alarms[0].About == "actor"
	}, n)
	for _, want := range []string{
		`plugin actor refused a message" message=call uri=com.no`, "plugin actor failed to evaluate a message",
		"plugin tried would have refused a message", `plugin actor logged" text="there it is"`,
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, log.String())
		}
	}
	n.Close()
	if left := open.Load(); left != 0 {
		t.Errorf("%d instances are left", left)
	}
}

// Repeated plugin reloads lose no events and leak no instances. An invalid plugin fails the reload,
// and the previous one stays active.
func TestPluginsChangeUnderLoad(t *testing.T) {
	t.Parallel()
	events := testutil.Workload[uint64](60_000, 12_000)
	reloads := testutil.Workload(200, 40)
	var open atomic.Int64
	module := testutil.TempFile(t, "actor.wasm", "actor")
	config := func(i int) string { return fmt.Sprintf("plugins: [{file: %q, settings: com.no%d}]", module, i) }
	file := configFile(t, config(0))
	first := run(t, stage(t, &open), "--name", "n1", "--workers", "2", "--config", file)
	second := run(t, embedderSettings{}, "--name", "n2", "--join", first.GossipAddr())
	third := run(t, embedderSettings{}, "--name", "n3", "--join", first.GossipAddr())
	settle(t, first, second, third)
	pub := join(t, first)
	sub := join(t, third)
	sub.subscribe("com.load", wamp.Exact)
	settle(t, first, second, third)
	got := collect(sub, 1, events, nil)
	var flooding sync.WaitGroup
	flooding.Go(func() { pub.flood("com.load", 1, events, 20) })
	for i := range reloads {
		if err := reload(t, first, file, config(i+1)); err != nil {
			t.Fatal(err)
		}
	}
	flooding.Wait()
	await(t, "events while plugins change", got)
	if left := open.Load(); left != 2 {
		t.Errorf("%d instances are open, want one for each of 2 workers", left)
	}
	bad := fmt.Sprintf("\nplugins:\n  - {file: %q}\n  - {file: %q}", module, testutil.TempFile(t, "bad.wasm", "x"))
	if err := reload(t, first, file, bad); err == nil ||
		!strings.Contains(err.Error(), "k.yaml:4: plugin bad: this is no module") {
		t.Errorf("a bad plugin: %v", err)
	}
	refused := func(uri string) bool {
		pub.send(codec.AppendCall(nil, ser, pub.next(), nil, uri, number(1, 0)))
		return string(pub.expect(wamp.Error).URI) == "com.example.error.refused"
	}
	if !refused(fmt.Sprint("com.no", reloads)) || refused("com.no0") || open.Load() != 2 {
		t.Errorf("the previous plugin is not active, or %d instances are open instead of 2", open.Load())
	}
	if err := reload(t, first, file, "plugins: []"); err != nil || refused(fmt.Sprint("com.no", reloads)) ||
		open.Load() != 0 {
		t.Errorf("without plugins: %v, and %d instances are open", err, open.Load())
	}
}
