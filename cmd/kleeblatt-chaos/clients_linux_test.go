package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/chaos/clients/clientsuite"
)

// TestMain lets the test binary act as the Go adapter.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == goAdapterSubcommand {
		main()
	}
	os.Exit(m.Run())
}

// buildRouter builds the router for a test with real processes, or skips the test.
func buildRouter(t *testing.T) (binary string) {
	t.Helper()
	if os.Getenv("KLEEBLATT_PROCESSES") != "1" {
		t.Skip("real processes: set KLEEBLATT_PROCESSES=1")
	}
	binary = filepath.Join(t.TempDir(), "kleeblatt")
	if out, err := exec.Command("go", "build", "-ldflags=-s -w", "-o", binary, "../kleeblatt").CombinedOutput(); err !=
		nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	return binary
}

func TestClientSuite(t *testing.T) {
	binary := buildRouter(t)
	t.Run("clients", func(t *testing.T) { testClients(t, binary) })
	t.Run("longpoll", func(t *testing.T) { testLongPolling(t, binary) })
	t.Run("failures", func(t *testing.T) { testSuiteFailures(t, binary) })
	t.Run("answers", func(t *testing.T) { testLateAnswer(t, binary) })
}

// testClients plays all scenarios with the Go client, and with the others whose interpreters are
// named in the environment.
func testClients(t *testing.T, binary string) {
	goAdapter, err := parseAdapter("go")
	if err != nil {
		t.Fatal(err)
	}
	adapters := []clientsuite.Adapter{goAdapter}
	for _, a := range []struct{ name, variable, script string }{
		{"js", "KLEEBLATT_NODE", "../../transport/js/conformance/adapter.mjs"},
		{"python", "KLEEBLATT_PYTHON", "../../transport/python/conformance/adapter.py"},
	} {
		if interpreter := os.Getenv(a.variable); interpreter != "" {
			adapters = append(adapters, clientsuite.Adapter{Name: a.name, Command: []string{interpreter, a.script}})
		} else {
			t.Run(a.name, func(t *testing.T) { t.Skip("set " + a.variable) })
		}
	}
	scenarios, err := clientsuite.BuiltinScenarios()
	if err != nil {
		t.Fatal(err)
	}

	// The adapters log many expected errors. These follow the failures, so that they do not bury
	// them.
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		stderr.Close()
		logged, _ := os.ReadFile(stderr.Name())
		t.Logf("the end of the adapters' log:\n%s", logged[max(len(logged)-2000, 0):])
	}()

	err = clientsuite.Run(t.Context(), clientsuite.Config{
		Binary: binary, Adapters: adapters, Scenarios: scenarios,
		Parallel: clientsuite.DefaultParallel, Timeout: clientsuite.DefaultTimeout, Stderr: stderr,
		Report: func(r clientsuite.Result) {
			// Go's compiler rejects values of the wrong type, and its Subscribe blocks.
			cannotOccur := r.AdapterNames == "go" && (r.MissingFeature == "dynamic" || r.MissingFeature == "pipelining")

			switch {
			case r.Err != nil:
				t.Errorf("%s failed the scenario %s: %v\n%s", r.AdapterNames, r.Scenario.Name, r.Err, r.Transcript)
			case r.MissingFeature != "" && !cannotOccur:
				t.Errorf("%s: %s: the adapter lacks the feature %s", r.AdapterNames, r.Scenario.Name, r.MissingFeature)
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
}

// testLongPolling plays the scenarios with the JavaScript client while WebSocket is blocked.
func testLongPolling(t *testing.T, binary string) {
	node := os.Getenv("KLEEBLATT_NODE")
	if node == "" {
		t.Skip("set KLEEBLATT_NODE")
	}

	var out strings.Builder
	adapter := "js=" + node + " ../../transport/js/conformance/adapter.mjs"
	if status := run([]string{"clients", "--kleeblatt", binary, "--longpoll", "--adapter", adapter}, &out,
		&out); status != 0 {
		t.Errorf("the suite ended with status %d, want 0:\n%s", status, &out)
	}
}

// testSuiteFailures checks that each kind of expectation can fail, and that a broken adapter is
// reported.
func testSuiteFailures(t *testing.T, binary string) {
	const start = "a = connect\ns = a subscribe {topic: t}\np = peer\n" +
		"p PUBLISH {acknowledge: true} t [1]\np PUBLISH {acknowledge: true} t [2]\na call {procedure: wamp.session.count}\n"
	wrong := []string{
		"a call {procedure: app.unknown}",
		"a call {procedure: app.unknown} fails app.error.other",
		"a call {procedure: wamp.session.count} fails _",
		"a call {procedure: wamp.session.count} => {args: [0]}",
		"a call {procedure: @undefined}",
		"p CALL {} app.unknown",
		"s emits event {args: [2]}",
		"a never receives EVENT",
		"a count receives EVENT => 1",
		"unrelated 0001 0002",
		"b close",
	}
	var text strings.Builder
	for i, step := range wrong {
		fmt.Fprintf(&text, "== %d\n%s%s\n", i, start, step)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "wrong.txt"), []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	play := func(adapter string) string {
		var out strings.Builder
		if status := run([]string{"clients", "--kleeblatt", binary, "--scenarios", dir, "--adapter", adapter}, &out,
			&out); status != 1 {
			t.Errorf("%s: status %d, want 1\n%s", adapter, status, &out)
		}
		return out.String()
	}
	out := play("go")
	for _, step := range wrong {
		if !strings.Contains(out, ": "+step+": ") {
			t.Errorf("no failure is reported for %q:\n%s", step, out)
		}
	}
	for adapter, want := range map[string]string{
		"x=echo hello": `the adapter x has printed "hello\n", which is not a JSON object`,
		"x=echo {}":    "the adapter x has exited",
		"x=./missing":  "cannot start the adapter x",
	} {
		if out := play(adapter); !strings.Contains(out, want) {
			t.Errorf("%s: got %s, want %s", adapter, out, want)
		}
	}
}

// testLateAnswer checks that the statement "answers" reaches a callback that is already waiting.
func testLateAnswer(t *testing.T, binary string) {
	const scenario = `== late answer
a = connect
r = a register {procedure: app.echo}
p = peer
c = p CALL {} app.echo &
a receives INVOCATION
a call {procedure: wamp.session.count}
r answers return {value: 1}
c => RESULT _ _ [1]
`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "late.txt"), []byte(scenario), 0o644); err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	status := run([]string{"clients", "--kleeblatt", binary, "--scenarios", dir, "--adapter", "go"}, &out, &out)

	if status != 0 {
		t.Errorf("the suite ended with status %d, want 0:\n%s", status, &out)
	}
}
