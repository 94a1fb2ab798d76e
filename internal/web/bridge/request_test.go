package bridge

import (
	"encoding/json"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// FuzzRequest checks that the router can decode every request that parseRequest accepts. Otherwise one client could end
// a session that others share.
func FuzzRequest(f *testing.F) {
	for _, body := range []string{
		`{"topic":"a.b","args":[1,"x"],"kwargs":{"k":null},"options":{"exclude":[1],"x_own":{}}}`,
		`{"procedure":"a.b","args":null,"options":{"timeout":10}}`,
		`{"topic":"a..b","options":{"acknowledge":1}}`,
		`{"topic":"a.b","args":["\u0000AA=="],"kwargs":{"a":1,"a":2}}`,
		`{"topic":"a.b","args":[1e999,123456789012345678901234567890]}`,
		`{"topic":"a.b","options":{"timeout":-1,"rkey":"x","retain":true}}`,
		"{\"topic\":\"a.b\",\"args\":[\"\xff\"]}", `[[[[`, ``,
	} {
		f.Add([]byte(body), true)
		f.Add([]byte(body), false)
	}
	f.Add([]byte(`{"topic":"a.b","args":{},"kwargs":[],"options":[]}`), false)
	f.Add([]byte(`{"topic":"a.b","args":null,"kwargs":{"a":1},"options":{"exclude":{}}}`), false)
	f.Fuzz(func(t *testing.T, body []byte, call bool) {
		path, msgType, key, value := "/publish", wamp.Publish, "acknowledge", "true"
		if call {
			path, msgType, key, value = "/call", wamp.Call, "timeout", "30000"
		}
		q, err := parseRequest(body, path)
		if err != nil {
			return
		}
		uri, _ := json.Marshal(q.URI)
		text, err := json.Marshal([]any{msgType, 1, q.encodeOptions(key, value), json.RawMessage(uri)})
		if err != nil {
			t.Fatal(err)
		}
		if q.Payload.N > 0 {
			text = append(append(text[:len(text)-1], ','), q.Payload.Raw...)
			text = append(text, ']')
		}
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(wamp.JSON, text, &m); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if err := p.CheckStrict(m.Type); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	})
}

// null, and the empty values that PHP and Lua write, count as absent.
func TestEmptyValues(t *testing.T) {
	for body, want := range map[string]string{
		`{"topic":"a.b","args":[],"kwargs":[],"options":[]}`:           ``,
		`{"topic":"a.b","args":{},"kwargs":{},"options":{}}`:           ``,
		`{"topic":"a.b","args":null,"kwargs":null,"options":null}`:     ``,
		`{"topic":"a.b","args":{},"kwargs":{"a":[]}}`:                  `[],{"a":[]}`,
		`{"topic":"a.b","kwargs":{"a":1}}`:                             `[],{"a":1}`,
		`{"topic":"a.b","args":[1],"kwargs":[]}`:                       `[1]`,
		`{"topic":"a.b","args":["half a smiley: \ud83d"],"kwargs":[]}`: `["half a smiley: \ud83d"]`,
	} {
		if q, err := parseRequest([]byte(body), "/publish"); err != nil || string(q.Payload.Raw) != want {
			t.Errorf("%s: %v, %+v", body, err, q)
		}
	}
}

// Real programs send non-standard bodies: Python writes NaN, Windows begins files with a byte-order mark, and older
// PowerShell sends Latin-1. None of that may silently change the topic.
func TestLenientBodyParsing(t *testing.T) {
	for body, want := range map[string]string{
		`{"topic":"a.b","args":[NaN,-Infinity,"NaN"],"kwargs":{"a":Infinity}}`: `[null,null,"NaN"],{"a":null}`,
		"\ufeff" + `{"topic":"a.b","args":[1]}`:                                `[1]`,
	} {
		if q, err := parseRequest([]byte(body), "/publish"); err != nil || string(q.Payload.Raw) != want {
			t.Errorf("%s: %v, %+v", body, err, q)
		}
	}
	for _, body := range []string{"{\"topic\":\"a.gr\xfc\xdfe\"}", "{\"topic\":\"a.b\",\"args\":[\"gr\xfc\xdfe\"]}", "\xff\xfe{\x00}\x00"} {
		if q, err := parseRequest([]byte(body), "/publish"); err == nil || !strings.Contains(err.Error(), "not valid UTF-8") {
			t.Errorf("%q: %v, %+v", body, err, q)
		}
	}
}
