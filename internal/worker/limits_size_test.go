package worker_test

import (
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// The error for a malformed request names its URI only once.
func TestRefusalsNameTheTopicOnce(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	a := newListener(c, 0, 0, wamp.JSON)
	for what, want := range map[string]string{
		`[16,1,{"acknowledge":true},"t"]`: `cannot publish to \"t\": malformed PUBLISH: `,
		`[48,2,{},"t"]`:                   `cannot call \"t\": malformed CALL: `,
	} {
		a.SendRaw(message(wamp.JSON, []byte(what),
			codec.Payload{N: 1, Raw: []byte(strings.Repeat("[", 600) + strings.Repeat("]", 600))}))
		c.Settle()
		if r := a.last(); r.kind != wamp.Error || !strings.HasPrefix(r.payload, `["`+want) ||
			strings.Count(r.payload, "cannot ") != 1 {
			t.Errorf("%s got %+v", what, r)
		}
	}
	b := newListener(c, 0, 0, wamp.MsgPack)
	b.SendRaw([]byte("\x96\x10\x01\x81\xabacknowledge\xc3\xa1t\x90\x82\x01\x07\xa11\x08"))
	c.Settle()
	if r := b.last(); r.kind != wamp.Error ||
		!strings.Contains(r.payload, `cannot publish to "t": malformed PUBLISH: ArgumentsKw: distinct keys collide `) ||
		strings.Count(r.payload, "cannot ") != 1 {
		t.Errorf("colliding keys got %+v", r)
	}
}
