package client

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// keeps subscribes to topic, which is kept, and returns the publications that the application gets.
func keeps(t *testing.T, c *Client, topic string) chan uint64 {
	t.Helper()
	got := make(chan uint64, 100)
	if _, err := c.SubscribeWith(patient(t), topic, &SubscribeOptions{Keep: true}, func(e Event) { got <- e.Publication }); err != nil {
		t.Fatal(err)
	}
	return got
}

func wants(t *testing.T, got chan uint64, publications ...uint64) {
	t.Helper()
	for i, want := range publications {
		select {
		case p := <-got:
			if p != want {
				t.Fatalf("event %d was publication %d, want %d", i, p, want)
			}
		case <-patient(t).Done():
			t.Fatalf("publication %d did not come", want)
		}
	}
}

// kept accepts the SUBSCRIBE of a kept topic, at a switch with a barrier.
func (l *line) kept(request int, anew bool) {
	l.t.Helper()
	barrier := ""
	if anew {
		barrier = `,"x_barrier":2000`
	}
	l.expect(fmt.Sprintf(`[32,%d,{"x_keep":true%s},"t"]`, request, barrier))
	l.say(`[33,%d,10]`, request)
}

var question = regexp.MustCompile(`^\[48,(\d+),{},"wamp.subscription.get_events",\[10\],{"ago":(\d+),"had":(\[.*\]),"was":\[([\d,]+)\]}\]$`)

// asked receives the question for what was published since the client has had these events.
func (l *line) asked(was int, had string) (request int) {
	l.t.Helper()
	text := l.receive()
	m := question.FindStringSubmatch(text)
	if m == nil {
		l.t.Fatalf("the client said %s", text)
	}
	// The topic is younger than the test.
	if ago, _ := strconv.Atoi(m[2]); ago < 1 || ago > int(testPatience.Milliseconds()) {
		l.t.Errorf("it asks for the last %d ms", ago)
	}
	if m[3] != had || !slices.Contains(strings.Split(m[4], ","), strconv.Itoa(was)) {
		l.t.Errorf("it was sessions %s and had %s, not %d and %s", m[4], m[3], was, had)
	}
	request, _ = strconv.Atoi(m[1])
	return request
}

// past is an event as get_events tells it.
func past(publication int) string {
	return fmt.Sprintf(`{"timestamp":"2026-12-20T08:40:00.000Z","subscription":10,"publication":%d,"details":{},"args":[%[1]d]}`, publication)
}

// TestKeep: the connection breaks in the midst of events. What was published in between comes late, and what comes in two
// ways comes once.
func TestKeep(t *testing.T) {
	a, b := newFake(t), newFake(t)
	tale(t, func() {
		l := a.welcomeAs(7)
		l.kept(1, false)
		l.say(`[36,10,1,{}]`)
		l.say(`[36,10,2,{}]`)
		l.Close()
		l = b.welcomeAs(8)
		l.kept(1, true)
		l.say(`[36,10,5,{}]`)
		l.say(`[36,10,6,{}]`)
		request := l.asked(7, "[1,2]")
		l.say(`[36,10,7,{}]`)
		l.say(`[50,%d,{"complete":true},[%s,%s,%s,%s]]`, request, past(2), past(3), past(4), past(5))
		l.say(`[36,10,8,{}]`)
		l.bye()
	})
	c, notices := dial(t, Config{}, a, b)
	wants(t, keeps(t, c, "t"), 1, 2, 3, 4, 5, 6, 7, 8)
	if n := until(t, notices, Continued); n.From != a.url || n.URL != b.url || n.Late != 3 || n.Missing != nil {
		t.Errorf("%+v", n)
	}
}

// TestReadPast: an answer is read alike in each serializer.
func TestReadPast(t *testing.T) {
	for _, s := range []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR} {
		_, p := codec.AppendPayload(nil, s, []any{
			codec.Dict{
				{Key: "timestamp", Value: "2026-12-20T08:40:00Z"}, {Key: "subscription", Value: 10}, {Key: "publication", Value: uint64(1) << 53},
				{Key: "details", Value: codec.Dict{{Key: "topic", Value: "t.x"}, {Key: "publisher", Value: 9}}},
				{Key: "args", Value: []any{1, "ü"}}, {Key: "kwargs", Value: codec.Dict{{Key: "k", Value: nil}}},
			},
			codec.Dict{{Key: "publication", Value: 3}, {Key: "details", Value: codec.Dict{}}},
		}, nil)
		for _, complete := range []bool{true, false} {
			frame := codec.AppendResultComplete(nil, s, 1, complete, p)
			var m codec.Message
			if err := new(codec.Parser).Parse(s, frame, &m); err != nil {
				t.Fatal(err)
			}
			events, all := readPast(s, &m, "t")
			if all != complete || len(events) != 2 {
				t.Fatalf("%v: %+v, complete %v", s, events, all)
			}
			if e := events[0]; e.Topic != "t.x" || e.Publisher != 9 || e.Subscription != 10 || e.Publication != 1<<53 || jsonOf(t, e.Payload) != `[1,"ü"]{"k":null}` {
				t.Errorf("%v: %+v", s, e)
			}
			if e := events[1]; e.Topic != "t" || e.Publication != 3 || e.Payload.N != 0 {
				t.Errorf("%v: %+v", s, e)
			}
		}
	}
}

