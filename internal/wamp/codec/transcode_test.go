package codec

import (
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// TestTranscode checks each conversion listed in docs/reference/serialization.md (SER-02, SER-04,
// SER-05, SER-08, TRP-08, P34). A reason in loss marks a lossy conversion, which exact mode
// refuses. "!" and a reason in want mark a value that cannot be converted.
func TestTranscode(t *testing.T) {
	const j, m, c = wamp.JSON, wamp.MsgPack, wamp.CBOR
	for _, v := range []struct {
		from  wamp.Serializer
		value string
		to    wamp.Serializer
		want  string
		loss  string
	}{
		// the specification's example of the binary convention, both ways
		{
			m, "\xc4\x10\x10\xe3\xff\x90\x53\x07\x5c\x52\x6f\x5f\xc0\x6d\x4f\xe3\x7c\xdb", j,
			`"\u0000EOP/kFMHXFJvX8BtT+N82w=="`, "",
		},
		{
			j, `"\u0000EOP/kFMHXFJvX8BtT+N82w=="`, m,
			"\xc4\x10\x10\xe3\xff\x90\x53\x07\x5c\x52\x6f\x5f\xc0\x6d\x4f\xe3\x7c\xdb", "",
		},
		{
			j, `"\u0000EOP\/kFMHXFJvX8BtT+N82w=="`, c,
			"\x50\x10\xe3\xff\x90\x53\x07\x5c\x52\x6f\x5f\xc0\x6d\x4f\xe3\x7c\xdb", "",
		},
		{m, "\xc4\x00", j, `"\u0000"`, ""},
		{j, `"\u0000"`, c, "\x40", ""},
		{c, "\x5f\x41\x01\x41\x02\xff", j, `"\u0000AQI="`, ""},
		{j, `"\u0000AQI"`, m, "\xa4\x00AQI", reasonInvalidBase64},
		{j, `"\u0000AQJ="`, m, "\xa5\x00AQJ=", reasonInvalidBase64}, // bits that no encoder sets
		{j, `"\u0000AQ\nI="`, m, "\xa6\x00AQ\nI=", reasonInvalidBase64},
		{j, `"\u0000hello"`, c, "\x66\x00hello", reasonInvalidBase64},
		{m, "\xa3\x00ab", j, "\"\ufffdab\"", reasonLeadingNUL},
		{c, "\x62\x00\x00", j, "\"\ufffd\\u0000\"", reasonLeadingNUL},
		{m, "\xa3\x00ab", c, "\x63\x00ab", ""},
		{j, `{"\u0000AQI=":1}`, m, "\x81\xa5\x00AQI=\x01", ""}, // keys are texts
		{m, "\x81\xa5\x00AQI=\x01", j, `{"\u0000AQI=":1}`, ""},

		// integers
		{j, `9007199254740992`, m, "\xcf\x00\x20\x00\x00\x00\x00\x00\x00", ""},
		{m, "\xcf\x00\x20\x00\x00\x00\x00\x00\x00", j, `9007199254740992`, ""},
		{c, "\x1b\x00\x20\x00\x00\x00\x00\x00\x00", j, `9007199254740992`, ""},
		{m, "\xcf\xff\xff\xff\xff\xff\xff\xff\xff", c, "\x1b\xff\xff\xff\xff\xff\xff\xff\xff", ""},
		{c, "\x1b\xff\xff\xff\xff\xff\xff\xff\xff", m, "\xcf\xff\xff\xff\xff\xff\xff\xff\xff", ""},
		{m, "\xd3\x80\x00\x00\x00\x00\x00\x00\x00", c, "\x3b\x7f\xff\xff\xff\xff\xff\xff\xff", ""},
		{c, "\x3b\x7f\xff\xff\xff\xff\xff\xff\xff", m, "\xd3\x80\x00\x00\x00\x00\x00\x00\x00", ""},
		{c, "\x3b\x80\x00\x00\x00\x00\x00\x00\x00", m, "\xcb\xc3\xe0\x00\x00\x00\x00\x00\x00", reasonIntegerRange},
		{c, "\x3b\xff\xff\xff\xff\xff\xff\xff\xfe", j, `-18446744073709551615`, ""},
		{c, "\x3b\xff\xff\xff\xff\xff\xff\xff\xff", j, `-18446744073709551616`, ""},
		{j, `-18446744073709551616`, c, "\x3b\xff\xff\xff\xff\xff\xff\xff\xff", ""},
		{j, `-18446744073709551617`, c, "\xc3\x49\x01\x00\x00\x00\x00\x00\x00\x00\x00", ""},
		{j, `1500000000000000000001`, c, "\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01", ""},
		{c, "\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01", j, `1500000000000000000001`, ""},
		{
			c, "\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01", m, "\xcb\x44\x54\x54\x2b\xa1\x2a\x33\x7c",
			reasonIntegerRange,
		},
		{j, `-18446744073709551615`, c, "\x3b\xff\xff\xff\xff\xff\xff\xff\xfe", ""},
		{j, `18446744073709551616`, m, "\xcb\x43\xf0\x00\x00\x00\x00\x00\x00", reasonIntegerRange},
		{j, `-9223372036854775809`, m, "\xcb\xc3\xe0\x00\x00\x00\x00\x00\x00", reasonIntegerRange},
		{m, "\xd3\x00\x00\x00\x00\x00\x00\x00\x05", c, "\x05", ""},
		{m, "\xd0\x80", j, `-128`, ""},
		{
			j, `[-1,-32,-33,-128,-129,-32768,-32769]`, m,
			"\x97\xff\xe0\xd0\xdf\xd0\x80\xd1\xff\x7f\xd1\x80\x00\xd2\xff\xff\x7f\xff", "",
		},
		{c, "\xc2\x42\x01\x00", j, `256`, ""},
		{c, "\xc2\x40", m, "\x00", ""},
		{c, "\xc3\x41\x00", m, "\xff", ""},
		{c, "\xc2\x4a\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff", m, "\xcf\xff\xff\xff\xff\xff\xff\xff\xff", ""},
		{
			c, "\xc2\x49\x01\x00\x00\x00\x00\x00\x00\x00\x00", m, "\xcb\x43\xf0\x00\x00\x00\x00\x00\x00",
			reasonIntegerRange,
		},
		{c, "\xc2\x01", m, "\x01", ""}, // a bignum tag on another type is ignored

		// floats
		{j, `1.0`, m, "\xcb\x3f\xf0\x00\x00\x00\x00\x00\x00", ""},
		{m, "\xcb\x3f\xf0\x00\x00\x00\x00\x00\x00", j, `1.0`, ""},
		{j, `-0`, m, "\xcb\x80\x00\x00\x00\x00\x00\x00\x00", ""},
		{m, "\xcb\x80\x00\x00\x00\x00\x00\x00\x00", j, `-0.0`, ""},
		{j, `1e21`, c, "\xfb\x44\x4b\x1a\xe4\xd6\xe2\xef\x50", ""},
		{c, "\xfb\x44\x4b\x1a\xe4\xd6\xe2\xef\x50", j, `1e+21`, ""},
		{c, "\xfb\x3e\x7a\xd7\xf2\x9a\xbc\xaf\x48", j, `1e-07`, ""},
		{c, "\xfb\x00\x00\x00\x00\x00\x00\x00\x01", j, `5e-324`, ""},
		{m, "\xca\x3d\xcc\xcc\xcd", j, `0.10000000149011612`, ""},
		{m, "\xca\x3d\xcc\xcc\xcd", c, "\xfa\x3d\xcc\xcc\xcd", ""},
		{c, "\xf9\x3e\x00", j, `1.5`, ""},
		{c, "\xf9\x3e\x00", m, "\xca\x3f\xc0\x00\x00", ""},
		{c, "\xf9\x00\x01", m, "\xca\x33\x80\x00\x00", ""}, // the smallest half-precision float
		{c, "\xf9\x7c\x00", m, "\xca\x7f\x80\x00\x00", ""},
		{c, "\xf9\x7c\x00", j, `null`, reasonNotFinite},
		{m, "\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00", j, `null`, reasonNotFinite},
		{m, "\xca\xff\x80\x00\x00", j, `null`, reasonNotFinite},
		{m, "\xcb\x7f\xf0\x00\x00\x00\x00\x00\x00", c, "\xfb\x7f\xf0\x00\x00\x00\x00\x00\x00", ""},
		{j, `1e400`, m, "\xcb\x7f\xf0\x00\x00\x00\x00\x00\x00", reasonFloatRange},
		{j, `-1E400`, c, "\xfb\xff\xf0\x00\x00\x00\x00\x00\x00", reasonFloatRange},
		{j, `1e-400`, m, "\xcb\x00\x00\x00\x00\x00\x00\x00\x00", ""},

		// texts
		{j, `"\ud83d\ude00\u00e4\n\/"`, m, "\xa8😀ä\n/", ""},
		{m, "\xa8😀ä\n\"", j, `"😀ä\n\""`, ""},
		{m, "\xa3\x01\x1f\x7f", j, "\"\\u0001\\u001f\x7f\"", ""},
		{j, `"\ud83d"`, m, "\xa3\ufffd", reasonUnpairedSurrogate},
		{j, `"a\ud83d\n"`, c, "\x65a\ufffd\n", reasonUnpairedSurrogate},
		{j, `"\ude00\ud83d"`, m, "\xa6\ufffd\ufffd", reasonUnpairedSurrogate},
		{j, `"\ud83d\ud83d\ude00"`, m, "\xa7\ufffd😀", reasonUnpairedSurrogate},
		{j, `{"\ud83d":1}`, m, "\x81\xa3\ufffd\x01", ""},
		{c, "\x7f\x61a\x60\x62bc\xff", m, "\xa3abc", ""},
		{m, "\xda\x00\x01a", c, "\x61a", ""},

		// null, booleans, and values specific to one serializer
		{j, `[null,true,false]`, c, "\x83\xf6\xf5\xf4", ""},
		{c, "\x84\xf6\xf7\xf5\xf4", m, "\x94\xc0\xc0\xc3\xc2", ""},
		{c, "\x82\xf7\xf6", j, `[null,null]`, ""},
		{m, "\x92\xd4\x00\x00\x01", j, `[null,1]`, ""},
		{m, "\x91\xd4\x00\x01", j, `["\u0000AQ=="]`, reasonUnsupportedExtension},
		{c, "\xf8\x20", m, "\xc0", reasonUnsupportedSimpleValue},
		{c, "\xf0", j, `null`, reasonUnsupportedSimpleValue},
		{m, "\xd4\x01\x00", c, "\x41\x00", reasonUnsupportedExtension},
		// the timestamp
		{m, "\x91\xd6\xff\x00\x00\x00\x00", c, "\x81\xc0\x741970-01-01T00:00:00Z", reasonUnsupportedExtension},
		{m, "\xd7\xff\x1d\xcd\x65\x00\x65\x00\x00\x00", j, `"2023-09-12T06:06:56.125Z"`, reasonUnsupportedExtension},
		{
			m, "\xc7\x0c\xff\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff\xff", j, `"1969-12-31T23:59:59.000000001Z"`,
			reasonUnsupportedExtension,
		},
		// in the year 36812
		{
			m, "\xc7\x0c\xff\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00", j, `1099511627776`,
			reasonUnsupportedExtension,
		},
		{
			m, "\xc7\x0c\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00", j, `"\u0000/////wAAAAAAAAAA"`,
			reasonUnsupportedExtension,
		},
		{c, "\xd9\xd9\xf7\xc0\x6a2026-01-01", j, `"2026-01-01"`, ""},
		{c, "\xc1\x1a\x00\x01\x00\x00", m, "\xce\x00\x01\x00\x00", ""},
		{
			c, "\xd8\x25\x50\x10\xe3\xff\x90\x53\x07\x5c\x52\x6f\x5f\xc0\x6d\x4f\xe3\x7c\xdb", j,
			`"10e3ff90-5307-5c52-6f5f-c06d4fe37cdb"`, reasonUnsupportedTag,
		},
		{c, "\xd8\x2a\x81\x01", m, "\x91\x01", reasonUnsupportedTag},
		{c, "\xd5\x82\x42\xfb\xff\x41\xfb", j, `["-_8","-w"]`, reasonUnsupportedTag}, // base64url
		{c, "\xd6\x42\xfb\xff", j, `"+/8="`, reasonUnsupportedTag},
		{c, "\xd7\x42\xfb\xff", j, `"FBFF"`, reasonUnsupportedTag},
		{c, "\xd7\x42\xfb\xff", m, "\xc4\x02\xfb\xff", ""},
		{c, "\xd8\x20\x63a.b", j, `"a.b"`, ""},
		// decimal fractions: the RFC's example first
		{c, "\xc4\x82\x21\x19\x6a\xb3", j, `273.15`, reasonUnsupportedTag},
		{c, "\xc4\x82\x21\x19\x6a\xb3", m, "\xcb\x40\x71\x12\x66\x66\x66\x66\x66", reasonUnsupportedTag},
		{c, "\xc4\x82\x21\x39\x6a\xb2", j, `-273.15`, reasonUnsupportedTag},
		{c, "\xc4\x82\x24\x05", j, `0.00005`, reasonUnsupportedTag},
		{c, "\xc4\x82\x20\x05", j, `0.5`, reasonUnsupportedTag},
		{c, "\xc4\x82\x38\x63\x05", j, `5e-100`, reasonUnsupportedTag},
		{c, "\xc4\x82\x02\x05", j, `5e2`, reasonUnsupportedTag},
		{c, "\xc4\x82\x00\x00", j, `0`, reasonUnsupportedTag},
		{
			c, "\xc4\x82\x21\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01", j, `15000000000000000000.01`,
			reasonUnsupportedTag,
		},
		{c, "\xc5\x82\x20\x03", j, `1.5`, reasonUnsupportedTag}, // the RFC's bigfloat
		{c, "\xc5\x82\x20\x22", m, "\xcb\xbf\xf8\x00\x00\x00\x00\x00\x00", reasonUnsupportedTag},
		{c, "\xc4\x81\x01", j, `[1]`, ""}, // is none
		{c, "\xd8\x1d\x00", j, "!" + reasonUnsupportedReference, ""},

		// lists and dicts
		{c, "\x9f\x01\x9f\xff\xff", m, "\x92\x01\x90", ""},
		{c, "\xbf\x61a\xbf\xff\xff", j, `{"a":{}}`, ""},
		{j, " [ 1 , [ ] , { \"a\" : { } } ] ", m, "\x93\x01\x90\x81\xa1a\x80", ""},
		{
			j, `[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5]`, m,
			"\xdc\x00\x10\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x00\x01\x02\x03\x04\x05", "",
		},
		{
			j, `[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5]`, c,
			"\x90\x00\x01\x02\x03\x04\x05\x06\x07\x08\x09\x00\x01\x02\x03\x04\x05", "",
		},
		{m, "\xde\x00\x01\xa1a\x01", c, "\xa1\x61a\x01", ""},
		{m, "\x82\x01\x02\x91\x03\x04", c, "\xa2\x01\x02\x81\x03\x04", ""}, // keys of any kind
		{c, "\xa1\x20\xf5", m, "\x81\xff\xc3", ""},
		{m, "\x81\x01\x02", j, `{"1":2}`, reasonNonStringJSONKey},
		{m, "\x86\xc0\x00\xc3\x01\xff\x02\xca\x3f\xc0\x00\x00\x03\xc4\x01\xff\x04\xca\x7f\x80\x00\x00\x05", j,
			`{"null":0,"true":1,"-1":2,"1.5":3,"/w==":4,"Infinity":5}`, reasonNonStringJSONKey},
		{c, "\xa2\x82\x01\x61a\x02\xa1\x01\x02\x03", j, `{"[1,\"a\"]":2,"{\"1\":2}":3}`, reasonNonStringJSONKey},
		{
			c, "\xa1\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01\x02", j, `{"1500000000000000000001":2}`,
			reasonNonStringJSONKey,
		},
		{c, "\xa1\xa1\xa1\x01\x02\x03\x04", j, "!" + reasonNestedContainerKey, ""},
		{m, "\x82\x01\x02\xa11\x03", j, "!" + reasonKeyCollision, ""},
		{m, "\x82\xa11\x02\x01\x03", j, "!" + reasonKeyCollision, ""},
		{m, "\x82\x01\x02\xa11\x03", c, "\xa2\x01\x02\x611\x03", ""},
		{j, `{"\ud800":1,"\ud801":2}`, m, "!" + reasonKeyCollision, ""},
		{c, "\xa1\x41a\x02", j, `{"a":2}`, reasonNonStringJSONKey},
		{c, "\xa1\x41a\x02", m, "\x81\xc4\x01a\x02", ""},
		// the last of duplicate keys wins, as in JavaScript, Python and Go
		{j, `{"a":1,"a":2}`, m, "\x81\xa1a\x02", reasonKeyCollision},
		{j, `{"a":1,"\u0061":2}`, c, "\xa1\x61a\x02", reasonKeyCollision},
		{m, "\x83\xa1a\x01\xa1b\x00\xd9\x01a\x02", j, `{"b":0,"a":2}`, reasonKeyCollision},
		{m, "\x82\x01\x01\xcc\x01\x02", c, "\xa1\x01\x02", reasonKeyCollision},
		{c, "\xbf\x01\x01\x18\x01\x02\xff", m, "\x81\x01\x02", reasonKeyCollision},
		{j,
			`{"0":0,"1":0,"2":0,"3":0,"4":0,"5":0,"6":0,"7":0,"8":0,"9":0,"a":0,"b":0,"c":0,"d":{"a":0},"e":0,"f":0,"5":1}`, m,
			"\xde\x00\x10\xa10\x00\xa11\x00\xa12\x00\xa13\x00\xa14\x00\xa16\x00\xa17\x00\xa18\x00\xa19\x00\xa1a\x00\xa1b\x00\xa1c\x00\xa1d\x81\xa1a\x00\xa1e\x00\xa1f\x00\xa15\x01", reasonKeyCollision},
		{j, `[{"a":1},{"a":2}]`, m, "\x92\x81\xa1a\x01\x81\xa1a\x02", ""},

		// malformed input
		{j, `[1`, m, "!" + reasonTruncated, ""},
		{j, ``, m, "!" + reasonTruncated, ""},
		{j, `[1]]`, m, "!" + reasonTrailingBytes, ""},
		{c, "\x82\x01\xff", m, "!" + reasonUnexpectedBreak, ""},
		{c, "\xff", m, "!" + reasonUnexpectedBreak, ""},
		{m, "\xc1", c, "!" + reasonReservedByte, ""},
	} {
		var tr Transcoder
		out, err := tr.transcodeValue(nil, v.from, v.to, []byte(v.value))
		if reason, refused := strings.CutPrefix(v.want, "!"); refused {
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%q from %v to %v is %q, %v; want: %s", v.value, v.from, v.to, out, err, reason)
			}
		} else if err != nil || string(out) != v.want {
			t.Errorf("%q from %v to %v is %q, %v; want %q", v.value, v.from, v.to, out, err, v.want)
			continue
		} else if _, err := careful(v.from, v.to, []byte(v.value), LossForbidden); (err == nil) != (v.loss == "") ||
			(v.loss != "" && !strings.Contains(err.Error(), v.loss)) {
			t.Errorf("%q from %v to %v, exactly: %v, want %q", v.value, v.from, v.to, err, v.loss)
		}
		checkTranscode(t, v.from, v.to, []byte(v.value))
	}
}

