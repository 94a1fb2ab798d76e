package codec

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// parse is one Parse with a fresh Parser.
func parse(s wamp.Serializer, frame []byte) (*Message, error) {
	var p Parser
	m := new(Message)
	err := p.Parse(s, frame, m)
	var syntaxFailure *SyntaxError
	if err != nil && !errors.As(err, &syntaxFailure) {
		panic(fmt.Sprintf("%T", err))
	}
	return m, err
}

// Each text is tried in all serializers: MSG-01..04, MSG-06, SER-06, IDS-01, HND-08, IDS-10,
// PPT-08.
func TestSyntax(t *testing.T) {
	// "" means accepted, "loose" means accepted except in strict realms, and anything else is a
	// substring of the reason.
	for text, want := range map[string]string{
		`{}`:                                    reasonTooFewElements,
		`"x"`:                                   reasonListExpected,
		`1`:                                     reasonListExpected,
		`null`:                                  reasonTooFewElements,
		`[]`:                                    reasonTooFewElements,
		`[99]`:                                  reasonUnknownMessageType,
		`[0]`:                                   reasonUnknownMessageType,
		`[7,1]`:                                 reasonUnknownMessageType,
		`[71,1,{}]`:                             reasonUnknownMessageType,
		`[337,1]`:                               reasonUnknownMessageType,
		`[65552,1,{},"a.b"]`:                    reasonUnknownMessageType,
		`[16.5,1,{},"a.b"]`:                     reasonUintExpected,
		`["16",1,{},"a.b"]`:                     reasonUintExpected,
		`[-16,1,{},"a.b"]`:                      reasonUintExpected,
		`[true,1,{},"a.b"]`:                     reasonUintExpected,
		`[null]`:                                reasonUintExpected,
		`[[16],1,{},"a.b"]`:                     reasonUintExpected,
		`[32,1,{}]`:                             reasonTooFewElements,
		`[32,1,{},"a.b",[]]`:                    reasonTooManyElements,
		`[32,"1",{},"a.b"]`:                     reasonUintExpected,
		`[32,1.5,{},"a.b"]`:                     reasonUintExpected,
		`[32,0,{},"a.b"]`:                       reasonIDExpected,
		`[32,-1,{},"a.b"]`:                      reasonUintExpected,
		`[32,true,{},"a.b"]`:                    reasonUintExpected,
		`[32,1,[],"a"]`:                         "loose",
		`[32,1,null,"a"]`:                       "",
		`[32,1,"","a"]`:                         reasonDictExpected,
		`[32,1,{},1]`:                           reasonTextExpected,
		`[32,1,{},null]`:                        reasonTextExpected,
		`[32,1,{},["a.b"]]`:                     reasonTextExpected,
		`[32,1,{},"a.b"]`:                       "",
		`[32,1,{},""]`:                          "",
		`[32,1,{},"a..b #"]`:                    "", // the router responds to an invalid URI with an ERROR (URI-04)
		`[48,1,{},"a",{}]`:                      "loose",
		`[48,1,{},"a",null]`:                    "",
		`[48,1,{},"a","x"]`:                     reasonArgsExpected,
		`[48,1,{},"a",1]`:                       reasonArgsExpected,
		`[48,1,{},"a",[],[]]`:                   "loose",
		`[48,1,{},"a",[],null]`:                 "",
		`[48,1,{},"a",[],{},1]`:                 reasonTooManyElements,
		`[48,1,{},"a",[],{},[]]`:                reasonTooManyElements,
		`[48,1,{},"a",[],{}]`:                   "",
		`[48,1,{},"a",[null],{}]`:               "",
		`[16,1,{},"a","\u0000oWZub3RpY2U="]`:    "",
		`[16,1,{},"a","\u0000oWZub3RpY2U=",{}]`: reasonBinaryNotLast,
		`[16,1,{},"a",["\u0000oWZub3RpY2U="],{}]`: "",

		`[32,9007199254740992,{},"a.b"]`:     "",
		`[32,9007199254740993,{},"a.b"]`:     reasonIDExpected,
		`[32,18446744073709551615,{},"a.b"]`: reasonIDExpected,

		`[16,1,{"acknowledge":1},"a.b"]`:                    "acknowledge",
		`[16,1,{"acknowledge":0},"a.b"]`:                    "acknowledge",
		`[16,1,{"acknowledge":null},"a.b"]`:                 "",
		`[16,1,{"acknowledge":"true"},"a.b"]`:               "acknowledge",
		`[16,1,{"exclude":[1,2.5]},"a.b"]`:                  "exclude",
		`[16,1,{"exclude":[0]},"a.b"]`:                      "exclude",
		`[16,1,{"exclude":[-1]},"a.b"]`:                     "exclude",
		`[16,1,{"exclude":{}},"a.b"]`:                       "loose",
		`[16,1,{"eligible":[[1]]},"a.b"]`:                   "eligible",
		`[16,1,{"eligible":[]},"a.b"]`:                      "",
		`[16,1,{"eligible_authid":[1]},"a.b"]`:              "eligible_authid",
		`[16,1,{"timeout":"x","match":5,"foo":[{}]},"a.b"]`: "", // not options of PUBLISH, so they are skipped
		`[32,1,{"match":5},"a.b"]`:                          "match",
		`[32,1,{"match":"nonsense"},"a.b"]`:                 "", // the router responds with invalid_argument
		`[32,1,{"foo_bar":1,"_my_opt":[2,{"x":null}]},"a"]`: "",
		`[48,1,{"timeout":-1},"a.b"]`:                       "timeout",
		`[48,1,{"timeout":1.5},"a.b"]`:                      "timeout",
		`[48,1,{"timeout":0},"a.b"]`:                        "",
		`[48,1,{"receive_progress":1},"a.b"]`:               "receive_progress",
		`[36,1,2,{"publisher":0}]`:                          "publisher",
		`[36,1,2,{"publisher_authid":1}]`:                   "publisher_authid",

		`[3,{},"x",[1],{"a":2}]`:      "",
		`[3,{},"x"]`:                  "",
		`[6,{},"x"]`:                  "",
		`[6,{},"x",[]]`:               reasonTooManyElements,
		`[8,68,1,{},"a.b"]`:           "",
		`[8,48,1,{},"a.b",[1],{}]`:    "",
		`[8,68,0,{},"a.b"]`:           reasonIDExpected,
		`[8,-1,1,{},"a.b"]`:           reasonUintExpected,
		`[8,70000,1,{},"a.b"]`:        reasonUnknownMessageType,
		`[34,1,2]`:                    "",
		`[34,1,2,{}]`:                 "",
		`[34,1]`:                      reasonTooFewElements,
		`[34,1,2,{},1]`:               reasonTooManyElements,
		`[35,0]`:                      reasonIDExpected,
		`[35,0,{"subscription":1}]`:   "",
		`[35,0,{"subscription":"1"}]`: "subscription",
		`[67,5]`:                      "",
		`[70,999,{}]`:                 "",
		`[70,999]`:                    reasonTooFewElements,
		`[70,1,{},[1],{"a":1}]`:       "",
		`[49,1,{"mode":1}]`:           "mode",
		`[1,"realm1",{"roles":{}}]`:   "",
		`[1,"realm1"]`:                reasonTooFewElements,
		`[1,5,{}]`:                    reasonTextExpected,
		`[5,"sig",{}]`:                "",
		`[2,1,{}]`:                    "",
	} {
		for _, s := range serializers {
			frame, err := FromJSON(nil, s, []byte(text))
			if err != nil {
				t.Fatalf("cannot encode %s in %v: %v", text, s, err)
			}
			var p Parser
			var m Message
			err = p.Parse(s, frame, &m)
			loose := err == nil && p.CheckStrict(m.Type) != nil
			if loose != (want == "loose") {
				t.Errorf("%s in %v: loose is %v", text, s, loose)
			}
			if want == "loose" {
				continue
			}
			if (want == "" && err != nil) || (want != "" && (err == nil || !strings.Contains(err.Error(), want))) {
				t.Errorf("%s in %v: %v, want %q", text, s, err, want)
			}
			if err == nil {
				for cut := range frame { // no prefix of a message is a message
					if _, err := parse(s, frame[:cut]); err == nil {
						t.Errorf("%s in %v: the first %d bytes parse", text, s, cut)
					}
				}
				if _, err := parse(s, append(frame[:len(frame):len(frame)], '1')); err == nil {
					t.Errorf("%s in %v: a trailing byte was accepted", text, s)
				}
			}
		}
	}
}

