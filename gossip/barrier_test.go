package gossip

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// wanted is the version that a barrier waits for, and the barrier's start time.
type wanted struct {
	version uint64
	since   int64
}

// settle notifies a host that its workers have applied all received changes.
func (nw *network) settle(h *host) {
	for _, e := range h.settled {
		nw.feed(h, Input{Kind: InSettled, Name: e.Name, Incarnation: e.Incarnation, Version: e.Version})
	}
	h.settled = h.settled[:0]
}

func (nw *network) barrier(name string, d time.Duration) {
	h := nw.host(name)
	h.token++
	h.barriers[h.token] = wanted{h.m.localSet.Version(), nw.now}
	nw.feed(h, Input{Kind: InBarrier, Token: h.token, Until: nw.now + int64(d)})
}

// checkBarrier checks that a barrier counts only nodes that have its version, or that have
// restarted since it began.
func (nw *network) checkBarrier(h *host, e *Effect) {
	b, open := h.barriers[e.Token]
	if !open {
		nw.t.Fatalf("%s: %s, but no such barrier is pending", h.name, describe(e))
	}
	delete(h.barriers, e.Token)

	have := 0
	for _, o := range nw.hosts {
		if o == h {
			continue
		}

		replica := o.m.servableSet(h.name, h.m.localSet.Incarnation())
		restartedSince := o.born > b.since
		hasVersion := replica != nil && (replica.Version() >= b.version || h.restarted > 0)
		if restartedSince || hasVersion {
			have++
		}
	}

	if e.Acked > have && !nw.forged {
		nw.t.Fatalf("%v: %v, but only %v nodes have the change", h.name, describe(e), have)
	}
	if e.Acked > e.Of {
		nw.t.Fatalf("%v: %v counts more acks than nodes", h.name, describe(e))
	}
}

// TestBarriers checks under random faults that each barrier ends exactly once and on time, and
// counts only nodes that have the change. Without faults, all nodes acknowledge it.
func TestBarriers(t *testing.T) {
	const limit = time.Second
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"a", "b", "c", "d"}[:rapid.IntRange(1, 4).Draw(t, "nodes")]
		w := newNetwork(t, rapid.Uint64().Draw(t, "seed"), names...)
		w.acks = true
		who := func(label string) string { return rapid.SampledFrom(names).Draw(t, label) }

		for range rapid.IntRange(1, 25).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0, 1, 2, 3, 4:
				a := who("proposer")
				w.propose(a, rapid.Bool().Draw(t, "add"), rapid.StringMatching("[a-f]").Draw(t, "element"))
				w.barrier(a, limit)
			case 5:
				w.cut(who("from"), who("to"))
			case 6:
				w.healAll()
			case 7:
				w.restart(who("restarted"))
			case 8:
				w.loss = rapid.SampledFrom([]float64{0, 0.3}).Draw(t, "loss")
			case 9:
				h := w.host(who("rival"))
				w.feed(h, Input{
					Kind:        InMember,
					Name:        h.name,
					Incarnation: Incarnation{Epoch: h.m.Self().Incarnation.Epoch, Nonce: 7},
				})
			}

			w.run(time.Duration(rapid.SampledFrom([]int{0, 5, 20, 100, 700, 3000}).Draw(t, "ms")) * time.Millisecond)
			w.check()
		}

		// Every barrier ends by its deadline, even while the faults last.
		w.run(limit + time.Duration(2*step))
		for _, h := range w.hosts {
			if len(h.barriers) > 0 {
				t.Fatalf("%v: the barriers %v are pending after their deadline", h.name, h.barriers)
			}
			if n := len(h.m.barrierGroups); n > 0 {
				t.Fatalf("%v: %v barrier groups remain after the deadline, want none", h.name, n)
			}
			if h.m.barrierDeadline != 0 {
				t.Fatalf("%v: the barrier deadline is still %v, want none", h.name, h.m.barrierDeadline)
			}
		}

		// Without faults, a barrier ends long before its deadline.
		w.healAll()
		w.loss = 0
		w.within(healTime)

		for _, h := range w.hosts {
			w.propose(h.name, true, "last")
			w.barrier(h.name, time.Hour)
		}
		w.run(100 * time.Millisecond)

		for _, h := range w.hosts {
			if len(h.barriers) > 0 {
				t.Fatalf("%s: a barrier is pending although all nodes have the change: %v\n%s",
					h.name, h.barriers, w.dump())
			}
			if !h.m.Settled() {
				t.Fatalf("%s is not settled\n%s", h.name, w.dump())
			}
		}
	})
}

