package integration

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

var joinSeeds = flag.Uint64("join.seeds", 8, "how many seeds TestJoinHasNoGapOrDuplicate runs")

// Publishers on all workers of four nodes run while subscribers join. Links stall at random, and
// loops run in random order. With odd seeds one node is killed on the way, and its subscribers
// resume on other nodes.
func TestJoinHasNoGapOrDuplicate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	check := func(seed uint64) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkJoins(t, rand.New(rand.NewPCG(seed, 1)), seed%2 == 1) })
	}
	for seed := range *joinSeeds {
		check(seed)
	}
	// In these, a fetch misses some of the events that are published meanwhile, or the live events
	// exceed the history.
	for _, seed := range []uint64{30, 75, 82, 144} {
		if seed >= *joinSeeds {
			check(seed)
		}
	}
}

// joiner is a subscriber that is on its way through SUBSCRIBE and kleeblatt.session.last.
type joiner struct {
	*client
	count  int
	kept   bool
	before []int // how many events of each publisher were acknowledged before the call
}

func checkJoins(t *testing.T, random *rand.Rand, crash bool) {
	capacity := []int{3, 20, 1000}[random.IntN(3)]
	names := []string{"a", "b", "c", "d"}
	w := newWorld(t, route.TopicLimits{Events: capacity}, 0, names...)
	w.Latency = time.Duration(random.IntN(3)) * time.Millisecond
	var publishers []*client
	for i := range 8 {
		publishers = append(publishers, w.join(w.live[i/2], i%2, tenant))
	}
	victim, crashAt := w.live[3], 200+random.IntN(800)
	var waiting, joiners []*joiner
	for i := range 12 {
		n := w.live[random.IntN(4)]
		j := &joiner{
			client: w.join(n, random.IntN(2), tenant),
			count:  1 + random.IntN(min(2*capacity, 300)),
			kept:   i%2 == 0 || (crash && n == victim),
		}
		waiting = append(waiting, j)
		if j.kept {
			j.await(j.send(wamp.Subscribe, dict{"x_keep": true}, wamp.TopicPosition))
			j.await(j.send(wamp.Call, dict{}, wamp.ProcedureResume, []any{nil}))
		}
	}
	stalls := map[[2]string]int64{}
	release := func(all bool) {
		for _, from := range names {
			for _, to := range names {
				if until, stalled := stalls[[2]string{from, to}]; stalled && (all || w.Now >= until) {
					delete(stalls, [2]string{from, to})
					w.Release(from, to)
				}
			}
		}
	}
	for step := 0; step < 1500 || len(waiting) > 0 || slices.ContainsFunc(joiners, func(j *joiner) bool {
		return j.past == nil
	}); step++ {
		if step > 20_000 {
			t.Fatal("a join does not finish")
		}
		switch x := random.IntN(100); {
		case crash && step == crashAt:
			w.kill(victim)
			publishers = publishers[:6]
			release(true)
			for _, j := range slices.Concat(joiners, waiting) {
				if j.Loop.Node == victim {
					j.move(w.live[random.IntN(3)])
				}
			}
		case x < 20:
			i := random.IntN(len(publishers))
			p := publishers[i]
			options := dict{"acknowledge": true}
			if i%3 == 0 {
				options["x_once"] = []any{fmt.Sprint("stream", i), p.requests + 1}
			}
			p.send(wamp.Publish, options, room, []string{fmt.Sprint(i, " ", p.requests+1)})
		case x < 21 && len(waiting) > 0:
			j := waiting[0]
			waiting, joiners = waiting[1:], append(joiners, j)
			j.sendSubscribe(room, dict{"x_keep": j.kept})
		case x < 26 && w.Latency == 0: // a stall would let later packets overtake those in flight
			link := [2]string{names[random.IntN(4)], names[random.IntN(4)]}
			if _, stalled := stalls[link]; !stalled {
				stalls[link] = w.Now + int64(random.IntN(40))*int64(time.Millisecond)
				w.Hold(link[0], link[1])
			}
		case x < 36:
			w.Advance(time.Duration(random.IntN(3000)) * time.Microsecond)
			release(false)
		default:
			w.Loops[random.IntN(len(w.Loops))].RunIteration()
		}
		for _, j := range joiners {
			if j.before == nil && j.subscription != 0 {
				for _, p := range publishers {
					j.before = append(j.before, len(p.responses))
				}
				j.sendLast(j.count)
			}
		}
	}
	release(true)
	w.Advance(time.Second)
	if crash {
		w.declareDead(victim)
	}
	for _, j := range joiners {
		j.check(t, publishers, capacity)
	}
	first := w.read(w.live[0], tenant, room)
	for _, n := range w.live[1:] {
		expect(t, w.read(n, tenant, room), first...)
	}
	if len(w.holders()) != 2 {
		t.Errorf("%d nodes hold the topic", len(w.holders()))
	}
}

