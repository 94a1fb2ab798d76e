package codec

import (
	"bytes"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"kleeblatt/internal/wamp"
)

// seedValues are fuzz seeds that cover every type and encoding boundary.
var seedValues = []string{
	`[]`,
	`[1,-1,127,128,255,256,-32,-33,-128,-129,65535,65536,-32768,-32769,4294967295,4294967296,-2147483648,-2147483649]`,
	`[9007199254740992,-9007199254740992,18446744073709551615,-9223372036854775808,18446744073709551616,20000000000000000000,-20000000000000000000,1e21,1e-7,-0,-0.0,1.5,1.0]`,
	`[null,true,false,"","ü","\ud83d\ude00\n\"\\\/","\u0000EOP/kFMHXFJvX8BtT+N82w==","\u0000",{"a":{"b":[{}]},"c":""}]`,
	`[[[[[[]]]]],[0,1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16],{"a":1,"b":2,"c":3,"d":4,"e":5,"f":6,"g":7,"h":8,"i":9,"j":10,"k":11,"l":12,"m":13,"n":14,"o":15,"p":16}]`,
}

// seedBytes are fuzz seeds that are specific to one serializer.
var seedBytes = map[wamp.Serializer][]string{
	wamp.JSON: {" [ 1 , { \"a\" : 2 } ] ", `["\ud800"]`, `[1e400]`, `[{"a":1,"a":1}]`, `["\u0000x"]`, "[\"\xff\"]"},
	wamp.MsgPack: {
		"\x91\xd4\x01\x00", "\x92\x81\x01\x02\x81\xc4\x01a\xc0",
		"\x92\xca\x7f\x80\x00\x00\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00", "\x91\xc1", "\x91\xdd\xff\xff\xff\xff",
	},
	wamp.CBOR: {"\x9f\xbf\x61a\x01\xff\x7f\x61b\xff\x5f\x41c\xff\xff",
		"\x85\xf7\xf9\x3c\x00\xf9\x00\x01\xc2\x42\x01\x00\xc3\x41\x00",
		"\x81\xd9\xd9\xf7\x01", "\x81\xd8\x2a\x01", "\x81\x3b\xff\xff\xff\xff\xff\xff\xff\xff", "\x81\xf8\xff",
		"\x81\xa1\x20\x01", "\xc3\x30", "\x63\x30\x30\xd3\x80"},
}

func addValueSeeds(f *testing.F, add func(s wamp.Serializer, value []byte)) {
	for _, s := range serializers {
		for _, v := range seedValues {
			add(s, in(f, s, v))
		}
		for _, v := range seedBytes[s] {
			add(s, []byte(v))
		}
	}
}

// walkers are the walks of a whole value.
func walkWhole(s wamp.Serializer, b []byte) (reason string) {
	var c valueReader
	c.startReading(s, b)
	c.validateAndSkipValue(0)
	c.expectEndOfInput(reasonTrailingBytes)
	return c.failureReason
}

// FuzzWalk checks that the walker accepts exactly the input that the reference decoders accept,
// except for its depth limit and its UTF-8 check in MessagePack and CBOR.
func FuzzWalk(f *testing.F) {
	addValueSeeds(f, func(s wamp.Serializer, v []byte) { f.Add(uint8(s), v) })
	f.Fuzz(func(t *testing.T, kind uint8, b []byte) {
		s := serializers[int(kind)%len(serializers)]
		reason := walkWhole(s, b)
		theirs := wellFormed(s, b)
		switch {
		case reason == "" && !theirs:
			t.Fatalf("%v: %q is walked, but not well-formed", s, b)
		case reason != "" && theirs && reason != reasonTooDeep && !(reason == reasonInvalidUTF8 && s != wamp.JSON):
			t.Fatalf("%v: %q is well-formed, but: %s", s, b, reason)
		case s == wamp.JSON && reason == reasonInvalidUTF8 && utf8.Valid(b):
			t.Fatalf("%v: %q is UTF-8", s, b)
		}
	})
}

// FuzzAuthExtra checks that authextra from an unauthenticated client is parsed or rejected without
// being modified.
func FuzzAuthExtra(f *testing.F) {
	for _, s := range serializers {
		for _, text := range []string{
			`{"nonce":"abc","channel_binding":null,"pubkey":"00","challenge":"11"}`, `{"cbind_data":"x","nonce":7}`,
			`{"pubkey":["00"]}`, `{}`, `[]`,
		} {
			f.Add(uint8(s), uint8(wamp.Hello), in(f, s, text))
			f.Add(uint8(s), uint8(wamp.Authenticate), in(f, s, text))
		}
	}
	f.Fuzz(func(t *testing.T, kind, message uint8, dict []byte) {
		before := bytes.Clone(dict)
		var p Parser
		var x AuthExtra
		err := p.ParseAuthExtra(serializers[int(kind)%len(serializers)], wamp.MessageType(message), dict, &x)
		if !bytes.Equal(before, dict) {
			t.Errorf("%x was changed to %x", before, dict)
		}
		if err == nil && len(x.Nonce)+len(x.PubKey)+len(x.Challenge) > 4*len(dict) {
			t.Errorf("%x: the result %+v is larger than the input allows", dict, x)
		}
	})
}

