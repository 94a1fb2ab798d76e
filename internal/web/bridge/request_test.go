package bridge

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/base/textfile"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// FuzzRequest checks that the router can decode every request that parseOperation accepts.
// Otherwise one client could end a session that others share.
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
		path := publishPath
		if call {
			path = callPath
		}
		o, err := parseOperation(body, path, "", false)
		if err != nil {
			return
		}
		if text, _ := textfile.ToUTF8(body); !json.Valid(codec.ReplaceNaNWithNull(text)) {
			t.Error("malformed JSON was accepted")
		}
		for _, m := range o.messages {
			if m.err == nil {
				parseAsRouter(t, o.msgType, m)
			}
		}
	})
}

func parseAsRouter(t *testing.T, msgType wamp.MessageType, m message) (parsed codec.Message) {
	t.Helper()
	text := append(appendMessageHead(nil, msgType, 1), m.bytesAfterRequestID...)
	var p codec.Parser
	if err := errors.Join(p.Parse(wamp.JSON, text, &parsed), p.CheckStrict(msgType)); err != nil {
		t.Errorf("the router would reject the bridge's message %s: %v", text, err)
	}
	return parsed
}

func TestRepeatedAndDifferentlySpelledKeys(t *testing.T) {
	for body, want := range map[string]string{
		`{"topic":"a","args":7,"TOPIC":"b","\u0061rgs":[1]}`:                          `{"acknowledge":true},"b",[1]]`,
		`{"topic":"a","args":[1],"args":null,"options":{"retain":true},"Options":{}}`: `{"acknowledge":true},"a"]`,
		`{"topic":"a","options":{"x_a":1,"acknowledge":false,"x_a": [ 2, " " ] }}`:    `{"acknowledge":true,"x_a":[2," "]},"a"]`,
	} {
		if o, err := parseOperation([]byte(body), publishPath, "", false); err != nil {
			t.Errorf("the valid body %s was rejected: %v", body, err)
		} else if got := string(o.messages[0].bytesAfterRequestID); got != want {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
}

func TestTooManyOptionsAreRefused(t *testing.T) {
	body := []byte(`{"topic":"a","options":{`)
	for i := range 2 * maxOptions {
		body = fmt.Appendf(body, `"k%d":1,`, i)
	}
	_, err := parseOperation(append(body, `"eligible":[1]}}`...), publishPath, "", false)
	if err == nil || !strings.Contains(err.Error(), "too many keys") {
		t.Errorf("got %v", err)
	}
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
		if q, err := parseOperation([]byte(body), publishPath, "", false); err != nil ||
			string(parseAsRouter(t, q.msgType, q.messages[0]).Payload.Raw) != want {
			t.Errorf("parsing the body %s gave %+v (error %v), want the payload %q", body, q, err, want)
		}
	}
}

// Real programs send non-standard bodies: Python writes NaN, Windows begins files with a byte-order
// mark, and older PowerShell sends Latin-1. None of that may silently change the topic.
func TestLenientBodyParsing(t *testing.T) {
	for body, want := range map[string]string{
		`{"topic":"a.b","args":[NaN,-Infinity,"NaN"],"kwargs":{"a":Infinity}}`:                      `[null,null,"NaN"],{"a":null}`,
		"\xff\xfe" + strings.Join(strings.Split(`{"topic":"a.b","args":[2]}`, ""), "\x00") + "\x00": `[2]`,

		"\ufeff" + `{"topic":"a.b","args":[1]}`: `[1]`,
	} {
		if q, err := parseOperation([]byte(body), publishPath, "", false); err != nil ||
			string(parseAsRouter(t, q.msgType, q.messages[0]).Payload.Raw) != want {
			t.Errorf("parsing the body %s gave %+v (error %v), want the payload %q", body, q, err, want)
		}
	}
	for _, body := range []string{
		"{\"topic\":\"a.gr\xfc\xdfe\"}", "{\"topic\":\"a.b\",\"args\":[\"gr\xfc\xdfe\"]}", "{\x00}\x00",
	} {
		if q, err := parseOperation([]byte(body), publishPath, "", false); err == nil ||
			!strings.Contains(err.Error(), "not valid UTF-8") {
			t.Errorf("parsing the body %q gave %+v and error %v, want an error about invalid UTF-8", body, q, err)
		}
	}
}

func TestIgnoredKeys(t *testing.T) {
	for _, c := range []struct{ path, body, want string }{
		{
			publishPath,
			`{"topic":"a","args":[{"data":1},"\":{","\\"],"kwargs":{"b":{"c":NaN}},"options":{"retain":true,"x_mine":1}}`, "",
		},
		{publishPath, `{"Topic":"a","\u0061rgs":[]}`, ""},
		{publishPath, `{"topic":"a","args":["\\"], "data" : {"b":1},"realm":"r"}`, "data realm"},
		{
			publishPath, `{"topic":"a","options":{"excludeMe":true,"exclusive":1,"x_eligible":1}}`,
			"options.excludeMe options.exclusive",
		},
		{publishPath, `{"topic":"a","exclude":null,"include":1,"kwargs":{"exclude":[1]}}`, "exclude include"},
		{callPath, `{"procedure":"a","exclude":[1]}`, "exclude"},
		{
			publishPath, `{"topic":"a"` + strings.Repeat(`,"k":1`, 2*maxReportedKeys) + `}`,
			strings.Repeat(" k", maxReportedKeys)[1:],
		},
		{callPath, `{"procedure":"a","topic":"b","options":{"timeout":5}}`, "topic"},
	} {
		op, err := parseOperation([]byte(c.body), c.path, "", false)
		if err != nil {
			t.Fatalf("the valid body %s was rejected: %v", c.body, err)
		}
		if got := strings.Join(op.ignoredKeys, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.body, got, c.want)
		}
	}
}