// SER-06: keys are unique, known or not, escaped or not.
func TestSyntaxDuplicateKeys(t *testing.T) {
	for _, c := range []struct {
		s     wamp.Serializer
		frame string
	}{
		{wamp.JSON, `[16,1,{"acknowledge":true,"acknowledge":true},"a"]`},
		{wamp.JSON, `[16,1,{"acknowledge":true,"\u0061cknowledge":true},"a"]`},
		{wamp.JSON, `[16,1,{"foo":1,"bar":2,"f\u006fo":1},"a"]`},
		{wamp.MsgPack, "\x94\x10\x01\x82\xa3foo\x01\xa3foo\x01\xa1a"},
		{wamp.MsgPack, "\x94\x10\x01\x82\xa3foo\x01\xd9\x03foo\x01\xa1a"},
		{wamp.CBOR, "\x84\x10\x01\xa2\x63foo\x01\x63foo\x01\x61a"},
		{wamp.CBOR, "\x84\x10\x01\xbf\x63foo\x01\x7f\x61f\x62oo\xff\x01\xff\x61a"},
	} {
		if _, err := parse(c.s, []byte(c.frame)); err == nil || !strings.Contains(err.Error(), reasonDuplicateKey) {
			t.Errorf("parsing %q returned %v, want an error about the duplicate key", c.frame, err)
		}
	}
	many := `[16,1,{`
	for i := range MaxOptionKeys + 1 {
		many += fmt.Sprintf(`"k%d":0,`, i)
	}
	if _, err := parse(wamp.JSON, []byte(many+`"x":0},"a"]`)); err == nil ||
		!strings.Contains(err.Error(), reasonTooManyKeys) {
		t.Error(err)
	}
}

