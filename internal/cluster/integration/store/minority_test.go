package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// mover is a session that gets the notices of a minority.
type mover struct {
	*session
	reaches []uint64
	token   any
}

func (w *resumeWorld) mover(node string, reachAbove uint64) *mover {
	details := codec.HelloDetails{Other: codec.Dict{{Key: wamp.DetailReachAbove, Value: reachAbove}}}
	m := &mover{session: w.hello(node, 0, details)}
	m.onEvent = func(subscription, _ uint64, args []any) {
		if subscription == wamp.MinoritySubscriptionID {
			m.reaches = append(m.reaches, args[0].(uint64))
			m.token = args[2]
		}
	}
	return m
}

func (m *mover) isWelcome() bool { return m.messages[0][0] == uint64(wamp.Welcome) }

// search waits for a node's response to a search, and reports whether that is WELCOME.
func (w *resumeWorld) search(node string, reachAbove uint64) bool {
	m := w.mover(node, reachAbove)
	for waited := time.Duration(0); len(m.messages) == 0 && waited < time.Second; waited += time.Millisecond {
		w.Advance(time.Millisecond)
	}
	return m.isWelcome()
}

// unconfirmed returns the pairs of kleeblatt.session.unconfirmed.
func (p *oncePublisher) unconfirmed() []any {
	args := []any{onceSequenceName, p.receipt}
	return p.await(p.ask(wamp.Call, codec.Dict{}, wamp.ProcedureUnconfirmed, args))[3].([]any)[0].([]any)
}

// repeat sends a publication again that was first sent some time ago.
func (p *oncePublisher) repeat(topic string, n int, age time.Duration) {
	earlier := p.options
	p.options = append(codec.Dict{{Key: wamp.OptionRepeat, Value: uint64(age.Milliseconds())}}, earlier...)
	p.publish(topic, n)
	p.options = earlier
}

func TestNodeInAMinorityTellsItsClients(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	cutOff, elsewhere, plain := w.mover("a", 0), w.mover("b", 0), w.session("a", 0)

	w.Isolated["a"] = true
	w.Advance(4 * time.Second)

	if !slices.Equal(cutOff.reaches, []uint64{1}) || len(elsewhere.reaches) != 0 || len(plain.messages) != 1 {
		t.Errorf("notices: %v on the lone node, %v on another, and %v without the option",
			cutOff.reaches, elsewhere.reaches, plain.messages[1:])
	}
	if newcomer := w.mover("a", 0); !newcomer.isWelcome() || len(newcomer.messages) != 2 {
		t.Errorf("a new client got %v, want WELCOME and the notice", newcomer.messages)
	}
	if w.search("a", 1) || !w.search("b", 1) || w.search("b", 2) {
		t.Error("a search must succeed exactly if the node reaches more nodes")
	}

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)

	if cutOff.reaches[len(cutOff.reaches)-1] != 0 {
		t.Errorf("notices after the partition: %v, want it withdrawn", cutOff.reaches)
	}
}

// The client shares its node's outage, so its search succeeds as soon as the line returns.
func TestNoticeChangesBeforeASearchSucceedsAfterAnOutage(t *testing.T) {
	t.Parallel()
	for _, nodes := range [][]string{{"a", "b", "c"}, {"a", "b", "c", "d", "e"}} {
		for _, outage := range []time.Duration{4 * time.Second, 9300 * time.Millisecond, time.Minute} {
			t.Run(fmt.Sprint(len(nodes), "/", outage), func(t *testing.T) {
				w := newResumeWorld(t, 1, nodes...)
				atSite := w.mover("a", 0)
				w.Isolated["a"] = true
				w.Advance(outage)

				w.Isolated["a"] = false
				w.search("b", 1)

				if reach := atSite.reaches[len(atSite.reaches)-1]; reach != 0 && w.search("b", reach) {
					t.Errorf("after the notices %v, the client would move to a node that is no better", atSite.reaches)
				}
			})
		}
	}
}

func TestSearchSucceedsSoonAfterAPartitionBegins(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	cutOff := w.mover("a", 0)
	publisher := &oncePublisher{w: w}
	publisher.connect("a")
	w.subscriber("b", "t")
	w.subscriber("c", "t")
	publisher.publish("t", 1)

	w.Isolated["a"] = true
	began := w.Now
	for len(cutOff.reaches) == 0 && w.Now-began < int64(time.Minute) {
		w.Advance(10 * time.Millisecond)
	}
	isAccepted := w.search("b", 1)

	if took := time.Duration(w.Now - began); !isAccepted || took > 1650*time.Millisecond {
		t.Errorf("the search ended after %v (accepted: %v), want it accepted after about 1.5 s", took, isAccepted)
	}
}