// noNumber matches Python's NaN and Infinity literals, and strings, which may contain the same
// words.
var noNumber = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?Infinity|NaN`)

// FuzzParse checks that no input makes Parse, Hello or Welcome panic, and that a parsed message
// survives a round trip through every serializer.
func FuzzParse(f *testing.F) {
	for _, s := range serializers {
		for _, text := range []string{
			`[16,1,{"acknowledge":true,"exclude":[1,2],"eligible_authid":["a"],"x":[{}]},"a.b",[1,"x"],{"k":null}]`,
			`[1,"realm1",{"roles":{"caller":{"features":{"call_canceling":true}}},"authid":"j","authmethods":["a"]}]`,
			`[2,1,{"realm":"r","roles":{"broker":{"features":{"x":true}},"dealer":{}}}]`,
			`[8,48,1,{},"a.b",[]]`, `[35,0,{"subscription":3}]`, `[36,1,2,{"topic":"t","publisher":7},["x"]]`,
			`[3,{"message":"m"},"a"]`,
			`[64,1,{"match":"prefix","invoke":"first","concurrency":3,"x_barrier":5},"a."]`, `[69,1,{"mode":"kill"}]`,
		} {
			f.Add(uint8(s), in(f, s, text))
		}
	}
	// a byte behind keys that grow
	f.Add(uint8(slices.Index(serializers, wamp.MsgPack)), []byte("\x96\x10\x01\x80\xa1t\x90\x82\xff\x01\xfe\x01\x00"))
	f.Add(uint8(slices.Index(serializers, wamp.JSON)), []byte(`[16,1,{"x_a":NaN},"a.b",[NaN,"NaN"],{"k":-Infinity}]`))
	f.Fuzz(func(t *testing.T, kind uint8, frame []byte) {
		s := serializers[int(kind)%len(serializers)]
		before := bytes.Clone(frame)
		var p Parser
		var m Message
		err := p.Parse(s, frame, &m)
		if !bytes.Equal(before, frame) {
			t.Fatal("Parse has changed the frame")
		}
		_ = p.ParseHelloDetails(s, frame, new(Hello)) // must not panic on any input
		_ = p.ParseWelcomeDetails(s, frame, new(WelcomeDetails))
		var syntaxFailure *SyntaxError
		if err != nil {
			if !errors.As(err, &syntaxFailure) || err.Error() == "" || syntaxFailure.Offset > len(frame) {
				t.Fatalf("parsing failed with the %T %q, want a SyntaxError with a text and an offset inside the frame",
					err, err)
			}
			return
		}
		whole := frame
		if s == wamp.JSON && p.CheckStrict(m.Type) != nil {
			whole = noNumber.ReplaceAllFunc(frame, func(found []byte) []byte {
				if found[0] == '"' {
					return found
				}
				return []byte("null")
			})
		}
		if !wellFormed(s, bytes.TrimSpace(whole)) && !wellFormed(s, whole) {
			t.Fatalf("%v: %q parses, but is not well-formed", s, frame)
		}
		if err := p.Parse(s, frame, &m); err != nil { // parse into a Message that was used before
			t.Fatal(err)
		}
		if err := WalkPayload(s, m.Payload); err != nil {
			t.Fatal(err)
		}
		var again Message
		var q Parser
		out := rebuild(s, &m)
		if err := q.Parse(s, out, &again); err != nil {
			t.Fatalf("%v: %q, written as %q: %v", s, frame, out, err)
		}
		same(t, "written anew", &m, &again, true)
		if out := typed(s, &m); out != nil {
			checkTyped(t, s, &m, out)
		}
		acrossSerializers(t, s, &m)
	})
}

// checkTyped checks that the output of a message type's Append function preserves at least the ids,
// URI and payload.
func checkTyped(t *testing.T, s wamp.Serializer, m *Message, out []byte) {
	zero := ((m.Type == wamp.Unsubscribed && m.Options.Subscription == 0) ||
		(m.Type == wamp.Unregistered && m.Options.Registration == 0)) && m.Request == 0
	var p Parser
	var again Message
	if err := p.Parse(s, out, &again); err != nil {
		if zero { // a revocation without an id
			return
		}
		t.Fatalf("%v: %+v, written as %q: %v", s, m, out, err)
	}
	if again.Type != m.Type || again.Request != m.Request || again.ID != m.ID || !bytes.Equal(again.URI, m.URI) ||
		(m.Type != wamp.Abort && (again.Payload.N != m.Payload.N || !bytes.Equal(again.Payload.Raw, m.Payload.Raw))) {
		t.Fatalf("%v: %+v, written as %q", s, m, out)
	}
}

// acrossSerializers writes the message in the other serializers.
func acrossSerializers(t *testing.T, s wamp.Serializer, m *Message) {
	for _, to := range serializers {
		var tr Transcoder
		raw, err := tr.TranscodePayload(nil, s, to, m.Payload)
		if err != nil {
			continue
		}
		moved := *m
		moved.Payload.Raw = raw
		var p Parser
		var again Message
		out := rebuild(to, &moved)
		if err := p.Parse(to, out, &again); err != nil {
			t.Fatalf("%+v from %v to %v: %q: %v", m, s, to, out, err)
		}
		same(t, "in "+to.String(), &moved, &again, true)
	}
}

// FuzzTranscode checks that well-formed input transcodes to well-formed output, except for the
// cases in docs/reference/serialization.md. A lossless conversion must preserve the value in both
// directions.
func FuzzTranscode(f *testing.F) {
	addValueSeeds(f, func(s wamp.Serializer, v []byte) {
		for _, to := range serializers {
			f.Add(uint8(s), uint8(to), v)
		}
	})
	f.Fuzz(func(t *testing.T, kind, other uint8, b []byte) {
		from := serializers[int(kind)%len(serializers)]
		to := serializers[int(other)%len(serializers)]
		checkTranscode(t, from, to, b)
	})
}

// refusals are the reasons why a value cannot be represented in another serializer.
var refusals = []string{reasonKeyCollision, reasonUnsupportedReference, reasonIntegerRange, reasonNestedContainerKey}

func checkTranscode(t *testing.T, from, to wamp.Serializer, b []byte) {
	t.Helper()
	var tr Transcoder
	out, err := tr.transcodeValue([]byte("kept"), from, to, b)
	if !bytes.HasPrefix(out, []byte("kept")) || (err != nil && len(out) != 4) {
		t.Fatalf("dst is %q after %v", out, err)
	}
	out = out[4:]
	reason := walkWhole(from, bytes.TrimLeft(b, map[bool]string{true: " \t\r\n"}[from == wamp.JSON]))
	if err != nil {
		var carry *TranscodeError
		if !errors.As(err, &carry) || carry.Reason == "" || strings.Contains(err.Error(), "\n") ||
			!utf8.ValidString(err.Error()) {
			t.Fatalf("transcoding failed with the %T %q, want a TranscodeError with a reason, on one line of UTF-8",
				err, err)
		}
		if reason != "" {
			return
		}
		if !slices.ContainsFunc(refusals, func(r string) bool { return strings.HasPrefix(carry.Reason, r) }) {
			t.Fatalf("%q from %v to %v: %v", b, from, to, err)
		}
		out, err := careful(from, to, b, LossUseNearestOrNull)
		if (err != nil && !strings.Contains(err.Error(), reasonTooDeep)) ||
			(err == nil && (!wellFormed(to, out) || walkWhole(to, out) != "")) {
			t.Fatalf("%q from %v to %v, forgiven, is %q, %v", b, from, to, out, err)
		}
		return
	}
	if reason != "" {
		t.Fatalf("%q is carried from %v to %v, but: %s", b, from, to, reason)
	}
	if !wellFormed(to, out) || walkWhole(to, out) != "" {
		t.Fatalf("%q from %v to %v is %q: not well-formed", b, from, to, out)
	}
	if from == to {
		return
	}
	exact, err := careful(from, to, b, LossForbidden)
	if err != nil {
		return
	}
	if !bytes.Equal(exact, out) {
		t.Fatalf("%q from %v to %v is %q, exactly %q", b, from, to, out, exact)
	}
	if theirs, ok := meaning(from, b); ok {
		if ours, ok := meaning(to, out); !ok ||
			(ours != theirs && !strings.Contains(theirs, "float 7ff") && !strings.Contains(theirs, "float fff")) {
			t.Fatalf("%q from %v to %v is %q:\n%s\n%s", b, from, to, out, theirs, ours)
		}
	}
	back, err := tr.transcodeValue(nil, to, from, out)
	if err != nil {
		t.Fatalf("%q from %v to %v is %q, which cannot be converted back: %v", b, from, to, out, err)
	}
	if again, err := tr.transcodeValue(nil, from, to, back); err != nil || !bytes.Equal(again, out) {
		t.Fatalf("%q from %v to %v is %q, then %q: %v", b, from, to, out, again, err)
	}
}
