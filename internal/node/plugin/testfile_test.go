//go:build !slim

package plugin

import (
	"fmt"
	"strings"
	"testing"
)

// atLeast128 returns a plugin that refuses payloads of less than 128 bytes.
func atLeast128() []byte {
	return hookModule(code(num(bufferAt), load32, 2, messageHeaderBytes-4, num(128), 0x49, opIf, emptyBlockType,
		num(bufferAt+200), num(3), opCall, 0,
		storeText(0, "a.b shor"), storeText(8, "t"), answer(1, 9), opReturn, opEnd, num64(0))).bytes()
}

func TestRunTestFile(t *testing.T) {
	for scenario, want := range map[string]string{
		`
messages:
  - {publish: a.b, expect: refuse}
  - {publish: a.b, args: [1, two], expect: refuse a.b}
  - {call: a.b, kwargs: {a: 1}, expect: refuse a.b short}
`: "3 messages",
		`
settings: {a: 1}
messages:
  - publish: a.b
    expect: pass
---
messages:
  - call: c
    after: 5
    expect: refuse a.b shor
`: "2 messages; 4: publish a.b: pass, and not refuse a.b short; 8: call c: refuse a.b shor, and not refuse a.b short",
		"refused: no": "1 messages; 1: settings: refused: no, and not the plugin accepted the settings",
		"messages: [{publish: a, expect: x, b: 1}]":            "line 1: a message has the unknown key b",
		"messages: [{publish: a}]":                             "line 1: a message needs",
		"messages:\n  - {publish: a, args: x, expect: pass}":   "line 2: args must be a list, such as [1, two]",
		"messages: [{publish: a, after: 5s}]":                  "line 1: after must be an integer number of milliseconds, such as 5000",
		"messages: [{publish: a, options: 1}]":                 "line 1: options must be a map",
		"messages: [{publish: 5}]":                             "line 1: publish must be a string: put it in quotes",
		`{"messages": [{"publish": "a", "expect": "refuse"}]}`: "1 messages",
		"messages: 7": "line 1: messages must be a list",
		"- 7":         "line 1: a test must be a map with these keys",
		"\n\na: b: c": "line 3: invalid YAML",
		"":            "no messages",
	} {
		report, err := RunTestFile("test", atLeast128(), []byte(scenario), func(int, string) {})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%d messages", report.MessageCount)
			for _, f := range report.Mismatches {
				got += fmt.Sprintf("; %d: %s: %s, and not %s", f.Line, f.Subject, f.Expected, f.Got)
			}
		}
		if !strings.HasPrefix(got, want) && (err == nil || !strings.Contains(got, want)) {
			t.Errorf("%s\n%s\nwant %s", scenario, got, want)
		}
	}
}

// TestMsgPackRoundTrip checks that the values of test files and settings are unchanged after a
// conversion to MessagePack and back.
func TestMsgPackRoundTrip(t *testing.T) {
	long := strings.Repeat("x", 300)
	many := make([]any, 20)
	for i := range many {
		many[i] = int64(i) << (3 * i)
	}
	for want, v := range map[string]any{
		`null`: nil, `true`: true, `-1`: -1, `-33`: -33, `-9223372036854775808`: int64(-1 << 63), `127`: 127,
		`128`: 128, `65536`: 65536, `18446744073709551615`: uint64(1<<64 - 1),
		`1.5`: 1.5, `"a\nb"`: "a\nb", `"` + long + `"`: long, `<6f6b>`: []byte("ok"),
		`{"a":[1,{}],"b":null}`: map[string]any{"b": nil, "a": []any{1, map[string]any{}}},
		strings.ReplaceAll(strings.Trim(fmt.Sprint(many), "[]"), " ", ","): many,
	} {
		if got := formatMsgPack(appendMsgPack(nil, v)); got != want && got != "["+want+"]" {
			t.Errorf("%v: %s, want %s", v, got, want)
		}
	}
	for _, b := range []string{"\xc1", "\x92\x01", "\xdd\xff\xff\xff\xff", "\xd9\x05ab", strings.Repeat("\x91", 200)} {
		if got := formatMsgPack([]byte(b)); !strings.Contains(got, "invalid MessagePack") {
			t.Errorf(`the malformed bytes %x are formatted as %q, want "invalid MessagePack"`, b, got)
		}
	}
}