// These cases cover syntax that is specific to one serializer (P28, SER-06, SER-07).
func TestSyntaxOfOneSerializer(t *testing.T) {
	for _, c := range []struct {
		s     wamp.Serializer
		frame string
		want  string
	}{
		{wamp.JSON, "", reasonListExpected},
		{wamp.JSON, "not json", reasonListExpected},
		{wamp.JSON, " \t\r\n[ 32 , 1 , { } , \"a.b\" ] \n", "ok"},
		{wamp.JSON, "[32,1,{},\"a.b\"]\x00", reasonTrailingBytes},
		{wamp.JSON, `[32,1,{},"a.b"][32,1,{},"a.b"]`, reasonTrailingBytes},
		{wamp.JSON, `[32,1,{},"a.b",]`, reasonTooManyElements},
		{wamp.JSON, `[32,,1,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32 1,{},"a.b"]`, reasonCommaExpected},
		{wamp.JSON, `[032,1,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,01,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,1.0,{},"a.b"]`, "ok"}, // see TestWholeFloats
		{wamp.JSON, `[32,1e3,{},"a.b"]`, "ok"},
		{wamp.JSON, `[32,1.,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,1e-3,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,1e400,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,0.0,{},"a.b"]`, reasonIDExpected},
		{wamp.JSON, `[32,9007199254740994.0,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,184467440737095516160,{},"a.b"]`, reasonUintExpected},
		{wamp.JSON, `[32,1,{"a" 1},"a.b"]`, reasonColonExpected},
		{wamp.JSON, `[32,1,{1:1},"a.b"]`, reasonNonStringKey},
		{wamp.JSON, `[32,1,{"a":1,},"a.b"]`, reasonNonStringKey},
		{wamp.JSON, "[32,1,{},\"a\xff\"]", reasonInvalidUTF8},
		{wamp.JSON, "[32,1,{},\"a\nb\"]", reasonControlCharacter},
		{wamp.JSON, `[32,1,{},"a\x"]`, reasonUnknownEscape},
		{wamp.JSON, `[32,1,{},"\ud800"]`, "ok"}, // read as U+FFFD
		{wamp.JSON, `[32,1,{},"\ud83d\ude00.\u00e4\/"]`, "ok"},
		{wamp.JSON, `[48,1,{},"a",["\ud800"]]`, "ok"}, // a payload that is JSON, passed on untouched
		{wamp.JSON, `[48,1,{},"a",["\u0000"]]`, "ok"},
		{wamp.JSON, `[48,1,{},"a",[01]]`, reasonMalformedNumber},
		{wamp.JSON, `[48,1,{},"a",[1.]]`, reasonMalformedNumber},
		{wamp.JSON, `[48,1,{},"a",[-]]`, reasonMalformedNumber},
		{wamp.JSON, `[48,1,{},"a",[tru]]`, reasonInvalidJSON},
		{wamp.JSON, `[48,1,{},"a",[nan]]`, reasonInvalidJSON},
		{wamp.JSON, `[48,1,{},"a",[1}]`, reasonCommaExpected},
		{wamp.JSON, `[48,1,{},"a",[{"a":1]}]`, reasonCommaExpected},
		{wamp.JSON, `[48,1,{},"a",[ ] , { } ]`, "ok"},
		{wamp.JSON, `[48,1,{},"a",[1e400,-0,1E+5]]`, "ok"},

		{wamp.MsgPack, "", reasonTruncated},
		{wamp.MsgPack, "\xdc\x00\x04\xcc\x20\xd3\x00\x00\x00\x00\x00\x00\x00\x01\xde\x00\x00\xd9\x01a", "ok"},
		{wamp.MsgPack, "\xdd\x00\x00\x00\x04\xd0\x20\xd1\x00\x01\xdf\x00\x00\x00\x00\xda\x00\x01a", "ok"},
		{wamp.MsgPack, "\x94\xcd\x00\x20\xd2\x00\x00\x00\x01\x80\xdb\x00\x00\x00\x01a", "ok"},
		{wamp.MsgPack, "\x94\xce\x00\x00\x00\x20\xcf\x00\x00\x00\x00\x00\x00\x00\x01\x80\xa1a", "ok"},
		{wamp.MsgPack, "\x93\x22\x01\xcb\x43\x40\x00\x00\x00\x00\x00\x00", "ok"}, // 2^53 as JavaScript writes it
		{wamp.MsgPack, "\x93\x22\x01\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00", reasonUintExpected},
		{wamp.MsgPack, "\x93\x22\x01\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00", reasonUintExpected},
		{wamp.MsgPack, "\x93\x22\x01\xcb\xbf\xf0\x00\x00\x00\x00\x00\x00", reasonUintExpected},
		{wamp.MsgPack, "\x93\x22\x01\xca\x4f\x80\x00\x00", "ok"},
		{wamp.MsgPack, "\x94\x20\xd0\xff\x80\xa1a", reasonUintExpected},
		{wamp.MsgPack, "\x94\x20\x01\x80\xc4\x01a", reasonTextExpected}, // bytes are not text (SER-03)
		{wamp.MsgPack, "\x94\x20\x01\x80\xa1\xff", reasonInvalidUTF8},
		{wamp.MsgPack, "\x94\x20\x01\x81\x01\x01\xa1a", reasonNonStringKey},
		{wamp.MsgPack, "\x94\x20\x01\x81\xc4\x01a\x01\xa1a", reasonNonStringKey},
		{wamp.MsgPack, "\x94\x20\x01\x81\xa1x\xc1\xa1a", reasonReservedByte},
		{wamp.MsgPack, "\x94\xc1\x01\x80\xa1a", reasonReservedByte},
		{wamp.MsgPack, "\x94\x20\x01\x80\xa1a\x00", reasonTrailingBytes},
		{wamp.MsgPack, "\xdd\xff\xff\xff\xff\x20", reasonTruncated},
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\x91\xd4\x01\x00", "ok"},         // an extension
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\x91\xc7\x02\x01\x00\x00", "ok"}, // another
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\x91\xd4\x01", reasonTruncated},
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\xd4\x01\x00", reasonArgsExpected},
		// see TestKeywordKeysBecomeStrings
		{wamp.MsgPack, "\x96\x30\x01\x80\xa1a\x90\x81\x01\x02", "ok"},
		// other keys deeper in the payload
		{wamp.MsgPack, "\x96\x30\x01\x80\xa1a\x91\x81\x01\x02\x81\xa1a\x81\x01\x02", "ok"},
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\xdd\xff\xff\xff\xff", reasonTruncated},
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\x91\xdf\xff\xff\xff\xff", reasonTruncated},
		{wamp.MsgPack, "\x95\x30\x01\x80\xa1a\x91\xdb\xff\xff\xff\xff", reasonTruncated},

		{wamp.CBOR, "", reasonTruncated},
		{wamp.CBOR, "\x98\x04\x1b\x00\x00\x00\x00\x00\x00\x00\x20\x1a\x00\x00\x00\x01\xb8\x00\x78\x01a", "ok"},
		{wamp.CBOR, "\x9f\x18\x20\x01\xbf\x65match\x7f\x62pr\x64efix\xff\xff\x7f\x61a\x60\x62.b\xff\xff", "ok"},
		{wamp.CBOR, "\x9f\x18\x20\x01\xbf\xff\x61a", reasonTruncated},
		{wamp.CBOR, "\x9f\x18\x20\x01\xbf\xff\x61a\xff\xff", reasonTrailingBytes},
		{wamp.CBOR, "\x9f\xff", reasonTooFewElements},
		{wamp.CBOR, "\x84\x18\x20\x01\xff\x61a", reasonDictExpected},
		{wamp.CBOR, "\x84\x18\x20\x01\xa0\x41a", reasonTextExpected},
		{wamp.CBOR, "\x84\x18\x20\x01\xa0\x61\xff", reasonInvalidUTF8},
		{wamp.CBOR, "\x84\x18\x20\x01\xa0\x7f\x61\xc3\x61\xa4\xff", reasonInvalidUTF8}, // a rune across chunks
		{wamp.CBOR, "\x84\x18\x20\x01\xa0\x7f\x41a\xff", reasonWrongChunkType},
		{wamp.CBOR, "\x84\x18\x20\x01\xa1\x01\x01\x61a", reasonNonStringKey},
		{wamp.CBOR, "\x84\x18\x20\x20\xa0\x61a", reasonUintExpected},
		{wamp.CBOR, "\x83\x18\x22\x01\xfb\x43\x40\x00\x00\x00\x00\x00\x00", "ok"}, // 2^53 as JavaScript writes it
		{wamp.CBOR, "\x83\x18\x22\x01\xf9\x3c\x00", "ok"},
		{wamp.CBOR, "\x83\x18\x22\x01\xf9\x7c\x00", reasonUintExpected},
		{wamp.CBOR, "\x83\x18\x22\x01\xc2\x41\x05", reasonUintExpected},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x9f\xff", "ok"},
		{
			wamp.CBOR,
			"\x85\x18\x30\x01\xa0\x61a\x85\xf7\xf9\x7e\x00\xc2\x49\x01\x00\x00\x00\x00\x00\x00\x00\x00\xd9\xff\xff\xa1\x01\x02\xf8\x20", "ok",
		},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\xf8\x1f", reasonReservedByte},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\xfc", reasonReservedByte},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\x3f", reasonReservedByte},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\xff", reasonUnexpectedBreak},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\xbf\x01\xff", reasonUnexpectedBreak},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x5f\x41a\x41b\xff", "ok"},
		{wamp.CBOR, "\x86\x18\x30\x01\xa0\x61a\x80\xbf\x7f\x61k\xff\x01\xff", "ok"},
		{wamp.CBOR, "\x86\x18\x30\x01\xa0\x61a\x80\xa1\x01\x02", "ok"},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x9b\xff\xff\xff\xff\xff\xff\xff\xff", reasonTruncated},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\x7b\xff\xff\xff\xff\xff\xff\xff\xfe", reasonTruncated},
		{wamp.CBOR, "\x85\x18\x30\x01\xa0\x61a\x81\xbb\x80\x00\x00\x00\x00\x00\x00\x00", reasonTruncated},
	} {
		_, err := parse(c.s, []byte(c.frame))
		switch c.want {
		case "ok":
			if err != nil {
				t.Errorf("%q in %v: %v", c.frame, c.s, err)
			}
		default:
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q in %v: %v, want %q", c.frame, c.s, err, c.want)
			}
		}
	}
}