// careful transcodes one value as the only argument, and returns it without the enclosing list.
func careful(from, to wamp.Serializer, value []byte, policy LossPolicy) ([]byte, error) {
	list := map[wamp.Serializer][2]string{wamp.JSON: {"[", "]"}, wamp.MsgPack: {"\x91", ""}, wamp.CBOR: {"\x81", ""}}
	var tr Transcoder
	raw, err := tr.Transcode(nil, from, to, Payload{N: 1, Raw: []byte(list[from][0] + string(value) + list[from][1])},
		policy)
	if err != nil {
		return nil, err
	}
	return raw[1 : len(raw)-len(list[to][1])], nil
}

// Two values, a comma between them in JSON, and white space.
func TestTranscodePayload(t *testing.T) {
	for _, from := range serializers {
		m, err := parse(from, in(t, from, `[16,1,{},"t",[1,"ü",true,null,{"a":[1.5]}],{"k":[]}]`))
		if err != nil {
			t.Fatal(err)
		}
		for _, to := range serializers {
			var tr Transcoder
			raw, err := tr.TranscodePayload([]byte("x"), from, to, m.Payload)
			want := joined(to, in(t, to, `[1,"ü",true,null,{"a":[1.5]}]`), in(t, to, `{"k":[]}`))
			if err != nil || string(raw) != "x"+string(want) {
				t.Errorf("from %v to %v: %q, %v", from, to, raw, err)
			}
			if raw, err := tr.TranscodePayload(nil, from, to, Payload{}); err != nil || len(raw) != 0 {
				t.Errorf("nothing is %q, %v", raw, err)
			}
		}
	}
	var tr Transcoder
	spaced := Payload{N: 2, Raw: []byte("[1]\t,\n{ \"a\" :2}")}
	if raw, err := tr.TranscodePayload(nil, wamp.JSON, wamp.MsgPack, spaced); err != nil ||
		string(raw) != "\x91\x01\x81\xa1a\x02" {
		t.Errorf("transcoding JSON with whitespace gave %q (error %v), want [1] and {a: 2} in MessagePack", raw, err)
	}
	spaced.N = 1
	if raw, err := tr.TranscodePayload(nil, wamp.JSON, wamp.MsgPack, spaced); err == nil || len(raw) != 0 {
		t.Errorf("transcoding two values that are declared as one gave %q and error %v, want only an error", raw, err)
	}
}

// Within one serializer, the payload's bytes are never changed (P23).
func TestSameSerializerKeepsBytes(t *testing.T) {
	for s, values := range seedBytes {
		for _, v := range values {
			p := Payload{N: 1, Raw: []byte(v)}
			var tr Transcoder
			if raw, err := tr.TranscodePayload(nil, s, s, p); err != nil || string(raw) != v {
				t.Errorf("transcoding %q to its own serializer gave %q (error %v), want it unchanged", v, raw, err)
			}
			m, err := parse(s, AppendPublish(nil, s, 1, nil, "t", p))
			if err != nil {
				continue // malformed; FuzzWalk checks these against the reference decoders
			}
			if string(m.Payload.Raw) != strings.TrimSpace(v) {
				t.Errorf("%q became %q", v, m.Payload.Raw)
			}
			event := AppendEvent(nil, s, 1, 2, &EventDetails{}, m.Payload)
			if e, err := parse(s, event); err != nil || string(e.Payload.Raw) != string(m.Payload.Raw) {
				t.Errorf("the payload %q did not pass through an EVENT unchanged (error %v)", v, err)
			}
		}
	}
}
