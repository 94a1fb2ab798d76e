package main

import (
	"context"
	"flag"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/node"
)

// ask runs the command in this process, and returns its exit status, stdout and stderr.
func ask(ctx context.Context, words ...string) (status int, out, complaints string) {
	var o, e strings.Builder
	status = run(ctx, words, stdio{strings.NewReader(""), &o, &e})
	return status, o.String(), e.String()
}

func TestFlagsAnywhere(t *testing.T) {
	for line, want := range map[string]string{
		"a b":                         "a b|realm1||false",
		"--realm r a --url u b --ack": "a b|r|u|true",
		"a --ack b --realm=r":         "a b|r||true",
		"a -url u --url v":            "a|realm1|u,v|false",
		"a -5 -.5 - --ack":            "a -5 -.5 -|realm1||true",
		"a -- --ack -x":               "a --ack -x|realm1||false",
		"--ack=false a":               "a|realm1||false",
	} {
		fs := flag.NewFlagSet("x", flag.ContinueOnError)
		var d dialFlags
		d.addFlags(fs)
		fs.Usage = func() {}
		ack := fs.Bool("ack", false, "")
		rest, err := parseFlags(fs, strings.Fields(line))
		got := strings.Join([]string{
			strings.Join(rest, " "), d.realm, d.urls.String(), map[bool]string{true: "true", false: "false"}[*ack],
		}, "|")
		if err != nil || got != want {
			t.Errorf("%s: %s, %v, want %s", line, got, err, want)
		}
	}
}

func TestUsage(t *testing.T) {
	for _, line := range []string{
		"", "nonsense", "sub", "sub a b", "sub --match fuzzy a", "sub --nonsense a", "sub a --url",
		"sub a --url http://x", "call p --url ws://", "pub", `pub t {"a"`, "pub t a=1 a=2", `pub t a=[`,
		"call", "call --timeout -1s p", "call --timeout soon p", "register p", "register --echo",
		"register p --echo --exec true",
		"register p --echo --invoke all", "status now", "bench", "bench tea", "bench pubsub rpc",
		"bench pubsub --topics 2", "bench rpc --callees 20",
		"bench idle --sessions 0", "bench pubsub --payload 27", "bench pubsub --serializer xml", "bench pubsub -o xml",
		"bench connect --rate -1", "bench pubsub --url http://x",
		"bench pubsub --receiver-url http://x", "bench pubsub --duration 0s", "bench pubsub --subscribers 0",
		"bench rpc --publishers 3", "status -o xml", "version now", "man now", "completion", "completion tcsh",
		"demo now", "serve --nonsense",
		"check", "check --show", "plugin", "plugin test", "plugin test a", "plugin new", "plugin new a --language go",
		"user", "user a b", "user joe --authmethod tls",
	} {
		status, out, complaints := ask(t.Context(), strings.Fields(line)...)
		if status != exitUsage || out != "" || complaints == "" {
			t.Errorf("%q: status %d, out %q, complaints %q", line, status, out, complaints)
		}
	}
}

func TestHelp(t *testing.T) {
	for _, c := range commands() {
		for _, words := range [][]string{{c.name, "--help"}, {"help", c.name}, {c.name, "-h"}} {
			status, out, complaints := ask(t.Context(), words...)
			if status != exitOK || complaints != "" || !strings.HasPrefix(out, "usage: kleeblatt "+c.name) {
				t.Errorf("%q: status %d, out %q, complaints %q", words, status, out, complaints)
			}
		}
	}
	_, out, _ := ask(t.Context(), "help")
	for _, c := range commands() {
		if !strings.Contains(out, "\n  "+c.name+" ") {
			t.Errorf("help does not name %s", c.name)
		}
	}
}

