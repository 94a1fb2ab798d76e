package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/wamp"
)

// controlText has 7-bit and 8-bit escape sequences, a carriage return, DEL and a right-to-left
// override.
const controlText = "before\x1b[2J\x1b]0;title\a\u009b2J\r\x7f\u202eafter"

func wantEscaped(t *testing.T, what, output string) {
	t.Helper()
	if !strings.Contains(output, "after") || strings.ContainsAny(output, "\x1b\a\u009b\r\x7f\u202e") {
		t.Errorf("%s prints %q", what, output)
	}
}

func TestCommandsEscapeTextFromClients(t *testing.T) {
	url := startNode(t, "ws://127.0.0.1:0/ws").URLs()[0]
	c, err := client.Dial(t.Context(), client.Config{URLs: []string{url}, NoReconnect: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for procedure, failure := range map[string]error{
		"a.result": nil,
		"a.error":  &client.Error{Type: wamp.Invocation, URI: "a.\u009b2J", Payload: client.Args(controlText)},
	} {
		if _, err := c.Register(t.Context(), procedure, nil,
			func(context.Context, *client.Invocation) (client.Payload, error) {
				return client.Args(controlText), failure
			}); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		run(t.Context(), []string{"call", "--url", url, procedure}, stdio{strings.NewReader(""), &out, &out})
		wantEscaped(t, procedure, out.String())
		var result struct{ Args []string }
		if failure == nil && (json.Unmarshal(out.Bytes(), &result) != nil || result.Args[0] != controlText) {
			t.Errorf("the result has changed: %s", &out)
		}
	}

	sub := startTool(t, "sub", "--url", url, "a.topic")
	sub.expectDiagnostic("subscribed")
	if _, err := c.Publish(t.Context(), "a.topic", client.Args(controlText), nil); err != nil {
		t.Fatal(err)
	}
	wantEscaped(t, "sub", sub.prints())
}

func TestLogEscapesTextFromClients(t *testing.T) {
	for _, format := range []config.LogFormat{config.LogFormatJSON, config.LogFormatText} {
		var out bytes.Buffer
		log, _ := newLogger(config.Config{LogFormat: format}, controlCharEscaper{&out})
		log.Warn(controlText, "authid", controlText, "realm", "a\x9b2J")
		wantEscaped(t, string(format), out.String())
		if bytes.IndexByte(out.Bytes(), 0x9b) >= 0 || (format == config.LogFormatJSON && !json.Valid(out.Bytes())) {
			t.Errorf("the %s log is %q, want well-formed output without the control byte 0x9b", format, &out)
		}
	}
}