func TestMissingRecipientsAreRefused(t *testing.T) {
	for _, key := range []string{"eligible", "eligible_authid", "eligible_authrole"} {
		private := `{"topic":"a","options":{"` + key + `": null}}`
		want := "options." + key + " is null"

		_, err := parseOperation([]byte(private), publishPath, "", false)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got the error %v, want %q", private, err, want)
		}

		valid := `{"topic":"a","options":{"` + key + `":[],"exclude":null}}`
		batch, err := parseOperation([]byte("["+private+","+valid+"]"), publishPath, "", false)
		if err != nil {
			t.Fatalf("parse an array with %s: %v", private, err)
		}
		if err := batch.messages[0].err; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s in an array: got the error %v, want %q", private, err, want)
		}
		if err := batch.messages[1].err; err != nil {
			t.Errorf("%s in an array was refused: %v", valid, err)
		}
	}
}

func TestIneffectiveRecipientFiltersAreRefused(t *testing.T) {
	for keys, want := range map[string]string{
		`"options":{"eligibleAuthid":["ann"]}`:   "options.eligibleAuthid",
		`"options":{"Exclude-AuthRoles":["a"]}`:  "options.Exclude-AuthRoles",
		`"options":{"elligable_authids":[]}`:     "options.elligable_authids",
		`"options":{"exlcude":[1]}`:              "options.exlcude",
		`"options":{"excluded_users":["ann"]}`:   "options.excluded_users",
		`"options":{"options":{"eligible":[1]}}`: "options.options.eligible",
		`"opts":{"eligible_authid":["ann"]}`:     "opts.eligible_authid",
		`"eligible_authid":["ann"]`:              "eligible_authid",
		`"eligible_authid":null`:                 "eligible_authid",
		`"options":{"eligibleAuthid":null}`:      "options.eligibleAuthid",
	} {
		for _, others := range []string{"", strings.Repeat(`"k":1,`, maxReportedKeys)} {
			_, err := parseOperation([]byte(`{"topic":"a",`+others+keys+`}`), publishPath, "", false)
			if err == nil || !strings.Contains(err.Error(), strconv.Quote(want)) {
				t.Errorf("%s: got %v", keys, err)
			}
		}
	}
}

func TestCallTimeouts(t *testing.T) {
	for _, c := range []struct {
		options     string
		isUnlimited bool
		want        time.Duration
	}{
		{`{}`, false, defaultCallTimeout},
		{`{"timeout":3600000}`, false, maxCallTimeout},
		{`{}`, true, 0},
		{`{"timeout":3600000}`, true, time.Hour},
	} {
		o, err := parseOperation([]byte(`{"procedure":"a","options":`+c.options+`}`), callPath, "", c.isUnlimited)
		if err != nil {
			t.Fatal(err)
		}

		got := time.Duration(parseAsRouter(t, o.msgType, o.messages[0]).Options.Timeout) * time.Millisecond
		if got != c.want {
			t.Errorf("%+v: the router gets the timeout %v", c, got)
		}
		if (o.timeout == 0) != (c.want == 0) || o.timeout < c.want {
			t.Errorf("%+v: the bridge waits for %v", c, o.timeout)
		}
	}
}