// Programs compute timeouts as floats, which Python writes as 5000.0. A whole float is accepted as
// an integer in every serializer.
func TestWholeFloats(t *testing.T) {
	for _, s := range serializers {
		frame := in(t, s, `[48.0,9007199254740992.0,{"timeout":5000.0},"a",[1.0]]`)
		m, err := parse(s, frame)
		if err != nil || m.Type != wamp.Call || m.Request != 1<<53 || m.Options.Timeout != 5000 {
			t.Errorf("%q in %v: %v, %+v", frame, s, err, m)
		}
		m, err = parse(s, in(t, s, `[16,1e0,{"exclude":[1.0,2.5e1]},"a"]`))
		if err != nil || m.Request != 1 || len(m.Options.Exclude) != 2 || m.Options.Exclude[0] != 1 ||
			m.Options.Exclude[1] != 25 {
			t.Errorf("parsing whole floats in %v gave %+v (error %v), want request 1 that excludes 1 and 25", s, m, err)
		}
	}
}

// Trailing empty Arguments and ArgumentsKw are omitted (SER-09), but empty Arguments before
// keywords are kept (SER-10).
func TestEmptyPayload(t *testing.T) {
	for text, want := range map[string]uint8{
		`[16,1,{},"t"]`: 0, `[16,1,{},"t",[]]`: 0, `[16,1,{},"t",[ ], { }]`: 0, `[16,1,{},"t",[1],{}]`: 1,
		`[16,1,{},"t",[],{"a":1}]`: 2,
	} {
		for _, s := range serializers {
			m, err := parse(s, in(t, s, text))
			if err != nil || m.Payload.N != want || (want == 0 && m.Payload.Raw != nil) {
				t.Errorf("%s in %v: %v, %+v", text, s, err, m)
			}
			if err := WalkPayload(s, m.Payload); err != nil {
				t.Error(err)
			}
		}
	}
	if m, err := parse(wamp.CBOR, []byte("\x86\x10\x01\xa0\x61t\x9f\xff\xbf\xff")); err != nil || m.Payload.N != 0 {
		t.Errorf("parsing empty CBOR containers of indefinite length gave %+v (error %v), want no payload", m, err)
	}
}

