package codec

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"

	"kleeblatt/internal/wamp"
)

// A payload nested in the arguments of another one is extracted unchanged.
func TestPayloadPartsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.SampledFrom(serializers).Draw(t, "serializer")
		args, _ := anyValue(t, 0).([]any)
		kwargs, _ := anyValue(t, 0).(Dict)
		_, want := AppendPayload(nil, s, args, kwargs)
		if len(args) == 0 && len(kwargs) == 0 {
			want = Payload{}
		}
		_, outer := AppendPayload(nil, s, []any{"topic", args, kwargs},
			Dict{{"none", nil}, {"options", kwargs}, {"scope", "x"}})
		if args == nil {
			_, outer = AppendPayload(nil, s, []any{"topic", nil, kwargs}, Dict{{"options", kwargs}, {"scope", "x"}})
		}
		parts := EncodedArguments(s, outer)
		if len(parts) != 3 {
			t.Fatalf("%d parts of %q", len(parts), outer.Raw)
		}
		b, got, err := JoinPayload([]byte("before"), s, parts[1], parts[2])
		if err != nil || !bytes.Equal(got.Raw, want.Raw) || got.N != want.N || len(b) != 6+len(got.Raw) {
			t.Fatalf("%v %v: %d %q, not %d %q: %v", args, kwargs, got.N, got.Raw, want.N, want.Raw, err)
		}
		if v := EncodedKeywordArgument(s, outer, "options"); !bytes.Equal(v, parts[2]) {
			t.Fatalf("%q, not %q", v, parts[2])
		}
		if v := EncodedKeywordArgument(s, outer, "none"); v != nil {
			t.Fatalf("null is %q", v)
		}
		if v := EncodedKeywordArgument(s, outer, "other"); v != nil {
			t.Fatalf("nothing is %q", v)
		}
	})
}

func TestPublishOptionsAlone(t *testing.T) {
	var p Parser
	o, _, err := p.ParsePublishOptions(wamp.JSON,
		[]byte(`{"exclude":[7],"retain":true,"eligible_authrole":["a","b"],"match":1,"x_other":[{}]}`))
	if err != nil || o.Has != OptExclude|OptRetain|OptEligibleAuthRole || o.Exclude[0] != 7 || !o.Retain ||
		string(o.EligibleAuthRole[1]) != "b" {
		t.Errorf("parsing the options gave %+v (error %v), want only exclude, retain and eligible_authrole as sent",
			o, err)
	}
	for _, bad := range []string{"", "[1]", "{", `{"retain":1}`, `{} `, `{}x`, `nul`} {
		_, _, err := p.ParsePublishOptions(wamp.JSON, []byte(bad))
		if (err == nil) != (bad == "{} ") {
			t.Errorf("parsing the options %q returned %v, want only the object with a trailing space accepted",
				bad, err)
		}
	}
}

// FuzzParts checks that any input is parsed or rejected, and that JoinPayload returns only valid
// payloads.
func FuzzParts(f *testing.F) {
	f.Add(uint8(0), uint8(2), []byte(`["t",[1],{}],{"scope":"x"}`))
	f.Add(uint8(1), uint8(2), []byte("\x92\xa1t\x91\x01\x81\xa1a\x02"))
	f.Add(uint8(2), uint8(1), []byte("\x9f\x01\xff"))
	f.Fuzz(func(t *testing.T, s, n uint8, raw []byte) {
		p := Payload{n % 3, raw}
		ser := wamp.JSON + wamp.Serializer(s)%(wamp.SerializerBound-wamp.JSON)
		EncodedKeywordArgument(ser, p, "scope")
		if _, j, err := JoinPayload(nil, ser, raw, raw); err == nil && WalkPayload(ser, j) != nil {
			t.Fatalf("joining %q gave an invalid payload", raw)
		}
		var reader Parser
		_, _, _ = reader.ParsePublishOptions(ser, raw)
		for _, v := range EncodedArguments(ser, p) {
			_, j, err := JoinPayload(nil, ser, v, nil)
			if err == nil && WalkPayload(ser, p) == nil && WalkPayload(ser, j) != nil {
				t.Fatalf("%q from %q is not a valid payload", v, raw)
			}
		}
	})
}
