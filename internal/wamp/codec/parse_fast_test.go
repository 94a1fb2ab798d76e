package codec

import (
	"reflect"
	"testing"

	"kleeblatt/internal/wamp"
)

// briefTexts lists messages, and whether the fast path accepts them.
var briefTexts = []struct {
	json  string
	brief bool
}{
	{`[48,1,{},"a.b"]`, true},
	{`[48,9007199254740992,{},"a.b",["x"]]`, true},
	{`[48,70000,{},"a.b",[1,[2,{"a":null}]]]`, true},
	{`[16,300,{},"` + longURI + `",["ü",-1]]`, true},
	{`[70,200,{},["x"]]`, true},
	{`[70,200,{}]`, true},
	{`[16,1,{"acknowledge":true,"x_once":["name",7]},"a.b",[1]]`, true},
	{`[16,1,{"x_once":["` + longURI + `",200],"exclude_me":false,"retain":true,"acknowledge":true},"a"]`, true},
	{`[16,1,{"x_once":["ü",300]},"a"]`, true},
	{`[16,1,{"x_once":["name",70000]},"a"]`, true},
	{`[16,1,{"x_once":["name",4294967296]},"a"]`, false},
	{`[16,1,{"x_once":["",1]},"a"]`, false},
	{`[16,1,{"x_once":["name",1],"x_after":"receipt"},"a"]`, false},
	{`[16,1,{"acknowledge":false},"a"]`, false},
	{`[48,1,{"acknowledge":true},"a"]`, false},
	{`[70,200,{},[]]`, false},
	{`[48,1,{},"a.b",[1],{"k":2}]`, false},
	{`[48,1,{"timeout":1},"a.b",[1]]`, false},
	{`[48,9007199254740993,{},"a.b"]`, false},
	{`[48,0,{},"a.b"]`, false},
	{`[48,1,{},""]`, false},
	{`[48,1,{},5]`, false},
	{`[48,1,{}]`, false},
	{`[70,1,{},[1],[2]]`, false},
	{`[32,1,{},"a.b"]`, false},
	{`[8,48,1,{},"a.b"]`, false},
	{`[70,200,{},[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5]]`, false},
}

const longURI = "com.example.a_text_of_more_than_thirty_one_bytes"

func TestParseFast(t *testing.T) {
	for _, x := range briefTexts {
		b := in(t, wamp.MsgPack, x.json)
		var m Message
		if got := m.parseFast(b); got != x.brief {
			t.Errorf("%s: brief is %v", x.json, got)
		}
		sameAsGrammar(t, b)
		for at, original := range b {
			sameAsGrammar(t, b[:at])
			for c := range 256 {
				b[at] = byte(c)
				sameAsGrammar(t, b)
			}
			b[at] = original
		}
	}
}

// A fast path can decline a message after it has read the options, which the general parser must
// not take for duplicates.
func TestParseAfterFastPathHasReadOptions(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.MsgPack, wamp.JSON} {
		var p Parser
		var m Message

		err := p.Parse(s, in(t, s, `[16,1,{"acknowledge":true,"x_once":["name",7],"disclose_me":true},"a"]`), &m)

		if err != nil {
			t.Fatalf("parse %v: %v", s, err)
		}
		if want := OptAcknowledge | OptOnce | OptDiscloseMe; m.Options.Has != want {
			t.Errorf("%v: got the options %b, want %b", s, m.Options.Has, want)
		}
	}
}

// sameAsGrammar checks that the general parser agrees with the fast path on every message that the
// latter accepts.
func sameAsGrammar(t testing.TB, b []byte) {
	t.Helper()
	var m, twin Message
	if !m.parseFast(b) {
		return
	}
	var p Parser
	if err := p.parseGeneral(wamp.MsgPack, b, &twin); err != nil {
		t.Fatalf("%x is read, but: %v", b, err)
	}
	if !reflect.DeepEqual(m, twin) {
		t.Fatalf("%x:\n%+v, the grammar reads\n%+v", b, m, twin)
	}
}

func FuzzBrief(f *testing.F) {
	for _, x := range briefTexts {
		f.Add(in(f, wamp.MsgPack, x.json))
	}
	for text := range fastJSONTexts {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		sameAsGrammar(t, b)
		checkFastJSON(t, b)
	})
}

// fastJSONTexts are JSON messages, and whether parseFastJSON accepts them.
var fastJSONTexts = map[string]bool{
	`[16,1,{},"a.b"]`: true,
	`[48,9007199254740992,{},"` + longURI + `",["ü",-1]]` + "\n": true,
	`[48,12,{},"a.b",[1],{"k":2}]`:                               true,
	`[48,12,{},"a.b",[ ],{"k":2}]`:                               true,
	`[48,12,{},"a.b",[1],{ }]`:                                   true,
	`[70,200,{},[]]`:                                             true,
	`[16,1,{"acknowledge":true,"x_once":["name",10]},"a.b",[1]]`: true,
	`[16,1,{"x_once":["n",9007199254740992],"retain":true},"a"]`: true,
	`[16,1,{"exclude_me":false},"a"]`:                            true,
	`[16,1,{"acknowledge":true,"acknowledge":true},"a"]`:         false,
	`[16,1,{"acknowledge":true,},"a"]`:                           false,
	`[16,1,{"x_once":["n",18446744073709551617]},"a"]`:           false,
	`[16,1,{"x_once":["n",1.5]},"a"]`:                            false,
	`[48,1,{"acknowledge":true},"a"]`:                            false,
	`[70,2,{}]`:                                                  true,
	`[48,9007199254740993,{},"a.b"]`:                             false,
	`[48,18446744073709551617,{},"a.b"]`:                         false,
	`[48,01,{},"a.b"]`:                                           false,
	`[48,1.0,{},"a.b"]`:                                          false,
	`[48,1,{},"a\u002eb"]`:                                       false,
	`[48,1,{},"a.b",null,{"k":2}]`:                               false,
	`[48,1,{},"a.b",{"k":2}]`:                                    false,
	`[48,1,{"timeout":1},"a.b"]`:                                 false,
	`[70,1,{},[1],{},3]`:                                         false,
}

// Every truncation and every change of one byte is either declined, or parsed as parseGeneral does
// it.
func TestParseFastJSON(t *testing.T) {
	for text, want := range fastJSONTexts {
		var m Message
		if got := m.parseFastJSON([]byte(text)); got != want {
			t.Errorf("%s: accepted is %v", text, got)
		}
		for at := range len(text) {
			b := []byte(text)
			checkFastJSON(t, b[:at])
			for c := range 256 {
				b[at] = byte(c)
				checkFastJSON(t, b)
			}
		}
	}
}

func checkFastJSON(t testing.TB, b []byte) {
	var got, want Message
	if !got.parseFastJSON(b) {
		return
	}
	var p Parser
	if err := p.parseGeneral(wamp.JSON, b, &want); err != nil {
		t.Fatalf("%q is accepted, but: %v", b, err)
	}
	if err := p.CheckStrict(want.Type); err != nil {
		t.Fatalf("%q is accepted, but: %v", b, err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%q:\ngot  %+v\nwant %+v", b, got, want)
	}
}
