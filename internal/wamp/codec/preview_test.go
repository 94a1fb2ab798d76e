package codec

import (
	"strings"
	"testing"

	"kleeblatt/internal/wamp"
)

func TestPreview(t *testing.T) {
	var x Transcoder
	buf, long := make([]byte, 0, 4096), strings.Repeat("x", 2000)
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		for _, c := range []struct {
			args   []any
			kwargs Dict
			want   string
		}{
			{nil, nil, ""},
			{[]any{"line 1\n\"é\""}, nil, "line 1\n\"é\""},
			{[]any{"exit status 3", "db down"}, nil, `["exit status 3","db down"]`},
			{[]any{long}, nil, long},
			{[]any{404, "gone"}, nil, `[404,"gone"]`},
			{nil, Dict{{Key: "why", Value: "full"}}, `[],{"why":"full"}`},
		} {
			_, p := AppendPayload(nil, s, c.args, c.kwargs)
			var got []byte
			if n := testing.AllocsPerRun(100, func() {
				got = x.PreviewPayload(buf, s, p)
			}); string(got) != c.want || n > 0 {
				t.Errorf("%s: %q with %v allocations, want %q", s, got, n, c.want)
			}
		}
		if _, p := AppendPayload(nil, s, []any{"first", long}, nil); s != wamp.JSON &&
			string(x.PreviewPayload(buf, s, p)) != "first" {
			t.Errorf("%s: a large payload was converted", s)
		}
	}
}

// Every payload that the parser accepts has a preview.
func FuzzPreview(f *testing.F) {
	f.Add(uint8(0), []byte(`[8,68,1,{},"e", [ "a\u00e9\ud800" ],{"k":1}]`))
	f.Add(uint8(0), []byte(`[8,68,1,{},"e","\u0000AAAA"]`))
	f.Add(uint8(1), []byte("\x96\x08\x44\x01\x80\xa1e\xc4\x01x"))
	f.Add(uint8(2), []byte("\x86\x08\x18\x44\x01\xa0\x61e\x9f\x7f\x61a\x61b\xff\xff"))
	f.Fuzz(func(t *testing.T, serializer uint8, frame []byte) {
		s := []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[serializer%3]
		var m Message
		if new(Parser).Parse(s, frame, &m) != nil {
			return
		}
		if text := new(Transcoder).PreviewPayload(nil, s, m.Payload); !isValidUTF8(text) {
			t.Errorf("the preview %q is not valid UTF-8", text)
		}
	})
}
