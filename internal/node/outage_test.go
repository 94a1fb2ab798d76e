package node

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/admin"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/link"
)

// linked is a subscriber and callee on b and a publisher and caller on a.
func linked(t *testing.T) (w *testWorld, a, b *Node, pub *fakeClient, sub *fakeLoop) {
	w = newWorld(t, 1, "a", "b")
	a, b = w.nodes[0], w.nodes[1]
	pub = w.join(a, 0)
	s := w.join(b, 0)
	s.send(codec.AppendSubscribe(nil, ser, 1, "t.x", wamp.Exact))
	s.send(codec.AppendRegister(nil, ser, 2, nil, "t.proc"))
	w.advance(time.Second)
	return w, a, b, pub, s.l
}

// atRestTime is what a node needs to find out that another one is silent to which it says nothing.
const atRestTime = 4 * time.Second

// outage is the same, but nothing gets through between them, and membership has given b up.
func outage(t *testing.T) (w *testWorld, a, b *Node, pub *fakeClient, sub *fakeLoop) {
	w, a, b, pub, sub = linked(t)
	w.dead["b"] = true
	w.advance(atRestTime)
	w.member(a, b, false)
	w.run()
	if p := a.executors[0].cluster.peers["b"]; p.state != gossip.Hidden || p.l.State() != link.Suspect {
		t.Fatalf("b is %v, its link %v", p.state, p.l.State())
	}
	return w, a, b, pub, sub
}

// hearOfRival makes a node take a higher epoch: there is another life of its name.
func hearOfRival(n *Node) {
	rival := gossip.Life{Epoch: n.life.Load().Epoch, Nonce: 99}
	n.executors[0].deliver(mail{kind: mailDo, do: func() {
		n.executors[0].cluster.feedGossip(gossip.Input{Kind: gossip.InMember, Name: n.name, Life: rival})
	}})
}

func publishOne(pub *fakeClient) {
	pub.send(codec.AppendPublish(nil, ser, 1, nil, "t.x", number(1, 0)))
}

// TestOutageWithinTheWindowLosesNoEvent: that membership gives a node up does not end what the link promises.
func TestOutageWithinTheWindowLosesNoEvent(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := outage(t)
	before := sub.sent
	for range 5 {
		publishOne(pub)
		w.advance(2 * time.Second)
	}
	pub.send(codec.AppendCall(nil, ser, 2, nil, "t.proc", number(1, 0)))
	pub.expect(wamp.Error) // at once: calls do not wait
	w.dead["b"] = false
	w.member(a, b, true)
	w.advance(5 * time.Second)
	if got := sub.sent - before; got != 5 {
		t.Errorf("%d events of 5 after the outage", got)
	}
	publishOne(pub)
	w.advance(10 * time.Millisecond)
	if got := sub.sent - before; got != 6 {
		t.Errorf("%d events of 6", got)
	}
	if p := a.executors[0].cluster.peers["b"]; p.lingers || p.state != gossip.Reachable {
		t.Errorf("b is %v, lingers %v", p.state, p.lingers)
	}
}

// TestOutageBeyondTheWindowIsCounted: once the link has given its frames up, nothing gathers for the node any more, but what its subscribers
// miss is counted to the last one, and they miss nothing more when it is back.
func TestOutageBeyondTheWindowIsCounted(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := outage(t)
	before := sub.sent
	publishOne(pub)
	w.advance(31 * time.Second)
	p := a.executors[0].cluster.peers["b"]
	lost, out := p.l.Stats().Lost, p.l.Stats().DataOut
	if lost == 0 {
		t.Error("what was given up is not counted")
	}
	for range 3 {
		publishOne(pub)
		w.advance(10 * time.Second) // beyond leave_grace, too
	}
	if s := p.l.Stats(); s.Lost != lost+3 || s.DataOut != out || s.WindowBytes != 0 {
		t.Errorf("three events for a node that is away: %+v", s)
	}
	w.dead["b"] = false
	w.member(a, b, true)
	w.advance(5 * time.Second)
	publishOne(pub)
	w.advance(10 * time.Millisecond)
	if got := sub.sent - before; got != 1 || p.lingers || p.state != gossip.Reachable {
		t.Errorf("%d events of the one after the outage, b is %v, lingers %v", got, p.state, p.lingers)
	}
}

