package worker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"

	"pgregory.net/rapid"
)

// clientValues are well-formed encoded values for each serializer, including some that other
// serializers cannot represent.
var clientValues = map[wamp.Serializer][]string{
	wamp.JSON: {`null`, `true`, `0`, `-1`, `1.0`, `-0`, `1e400`, `1500000000000000000001`, `-18446744073709551616`,
		`"text"`, `""`, `"half a smiley: \ud83d"`,
		`"\u0000EOP/kFMHXFJvX8BtT+N82w=="`, `"\u0000hello"`, `[]`, `{}`, `{"a":1,"a":2}`, `{"\ud800":1,"\ud801":2}`,
		`{"":{"1":[null]}}`},
	wamp.MsgPack: {"\xc0", "\xc3", "\x00", "\xff", "\xcf\xff\xff\xff\xff\xff\xff\xff\xff",
		"\xd3\x80\x00\x00\x00\x00\x00\x00\x00", "\xca\x3f\xc0\x00\x00",
		"\xcb\x7f\xf8\x00\x00\x00\x00\x00\x00", "\xcb\xff\xf0\x00\x00\x00\x00\x00\x00", "\xa4text", "\xa2\x00a",
		"\xc4\x02\xff\x00", "\xd4\x00\x00", "\xd6\xff\x5f\x5e\x10\x00",
		"\xc7\x03\x05abc", "\x90", "\x80", "\x81\xcd\x12\x67\xa8sold out", "\x82\x01\xa1a\xa11\xa1b",
		"\x83\xc0\x01\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00\x02\xc4\x01k\x03", "\x81\x91\x01\x02"},
	wamp.CBOR: {"\xf6", "\xf7", "\xf5", "\x00", "\x20", "\x3b\xff\xff\xff\xff\xff\xff\xff\xff",
		"\xc2\x49\x51\x50\xae\x84\xa8\xcd\xf0\x00\x01", "\xf9\x3e\x00", "\xf9\x7e\x00",
		"\x64text", "\x7f\x61a\x61b\xff", "\x42\xff\x00", "\x5f\x41a\xff", "\xc0\x74" + "2026-12-20T08:40:00Z",
		"\xc1\x1a\x5f\x5e\x10\x00", "\xc4\x82\x21\x19\x6a\xb3", "\xd5\x42\xfb\xff",
		"\xd8\x20\x63a.b", "\xd8\x25\x50\x10\xe3\xff\x90\x53\x07\x5c\x52\x6f\x5f\xc0\x6d\x4f\xe3\x7c\xdb", "\xf0",
		"\xf8\xff", "\x80", "\x9f\xff", "\xbf\x61a\x01\xff",
		"\xa1\x19\x12\x67\x68sold out", "\xa2\x01\x61a\x611\x61b", "\xd8\x1d\x00"},
}

// clientValue draws a value from clientValues, or a list or dict of them.
func clientValue(t *rapid.T, s wamp.Serializer, depth int) string {
	if depth > 4 || rapid.IntRange(0, 2).Draw(t, "inner") > 0 {
		return rapid.SampledFrom(clientValues[s]).Draw(t, "value")
	}
	n := rapid.IntRange(1, 4).Draw(t, "length")
	var values []string
	for range n {
		values = append(values, clientValue(t, s, depth+1))
	}
	if rapid.Bool().Draw(t, "dict") {
		for i := range values {
			key := fmt.Sprintf("%q", strings.Repeat("k", i))
			if s != wamp.JSON && rapid.Bool().Draw(t, "other key") {
				key = rapid.SampledFrom(clientValues[s]).Draw(t, "key")
			} else if s != wamp.JSON {
				key = string([]byte{byte(map[wamp.Serializer]int{wamp.MsgPack: 0xa0, wamp.CBOR: 0x60}[s] + i)}) +
					strings.Repeat("k", i)
			} else {
				key += ":"
			}
			values[i] = key + values[i]
		}
		return clientContainer(s, values, true)
	}
	return clientContainer(s, values, false)
}