// TestKeepTwoBreaks: the next node is lost during the switch. The one behind it is asked for all of the time since the first
// one.
func TestKeepTwoBreaks(t *testing.T) {
	a, b := newFake(t), newFake(t)
	tale(t, func() {
		l := a.welcomeAs(7)
		l.kept(1, false)
		l.say(`[36,10,1,{}]`)
		l.Close()
		l = b.welcomeAs(8)
		l.kept(1, true)
		l.say(`[36,10,3,{}]`)
		l.asked(7, "[1]")
		l.Close()
		l = a.welcomeAs(9)
		l.kept(1, true)
		l.say(`[50,%d,{"complete":true},[%s,%s,%s]]`, l.asked(7, "[1]"), past(1), past(2), past(3))
		l.say(`[36,10,4,{}]`)
		l.bye()
	})
	c, notices := dial(t, Config{}, a, b)
	wants(t, keeps(t, c, "t"), 1, 2, 3, 4)
	if n := until(t, notices, Continued); n.From != a.url || n.URL != a.url || n.Late != 2 || n.Missing != nil {
		t.Errorf("%+v", n)
	}
}

// TestKeepIncomplete: the application is told when something may be missing, and gets all that there is.
func TestKeepIncomplete(t *testing.T) {
	for name, answer := range map[string]string{
		"the keepers do not reach back": `[50,%d,{"complete":false},[` + past(3) + `]]`,
		"a refusal":                     `[8,48,%d,{},"wamp.error.payload_size_exceeded"]`,
		"an answer of another kind":     `[50,%d,{"complete":true},["nothing"]]`,
	} {
		t.Run(name, func(t *testing.T) {
			a, b := newFake(t), newFake(t)
			tale(t, func() {
				l := a.welcome()
				l.kept(1, false)
				l.Close()
				l = b.welcome()
				l.kept(1, true)
				request := l.asked(7, "[]")
				l.say(`[36,10,3,{}]`)
				l.say(answer, request)
				l.say(`[36,10,4,{}]`)
				l.bye()
			})
			c, notices := dial(t, Config{}, a, b)
			wants(t, keeps(t, c, "t"), 3, 4)
			if n := until(t, notices, Continued); !slices.Equal(n.Missing, []string{"t"}) {
				t.Errorf("%+v", n)
			}
		})
	}
}

// TestKeepRefused: a topic that the new node refuses at first is missing, and complete when it is granted.
func TestKeepRefused(t *testing.T) {
	a, b := newFake(t), newFake(t)
	tale(t, func() {
		l := a.welcome()
		l.kept(1, false)
		l.Close()
		l = b.welcome()
		l.expect(`[32,1,`)
		l.say(`[8,32,1,{},"wamp.error.authorization_failed"]`)
		l.kept(2, true)
		l.say(`[50,%d,{"complete":true},[%s]]`, l.asked(7, "[]"), past(1))
		l.bye()
	})
	c, notices := dial(t, Config{}, a, b)
	got := keeps(t, c, "t")
	if n := until(t, notices, Continued); !slices.Equal(n.Missing, []string{"t"}) {
		t.Errorf("%+v", n)
	}
	wants(t, got, 1)
	if n := until(t, notices, Continued); n.Late != 1 || n.Missing != nil {
		t.Errorf("%+v", n)
	}
}

// drains accepts the wish to hear that the node is about to leave.
func (l *line) drains() {
	l.t.Helper()
	l.expect(`[32,1,{},"kleeblatt.node.on_drain"]`)
	l.say(`[33,1,99]`)
}