func TestVersion(t *testing.T) {
	for _, word := range []string{"version", "--version"} {
		if status, out, _ := ask(t.Context(), word); status != exitOK ||
			!strings.HasPrefix(out, "kleeblatt "+node.Version+" (go") {
			t.Errorf("%s exited with %d and printed %q, want success and version %s", word, status, out, node.Version)
		}
	}
	// as the linker sets them for a release
	node.Commit = "384acc4"
	node.Date = "2026-12-20T15:36:34Z"
	defer func() {
		node.Commit = ""
		node.Date = ""
	}()
	if _, out, _ := ask(t.Context(), "version"); !strings.HasSuffix(out, ")\ncommit 384acc4 (2026-12-20T15:36:34Z)\n") {
		t.Errorf("the version of a release is %q", out)
	}
}

func TestValues(t *testing.T) {
	for line, want := range map[string]string{
		``:                                  `[]{}`,
		`1 -2.50 "a" null true [1] {"b":2}`: `[1,-2.50,"a",null,true,[1],{"b":2}]{}`,
		`hello a.b-c wörld`:                 `["hello","a.b-c","wörld"]{}`,
		`x=1 y=hello z_1.k={"q":[]}`:        `[]{"x":1,"y":"hello","z_1.k":{"q":[]}}`,
		`1=2 =3 "a=b"`:                      `["1=2","=3","a=b"]{}`,
		`9007199254740993 e=`:               `[9007199254740993]{"e":""}`,
	} {
		p, err := parsePayload(strings.Fields(line))
		if err != nil {
			t.Errorf("cannot parse the arguments %s: %v", line, err)
			continue
		}
		args, kwargs, err := p.JSON()
		if got := string(args) + string(kwargs); err != nil || got != want {
			t.Errorf("%s: %s, %v, want %s", line, got, err, want)
		}
	}
}

func TestShellWords(t *testing.T) {
	got, err := shellArgsFromJSON([]byte(`["a b",1.50,null,true,["x"],""]`))
	if err != nil || !slices.Equal(got, []string{"a b", "1.50", "null", "true", `["x"]`, ""}) {
		t.Errorf("the JSON list became the arguments %q (error %v), want one per element, strings unquoted", got, err)
	}
	if _, err := shellArgsFromJSON([]byte(`["a\u0000b"]`)); err == nil {
		t.Error("a NUL was handed on")
	}
}

func TestExecResult(t *testing.T) {
	for out, want := range map[string]string{
		"":                   "[] {}",
		" \n":                "[] {}",
		"[1, 2]\n":           "[[1,2]] {}",
		"12\n":               "[12] {}",
		"plain\ntext\n":      `["plain\ntext"] {}`,
		"\ufeff[1]\r\n":      "[[1]] {}",
		"\xff\xfe4\x002\x00": "[42] {}",
	} {
		payload, err := payloadFromOutput([]byte(out))
		if err != nil {
			t.Errorf("%q: %v", out, err)
			continue
		}

		args, kwargs, err := payload.JSON()
		if got := string(args) + " " + string(kwargs); err != nil || got != want {
			t.Errorf("%q: %s, %v, want %s", out, got, err, want)
		}
	}
}

func TestPrefixedLines(t *testing.T) {
	var out strings.Builder
	l := &lineMerger{output: &out}
	a := l.withPrefix("a | ")
	b := l.withPrefix("b | ")
	for _, s := range []string{"one\ntw", "", "o\n\n"} {
		if n, err := a.Write([]byte(s)); n != len(s) || err != nil {
			t.Errorf("writing %q returned %d (error %v), want %d", s, n, err, len(s))
		}
		b.Write([]byte("x\n"))
	}
	a.Write([]byte(strings.Repeat("y", 2*maxPrefixedLineBytes+1)))
	head := "a | one\nb | x\nb | x\na | two\na | \nb | x\n"
	long := "a | " + strings.Repeat("y", maxPrefixedLineBytes) + "\n"
	if got := out.String(); len(got) < len(head) || got[:len(head)] != head ||
		got[len(head):len(head)+len(long)] != long {
		t.Errorf("the merged output begins with %.300q, want %q and then a line split at the limit", got, head)
	}
}