// clientContainer encodes a list, or a dict of pairs.
func clientContainer(s wamp.Serializer, values []string, dict bool) string {
	switch {
	case s == wamp.JSON && dict:
		return "{" + strings.Join(values, ", ") + "}"
	case s == wamp.JSON:
		return "[" + strings.Join(values, ", ") + "]"
	}
	head := map[wamp.Serializer][2]int{wamp.MsgPack: {0x90, 0x80}, wamp.CBOR: {0x80, 0xa0}}[s]
	i := 0
	if dict {
		i = 1
	}
	return string([]byte{byte(head[i] + len(values))}) + strings.Join(values, "")
}

// received is a parsed message that a client has received.
type received struct {
	kind    wamp.MessageType
	uri     string
	n       uint8
	payload string
	request uint64
}

// listener is a client that records its messages.
type listener struct {
	*routertest.Client
	got []received
}

func newListener(c *routertest.Cluster, node, worker int, s wamp.Serializer) *listener {
	l := &listener{Client: c.Join(fmt.Sprintf("%v at %d.%d", s, node, worker), node, worker, s)}
	l.Client.OnReceive = func(kind string, msg []byte) {
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(s, msg, &m); kind != "" || err != nil {
			c.T.Fatalf("%s got %s%q, %v, after %+v", l.Name, kind, msg, err, l.got)
		}
		if err := checkPayload(s, m.Payload); err != nil {
			c.T.Fatalf("%s got %q: %v", l.Name, msg, err)
		}
		l.got = append(l.got,
			received{m.Type, string(m.URI) + string(m.Options.Msg), m.Payload.N, string(m.Payload.Raw), m.Request})
	}
	return l
}

// last returns the only recorded message and clears the record.
func (l *listener) last() (r received) {
	if len(l.got) != 1 {
		l.Node.Cluster.T.Fatalf("%s got %d messages: %+v", l.Name, len(l.got), l.got)
	}
	r = l.got[0]
	l.got = nil
	return r
}

// message appends a payload to a message that was encoded without one.
func message(s wamp.Serializer, head []byte, p codec.Payload) []byte {
	if p.N == 0 {
		return head
	}
	if s == wamp.JSON {
		return append(append(append(head[:len(head)-1:len(head)-1], ','), p.Raw...), ']')
	}
	head = append([]byte(nil), head...)
	head[0] += p.N
	return append(head, p.Raw...)
}