// TestRefusalAheadOfAck checks that an owner receives a refusal before the ack of the same change,
// even if the link breaks in between.
func TestRefusalAheadOfAck(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "x", "y")
	s.up("a", incarnation(1), 2)
	s.control("a", deltaOf("a", a, 0))

	fx := s.step(Input{Kind: InRefuse, Name: "a", Element: "y"})
	s.step(Input{Kind: InSettled, Name: "a", Incarnation: incarnation(1), Version: 1})
	s.step(Input{Kind: InSettled, Name: "a", Incarnation: incarnation(1), Version: 2})
	fx = s.m.Flush(s.now, fx)
	s.want("first", fx, "→a refusal 1.1 y", "→a ack 1.1:2")
	if s.m.Unsent() {
		t.Fatal("frames are still unsent")
	}

	s.step(Input{Kind: InLink, Name: "a", Incarnation: incarnation(1)})
	fx = s.m.Flush(s.now, s.up("a", incarnation(1), 2))
	all := lines(fx)
	refusalAt := strings.Index(all, "refusal 1.1 y")
	if refusalAt < 0 {
		t.Fatalf("the refusal was not repeated after the link broke:\n%v", all)
	}
	if strings.Index(all, "ack 1.1:2") < refusalAt {
		t.Fatalf("the ack does not follow the refusal after the link broke:\n%v", all)
	}

	a.Remove("y")
	s.control("a", deltaOf("a", a, 2))
	s.step(Input{Kind: InLink, Name: "a", Incarnation: incarnation(1)})
	all = lines(s.up("a", incarnation(1), 3))
	if strings.Contains(all, "refusal") {
		t.Fatalf("a withdrawn element was refused again:\n%s", all)
	}
}

// TestAckOfAnotherIncarnationIsIgnored checks that acks and refusals count only for the current
// incarnation, and for versions and elements that exist.
func TestAckOfAnotherIncarnationIsIgnored(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)
	s.step(Input{Kind: InPropose, Add: true, Element: "x"})
	barriers := func(fx []Effect) (n int) {
		for i := range fx {
			if fx[i].Kind == FxBarrier {
				n++
			}
		}
		return n
	}

	n := barriers(s.step(Input{Kind: InBarrier, Token: 1, Until: s.now + int64(time.Second)}))
	n += barriers(s.control("a", appendAck(nil, incarnation(9), 1)))
	n += barriers(s.control("a", appendAck(nil, incarnation(10), 2)))
	n += barriers(s.control("a", appendAck(nil, incarnation(10), 0)))
	if n != 0 {
		t.Fatal("the barrier ended although no peer has the change")
	}

	n = barriers(s.control("a", appendAck(nil, incarnation(10), 1)))
	if n != 1 {
		t.Fatal("the barrier is pending although all peers have the change")
	}

	refusals := func(b []byte) int {
		return len(slices.DeleteFunc(s.control("a", b), func(e Effect) bool { return e.Kind != FxRefusal }))
	}
	if refusals(appendRefusal(nil, incarnation(9), "x")) != 0 {
		t.Fatal("a refusal for another incarnation was reported")
	}
	if refusals(appendRefusal(nil, incarnation(10), "z")) != 0 {
		t.Fatal("a refusal of an unknown element was reported")
	}
	if got := refusals(appendRefusal(nil, incarnation(10), "x")); got != 1 {
		t.Fatalf("a valid refusal was reported %v times, want once", got)
	}
}

// TestUnknownFrameKindIsSkipped checks that frame kinds of later versions are skipped and counted
// without an alarm.
func TestUnknownFrameKindIsSkipped(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)

	for kind := byte(firstUnknownKind); kind != 0; kind++ {
		s.want("nothing", s.control("a", []byte{1, kind, 1, 2, 3}))
	}
	if got := s.m.Stats().Unknown; got != 256-firstUnknownKind {
		t.Fatalf("%v unknown frames were counted, want %v", got, 256-firstUnknownKind)
	}

	all := lines(s.control("a", []byte{1, kindVersionAck}))
	if !strings.Contains(all, "alarm") {
		t.Fatalf("a malformed ack raised no alarm: %s", all)
	}
}

// TestManyBarriers checks that barriers share one group, so that their cost does not multiply with
// the number of nodes.
func TestManyBarriers(t *testing.T) {
	s := newSolo(t)
	for i := range 60 {
		s.up(fmt.Sprint("node", i), incarnation(1), 0)
	}

	const many = 10_000
	for i := range many {
		s.step(Input{Kind: InPropose, Add: true, Element: fmt.Sprint(i)})
		s.step(Input{Kind: InBarrier, Token: uint64(i), Until: s.now + int64(time.Second)})
	}
	if len(s.m.barrierGroups) != 1 {
		t.Fatalf("the barriers form %v groups, want 1", len(s.m.barrierGroups))
	}

	ended := 0
	for i := range 60 {
		for _, e := range s.control(fmt.Sprint("node", i), appendAck(nil, incarnation(10), many)) {
			if e.Kind == FxBarrier {
				ended++
			}
		}
	}

	if ended != many {
		t.Fatalf("the acks of all peers ended %v barriers, want %v", ended, many)
	}
	if n := len(s.m.barrierGroups); n != 0 {
		t.Fatalf("%v barrier groups remain after all acks, want none", n)
	}
}