// The empty values that Go, PHP and Lua send for missing arguments become an empty list, or are
// omitted.
func TestNoArguments(t *testing.T) {
	for text, want := range map[string]string{
		`[16,1,{},"t",null]`:              `[16,1,{},"t"]`,
		`[16,1,{},"t",null,null]`:         `[16,1,{},"t"]`,
		`[16,1,{},"t",[1],null]`:          `[16,1,{},"t",[1]]`,
		`[16,1,{},"t",[1],[]]`:            `[16,1,{},"t",[1]]`,
		`[16,1,{},"t",null,{"a":1}]`:      `[16,1,{},"t",[],{"a":1}]`,
		`[16,1,{},"t",{},{"a":[null]}]`:   `[16,1,{},"t",[],{"a":[null]}]`,
		`[16,1,null,"t",null,{"a":1}]`:    `[16,1,{},"t",[],{"a":1}]`,
		`[16,1,[],"t", null , {"a" : 1}]`: `[16,1,{},"t",[],{"a" : 1}]`,
		`[70,1,[],null,{"a":1}]`:          `[70,1,{},[],{"a":1}]`,
		`[8,68,1,null,"t",null,{"a":1}]`:  `[8,68,1,{},"t",[],{"a":1}]`,
	} {
		for _, s := range serializers {
			m, err := parse(s, in(t, s, text))
			if err != nil {
				t.Errorf("%s in %v: %v", text, s, err)
				continue
			}
			if out := rebuild(s, m); (string(out) != string(in(t, s, want)) && s != wamp.JSON) ||
				(s == wamp.JSON && string(out) != want) {
				t.Errorf("%s in %v is passed on as %q", text, s, out)
			}
		}
	}
	for s, frame := range map[wamp.Serializer]string{
		wamp.MsgPack: "\x96\x10\x01\x80\xa1t\xd4\x00\x00\x81\xa1a\x01", // undefined, as JavaScript writes it
		wamp.CBOR:    "\x86\x10\x01\xa0\x61t\xf7\xa1\x61a\x01",
	} {
		if m, err := parse(s, []byte(frame)); err != nil ||
			string(rebuild(s, m)) != string(in(t, s, `[16,1,{},"t",[],{"a":1}]`)) {
			t.Errorf("undefined in %v: %v, %+v", s, err, m)
		}
	}
}

