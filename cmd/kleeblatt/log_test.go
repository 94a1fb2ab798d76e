package main

import (
	"bytes"
	"errors"
	"log"
	"log/slog"
	"os"
	"strings"
	"testing"

	"kleeblatt/internal/node/config"
)

func TestLogTextFormat(t *testing.T) {
	var b bytes.Buffer
	log, _ := newLogger(config.Config{LogFormat: config.LogFormatText}, &b)
	log.With("node", "n1").WithGroup("link").Warn("it broke\nbadly",
		"err", errors.New("no route"), slog.Group("rtt", "us", 7))
	log.Debug("not at this level")
	line := b.String()
	_, line, _ = strings.Cut(line, " ")
	if want := "WARN  it broke\n\tbadly  node=n1 link.err=\"no route\" link.rtt.us=7\n"; line != want {
		t.Fatalf("got %q, want %q", line, want)
	}
}

func TestLogIsJSONWithoutTerminal(t *testing.T) {
	var b bytes.Buffer
	log, _ := newLogger(config.Config{LogFormat: config.LogFormatAuto}, &b)
	log.Info("ready", "url", "ws://x")
	if !strings.HasPrefix(b.String(), `{"time":`) || !strings.Contains(b.String(), `"msg":"ready","url":"ws://x"`) {
		t.Fatalf("got %q", b.String())
	}
}

// TestLogEnds checks that the logger drops lines after it is closed, so that output from a
// library's goroutine cannot follow the command's final message.
func TestLogEnds(t *testing.T) {
	for _, format := range []config.LogFormat{config.LogFormatText, config.LogFormatJSON} {
		var b bytes.Buffer
		log, end := newLogger(config.Config{LogFormat: format}, &b)
		log.Info("before")
		end()
		log.Warn("after")
		if got := b.String(); !strings.Contains(got, "before") || strings.Contains(got, "after") {
			t.Errorf("the %s log is %q, want only the line from before it ended", format, got)
		}
	}
}

// Output of the standard log package is redirected to the node's log, at a level that matches its
// content.
func TestLibraryLines(t *testing.T) {
	defer log.SetOutput(os.Stderr)
	for line, want := range map[string]string{
		"failed to sufficiently increase receive buffer size (was: 208 kiB, wanted: 7168 kiB)": `"level":"WARN","msg":"failed to`,
		"http: panic serving 127.0.0.1:1: oh\ngoroutine 7":                                     `"level":"ERROR","msg":"http: panic serving 127.0.0.1:1: oh\ngoroutine 7"`,
		"[ERR] serf: no":                `"level":"ERROR","msg":"serf: no"`,
		"[DEBUG] quiet":                 ``,
		"[INFO] failing is normal here": `"level":"INFO","msg":"failing is normal here"`,
		"hello":                         `"level":"INFO","msg":"hello"`,
	} {
		var b bytes.Buffer
		to, _ := newLogger(config.Config{LogFormat: config.LogFormatJSON}, &b)
		redirectStdLog(to)
		log.Println(line)
		if got := b.String(); (want == "" && got != "") || !strings.Contains(got, want) ||
			strings.Count(got, "\n") > 1 {
			t.Errorf("the library's line %q was logged as %q, want at most one line, with %q", line, got, want)
		}
	}
}

// Control characters are escaped, so that untrusted text cannot control a terminal or forge a log
// line.
func TestLogEscapesControlCharacters(t *testing.T) {
	var b bytes.Buffer
	log, _ := newLogger(config.Config{LogFormat: config.LogFormatText}, &b)
	log.Warn("role \x1b[31mred\r is new", "name", "a\u009b2Jb", "plain", "für")
	_, line, _ := strings.Cut(b.String(), " ")
	if want := `WARN  role \x1b[31mred\r is new  name="a\u009b2Jb" plain=für` + "\n"; line != want {
		t.Errorf("got %q, want %q", line, want)
	}
}