// TestDrain: the node says that it is about to leave. The client goes on at the other one, while the old one still
// delivers and answers. Nothing comes twice, and the old node hears GOODBYE when all is done.
func TestDrain(t *testing.T) {
	a, b := newFake(t), newFake(t)
	moved := make(chan struct{})
	tale(t, func() {
		l := a.welcomeAs(7)
		l.drains()
		l.kept(2, false)
		l.expect(`[32,3,{},"u"]`)
		l.say(`[33,3,11]`)
		l.expect(`[64,4,{"x_owner":`)
		l.say(`[65,4,12]`)
		l.expect(`[48,5,{},"q"]`)
		l.say(`[36,10,1,{}]`)
		l.say(`[36,11,1,{}]`)
		l.say(`[36,99,77,{},["n1",0]]`)

		next := b.welcomeAs(8)
		next.drains()
		l.say(`[36,10,2,{}]`)
		l.say(`[36,11,2,{}]`)
		// The old connection answers a ping before the new one is told the wishes.
		pings := make(chan struct{})
		go func() {
			defer close(pings)
			l.expect(`[66,6,12]`) // the procedure is the new session's now
			l.say(`[67,6]`)
			l.say(`[50,5,{},["answered"]]`)
			l.bye()
		}()
		next.expect(`[64,2,{"force_reregister":true,`)
		next.expect(`[32,3,{"x_keep":true,"x_barrier":2000},"t"]`)
		next.expect(`[32,4,{"x_barrier":2000},"u"]`)
		next.say(`[33,3,10]`)
		next.say(`[36,10,2,{}]`)
		next.say(`[36,10,4,{}]`)
		next.say(`[33,4,11]`)
		next.say(`[65,2,12]`)
		next.say(`[36,11,2,{}]`)
		next.say(`[36,11,3,{}]`)
		next.say(`[50,%d,{"complete":true},[%s,%s,%s]]`, next.asked(7, "[1,2]"), past(1), past(2), past(3))
		<-pings
		close(moved)
		next.bye()
	})
	c, notices := dial(t, Config{Continue: true}, a, b)
	got := keeps(t, c, "t")
	plain := make(chan uint64, 10)
	if _, err := c.Subscribe(patient(t), "u", wamp.Exact, func(e Event) { plain <- e.Publication }); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Register(patient(t), "p", nil, nil); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Call(patient(t), "q", Payload{}, nil); err != nil || jsonOf(t, r.Payload) != `["answered"]{}` {
		t.Error(r, err)
	}
	wants(t, got, 1, 2, 3, 4)
	wants(t, plain, 1, 2, 3)
	if n := until(t, notices, Continued); n.From != a.url || n.URL != b.url || n.Missing != nil {
		t.Errorf("%+v", n)
	}
	<-moved
	c.Close()
	for len(notices) > 0 {
		if n := <-notices; n.Kind == Lost || n.Kind == Revoked {
			t.Errorf("%+v", n)
		}
	}
}

// TestDrainPlain: what the old node has sent before the new one comes first, also of a topic that is not kept.
func TestDrainPlain(t *testing.T) {
	a, b := newFake(t), newFake(t)
	tale(t, func() {
		l := a.welcome()
		l.drains()
		l.expect(`[32,2,{},"t"]`)
		l.say(`[33,2,10]`)
		l.say(`[36,99,77,{},["n1",0]]`)
		next := b.welcome()
		next.drains()
		pings := 0
		l.pinged = func() {
			if pings++; pings == 2 {
				l.say(`[36,10,1,{}]`)
			}
		}
		left := make(chan struct{})
		go func() { defer close(left); l.bye() }()
		next.expect(`[32,2,{"x_barrier":2000},"t"]`)
		next.say(`[33,2,10]`)
		next.say(`[36,10,2,{}]`)
		<-left
		next.bye()
	})
	c, notices := dial(t, Config{Continue: true}, a, b)
	got := make(chan uint64, 10)
	if _, err := c.Subscribe(patient(t), "t", wamp.Exact, func(e Event) { got <- e.Publication }); err != nil {
		t.Fatal(err)
	}
	wants(t, got, 1, 2)
	until(t, notices, Continued)
}

// TestDrainAnonymous: the router does not take a procedure from an old session that has it by the usual REGISTER. So the old
// session gives it back. The only URL leads to another node now, as a balancer's does.
func TestDrainAnonymous(t *testing.T) {
	f, left := newFake(t), make(chan struct{})
	tale(t, func() {
		l := f.welcome()
		l.drains()
		l.expect(`[64,2,{"x_owner":`)
		l.say(`[65,2,12]`)
		l.say(`[36,99,77,{},["n1",0]]`)
		next := f.welcome()
		next.drains()
		given := make(chan struct{})
		go func() {
			defer close(given)
			l.expect(`[66,3,12]`)
			l.say(`[67,3]`)
		}()
		next.expect(`[64,2,{"force_reregister":true,`)
		next.say(`[8,64,2,{},"wamp.error.procedure_already_exists"]`)
		<-given
		next.expect(`[64,3,{"force_reregister":true,`)
		next.say(`[65,3,12]`)
		l.expect(`[66,4,12]`)
		l.say(`[8,66,4,{},"wamp.error.no_such_registration"]`)
		l.bye()
		close(left)
		next.bye()
	})
	c, notices := dial(t, Config{Continue: true}, f)
	if _, err := c.Register(patient(t), "p", nil, nil); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []NoticeKind{Registered, Registered, Continued} {
		until(t, notices, kind)
	}
	select {
	case <-left:
	case <-patient(t).Done():
		t.Error("the old session has not said goodbye")
	}
}