// JavaScript encoders write an unpaired surrogate as three bytes of invalid UTF-8. These are
// replaced instead of ending the session, but other invalid UTF-8 is still an error.
func TestUnpairedSurrogates(t *testing.T) {
	for _, c := range []struct {
		s           wamp.Serializer
		frame, want string
	}{
		{
			wamp.MsgPack, "\x95\x10\x01\x80\xa1t\x93\xa5a\xed\xa0\xbdb\xc4\x03\xed\xa0\xbd\xa3\xed\xbf\xbf",
			"[\"a\ufffdb\",\"\\u00007aC9\",\"\ufffd\"]",
		},
		{wamp.MsgPack, "\x95\x10\x01\x80\xa1t\x91\x81\xa3\xed\xa0\xbd\x01", "[{\"\ufffd\":1}]"},
		{
			wamp.CBOR, "\x85\x10\x01\xa0\x61t\x9f\x7f\x61a\x63\xed\xa0\xbd\xff\x5f\x43\xed\xa0\xbd\xff\xff",
			"[\"a\ufffd\",\"\\u00007aC9\"]",
		},
		{wamp.MsgPack, "\x95\x10\x01\x80\xa1t\x92\xa3\xed\xa0\xbd\xa1\xff", ""},
		{wamp.MsgPack, "\x95\x10\x01\x80\xa1t\x92\xa3\xed\xa0\xbd\xc1", ""},
		{wamp.JSON, "[16,1,{},\"t\",[\"\xed\xa0\xbd\"]]", ""},
	} {
		before := strings.Clone(c.frame)
		m, err := parse(c.s, []byte(c.frame))
		if c.want == "" {
			if err == nil {
				t.Errorf("%q in %v is read", c.frame, c.s)
			}
			continue
		}
		if err != nil || c.frame != before {
			t.Errorf("%q in %v: %v", before, c.s, err)
			continue
		}
		if got, err := ToJSON(nil, c.s, m.Payload.Raw); err != nil || string(got) != c.want {
			t.Errorf("%q in %v is %s, %v; want %s", c.frame, c.s, got, err, c.want)
		}
	}
}

