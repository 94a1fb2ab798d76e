package reference

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// codeWord matches a word of a help text that is code, or that Markdown would misread.
var codeWord = regexp.MustCompile(`^--?[a-z]|^/[a-z]|^\{"|://|[_*<>\[\]\\~$]|\w=|^(limits|cluster|wamp|kleeblatt)\.\w`)

// codePhrases marks the values in help texts that look like ordinary words. A phrase that no text
// contains has no effect.
var codePhrases = []string{
	"`A-Z a-z 0-9 . _ -`", "or `off` to", "`off` disables",
	"under `users`", "under `roles`", "`match` is `exact`, `prefix` or `wildcard`", "`allow` (everything",
	"`refuse` (nothing", "`on` returns", "`accepted` returns", "`disconnect` (close", "`drop` (drop", "`unix` uses",
	"`tcp` uses", "`srv+NAME`", "`file:PATH`", "`#` starts", "`replicate` copies", "`query` fetches",
	"`NAME full TOKEN`", "`NAME read-only TOKEN`", "`goodbye` sends", "`close` only", "`auto` uses `close`",
}

// prose converts plain help text to one line of Markdown.
func prose(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	for _, phrase := range codePhrases {
		text = strings.ReplaceAll(text, strings.ReplaceAll(phrase, "`", ""), phrase)
	}
	words := strings.Fields(text)
	inCode := false
	for i, word := range words {
		ticks := strings.Count(word, "`")
		core := strings.TrimRight(strings.TrimLeft(word, "("), ".,;:)")
		if open := strings.Count(core, "(") - strings.Count(core, ")"); open > 0 && strings.Contains(word, core+")") {
			core += ")"
		}
		if !inCode && ticks == 0 && codeWord.MatchString(core) {
			words[i] = strings.Replace(word, core, code(core), 1)
		}
		inCode = inCode != (ticks%2 == 1)
	}
	return strings.Join(words, " ")
}

// sentence is prose with a capital letter and a full stop. A first word that is a value, as in
// "text or json" or "unix: …", keeps its case.
func sentence(text string) string {
	text = prose(text)
	if capitalizable.MatchString(text) && !listOfValues.MatchString(text) {
		text = capital(text)
	}
	return strings.TrimSuffix(text, ".") + "."
}

var (
	capitalizable = regexp.MustCompile(`^[a-z][a-z'-]* `)
	listOfValues  = regexp.MustCompile(`^\w+ or \w+$`)
)

func capital(text string) string { return strings.ToUpper(text[:1]) + text[1:] }

func code(text string) string { return "`" + text + "`" }

// row formats a table row.
func row(cells ...string) string {
	for i := range cells {
		cells[i] = strings.ReplaceAll(cells[i], "|", `\|`)
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

// header formats the first two lines of a table.
func header(cells ...string) string {
	return row(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

func formatCount(n int64) string {
	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

type unit struct {
	size int64
	name string
}

// inUnits formats n in the first unit that divides it.
func inUnits(n int64, units ...unit) string {
	for _, u := range units {
		if n != 0 && n%u.size == 0 {
			return formatCount(n/u.size) + " " + u.name
		}
	}
	return formatCount(n)
}

func formatSize(n int64) string {
	return inUnits(n, unit{1 << 40, "TiB"}, unit{1 << 30, "GiB"}, unit{1 << 20, "MiB"}, unit{1 << 10, "KiB"},
		unit{1, "bytes"})
}

func formatTime(n int64) string {
	return inUnits(n, unit{int64(time.Hour), "h"}, unit{int64(time.Minute), "min"}, unit{int64(time.Second), "s"},
		unit{int64(time.Millisecond), "ms"}, unit{1, "ns"})
}

func TestFormatting(t *testing.T) {
	for _, c := range [][2]string{
		{
			sentence("see --data (or /livez), tenant.* and `a_b c_d`"),
			"See `--data` (or `/livez`), `tenant.*` and `a_b c_d`.",
		},
		{sentence("a role, or off\nto reject them"), "A role, or `off` to reject them."},
		{sentence("text or json"), "text or json."},
		{sentence("debug, info or warn."), "debug, info or warn."},
		{row("a|b", "c"), "| a\\|b | c |\n"},
		{formatCount(1 << 20), "1,048,576"},
		{formatSize(28 << 10), "28 KiB"},
		{formatSize(1000), "1,000 bytes"},
		{formatTime(int64(2500 * time.Millisecond)), "2,500 ms"},
		{formatTime(0), "0"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
