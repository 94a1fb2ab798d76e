package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The manual page and the shell completions list each flag of version 0.1 under its command.
func TestManPageAndCompletionsListAllFlags(t *testing.T) {
	released, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines := append(strings.Split(strings.TrimSpace(string(released)), "\n"),
		"serve\t--limit-outbox\t", "serve\t--config\t")
	for _, form := range []struct{ words, begin, end, flag string }{
		{"man", "\n.SS %s ", "\n.SS ", `\fB%s\fR`},
		{"completion bash", "\t%s) ", "\n", " %s "},
		{"completion zsh", "\t%s) ", "\n", "'%s:"},
	} {
		status, out, complaints := ask(t.Context(), strings.Fields(form.words)...)
		if status != exitOK || complaints != "" {
			t.Errorf("%s exited with %d and stderr %q, want success and no diagnostics", form.words, status, complaints)
		}
		for _, line := range lines {
			f := strings.Split(line, "\t")
			if form.words == "man" {
				f[1] = escapeRoff(f[1])
			}
			_, section, _ := strings.Cut(out, fmt.Sprintf(form.begin, f[0]))
			section, _, _ = strings.Cut(section, form.end)
			if !strings.Contains(strings.ReplaceAll(section, "' ;;", " ' ;;"), fmt.Sprintf(form.flag, f[1])) {
				t.Errorf("%s lacks %s of %s", form.words, f[1], f[0])
			}
		}
	}
	_, out, _ := ask(t.Context(), "completion", "fish")
	for _, want := range []string{
		"__fish_use_subcommand -a serve -d 'run a node", "from serve' -l limit-outbox -r -d '",
		"from status' -s o -r -d '", "from pub' -l ack -d '",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("completion fish lacks %s", want)
		}
	}
}

// Text lines that begin with a dot or an apostrophe are escaped, so that man does not read them as
// requests.
func TestManPage(t *testing.T) {
	page := manPage([]helpText{
		parseHelpText(&command{name: "x"},
			"one\n.two\n'three\\\n\na  b\n\n"+flagsHeading+"\n  --four FIVE\n        .six\n"),
	})
	for _, want := range []string{
		"\n\\&.two\n\\&'three\\e\n", "\n.nf\na  b\n.fi\n", "\n\\fB\\-\\-four\\fR FIVE\n\\&.six\n",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is not in %s", want, page)
		}
	}
}

func TestCompletionInBash(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip("there is no bash")
	}
	_, script, _ := ask(t.Context(), "completion", "bash")
	for typed, want := range map[string]string{
		"kleeblatt ser":                  "serve",
		"kleeblatt serve --limit-outbox": "--limit-outbox --limit-outbox-total",
		"kleeblatt call --tim":           "--timeout",
		"kleeblatt serve fi":             "",
	} {
		cmd := exec.Command("bash", "-c", script+
			`COMP_WORDS=($0); COMP_CWORD=$((${#COMP_WORDS[@]}-1)); _kleeblatt; echo "${COMPREPLY[*]}"`, typed)
		out, err := cmd.CombinedOutput()
		if err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("%s: %q, %v, want %q", typed, out, err, want)
		}
	}
}