func TestHalfOfAClusterIsNoMinority(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	m := w.mover("a", 0)

	w.Isolated["a"] = true
	w.Advance(time.Minute)

	if len(m.reaches) != 0 {
		t.Errorf("notices: %v", m.reaches)
	}
}

func TestRepeatsKeepTheOrderAndLoseNothing(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 2, "a", "b", "c")
	sub := w.subscriber("c", "t")
	pub := &oncePublisher{w: w}
	pub.connect("a")
	pub.publish("t", 1)
	w.Advance(10 * time.Second)

	w.Isolated["a"] = true
	pub.publish("t", 2)
	pub.publish("other", 3)
	pub.publish("t", 4)
	pub.connect("b")
	pairs := pub.unconfirmed()

	if len(pairs) != 1 || pairs[0].([]any)[0] != uint64(4) || pairs[0].([]any)[1].(uint64) > 10_000 {
		t.Fatalf("unconfirmed: %v, want the publications up to 4 since the partition", pairs)
	}

	pub.repeat("t", 2, 4*time.Second)
	pub.repeat("other", 3, time.Second)
	pub.repeat("t", 4, time.Second)
	pub.publish("t", 5)
	sub.has("1 2 4 5")

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)
	sub.has("1 2 4 5")
}

// The publisher has changed nodes within the larger side, so it has repeated nothing.
func TestBriefReturnOfOneLinkDiscardsNoEvent(t *testing.T) {
	t.Parallel()
	for contact := 50 * time.Millisecond; contact < 2*time.Second; contact *= 2 {
		t.Run(contact.String(), func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c")
			sub := w.subscriber("c", "t")
			pub := &oncePublisher{w: w}
			pub.connect("a")
			pub.publish("t", 1)

			w.Isolated["c"] = true
			w.Advance(4 * time.Second)
			pub.publish("t", 2)
			pub.connect("b")
			pub.publish("t", 3)

			w.Latency = 50 * time.Millisecond
			w.Isolated["a"] = true
			w.Isolated["c"] = false
			for i := 0; w.node("c").Cluster().Peer("b").Info().State != gossip.Reachable; i++ {
				if i == 3000 {
					t.Fatal("the link from c to b has not returned")
				}
				w.Advance(10 * time.Millisecond)
			}
			w.Advance(contact)
			w.Isolated["c"] = true
			w.Advance(10 * time.Second)

			clear(w.Isolated)
			w.Advance(10 * time.Second)
			sub.has("1 2 3")
		})
	}
}

// isolateBriefly cuts a node off, and returns some time after the end of that.
func (w *resumeWorld) isolateBriefly(node string, recoveryTime time.Duration) {
	w.Isolated[node] = true
	w.Advance(5 * time.Second)
	w.Isolated[node] = false
	w.Advance(recoveryTime)
}

func TestOnlyANodeThatMayBeCutOffCausesRepeats(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		fault     func(*resumeWorld)
		wantPairs int
	}{
		{"no fault", func(*resumeWorld) {}, 0},
		{"a graceful stop", func(w *resumeWorld) { w.stop("a") }, 0},
		{"a crash", func(w *resumeWorld) { w.Kill(w.node("a")); w.Reject(w.node("a")) }, 0},
		{"a partition that nobody has noticed", func(w *resumeWorld) { w.Isolated["a"] = true }, 1},
		{"a partition that has just ended", func(w *resumeWorld) { w.isolateBriefly("a", 5*time.Second) }, 1},
		{"an earlier partition", func(w *resumeWorld) { w.isolateBriefly("a", 15*time.Second) }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c")
			pub := &oncePublisher{w: w}
			pub.connect("a")
			pub.publish("t", 1)
			pub.close()
			pub.session = nil

			c.fault(w)
			pub.connect("b")

			if pairs := pub.unconfirmed(); len(pairs) != c.wantPairs {
				t.Errorf("unconfirmed: %v, want %d pairs", pairs, c.wantPairs)
			}
		})
	}
}

func TestRepeatReplacesOnlyOlderValues(t *testing.T) {
	t.Parallel()
	retain := codec.DictEntry{Key: "retain", Value: true}
	w := newResumeWorld(t, 1, "a", "b", "c")
	other := w.session("c", 0)
	pub := &oncePublisher{w: w, options: codec.Dict{retain}}
	pub.connect("a")
	other.await(other.emit("older", 100, 0, retain))

	w.Isolated["a"] = true
	w.Advance(5 * time.Second)
	pub.publish("older", 1, 2)
	pub.publish("newer", 3)
	w.Advance(time.Second)
	other.await(other.emit("newer", 101, 0, retain))

	pub.connect("b")
	pub.repeat("older", 1, 1500*time.Millisecond)
	pub.repeat("older", 2, 1600*time.Millisecond) // the ages are inexact
	pub.repeat("newer", 3, 1500*time.Millisecond)

	for topic, want := range map[string]string{"older": "[2]", "newer": "[101]"} {
		var got []any
		reader := w.session("c", 0)
		reader.onEvent = func(_, _ uint64, args []any) { got = append(got, args[0]) }
		reader.await(reader.ask(wamp.Subscribe, codec.Dict{{Key: "get_retained", Value: true}}, topic))
		w.Advance(100 * time.Millisecond)

		if fmt.Sprint(got) != want {
			t.Errorf("the value of %s is %v, want %s", topic, got, want)
		}
	}
}