// MaxDepth counts containers and tags around a value.
func TestDepth(t *testing.T) {
	nest := map[wamp.Serializer][2]string{wamp.JSON: {"[", "]"}, wamp.MsgPack: {"\x91", ""}, wamp.CBOR: {"\x81", ""}}
	dicts := map[wamp.Serializer][2]string{
		wamp.JSON:    {`{"":`, "}"},
		wamp.MsgPack: {"\x81\xa0", ""},
		wamp.CBOR:    {"\xbf\x60", "\xff"},
	}
	for _, s := range serializers {
		one := string(in(t, s, "1"))
		for depth, ok := range map[int]bool{MaxDepth: true, MaxDepth + 1: false, 100_000: false} {
			outer := nest[s][0]
			inner := nest[s][1]
			dict := dicts[s]
			lists := strings.Repeat(outer, depth) + one + strings.Repeat(inner, depth)
			mixed := outer + strings.Repeat(dict[0], depth-1) + one + strings.Repeat(dict[1], depth-1) + inner
			for _, raw := range []string{lists, mixed} {
				p := Payload{N: 1, Raw: []byte(raw)}
				if err := WalkPayload(s, p); (err == nil) != ok {
					t.Errorf("%d deep in %v: %v", depth, s, err)
				}
				for _, to := range serializers {
					var tr Transcoder
					if _, err := tr.TranscodePayload(nil, s, to, p); to != s && (err == nil) != ok {
						t.Errorf("%d deep from %v to %v: %v", depth, s, to, err)
					}
				}
				m, err := parse(s, AppendPublish(nil, s, 7, nil, "a", p))
				var syntaxFailure *SyntaxError
				if (err == nil) != ok ||
					(err != nil && (!errors.As(err, &syntaxFailure) || !syntaxFailure.TooDeep() ||
						m.Type != wamp.Publish || m.Request != 7 || string(m.URI) != "a")) {
					t.Errorf("%d deep in %v: %v, %+v", depth, s, err, m)
				}
			}
		}
	}
	tags := Payload{N: 1, Raw: []byte("\x81" + strings.Repeat("\xc1", 100_000) + "\x01")}
	if err := WalkPayload(wamp.CBOR, tags); err == nil || !strings.Contains(err.Error(), reasonTooDeep) {
		t.Error(err)
	}
}

