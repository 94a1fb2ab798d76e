package node

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
)

// slowClerk keeps what the node's clerk is to make until the test does it.
func slowClerk(n *Node) (make func()) {
	var jobs []func()
	n.world.aside = func(do func()) bool { jobs = append(jobs, do); return true }
	return func() {
		for _, do := range jobs {
			do()
		}
		jobs = nil
	}
}

func (c *fakeClient) call(request uint64, procedure string, args ...any) {
	_, p := codec.AppendPayload(nil, ser, args, nil)
	c.send(codec.AppendCall(nil, ser, request, nil, procedure, p))
}

// result is the first argument of the last message, which answers the request.
func (c *fakeClient) result(request uint64) any {
	c.w.t.Helper()
	m := c.lastMessage()
	if m.Type != wamp.Result || m.Request != request {
		c.w.t.Fatalf("got %v of %d %s, want a result of %d", m.Type, m.Request, m.URI, request)
	}
	args, _ := codec.ReadPayload(ser, m.Payload)
	if len(args) == 0 {
		return nil
	}
	return args[0]
}

// TestNobodyWaitsForLongAnswers: while a list is made, everybody is served, and it says what was so when it was asked for.
func TestNobodyWaitsForLongAnswers(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, "a")
	n := w.nodes[0]
	asker := w.join(n, 1)
	askerID := w.sessionID(asker)
	other := w.join(n, 0)
	otherID := w.sessionID(other)
	const many = 300
	var topics, procedures []uint64
	for i := range uint64(many) {
		other.send(codec.AppendSubscribe(nil, ser, 2*i+1, fmt.Sprint("t.", i), wamp.Exact))
		topics = append(topics, other.lastMessage().ID)
		other.send(codec.AppendRegister(nil, ser, 2*i+2, &codec.RegisterOptions{}, fmt.Sprint("p.", i)))
		procedures = append(procedures, other.lastMessage().ID)
	}
	slices.Sort(topics)
	slices.Sort(procedures)
	sessions := []uint64{askerID, otherID}
	slices.Sort(sessions)
	finish := slowClerk(n)
	request, next := uint64(0), uint64(2*many)
	for _, x := range []struct {
		procedure string
		args      []any
		want      []uint64
	}{
		{"wamp.subscription.list", nil, topics},
		{"wamp.registration.list", nil, procedures},
		{"wamp.session.list", nil, sessions},
		{"wamp.session.list", []any{[]any{"anonymous", "nobody"}}, sessions},
		{"wamp.session.list", []any{[]any{"nobody"}}, nil},
		{"wamp.subscription.match", []any{"t.7"}, topics[:1]},
		{"wamp.subscription.list_subscribers", []any{topics[0]}, []uint64{otherID}},
		{"wamp.subscription.get_events", []any{topics[0]}, nil},
		{"wamp.registration.list_callees", []any{procedures[0]}, []uint64{otherID}},
	} {
		request++
		asker.l.last = nil
		asker.call(request, x.procedure, x.args...)
		if asker.l.last != nil {
			t.Errorf("%s is answered by the loop that keeps the tables", x.procedure)
		}
		next++
		other.send(codec.AppendSubscribe(nil, ser, next, fmt.Sprint("new.", next), wamp.Exact))
		other.expect(wamp.Subscribed)
		late := other.lastMessage().ID
		next++
		other.send(codec.AppendPublish(nil, ser, next, acknowledged, "t.unheard", codec.Payload{}))
		other.expect(wamp.Published)
		finish()
		w.run()
		got := idsIn(asker.result(request))
		if x.procedure == "wamp.subscription.match" {
			if len(got) != 1 {
				t.Errorf("%s: %v", x.procedure, got)
			}
		} else if !slices.Equal(got, x.want) {
			t.Errorf("%s: %d ids, want %d", x.procedure, len(got), len(x.want))
		}
		next++
		other.send(codec.AppendUnsubscribe(nil, ser, next, late))
		other.expect(wamp.Unsubscribed)
	}
}

// idsIn are the ids of a list, or of the lists of a dict, in order.
func idsIn(v any) (ids []uint64) {
	switch v := v.(type) {
	case []any:
		for _, id := range v {
			ids = append(ids, id.(uint64))
		}
	case codec.Dict:
		for i := range v {
			ids = append(ids, idsIn(v[i].Value)...)
		}
	}
	slices.Sort(ids)
	return ids
}

// TestWhoAsksForManyListsWaits: a session that asks for list upon list is not read until it has got them; all are answered.
func TestWhoAsksForManyListsWaits(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a")
	n := w.nodes[0]
	asker := w.join(n, 0)
	finish := slowClerk(n)
	asker.call(1, "wamp.session.list")
	if asker.l.paused[asker.c] {
		t.Error("who asks for one list is not read")
	}
	asker.call(2, "wamp.subscription.list")
	if !asker.l.paused[asker.c] {
		t.Error("who has asked for two lists is read on")
	}
	finish()
	w.run()
	asker.result(2)
	if asker.l.paused[asker.c] {
		t.Error("who has its lists is not read")
	}
}

// TestClerkMakesTheSameOnce: as long as nothing changes, a list is made once.
func TestClerkMakesTheSameOnce(t *testing.T) {
	t.Parallel()
	made := 0
	list := func(of int, incomplete bool) route.Response {
		return route.Response{Same: of, Incomplete: incomplete, Make: func() route.Response {
			made++
			return route.Response{Payload: codec.Payload{N: uint8(of)}}
		}}
	}
	var c clerk
	for i, x := range []struct {
		of, made   int
		incomplete bool
	}{{1, 1, true}, {1, 1, false}, {2, 2, false}, {1, 3, false}, {1, 3, true}} {
		if a := c.make(list(x.of, x.incomplete)); int(a.Payload.N) != x.of || a.Incomplete != x.incomplete || a.Make != nil || made != x.made {
			t.Errorf("%d: %+v, made %d times", i, a, made)
		}
	}
}

// TestClerkIsBounded: past the bound a list is refused at once, with the cause.
func TestClerkIsBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a")
	asker := w.join(w.nodes[0], 0)
	c := newClerk()
	begun, goOn := make(chan struct{}), make(chan struct{})
	c.take(func() { close(begun); <-goOn })
	<-begun
	for range clerkMax {
		if !c.take(func() {}) {
			t.Fatal("refused too early")
		}
	}
	w.nodes[0].world.aside = c.take
	asker.call(1, "wamp.session.list")
	if m := asker.lastMessage(); m.Type != wamp.Error || string(m.URI) != wamp.ErrUnavailable {
		t.Errorf("answered by %v %s", m.Type, m.URI)
	}
	close(goOn)
	c.close()
}