// TestOutageThatIsForgotten: nobody comes back to subscriptions that are not known any more.
func TestOutageThatIsForgotten(t *testing.T) {
	t.Parallel()
	w, a, _, pub, _ := outage(t)
	p := a.executors[0].cluster.peers["b"]
	for p.state != gossip.Forgotten {
		if w.advance(time.Minute); w.now > int64(time.Hour) {
			t.Fatalf("b is still %v", p.state)
		}
	}
	lost := p.l.Stats().Lost
	publishOne(pub)
	w.run()
	if got := p.l.Stats().Lost; got != lost || p.lingers {
		t.Errorf("%d frames lost, %d before; lingers %v", got, lost, p.lingers)
	}
}

// TestOutageOfADeadProcess: where a redial is refused nobody will come back for what was sent.
func TestOutageOfADeadProcess(t *testing.T) {
	t.Parallel()
	w, a, _, pub, _ := outage(t)
	w.refuse["b"] = true
	w.advance(2 * time.Second)
	p := a.executors[0].cluster.peers["b"]
	before := p.l.Stats()
	publishOne(pub)
	w.run()
	if s := p.l.Stats(); s.DataOut != before.DataOut || s.WindowBytes != before.WindowBytes || p.lingers {
		t.Errorf("an event for a process that is gone: %+v", s)
	}
}

// TestOutageThatRejects: a firewall answers like the host of a dead process. As long as membership hears the node its subscribers miss nothing
// that fits the window. Where it does not either, nothing is kept; that this was wrong is told when the node is back.
func TestOutageThatRejects(t *testing.T) {
	t.Parallel()
	for _, heard := range []bool{true, false} {
		w, a, b, pub, sub := linked(t)
		var log strings.Builder
		a.log = slog.New(slog.NewTextHandler(&log, nil))
		before := sub.sent
		w.reject(b)
		w.member(a, b, heard)
		for range 5 {
			publishOne(pub)
			w.advance(2 * time.Second)
		}
		w.mend(b)
		w.member(a, b, true)
		w.advance(5 * time.Second)
		if got := sub.sent - before; heard && got != 5 {
			t.Errorf("%d events of 5", got)
		}
		if told := strings.Contains(log.String(), "was still running"); told == heard {
			t.Errorf("membership has heard it: %v, the log tells of a loss: %v", heard, told)
		}
	}
}

// TestOutageOfALife: a node takes a higher epoch while its link is up. Its subscribers miss nothing before the others have its part anew.
func TestOutageOfALife(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := linked(t)
	before := sub.sent
	first := *b.life.Load()
	hearOfRival(b)
	sent := 0
	for p := a.executors[0].cluster.peers["b"]; sent < 1000 && (p.life == first || p.state != gossip.Reachable); sent++ {
		pub.l.h.Received(pub.c, codec.AppendPublish(nil, ser, 1, nil, "t.x", number(1, 0)))
		for _, l := range w.loops {
			l.turn()
		}
		w.now += int64(100 * time.Microsecond)
	}
	w.advance(time.Second)
	lost := a.executors[0].cluster.peers["b"].l.Stats().LostKinds[link.LostEvent]
	if got := sub.sent - before; got+int(lost) != sent || sent < 3 {
		t.Errorf("%d events of %d have come, %d were lost", got, sent, lost)
	}
}

// TestOutageThatEndsOurLife: a node that is cut off takes a higher epoch. What its links kept for the others is lost, and counted.
func TestOutageThatEndsOurLife(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := linked(t)
	before := sub.sent
	w.dead["b"] = true
	for range 5 {
		publishOne(pub)
	}
	w.run()
	hearOfRival(a)
	w.run()
	w.mend(b)
	w.advance(5 * time.Second)
	var c admin.Counters
	a.executors[0].cluster.count(&c)
	if lost := c.Lost[link.LostEvent].Value; sub.sent != before || lost != 5 {
		t.Errorf("%d events of 5 have come, %d were counted as lost", sub.sent-before, lost)
	}
}
