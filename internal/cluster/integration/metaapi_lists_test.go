package integration

import (
	"fmt"
	"slices"
	"testing"

	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// deferJobs queues the node's background jobs until the test calls finish.
func deferJobs(n *simtest.Node) (finish func()) {
	var jobs []func()
	n.Background = func(do func()) bool {
		jobs = append(jobs, do)
		return true
	}
	return func() {
		for _, do := range jobs {
			do()
		}
		jobs = nil
	}
}

func call(c *simtest.Client, request uint64, procedure string, args ...any) {
	_, p := codec.AppendPayload(nil, simtest.Serializer, args, nil)
	c.Send(codec.AppendCall(nil, simtest.Serializer, request, nil, procedure, p))
}

// resultOf returns the first argument of the last message, which must be the result of the request.
func resultOf(c *simtest.Client, request uint64) any {
	c.World.T.Helper()
	m := c.LastMessage()
	if m.Type != wamp.Result || m.Request != request {
		c.World.T.Fatalf("got %v of %d %s, want a result of %d", m.Type, m.Request, m.URI, request)
	}
	args, _ := codec.ReadPayload(simtest.Serializer, m.Payload)
	if len(args) == 0 {
		return nil
	}
	return args[0]
}

// idsIn returns the sorted ids of a list, or of the lists in a dict.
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

// Other sessions are served while a list is encoded, and the list reflects the time of the call.
func TestListEncodingDoesNotBlockTheLoop(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a")
	n := w.Nodes[0]
	caller := w.Join(n, 1)
	callerID := caller.SessionID()
	other := w.Join(n, 0)
	otherID := other.SessionID()
	const many = 300
	var topics, procedures []uint64
	for i := range uint64(many) {
		other.Send(codec.AppendSubscribe(nil, simtest.Serializer, 2*i+1, fmt.Sprint("t.", i), wamp.Exact))
		topics = append(topics, other.LastMessage().ID)
		other.Send(codec.AppendRegister(nil, simtest.Serializer, 2*i+2, &codec.RegisterOptions{}, fmt.Sprint("p.", i)))
		procedures = append(procedures, other.LastMessage().ID)
	}
	slices.Sort(topics)
	slices.Sort(procedures)
	sessions := []uint64{callerID, otherID}
	slices.Sort(sessions)
	finish := deferJobs(n)
	request := uint64(0)
	next := uint64(2 * many)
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
		caller.Loop.Last = nil
		call(caller, request, x.procedure, x.args...)
		if caller.Loop.Last != nil {
			t.Errorf("%s was encoded on the cluster loop", x.procedure)
		}
		next++
		other.Send(codec.AppendSubscribe(nil, simtest.Serializer, next, fmt.Sprint("new.", next), wamp.Exact))
		other.Expect(wamp.Subscribed)
		late := other.LastMessage().ID
		next++
		other.Send(codec.AppendPublish(nil, simtest.Serializer, next, &codec.PublishOptions{Acknowledge: true},
			"t.unheard", codec.Payload{}))
		other.Expect(wamp.Published)
		finish()
		w.Run()
		got := idsIn(resultOf(caller, request))
		if x.procedure == "wamp.subscription.match" {
			if len(got) != 1 {
				t.Errorf("%s returned the IDs %v, want exactly one", x.procedure, got)
			}
		} else if !slices.Equal(got, x.want) {
			t.Errorf("%s: %d ids, want %d", x.procedure, len(got), len(x.want))
		}
		next++
		other.Send(codec.AppendUnsubscribe(nil, simtest.Serializer, next, late))
		other.Expect(wamp.Unsubscribed)
	}
}

func TestSessionWithSeveralPendingListsIsPaused(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 1, "a")
	n := w.Nodes[0]
	caller := w.Join(n, 0)
	finish := deferJobs(n)
	call(caller, 1, "wamp.session.list")
	if caller.Loop.Paused[caller.Conn] {
		t.Error("paused with one pending list")
	}
	call(caller, 2, "wamp.subscription.list")
	if !caller.Loop.Paused[caller.Conn] {
		t.Error("not paused with two pending lists")
	}
	finish()
	w.Run()
	resultOf(caller, 2)
	if caller.Loop.Paused[caller.Conn] {
		t.Error("still paused after the results")
	}
}

func TestListsCacheTheLastResponse(t *testing.T) {
	t.Parallel()
	made := 0
	list := func(of int, incomplete bool) route.Response {
		return route.Response{Same: of, Incomplete: incomplete, Make: func() route.Response {
			made++
			return route.Response{Payload: codec.Payload{N: uint8(of)}}
		}}
	}
	var lists metaapi.ListResponseEncoder
	for i, x := range []struct {
		of, made   int
		incomplete bool
	}{{1, 1, true}, {1, 1, false}, {2, 2, false}, {1, 3, false}, {1, 3, true}} {
		if a := lists.Encode(list(x.of, x.incomplete)); int(a.Payload.N) != x.of || a.Incomplete != x.incomplete ||
			a.Make != nil || made != x.made {
			t.Errorf("%d: %+v, made %d times", i, a, made)
		}
	}
}
