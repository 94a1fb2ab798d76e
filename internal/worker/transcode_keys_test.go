package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Numeric keyword keys do not end the sender's session. Receivers get string keys, because client
// libraries end their session on other types.
func TestNumericKeywordKeysAreDeliveredAsStrings(t *testing.T) {
	for s, dicts := range map[wamp.Serializer][2]string{
		wamp.MsgPack: {"\x81\x01\xa1a", "\x82\x01\x07\xa11\x08"},
		wamp.CBOR:    {"\xa1\x01\x61a", "\xa2\x01\x07\x611\x08"},
	} {
		c := routertest.New(t, 2, 1, 0, session.Limits{})
		all := map[*listener]string{}
		for node := range 2 {
			for to, want := range map[wamp.Serializer]string{
				wamp.JSON:    `[],{"1":"a"}`,
				wamp.MsgPack: "\x90\x81\xa11\xa1a",
				wamp.CBOR:    "\x80\xa1\x611\x61a",
			} {
				l := newListener(c, node, 0, to)
				c.SendAndSettle(l.Client, `[32,1,{},"t"]`)
				l.got = nil
				all[l] = want
			}
		}
		a := newListener(c, 0, 0, s)
		send := func(json, kwargs string) {
			head, err := codec.FromJSON(nil, s, []byte(json))
			if err != nil {
				t.Fatal(err)
			}
			a.SendRaw(message(s, head, codec.Payload{
				N:   2,
				Raw: []byte(map[wamp.Serializer]string{wamp.MsgPack: "\x90", wamp.CBOR: "\x80"}[s] + kwargs),
			}))
			c.Settle()
		}
		send(`[16,1,{},"t"]`, dicts[0])
		for l, want := range all {
			if r := l.last(); r.kind != wamp.Event || r.payload != want {
				t.Errorf("%v: %s got %+v, want %q", s, l.Name, r, want)
			}
		}
		send(`[48,2,{},"com.example.sum"]`, dicts[1])
		if r := a.last(); r.kind != wamp.Error || r.uri != wamp.ErrInvalidArgument ||
			!strings.Contains(r.payload, `cannot call "com.example.sum": `) ||
			!strings.Contains(r.payload,
				`ArgumentsKw: distinct keys collide after conversion: "1"; use unique string keys`) {
			t.Errorf("%v: colliding keys got %+v", s, r)
		}
		send(`[16,3,{"acknowledge":true},"t"]`, dicts[0])
		if r := a.last(); r.kind != wamp.Published {
			t.Errorf("%v: the session did not continue: %+v", s, r)
		}
	}
}