// move resumes on another node. An unfinished join starts again there, as it does in the clients.
func (j *joiner) move(n *simtest.Node) {
	j.connect(n, 0, tenant)
	if j.past == nil {
		j.before = nil
	}
	j.keep()
}

// check requires an unbroken run of each publisher's events up to its last one. The run includes
// everything published since the result, and the whole stream is at least as long as the past that
// was available at the call.
func (j *joiner) check(t *testing.T, publishers []*client, capacity int) {
	t.Helper()
	lost := slices.ContainsFunc(j.gaps, func(gap any) bool {
		return gap.(dict)["node"] != "d" && gap.(dict)["node"] != ""
	})
	if (len(publishers) == 8 && len(j.gaps) > 0) || lost || !j.past.complete() || len(j.past.texts()) > j.count {
		t.Fatalf("asked for %d events and got %v, with the gaps %v", j.count, j.past, j.gaps)
	}
	runs := make([][]int, 8)
	for _, text := range j.got {
		var publisher, n int
		fmt.Sscan(text, &publisher, &n)
		runs[publisher] = append(runs[publisher], n)
	}
	available := 0
	missing := 0
	for i, run := range runs {
		if i >= len(publishers) { // its node has died, perhaps with events that only it had
			if !slices.IsSorted(run) || len(slices.Compact(slices.Clone(run))) != len(run) {
				t.Fatalf("the subscriber got %v of publisher %d", run, i)
			}
			continue
		}
		published := publishers[i].requests
		for k, n := range run {
			if n != published-len(run)+1+k {
				t.Fatalf("publisher %d sent %d events, and the subscriber got %v, starting with %q",
					i, published, run, j.past.texts())
			}
		}
		available = available + j.before[i]
		missing = missing + published - len(run)
	}
	if want := min(j.count, capacity); len(j.got) < min(want, available) ||
		(missing > 0 && capacity == 1000 && len(j.past.texts()) < want) {
		t.Fatalf("asked for %d of %d events, and got %d with %d in the past",
			j.count, available, len(j.got), len(j.past.texts()))
	}
}

// roles sorts the nodes by whether they keep the room, after a first event "0".
func (w *world) roles() (replicas, others []*simtest.Node) {
	w.join(w.live[0], 0, tenant).publish(room, "0", nil)
	w.Advance(time.Millisecond)
	replicas = w.holders()
	return replicas, slices.DeleteFunc(slices.Clone(w.live), func(n *simtest.Node) bool {
		return slices.Contains(replicas, n)
	})
}

func TestAcknowledgedEventThatHasNotReachedTheReplicas(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c", "d")
	replicas, others := w.roles()
	p := w.join(others[0], 1, tenant)
	for _, k := range replicas {
		w.Hold(others[0].Name(), k.Name())
	}
	p.publish(room, "1", nil)
	c := w.join(others[1], 1, tenant).subscribe(room, dict{})
	expect(t, c.getEvents(dict{}).texts(), "0", "1")
	expect(t, c.last(5).texts(), "0", "1")
}

func TestPastOmitsAnEventThatExcludesAnEarlierSession(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10}, 0, "a", "b")
	author := w.join(w.live[0], 0, tenant)
	tab := w.join(w.live[0], 1, tenant).keep()
	author.publish(room, "all", dict{})
	author.publish(room, "for the others", dict{"exclude": []uint64{tab.session}})

	tab.connect(w.live[1], 0, tenant)
	tab.keep()

	expect(t, tab.last(10).texts(), "all")
	expect(t, tab.getEvents(dict{}).texts(), "all")
	expect(t, w.read(w.live[1], tenant, room), "all", "for the others")
}