// TestCallEndsOnce: a call under way when the connection breaks is not made again, unless its caller has said that this does no
// harm.
func TestCallEndsOnce(t *testing.T) {
	f := newFake(t)
	tale(t, func() {
		l := f.welcome()
		l.expect(`[48,1,{},"p"]`)
		l.Close()
		l = f.welcome()
		l.expect(`[48,1,{},"q"]`)
		l.Close()
		l = f.welcome()
		l.expect(`[48,1,{},"q"]`)
		l.say(`[50,1,{},["late"]]`)
		l.bye()
	})
	c, _ := dial(t, Config{}, f)
	if _, err := c.Call(patient(t), "p", Payload{}, nil); !errors.Is(err, ErrMayHaveRun) {
		t.Error(err)
	}
	if r, err := c.Call(patient(t), "q", Payload{}, &CallOptions{Idempotent: true}); err != nil || jsonOf(t, r.Payload) != `["late"]{}` {
		t.Error(r, err)
	}
}

// TestHandlerCalls: a handler may call while more events wait behind it than the client usually takes.
func TestHandlerCalls(t *testing.T) {
	f := newFake(t)
	const n = 3 * jobsMax
	tale(t, func() {
		l := f.welcome()
		l.expect(`[32,1,`)
		l.say(`[33,1,3]`)
		l.say(`[36,3,1,{}]`)
		l.expect(`[48,2,{},"p"]`)
		for i := range n {
			l.say(`[36,3,%d,{}]`, i+2)
		}
		l.say(`[50,2,{}]`)
		l.bye()
	})
	c, _ := dial(t, Config{}, f)
	ctx := patient(t)
	called, got := make(chan error, 1), make(chan uint64, n+1)
	if _, err := c.Subscribe(ctx, "t", wamp.Exact, func(e Event) {
		if e.Publication == 1 {
			_, err := c.Call(ctx, "p", Payload{}, nil)
			called <- err
		}
		got <- e.Publication
	}); err != nil {
		t.Fatal(err)
	}
	if err := <-called; err != nil {
		t.Fatal(err)
	}
	for i := range uint64(n + 1) {
		wants(t, got, i+1)
	}
}

// TestNoticesInOrder: with InOrder the application is told behind the events that came before, and may call the client.
func TestNoticesInOrder(t *testing.T) {
	a, b := newFake(t), newFake(t)
	tale(t, func() {
		l := a.welcome()
		l.kept(1, false)
		l.say(`[36,10,1,{}]`)
		l.Close()
		l = b.welcome()
		l.kept(1, true)
		l.say(`[50,%d,{"complete":true},[%s]]`, l.asked(7, "[1]"), past(2))
		l.expect(`[48,3,{},"state"]`)
		l.say(`[36,10,3,{}]`)
		l.say(`[50,3,{},["anew"]]`)
		l.bye()
	})
	ctx, cancel := context.WithTimeout(context.Background(), testPatience)
	defer cancel()
	said := make(chan string, 10)
	ready := make(chan *Client, 1)
	c, err := Dial(ctx, Config{URLs: []string{a.url, b.url}, InOrder: true, Notify: func(n Notice) {
		if n.Kind == Continued {
			r, err := (<-ready).Call(ctx, "state", Payload{}, nil)
			said <- fmt.Sprint(r.Payload, err)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ready <- c
	if _, err := c.SubscribeWith(ctx, "t", &SubscribeOptions{Keep: true}, func(e Event) { said <- fmt.Sprint(e.Publication) }); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1", "2", `["anew"] <nil>`, "3"} {
		if got := <-said; got != want {
			t.Errorf("%s where %s was due", got, want)
		}
	}
}

// What the keepers had and what came live make one order: an event that is not kept stands where it came.
func TestLateEventsInOrder(t *testing.T) {
	events := func(ids ...uint64) (out []Event) {
		for _, id := range ids {
			out = append(out, Event{Publication: id})
		}
		return out
	}
	for _, c := range [][3][]Event{
		{events(1, 2, 3), events(3, 4), events(1, 2, 3, 4)},
		{events(1, 3, 5), events(2, 3, 4, 5), events(1, 2, 3, 4, 5)}, // 2 and 4 are not kept
		{events(2, 6), events(2), events(2, 6)},                      // 6 is still on its way
		{nil, events(1), events(1)},
		{events(1), nil, events(1)},
	} {
		if got := inOrder(c[0], c[1]); !slices.EqualFunc(got, c[2], func(a, b Event) bool { return a.Publication == b.Publication }) {
			t.Errorf("%v and %v make %v", c[0], c[1], got)
		}
	}
}
