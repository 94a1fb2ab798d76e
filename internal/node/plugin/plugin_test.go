//go:build !slim

package plugin

import (
	"strings"
	"testing"

	"kleeblatt/internal/session/hook"
)

// load compiles and instantiates a module. The returned slice collects its log lines.
func load(t testing.TB, module []byte, settings string) (*Instance, *[]string) {
	t.Helper()
	p, err := Compile("test", module, []byte(settings))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	var lines []string
	i, err := p.Instance(func(text string) { lines = append(lines, text) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(i.Close)
	return i, &lines
}

var message = &hook.Message{
	Kind: hook.Call, Session: 77, Realm: "realm1", AuthID: "anna", Role: "trader", URI: []byte("com.example.buy"),
	Options: []byte("\x80"), Payload: []byte("\x91\x05"), Now: 1_800_000_000_123,
}

func TestVerdicts(t *testing.T) {
	for name, c := range map[string]struct {
		code []byte
		want hook.Verdict
	}{
		"pass": {num64(0), hook.Verdict{}},
		"refuse": {
			code(storeText(0, "a.b no s"), storeText(8, "uch"), answer(1, 11)),
			hook.Verdict{Action: hook.Refuse, Error: "a.b", Text: "no such"},
		},
		"drop": {answer(2, 0), hook.Verdict{Action: hook.Drop}},
		"replace": {
			code(storeText(0, "\x91\x06"), answer(3, 2)),
			hook.Verdict{Action: hook.Replace, Payload: []byte("\x91\x06")},
		},
	} {
		i, _ := load(t, hookModule(c.code).bytes(), "")
		if got := i.Evaluate(message); got.Action != c.want.Action || got.Error != c.want.Error ||
			got.Text != c.want.Text || string(got.Payload) != string(c.want.Payload) || got.Failed {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestEndlessLoop(t *testing.T) {
	i, lines := load(t, hookModule(code(opLoop, emptyBlockType, opBr, 0, opEnd, num64(0))).bytes(), "")
	for range 3 {
		if v := i.Evaluate(message); !v.Failed || v.Action != hook.Refuse {
			t.Fatalf("an endless loop got the verdict %+v, want a failure that refuses the message", v)
		}
	}
	if len(*lines) != 3 || !strings.Contains((*lines)[0], "step limit exceeded") {
		t.Errorf("three endless loops logged %q, want three lines about the step limit", *lines)
	}
}