func TestPastAppliesFiltersAndDisclosure(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10}, 0, "a", "b", "c")
	author := w.join(w.live[0], 0, tenant)
	reader := w.join(w.live[1], 1, tenant)
	author.publish(room, "all", dict{"disclose_me": true, "x_traceparent": "trace"})
	author.publish(room, "for the reader", dict{"eligible_authid": []string{reader.authID}})
	author.publish(room, "not for the reader", dict{"exclude_authid": []string{reader.authID}})
	author.publish(room, "for another role", dict{"eligible_authrole": []string{"moderator"}})
	author.publish(room, "for a session", dict{"eligible": []uint64{reader.session}})
	author.publish(room, "not for a session", dict{"exclude": []uint64{reader.session}})

	past := reader.subscribe(room, dict{}).last(2) // the count applies to what the reader may see
	expect(t, past.texts(), "all", "for the reader")
	disclosed, anonymous := past.events()[0]["details"].(dict), past.events()[1]["details"].(dict)
	if disclosed["publisher_authid"] != author.authID || disclosed["x_traceparent"] != "trace" || len(anonymous) > 0 {
		t.Errorf("the details are %v and %v", disclosed, anonymous)
	}
	expect(t, reader.getEvents(dict{"reverse": true, "limit": 1}).texts(), "for the reader")
	// The author reads its own events, despite exclude_me.
	expect(t, author.subscribe(room, dict{}).last(10).texts(), "all", "not for the reader", "not for a session")
	expect(t, w.read(w.live[2], "tenant.b", room))
}

func TestRetryOfAPastEventIsNotDeliveredAgain(t *testing.T) {
	for _, kept := range []bool{false, true} {
		w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c")
		p := w.join(w.live[0], 0, "realm1")
		c := w.join(w.live[2], 0, "realm1")
		p.publish(room, "1", dict{"x_once": []any{"stream", 1}})
		if kept {
			c.keep()
		} else {
			c.subscribe(room, dict{})
		}
		c.last(5)
		p.connect(w.live[1], 1, "realm1")
		p.publish(room, "1", dict{"x_once": []any{"stream", 1}})
		p.publish(room, "2", dict{"x_once": []any{"stream", 2}})
		w.Advance(3 * time.Second)
		expect(t, c.got, "1", "2")
		expect(t, w.read(w.live[0], "realm1", room), "1", "2")
	}
}

// Each node in turn dies while a stalled link to it holds up the call.
func TestNodeDiesDuringTheFetch(t *testing.T) {
	for victim := range 3 {
		w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c", "d")
		replicas, others := w.roles()
		dying := append(replicas, others[1])[victim]
		w.join(dying, 1, tenant).publish(room, "1", nil)
		w.Advance(time.Millisecond)
		p := w.join(others[0], 0, tenant)
		c := w.join(others[0], 1, tenant).keep()
		w.Hold(dying.Name(), others[0].Name())
		call := c.sendLast(5)
		p.send(wamp.Publish, dict{}, room, []string{"2"})
		w.Run()
		w.kill(dying)
		if m := c.await(call); !m.is(wamp.Result) || !m.complete() {
			t.Fatalf("after a node died during the fetch, the read returned %v, want a complete RESULT", m)
		}
		p.publish(room, "3", nil)
		w.declareDead(dying)
		expect(t, c.got, "0", "1", "2", "3")
	}
}

// The subscriber's machine fails before the result. The next node cannot account for that source
// yet, and will not replay the event that the client has discarded while it waited.
func TestReconnectBeforeTheResult(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c")
	c := w.join(w.live[0], 0, tenant).keep()
	w.join(w.live[0], 1, tenant).publish(room, "1", nil)
	w.Isolated["a"] = true
	w.Advance(simtest.IdleDetection)
	c.connect(w.live[1], 0, tenant)
	c.keep().last(5)
	w.Isolated["a"] = false
	w.Advance(simtest.IdleDetection)
	w.join(w.live[0], 1, tenant).publish(room, "2", nil)
	w.Advance(time.Second)
	expect(t, c.got, "1", "2")
}

func TestResumeDoesNotRepeatThePast(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c")
	p := w.join(w.live[2], 0, tenant)
	w.join(w.live[2], 1, tenant).keep() // so that the replay buffers have the past, too
	p.publish(room, "1", nil)
	c := w.join(w.live[0], 0, tenant).keep()
	p.publish(room, "2", nil)
	c.last(5)
	c.Disconnect()
	p.publish(room, "3", nil)
	c.connect(w.live[1], 1, tenant)
	c.keep()
	expect(t, c.got, "1", "2", "3")
}

// A subscriber that joins during a partition gets the unreachable node's earlier events once, and
// is told that more may exist.
func TestJoinDuringAPartition(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b", "c")
	w.join(w.live[2], 1, tenant).keep()
	p := w.join(w.live[0], 0, tenant)
	p.publish(room, "1", nil)
	w.SetPartitioned(w.live[0], true)
	c := w.join(w.live[1], 0, tenant).keep()
	if c.last(5).complete() {
		t.Error("the result is reported as complete")
	}
	p.publish(room, "2", nil)
	w.SetPartitioned(w.live[0], false)
	w.Advance(simtest.IdleDetection)
	expect(t, c.got, "1", "2")
}