// Every receiver, on any worker or node, gets a well-formed payload in its serializer, with
// unchanged bytes if that is the sender's. No session ends. A value that cannot be converted is
// withheld only from the affected receivers, and a failed call names the value. This holds for
// events, retained events, calls, results, errors and testaments.
func TestEveryPayloadReachesEverySerializer(t *testing.T) {
	for _, shape := range [][2]int{{1, 1}, {1, 2}, {2, 1}} {
		t.Run(fmt.Sprintf("%d nodes of %d workers", shape[0], shape[1]), func(t *testing.T) {
			rapid.Check(t, func(rt *rapid.T) {
				c := routertest.New(t, shape[0], shape[1], 0, session.Limits{})
				var all []*listener
				for node := range shape[0] {
					for worker := range shape[1] {
						for _, s := range routertest.AllSerializers {
							l := newListener(c, node, worker, s)
							c.SendAndSettle(l.Client, `[32,1,{},"event"]`, fmt.Sprintf(`[64,2,{},"p%d"]`, len(all)))
							l.got = nil
							all = append(all, l)
						}
					}
				}
				invocations := make([]uint64, len(all))
				from := all[rapid.IntRange(0, 2).Draw(rt, "sender")]
				s := from.Serializer
				sent := codec.Payload{
					N:   1,
					Raw: []byte(clientContainer(s, []string{clientValue(rt, s, 0), clientValue(rt, s, 0)}, false)),
				}
				if err := checkPayload(s, sent); err != nil {
					rt.Fatalf("the generated payload %q is invalid: %v", sent.Raw, err)
				}
				want := map[wamp.Serializer]string{} // expected payload by serializer; "" if it cannot be converted
				for _, to := range routertest.AllSerializers {
					var tr codec.Transcoder
					raw, _ := tr.TranscodePayload(nil, s, to, sent)
					want[to] = string(raw)
				}
				send := func(l *listener, json string, p codec.Payload) {
					head, err := codec.FromJSON(nil, l.Serializer, []byte(json))
					if err != nil {
						rt.Fatal(err)
					}
					l.SendRaw(message(l.Serializer, head, p))
					c.Settle()
				}

				send(from, `[16,1,{"exclude_me":false,"retain":true},"event"]`, sent)
				for _, l := range all {
					if want[l.Serializer] == "" {
						if len(l.got) != 0 {
							rt.Fatalf("%q: %s got %+v", sent.Raw, l.Name, l.got)
						}
					} else if r := l.last(); r.kind != wamp.Event || r.payload != want[l.Serializer] {
						rt.Fatalf("%q: %s got %+v, want %q", sent.Raw, l.Name, r, want[l.Serializer])
					}
				}
				// The sender calls every callee, which returns the payload in an error and in a
				// result.
				for i, l := range all {
					send(from, fmt.Sprintf(`[48,1,{},"p%d"]`, i), sent)
					if want[l.Serializer] == "" {
						if r := from.last(); r.kind != wamp.Error || r.uri != wamp.ErrInvalidArgument ||
							!strings.Contains(r.payload, "args[") {
							rt.Fatalf("%q: calling %s returned %+v", sent.Raw, l.Name, r)
						}
						continue
					}
					r := l.last()
					invocations[i]++
					if r.kind != wamp.Invocation || r.payload != want[l.Serializer] || r.request != invocations[i] {
						rt.Fatalf("%q: %s is called with %+v, want %q", sent.Raw, l.Name, r, want[l.Serializer])
					}
					send(l, fmt.Sprintf(`[70,%d,{}]`, r.request), codec.Payload{})
					if r := from.last(); r.kind != wamp.Result {
						rt.Fatalf("after the YIELD, the caller received %+v, want a RESULT", r)
					}
				}
				at := slices.Index(all, from)
				for _, l := range all {
					for _, answer := range []string{`[70,%d,{}]`, `[8,68,%d,{},"e.r"]`} {
						send(l, fmt.Sprintf(`[48,1,{},"p%d"]`, at), codec.Payload{})
						invocations[at]++
						if r := from.last(); r.request != invocations[at] {
							rt.Fatalf("the callee received %+v, want invocation %d", r, invocations[at])
						}
						send(from, fmt.Sprintf(answer, invocations[at]), sent)
						r := l.last()
						switch {
						case want[l.Serializer] != "" &&
							(r.payload != want[l.Serializer] || (r.kind == wamp.Error && r.uri != "e.r")):
							rt.Fatalf("%q: %s gets %+v, want %q", sent.Raw, l.Name, r, want[l.Serializer])
						case want[l.Serializer] == "" && (r.kind != wamp.Error || r.n != 1 ||
							(r.uri != "e.r" && !strings.Contains(r.payload, "args["))):
							rt.Fatalf("%q: %s gets %+v", sent.Raw, l.Name, r)
						}
					}
				}
				if n := c.PendingOperationCount(); n != 0 {
					rt.Fatalf("%q: %d records are left", sent.Raw, n)
				}
			})
		})
	}
}

