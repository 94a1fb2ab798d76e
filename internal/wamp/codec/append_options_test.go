package codec

import (
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

// For every request that the parser accepts, the standard options are a valid dict without x_ keys.
func FuzzStandardOptions(f *testing.F) {
	for _, request := range []string{
		`[16,1,{"x_a":1,"ppt_scheme":"x_b","enc_key":[1.5,{"a":null}],"exclude":[1],"eligible_authid":["é"],"x_retain_for":5},"a"]`,
		`[48,1,{"rkey":{"a":[1]},"runmode":"partition","timeout":1,"\u0078_key":"k"},"a"]`,
		`[64,1,{"invoke":"last","x_owner":"secret","concurrency":3},"a"]`,
	} {
		for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
			b, err := FromJSON(nil, s, []byte(request))
			if err != nil {
				f.Fatal(err)
			}
			f.Add(uint8(s), b)
		}
	}
	f.Fuzz(func(t *testing.T, serializer uint8, b []byte) {
		s := wamp.Serializer(serializer)
		var m Message
		if (s != wamp.JSON && s != wamp.MsgPack && s != wamp.CBOR) || new(Parser).Parse(s, b, &m) != nil {
			return
		}
		dict := new(Transcoder).AppendStandardOptions([]byte("-"), s, &m, wamp.Prefix, true)[1:]
		if reason := walkWhole(wamp.MsgPack, dict); reason != "" {
			t.Fatalf("the standard options were encoded as %x, which is invalid MessagePack: %s", dict, reason)
		}
		EachDictEntry(wamp.MsgPack, dict, func(key string, _ []byte) {
			if strings.HasPrefix(key, "x_") {
				t.Errorf("the options contain %s", key)
			}
		})
	})
}

func TestStandardOptionsAllocs(t *testing.T) {
	var m Message
	if err := new(Parser).Parse(wamp.JSON, []byte(`[16,1,{"acknowledge":true,"exclude":[1],"x_traceparent":"t"},"a"]`),
		&m); err != nil {
		t.Fatal(err)
	}
	transcoder := new(Transcoder)
	buffer := make([]byte, 0, 100)
	if n := testing.AllocsPerRun(100, func() {
		transcoder.AppendStandardOptions(buffer, wamp.JSON, &m, wamp.Exact, false)
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