// A field is zero when its bit is not set, also when the Message was used before.
func TestMessageIsReused(t *testing.T) {
	for _, s := range serializers {
		var p Parser
		var m Message
		if err := p.Parse(s, in(t, s, `[16,1,{"acknowledge":true,"exclude":[5]},"a.b",[1]]`), &m); err != nil ||
			!m.Options.Acknowledge || m.Options.Exclude[0] != 5 {
			t.Fatalf("parsing the first PUBLISH gave %+v (error %v), want acknowledge and exclude [5]", m, err)
		}
		if err := p.Parse(s, in(t, s, `[16,2,{},"a.b"]`), &m); err != nil || m.Options.Acknowledge ||
			m.Options.Exclude != nil || m.Options.Has != 0 || m.Payload.N != 0 {
			t.Fatalf("reusing the message for a bare PUBLISH gave %+v (error %v), want no options or payload", m, err)
		}
		if err := p.Parse(s, in(t, s, `[70,2,{}]`), &m); err != nil || m.URI != nil || m.ID != 0 {
			t.Fatalf("reusing the message for a YIELD gave %+v (error %v), want no URI or ID", m, err)
		}
	}
}

// Filter lists are bounded.
func TestMaxFilterEntries(t *testing.T) {
	long := strings.TrimSuffix(strings.Repeat("7,", MaxFilterEntries), ",")
	if m, err := parse(wamp.JSON, []byte(`[16,1,{"eligible":[`+long+`]},"a"]`)); err != nil ||
		len(m.Options.Eligible) != MaxFilterEntries {
		t.Error(err)
	}
	if _, err := parse(wamp.JSON, []byte(`[16,1,{"eligible":[`+long+`,7]},"a"]`)); err == nil ||
		!strings.Contains(err.Error(), reasonTooManyItems) {
		t.Error(err)
	}
	if _, err := parse(wamp.MsgPack, []byte("\x94\x10\x01\x81\xaeexclude_authid\xdd\xff\xff\xff\xff\xa1a")); err ==
		nil {
		t.Error("a length beyond the frame")
	}
}

// JavaScript's encoders write options that are not set as undefined; they count as absent, like
// null.
func TestSyntaxAbsentOptions(t *testing.T) {
	for s, frame := range map[wamp.Serializer]string{
		wamp.MsgPack: "\x94\x20\x01\x83\xa5match\xd4\x00\x00\xacget_retained\xc0\xa3foo\xd4\x00\x00\xa3a.b",
		wamp.CBOR:    "\x84\x18\x20\x01\xa3\x65match\xf7\x6cget_retained\xf6\x63foo\xf7\x63a.b",
		wamp.JSON:    `[32,1,{"match":null, "get_retained": null ,"foo":null},"a.b"]`,
	} {
		var p Parser
		var m Message
		if err := p.Parse(s, []byte(frame), &m); err != nil || m.Options.Has != 0 || string(m.URI) != "a.b" {
			t.Errorf("%v: %v, options %b, topic %q", s, err, m.Options.Has, m.URI)
		}
	}
}
