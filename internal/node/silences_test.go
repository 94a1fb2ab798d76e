package node

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/worker"
)

// TestSilencesAreTold: who asks whether all has arrived is told when any two nodes did not hear of each other, in the time of
// its own clock.
func TestSilencesAreTold(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, "a", "b", "c")
	a, b, c := w.nodes[0].executors[0], w.nodes[1].executors[0], w.nodes[2].executors[0]
	w.advance(time.Minute)
	at := func(o *executor, ago int64) int64 { return o.worker.TrailTime(o.loop.Now()) - ago }
	b.cluster.trails.late.ended = []worker.TrailSpan{{From: at(b, 20_000), Until: at(b, 10_000)}}
	c.cluster.trails.late.ended = []worker.TrailSpan{{From: at(c, 12_000), Until: at(c, 5000)}, {From: at(c, 2000), Until: at(c, -1000)}}
	var got []round
	a.deliver(mail{kind: mailDo, do: func() { a.cluster.arrived(func(x round) { got = append(got, x) }) }})
	w.run()
	want := []worker.TrailSpan{{From: at(a, 20_000), Until: at(a, 5000)}, {From: at(a, 2000), Until: at(a, -1000)}}
	if len(got) != 1 || !got[0].all || !slices.Equal(got[0].late, want) {
		t.Errorf("%+v, want %v", got, want)
	}
}

// TestOthersReachMore: a node that this one takes for dead may be there for others, with clients that publish.
func TestOthersReachMore(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, "a", "b", "c")
	a := w.nodes[0].executors[0]
	w.advance(time.Minute)
	for _, alone := range []bool{true, false} {
		if alone {
			w.nodes[1].executors[0].cluster.peers["c"].state = gossip.Gone
		} else {
			w.nodes[1].executors[0].cluster.peers["c"].state = gossip.Reachable
		}
		a.cluster.peers["c"].state, a.cluster.peers["c"].alive = gossip.Gone, false
		var got []bool
		a.deliver(mail{kind: mailDo, do: func() { a.cluster.arrived(func(x round) { got = append(got, x.all) }) }})
		w.run()
		if !slices.Equal(got, []bool{alone}) {
			t.Errorf("all has arrived: %v, where others reach it: %v", got, !alone)
		}
	}
}

// TestSilencesAreNoted: a node that was cut off for a while, and one that has died.
func TestSilencesAreNoted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "b", "c")
	o := w.nodes[0].executors[0].cluster
	w.advance(time.Minute)
	w.dead["b"] = true
	w.advance(time.Second)
	w.mend(w.nodes[1])
	w.advance(time.Second)
	if list := o.silences(); len(list) > 0 {
		t.Fatalf("a moment counts: %v", list)
	}
	for _, dies := range []bool{false, true} {
		w.advance(2 * time.Minute)
		began := o.h.worker.TrailTime(o.h.loop.Now())
		w.dead["b"] = true
		w.advance(10 * time.Second)
		if list := o.silences(); len(list) != 1 || list[0].From > began || list[0].Until < began+9000 {
			t.Errorf("meanwhile: %v, since %d", list, began)
		}
		if dies {
			w.kill(w.nodes[1])
		} else {
			w.mend(w.nodes[1])
		}
		w.advance(5 * time.Second)
		if list := o.silences(); len(list) != 1 || list[0].From > began || list[0].Until < began+10_000 {
			t.Errorf("it has died (%v): %v, since %d", dies, list, began)
		}
	}
}

// TestSilenceOfAReturnedNode: other nodes had given it up, and then it comes with all that it had kept for them.
func TestSilenceOfAReturnedNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, "a", "b")
	o := w.nodes[0].executors[0].cluster
	w.advance(time.Minute)
	began := o.h.worker.TrailTime(o.h.loop.Now())
	w.dead["b"] = true
	w.advance(5 * time.Second)
	w.member(w.nodes[0], w.nodes[1], false)
	w.advance(45 * time.Second)
	if s := o.peers["b"].state; s != gossip.Gone && s != gossip.Forgotten {
		t.Fatalf("after 45 s b is %v", s)
	}
	w.mend(w.nodes[1])
	w.member(w.nodes[0], w.nodes[1], true)
	w.advance(5 * time.Second)
	if list := o.silences(); len(list) != 1 || list[0].From > began || list[0].Until < began+50_000 {
		t.Errorf("%v, since %d", list, began)
	}
}

// TestAForgottenKeeperIsTold: a node stands still for so long that another one forgets its subscriptions, and not for so long that
// their link gives anything up. Nothing but that node's word tells it that events have passed it by.
func TestAForgottenKeeperIsTold(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.gossip = func(c *gossip.Config) { c.LeaveGrace, c.Retain = 2*time.Second, 4*time.Second }
	w.populate(1, "a", "b")
	a, b := w.nodes[0], w.nodes[1]
	publisher, reader := w.join(a, 0), w.join(b, 0)
	reader.send(codec.AppendSubscribeOptions(nil, ser, 1, &codec.SubscribeOptions{Keep: true}, "t"))
	w.advance(time.Minute)

	running := slices.Clone(w.loops)
	w.loops = slices.DeleteFunc(w.loops, func(l *fakeLoop) bool { return l.h.n == b })
	w.advance(atRestTime)
	w.member(a, b, false)
	w.advance(10 * time.Second)
	if s := a.executors[0].cluster.peers["b"].state; s != gossip.Forgotten {
		t.Fatalf("b is %v", s)
	}
	publisher.send(codec.AppendPublish(nil, ser, 1, &codec.PublishOptions{}, "t", codec.Payload{}))
	w.loops = running
	w.member(a, b, true)
	w.advance(5 * time.Second)

	o, answered := b.executors[0].cluster, false
	o.h.deliver(mail{kind: mailDo, do: func() {
		o.askTrail("b", o.trails.list[0].name, &worker.TrailQuestion{Ago: 20_000}, func(p worker.TrailPart, all bool) {
			if answered = true; !all || !p.Complete || len(p.Events) != 1 {
				t.Errorf("b has %d events of 1; complete: %v, and all has arrived: %v", len(p.Events), p.Complete, all)
			}
		})
	}})
	if w.run(); !answered {
		t.Error("b does not answer")
	}
}