func TestCallWithAFallbackDoesNotWaitForASilentNode(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	callee := w.session("a", 0)
	callee.await(callee.ask(wamp.Register, codec.Dict{}, "quote"))
	w.Advance(10 * time.Second)

	w.Isolated["a"] = true
	caller := w.mover("b", 1)
	call := caller.ask(wamp.Call, codec.Dict{{Key: wamp.OptionFallback, Value: true}}, "quote")
	w.Advance(1500 * time.Millisecond)

	if m := caller.response(call); m == nil || m[4] != wamp.ErrNoSuchProcedure {
		t.Errorf("the response is %v, want no_such_procedure", m)
	}
}

func TestTestamentOfAClientThatHasMovedIsNotPublished(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	var gone []any
	watcher := w.session("c", 0)
	watcher.onEvent = func(_, _ uint64, args []any) { gone = append(gone, args[0]) }
	watcher.await(watcher.ask(wamp.Subscribe, codec.Dict{}, "gone"))
	moves, stays := w.mover("a", 0), w.mover("a", 0)
	for i, m := range []*mover{moves, stays} {
		args := []any{"gone", []any{[]string{"moves", "stays"}[i]}, codec.Dict{}}
		m.await(m.ask(wamp.Call, codec.Dict{}, wamp.ProcedureAddTestament, args))
	}
	w.Advance(time.Second)

	w.SetPartitioned(w.node("a"), true)
	w.Advance(4 * time.Second)
	next := w.mover("b", 1)
	w.Advance(time.Second)
	next.await(next.ask(wamp.Call, codec.Dict{}, wamp.ProcedureReplace, []any{moves.token}))
	w.Advance(2 * time.Minute)

	if fmt.Sprint(gone) != "[stays]" {
		t.Errorf("testaments: %v, want only that of the client that has stayed", gone)
	}
}

func TestBackendIsSentOnByANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	callee := w.session("b", 0)
	callee.await(callee.ask(wamp.Register, codec.Dict{}, "quote"))
	backend := w.sessionOfAgent("a", 0, wamp.BridgeAgent)

	w.Isolated["a"] = true
	w.Advance(4 * time.Second)
	call := backend.ask(wamp.Call, codec.Dict{}, "quote")

	if m := backend.response(call); m == nil || m[4] != wamp.ErrUnavailable {
		t.Errorf("the response is %v, want unavailable at once", m)
	}
}

// Only one of the cut-off node's links has traffic. The node at the idle one is ready for its
// clients by the time that they move.
func TestSearchDoesNotWaitForAnIdleLink(t *testing.T) {
	t.Parallel()
	for phase := range 4 {
		w := newResumeWorld(t, 1, "a", "b", "c")
		callee, caller := w.session("b", 0), w.mover("a", 0)
		callee.await(callee.ask(wamp.Register, codec.Dict{}, "quote"))
		w.Advance(20*time.Second + time.Duration(phase)*500*time.Millisecond)
		caller.ask(wamp.Call, codec.Dict{}, "quote")

		w.Isolated["a"] = true
		w.Advance(2500 * time.Millisecond)
		moved := w.mover("c", 1)
		w.Advance(100 * time.Millisecond)
		request := moved.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlushTestaments)
		w.Advance(10 * time.Millisecond)

		if len(caller.reaches) == 0 || moved.response(request) == nil {
			t.Errorf("phase %d: notices %v, and the response %v", phase, caller.reaches, moved.response(request))
		}
	}
}

// The subscriber has stopped waiting for the first node, and has got event 2, when event 1 is
// repeated.
func TestOnlyTheOriginalOfALateRepeatCausesANotice(t *testing.T) {
	t.Parallel()
	for _, precedesSubscription := range []bool{true, false} {
		w := newResumeWorld(t, 1, "a", "b", "c")
		pub := &oncePublisher{w: w}
		pub.connect("a")
		if precedesSubscription {
			pub.publish("t", 1)
		}
		sub := w.subscriber("c", "t")

		w.Isolated["a"] = true
		if precedesSubscription {
			pub.publish("other", 2)
		} else {
			pub.publish("t", 2)
		}
		pub.connect("b")
		pub.publish("t", 3)
		w.Advance(3 * time.Second)
		sub.has("3")

		pub.connect("c")
		pub.repeat("t", map[bool]int{true: 1, false: 2}[precedesSubscription], 8*time.Second)
		w.Advance(time.Second)
		sub.has("3")

		w.Isolated["a"] = false
		w.Advance(10 * time.Second)
		if precedesSubscription {
			sub.has("3")
		} else {
			sub.has("3", "out_of_order a t")
		}
	}
}

