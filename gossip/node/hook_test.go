package node

import (
	"context"
	"encoding/json"
	"reflect"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
)

// A hook can decode and replace the payload of a client with any serializer.
func TestEmbeddedHookReplacesPayload(t *testing.T) {
	var asked atomic.Int32
	n := start(t, Config{Hook: func(m *Message) Verdict {
		asked.Add(1)

		var first string
		var second []int
		var keywords map[string]any
		if m.Kind != Call || m.Decode(&first, &second) != nil || m.DecodeKeywords(&keywords) != nil {
			return Verdict{Action: Refuse}
		}

		p, err := Payload([]any{len(second), m.AuthID == ""}, keywords)
		if err != nil {
			t.Errorf("encoding the hook's replacement failed: %v", err)
		}
		return Verdict{Action: Replace, Payload: p}
	}})

	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		c, err := dial(t, client.Config{Dial: n.Dial, Serializer: s})
		if err != nil {
			t.Fatal(err)
		}

		echo := func(_ context.Context, i *client.Invocation) (client.Payload, error) { return i.Payload, nil }
		if _, err := c.Register(contextOf(t), "com.echo", nil, echo); err != nil {
			t.Fatal(err)
		}

		p, err := client.NewPayload([]any{"x", []int{1, 2, 3}, nil}, map[string]any{"k": "v"})
		if err != nil {
			t.Fatal(err)
		}
		r, err := c.Call(contextOf(t), "com.echo", p, nil)
		if err != nil {
			t.Errorf("%v: the call through the hook failed: %v", s, err)
		} else if want := `[3,false] {"k":"v"}`; r.Payload.String() != want {
			t.Errorf("%v: the call returned %v, want the hook's replacement %s", s, r.Payload, want)
		}

		if _, err := c.Call(contextOf(t), "com.echo", client.Payload{}, nil); err == nil {
			t.Errorf("%v: a call without arguments was allowed", s)
		}
		c.Close()
	}

	if asked.Load() != 6 {
		t.Errorf("the hook ran %d times, want 6", asked.Load())
	}
}

// Messages and verdicts convert between the public and internal types without loss or allocation.
func TestHookAllocatesNothing(t *testing.T) {
	var got Message
	hookVerdict := Verdict{Action: Refuse, Error: "e", Text: "t", Payload: []byte("p")}
	guard := newPanicGuard(nil)
	defer guard.close()
	j := (&Config{Hook: func(m *Message) Verdict {
		got = *m
		return hookVerdict
	}}).hookFactory(guard)()

	m := hook.Message{
		Kind:    hook.Testament,
		Session: 1,
		Realm:   "r",
		AuthID:  "a",
		Role:    "o",
		URI:     []byte("u"),
		Options: []byte("\x80"),
		Payload: []byte("\x91\x01"),
		Now:     2,
	}

	v := j.Evaluate(&m)
	if !reflect.DeepEqual(v, hook.Verdict{Action: hook.Refuse, Error: "e", Text: "t", Payload: []byte("p")}) {
		t.Errorf("the converted verdict is %+v, want %+v", v, hookVerdict)
	}

	want, _ := json.Marshal(m)
	if have, _ := json.Marshal(got); string(have) != string(want) {
		t.Errorf("the hook received %s, want %s", have, want)
	}

	if n := testing.AllocsPerRun(100, func() { j.Evaluate(&m) }); n > 0 {
		t.Errorf("running the hook made %v allocations, want none", n)
	}
}
