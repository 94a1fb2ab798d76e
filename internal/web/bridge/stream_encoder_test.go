package bridge

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// However an event is split into pieces, the result is one line, and equals what encoding/json
// makes of the whole.
func FuzzEventEncoder(f *testing.F) {
	for _, rest := range []string{
		`{}`, `{},[]`, `{"topic":"a.\"b"},[1,[2,{"a":"]"}]],{"k":"\\"}`,
		"{\"x_a\": [1,\n2]}, [\r\n\"a , b\\\"]\"\t] ,\n{ } ",
		`{"ppt_scheme":"x_y"},"\u0000AA=="`, `{},{}`, `{},null`, `{},null,{"a":1}`, `{},{},{"a":1}`, `{},[1],null`,
		`{},[1],[]`,
		// The codec's fast path skips long compact values.
		`{},[` + strings.Repeat(`{"a":"], \\"},`, 30) + `1],{"k":[` + strings.Repeat(`1,`, 200) + "\n1]}",
	} {
		for _, size := range []uint16{0, 200, 300, 2000} {
			f.Add(rest, size)
		}
	}
	f.Fuzz(func(t *testing.T, rest string, size uint16) {
		event := []byte("[36,1,7," + rest + "]")
		var m codec.Message
		if !json.Valid(event) || new(codec.Parser).Parse(wamp.JSON, bytes.Clone(event), &m) != nil {
			return
		}
		// The parser accepts other forms of an empty payload, but the router sends only what the
		// parser returns.
		event = fmt.Appendf(nil, "[36,1,7,%s", m.Dict)
		if m.Payload.N > 0 {
			event = fmt.Appendf(event, ",%s", m.Payload.Raw)
		}
		event = append(event, ']')
		args, kwargs, err := client.Payload{Serializer: wamp.JSON, Payload: m.Payload}.JSON()
		if err != nil {
			t.Fatal(err)
		}
		topic := "t"
		if m.Options.Has&codec.OptTopic != 0 {
			topic = string(m.Options.Topic)
		}
		var want bytes.Buffer
		name := codec.AppendJSONText(nil, topic)
		json.Compact(&want,
			fmt.Appendf(nil, `{"id":7,"topic":%s,"args":%s,"kwargs":%s,"details":%s}`, name, args, kwargs, m.Dict))
		e := eventEncoder{topicsBySubscriptionID: map[uint64]string{1: "t"}}
		var got []byte
		for chunk := range slices.Chunk(event, int(size)+1) {
			got, err = e.append(got, chunk)
			if err != nil {
				t.Fatal(err)
			}
		}
		if got := string(e.appendEventEnd(got)); got != "data: "+want.String()+"\n\n" {
			t.Errorf("got %q, want %q", got, &want)
		}
		args, kwargs = splitPayload(bytes.Clone(m.Payload.Raw))
		if !bytes.Contains(want.Bytes(), fmt.Appendf(nil, `"args":%s,"kwargs":%s,`, args, kwargs)) {
			t.Errorf("the payload of %s is split into %s and %s", &want, args, kwargs)
		}
	})
}