// Presence subscribes to the same topic with a subscription of its own.
func TestMemberOfTheRoom(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b")
	p := w.join(w.live[0], 0, tenant)
	c := w.join(w.live[1], 1, tenant)
	c.await(c.send(wamp.Subscribe, dict{"x_presence": dict{}}, room))
	p.publish(room, "1", nil)
	c.keep().last(5)
	p.await(p.send(wamp.Subscribe, dict{"x_presence": dict{}}, room))
	p.publish(room, "2", nil)
	w.Advance(time.Second)
	expect(t, c.got, "1", "2")
	expect(t, w.read(w.live[0], tenant, room), "1", "2")
}

func TestRefusals(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a")
	join := func() *client { return w.join(w.live[0], 0, tenant) }
	unsubscribed := join()
	unresumed := join()
	unsubscribed.subscription = join().subscribe(room, dict{}).subscription
	unresumed.await(unresumed.send(wamp.Subscribe, dict{}, wamp.TopicPosition))
	for _, c := range []struct {
		got  message
		want string
	}{
		{join().subscribe("app.other", dict{}).last(5), wamp.ErrNoHistory},
		{join().subscribe("app.room.", dict{"match": "prefix"}).last(5), wamp.ErrInvalidArgument},
		{join().subscribe(room, dict{"x_newest": 100}).last(5), wamp.ErrInvalidArgument},
		{join().subscribe(room, dict{}).last(0), wamp.ErrInvalidArgument},
		{unresumed.subscribe(room, dict{}).last(5), wamp.ErrUnavailable},
		{unsubscribed.last(5), wamp.ErrNoSuchSubscription},
		{unsubscribed.getEvents(dict{}), wamp.ErrNotAuthorized},
	} {
		if !c.got.is(wamp.Error) || c.got[4] != c.want {
			t.Errorf("got %v, want %s", c.got, c.want)
		}
	}
}

func TestLastIsCompleteIfANodeJoinsDuringTheCall(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b")
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	w.Hold("b", "a")
	call := c.sendLast(5)
	w.boot("c")
	w.Advance(100 * time.Millisecond)
	w.Release("b", "a")
	if m := c.await(call); !m.is(wamp.Result) || !m.complete() {
		t.Fatalf("after a node joined during the call, the read returned %v, want a complete RESULT", m)
	}
}

func TestLastOmitsALateCopyThatArrivesDuringTheCall(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 2}, 0, "a", "b", "c")
	p := w.join(w.live[2], 0, tenant)
	for n := 1; n <= 3; n++ {
		p.publish(room, fmt.Sprint(n), dict{"x_once": []any{"stream", n}})
	}
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	w.Hold("b", "a")
	call := c.sendLast(5)
	w.Run()
	p.connect(w.live[2], 1, tenant)
	p.publish(room, "1", dict{"x_once": []any{"stream", 1}})
	w.Release("b", "a")
	expect(t, c.await(call).texts(), "2", "3")
}

func TestLastWaitsForASlowNode(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5}, 0, "a", "b")
	c := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	for w.Latency < 600*time.Millisecond { // gradually, so that the link stays up
		w.Latency += 100 * time.Millisecond
		w.Advance(3 * time.Second)
	}
	if m := c.await(c.sendLast(5)); !m.is(wamp.Result) || !m.complete() {
		t.Fatalf("with a slow peer, the read returned %v, want a complete RESULT", m)
	}
}

func TestFirstPublicationOnANewNodeReachesAKeptSubscription(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10}, 0, "a")
	subscriber := w.join(w.live[0], 0, tenant).keep()
	subscriber.last(10)
	n := w.boot("b")
	allLoops := w.Loops
	w.Loops = allLoops[:len(allLoops)-1] // the last worker falls behind with its mailbox
	w.until("the node is ready", func() bool { return n.Readiness().Ready })
	w.join(n, 1, tenant).send(wamp.Publish, dict{}, room, []any{"first"})
	w.Loops = allLoops
	w.Advance(time.Second)
	if len(subscriber.gaps) > 0 {
		t.Errorf("the subscriber has the gaps %v", subscriber.gaps)
	}
	expect(t, subscriber.got, "first")
}
