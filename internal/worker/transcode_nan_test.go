package worker_test

import (
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// NaN in JSON, as Python writes it, does not end the session, and every receiver gets null.
func TestJSONNaNIsDeliveredAsNull(t *testing.T) {
	c := routertest.New(t, 2, 1, 0, session.Limits{})
	all := map[*listener]string{}
	for node := range 2 {
		for to, want := range map[wamp.Serializer]string{
			wamp.JSON:    `[1.5,null]`,
			wamp.MsgPack: "\x92\xcb\x3f\xf8\x00\x00\x00\x00\x00\x00\xc0",
			wamp.CBOR:    "\x82\xfb\x3f\xf8\x00\x00\x00\x00\x00\x00\xf6",
		} {
			l := newListener(c, node, 0, to)
			c.SendAndSettle(l.Client, `[32,1,{},"t"]`)
			l.got = nil
			all[l] = want
		}
	}
	a := newListener(c, 0, 0, wamp.JSON)
	send := func(head, args string) wamp.MessageType {
		a.SendRaw(message(wamp.JSON, []byte(head), codec.Payload{N: 1, Raw: []byte(args)}))
		c.Settle()
		return a.last().kind
	}
	if kind := send(`[16,1,{"acknowledge":true},"t"]`, `[1.5,NaN]`); kind != wamp.Published {
		t.Errorf("NaN got %v", a.last())
	}
	for l, want := range all {
		if r := l.last(); r.kind != wamp.Event || r.payload != want {
			t.Errorf("%s got %+v, want %q", l.Name, r, want)
		}
	}
}
