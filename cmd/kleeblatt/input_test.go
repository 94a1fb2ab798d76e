//go:build !slim

package main

import (
	"io"
	"os"
	"strings"
	"testing"

	"kleeblatt/internal/testing/testutil"
)

func TestArgumentsFromFiles(t *testing.T) {
	for word, want := range map[string]string{
		"order={\n  \"id\": 7\n}":  `[]{"order":{"id":7}}`,
		"order=\ufeff{\"id\":7}\r": `[]{"order":{"id":7}}`,
		"\ufeff[1]":                `[[1]]{}`,
		"\ufeffid=7":               `[]{"id":7}`,
		"größe=7":                  `[]{"größe":7}`,
		"note=a\r\nb":              `[]{"note":"a\r\nb"}`,
	} {
		payload, err := parsePayload([]string{word})
		if err != nil {
			t.Errorf("cannot parse %q: %v", word, err)
			continue
		}

		args, kwargs, _ := payload.JSON()
		if got := strings.Join(strings.Fields(string(args)+string(kwargs)), ""); got != want {
			t.Errorf("%q became %s, want %s", word, got, want)
		}
	}
}

func TestUnreadableInputIsRefused(t *testing.T) {
	for _, word := range []string{"caf\xe9", "gr\xf6\xdfe=7", "\xff\xfe[12]", "a=\xff\xfe[12]", "\ufeff{", "a={\n"} {
		if _, err := parsePayload([]string{word}); err == nil {
			t.Errorf("the argument %q was accepted", word)
		}
	}

	for _, input := range []string{"caf\xe9\n", "4\x002\x00"} {
		if _, err := payloadFromOutput([]byte(input)); err == nil {
			t.Errorf("the output %q was accepted", input)
		}
		if _, err := readLine(strings.NewReader(input)); err == nil || !strings.Contains(err.Error(), "UTF-8") {
			t.Errorf("the password %q gave the error %v, want one that names UTF-8", input, err)
		}
	}
}

func TestPipedPasswordLosesItsByteOrderMark(t *testing.T) {
	for _, input := range []string{"\ufeffpw\r\n", "\xff\xfep\x00w\x00\r\x00\n\x00"} {
		if got, err := readLine(strings.NewReader(input)); got != "pw" {
			t.Errorf("%q gave the password %q (error %v), want pw", input, got, err)
		}
	}
}

func TestPayloadInFileOnStandardInput(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	file, err := os.Open(testutil.TempFile(t, "events.jsonl", "1\n2\n"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	for _, c := range []struct {
		line      string
		offset    int64
		isRefused bool
	}{
		{"pub com.x", 0, true},
		{"pub com.x -", 0, true},
		{"call wamp.session.count", 0, true},
		{"pub com.x 1", 0, false},
		{"pub com.x", 2, false}, // in a loop that reads the file
	} {
		file.Seek(c.offset, io.SeekStart)
		var stderr strings.Builder

		status := run(t.Context(), append(strings.Fields(c.line), "--url", url), stdio{file, io.Discard, &stderr})

		if (status != exitOK) != c.isRefused || strings.Contains(stderr.String(), "standard input") != c.isRefused {
			t.Errorf("%+v: got status %d and the errors %q", c, status, &stderr)
		}
	}
}