// A payload above the depth limit fails its request with a reason, and the session continues.
func TestTooDeepPayloadFailsOnlyItsRequest(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	for _, s := range routertest.AllSerializers {
		nest := map[wamp.Serializer][2]string{
			wamp.JSON:    {"[", "]"},
			wamp.MsgPack: {"\x91", ""},
			wamp.CBOR:    {"\x81", ""},
		}[s]
		deep := func(n int) codec.Payload {
			return codec.Payload{
				N:   1,
				Raw: []byte(strings.Repeat(nest[0], n) + clientValues[s][1] + strings.Repeat(nest[1], n)),
			}
		}
		a := newListener(c, 0, 0, s)
		b := newListener(c, 0, 0, wamp.CBOR)
		c.SendAndSettle(b.Client, fmt.Sprintf(`[32,1,{},"t%d"]`, s), fmt.Sprintf(`[64,2,{},"p%d"]`, s))
		c.SendAndSettle(a.Client, fmt.Sprintf(`[64,1,{},"q%d"]`, s))
		a.got = nil
		b.got = nil
		send := func(l *listener, json string, p codec.Payload) {
			head, err := codec.FromJSON(nil, l.Serializer, []byte(json))
			if err != nil {
				t.Fatal(err)
			}
			l.SendRaw(message(l.Serializer, head, p))
			c.Settle()
		}
		expectError := func(l *listener, uri string) {
			t.Helper()
			if r := l.last(); r.kind != wamp.Error || r.uri != uri || !strings.Contains(r.payload, "512") {
				t.Errorf("%v: %s got %+v", s, l.Name, r)
			}
		}
		topic := fmt.Sprintf(`"t%d"`, s)
		procedure := fmt.Sprintf(`"p%d"`, s)
		send(a, `[16,2,{"acknowledge":true},`+topic+`]`, deep(513))
		expectError(a, wamp.ErrInvalidArgument)
		send(a, `[16,3,{},`+topic+`]`, deep(513))
		send(a, `[48,4,{},`+procedure+`]`, deep(513))
		expectError(a, wamp.ErrInvalidArgument)
		for i, answer := range []string{`[70,%d,{}]`, `[8,68,%d,{},"e.r"]`} {
			send(b, fmt.Sprintf(`[48,%d,{},"q%d"]`, i+3, s), codec.Payload{})
			send(a, fmt.Sprintf(answer, a.last().request), deep(513))
			expectError(b, []string{wamp.ErrInvalidArgument, "e.r"}[i])
			if i == 0 {
				expectError(a, wamp.ErrInvalidArgument)
			}
		}
		send(a, `[16,5,{},`+topic+`]`, deep(512))
		if r := b.last(); r.kind != wamp.Event || len(r.payload) != 513 {
			t.Errorf("%v: a payload of depth 512 arrived as %+v", s, r)
		}
	}
}

// Undeliverable events are logged at most once per interval, with the offending value.
func TestUnrepresentableEventsAreLoggedOnce(t *testing.T) {
	b := routertest.NewBench(t, 1)
	b.Join(wamp.JSON, `[32,1,{},"com.orders"]`)
	from, _ := b.Join(wamp.MsgPack)
	loggedAt := func(now int64) (text string) {
		in := worker.Input{
			Kind:  worker.InMessage,
			Conn:  from,
			Now:   now,
			Bytes: []byte("\x95\x10\x01\x80\xaacom.orders\x92\x00\x81\xa1k\x82\x01\xa1a\xa11\xa1b"),
		}
		for _, e := range b.Worker.Step(&in, nil) {
			if e.Kind == session.FxLog {
				text += e.Text
			}
		}
		return text
	}
	const want = `an event on topic "com.orders" (realm r) was not delivered to some subscribers: payload cannot be transcoded from msgpack to json: ` +
		`args[1]["k"]: distinct keys collide after conversion: "1"; deliveries skipped by this worker so far: 1`
	if got := loggedAt(2); got != want {
		t.Errorf("logged: %s", got)
	}
	if loggedAt(3) != "" || loggedAt(worker.UncarriedLogEvery) != "" || loggedAt(worker.UncarriedLogEvery+2) == "" {
		t.Error("logged too often, or not at all")
	}
}

// checkPayload returns the error with which the router would reject a publication of p.
func checkPayload(s wamp.Serializer, p codec.Payload) error {
	return new(codec.Parser).Parse(s, codec.AppendPublish(nil, s, 1, &codec.PublishOptions{}, "t", p),
		new(codec.Message))
}