// A subscriber that has the second of three values must not go back when all are repeated.
func TestRepeatOfAnOutdatedValueKeepsItsAge(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	early, late := w.session("a", 0), w.session("b", 0)
	w.Advance(5 * time.Second)
	pub := &oncePublisher{w: w, options: codec.Dict{{Key: "retain", Value: true}}}
	pub.connect("a")
	versionOf := func(s *session, value uint64) uint64 {
		w.Advance(time.Second)
		i := slices.IndexFunc(s.messages, func(m []any) bool { return len(m) > 4 && m[4].([]any)[0] == value })
		return lookup(s.messages[i][3], wamp.DetailVersion).(uint64)
	}
	follow := func(s *session) {
		s.await(s.ask(wamp.Subscribe, codec.Dict{{Key: wamp.OptionCorrections, Value: true}}, "t"))
	}

	follow(early)
	pub.publish("t", 1)
	w.Advance(time.Second)
	pub.publish("t", 2)
	second := versionOf(early, 2)
	pub.publish("t", 3)
	w.Advance(time.Second)

	follow(late)
	pub.connect("b")
	pub.repeat("t", 1, 4*time.Second)

	if first := versionOf(late, 1); first >= second {
		t.Errorf("the repeat of the first value has the version %d, and the second value %d", first, second)
	}
}

// The caller would otherwise run the call again on its former session.
func TestOnlyTheRouterTellsACallerWithAFallbackThatThereIsNoCallee(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b")
	callee, caller := w.session("a", 0), w.session("b", 0)
	callee.await(callee.ask(wamp.Register, codec.Dict{}, "quote"))

	call := caller.ask(wamp.Call, codec.Dict{{Key: wamp.OptionFallback, Value: true}}, "quote")
	invocation := callee.messages[len(callee.messages)-1][1].(uint64)
	callee.Send(codec.AppendError(nil, simtest.Serializer, wamp.Invocation, invocation,
		[]byte(wamp.ErrNoSuchProcedure), codec.Payload{}))

	if m := caller.await(call); m[4] != wamp.ErrRuntime {
		t.Errorf("the response is %v, want runtime_error", m)
	}
}

// The subscription begins after the repeat of event 1. The node that has the original cannot tell
// that from an event that the subscriber has missed, unless the position shows it.
func TestSubscriptionFromAPartitionResumesWithoutANotice(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*subscriber){
		"lost connection": func(s *subscriber) { s.w.Advance(200 * time.Millisecond) },
		"planned move": func(s *subscriber) {
			s.await(s.ask(wamp.Call, codec.Dict{}, wamp.ProcedureFlush, []any{}, codec.Dict{{Key: "incoming", Value: true}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newResumeWorld(t, 1, "a", "b", "c")
			w.subscriber("c", "t")
			pub := &oncePublisher{w: w}
			pub.connect("a")

			w.Isolated["a"] = true
			pub.publish("t", 1)
			pub.connect("b")
			pub.repeat("t", 1, 4*time.Second)
			w.Advance(time.Second)
			sub := w.subscriber("c")
			sub.subscribe("t", true)
			pub.publish("t", 2)
			for i := 0; len(sub.events) == 0 && i < 500; i++ {
				w.Advance(10 * time.Millisecond)
			}

			leave(sub)
			sub.connect("a")
			w.Isolated["a"] = false
			w.Advance(10 * time.Second)
			sub.has("2")
		})
	}
}

// The client has had the events of t on the larger side, and subscribes to u on the cut-off node.
// It then gets the repeats of both topics, and their originals after the partition.
func TestRepeatsFromBeforeASubscriptionCauseNoNoticeForOthers(t *testing.T) {
	t.Parallel()
	w := newResumeWorld(t, 1, "a", "b", "c")
	w.subscriber("b", "u")
	sub := w.subscriber("b", "t")
	pub := &oncePublisher{w: w}
	pub.connect("c")
	topics := []string{"u", "t", "u", "t"}

	w.Isolated["a"] = true
	w.Advance(4 * time.Second)
	for i, topic := range topics {
		pub.publish(topic, i+1)
	}
	sub.connect("a")
	sub.subscribe("u", true)

	pub.connect("a")
	for i, topic := range topics {
		pub.repeat(topic, i+1, 4*time.Second)
	}
	pub.publish("t", 5)
	w.Advance(5 * time.Second)
	sub.has("2 4 5")

	w.Isolated["a"] = false
	w.Advance(10 * time.Second)
	sub.has("2 4 5", "no_start c u")
}
