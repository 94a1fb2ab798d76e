package integration

import (
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/link"
)

// outage is simtest.NewLinkedPair after b has been isolated and a's membership has declared it
// dead.
func outage(t *testing.T) (w *simtest.World, a, b *simtest.Node, pub *simtest.Client, sub *simtest.Loop) {
	w, a, b, pub, sub = simtest.NewLinkedPair(t, nil)
	w.Isolated["b"] = true
	w.Advance(simtest.IdleDetection)
	w.SetMember(a, b, false)
	w.Run()
	if p := a.Peer("b"); p.State() != gossip.Hidden || p.Machine().State() != link.Suspect {
		t.Fatalf("b is %v, its link %v", p.State(), p.Machine().State())
	}
	return w, a, b, pub, sub
}

// reportRival reports another incarnation of a node to it, so that it takes a higher epoch.
func reportRival(n *simtest.Node) {
	n.OnMembership(swim.Event{
		Kind:        swim.EvGhost,
		Incarnation: swim.Incarnation{Epoch: n.Incarnation().Epoch, Nonce: 99},
	})
}

// The link's delivery guarantee holds although membership has declared the peer dead.
func TestOutageWithinTheWindowLosesNoEvent(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := outage(t)
	before := sub.Sent
	for range 5 {
		pub.PublishOne()
		w.Advance(2 * time.Second)
	}
	pub.Send(codec.AppendCall(nil, simtest.Serializer, 2, nil, "t.proc", simtest.Number(1, 0)))
	pub.Expect(wamp.Error) // at once: calls do not wait
	w.Isolated["b"] = false
	w.SetMember(a, b, true)
	w.Advance(5 * time.Second)
	if got := sub.Sent - before; got != 5 {
		t.Errorf("%d events of 5 after the outage", got)
	}
	pub.PublishOne()
	w.Advance(10 * time.Millisecond)
	if got := sub.Sent - before; got != 6 {
		t.Errorf("%d events of 6", got)
	}
	if p := a.Peer("b"); p.Lingers() || p.State() != gossip.Reachable {
		t.Errorf("b is %v, lingers %v", p.State(), p.Lingers())
	}
}

// Once the link has discarded its window it queues nothing more, but counts every event that the
// subscribers miss. Delivery resumes when the peer returns.
func TestOutageBeyondTheWindowIsCounted(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := outage(t)
	before := sub.Sent
	pub.PublishOne()
	w.Advance(31 * time.Second)
	p := a.Peer("b")
	lost, out := p.Machine().Stats().Lost, p.Machine().Stats().DataOut
	if lost == 0 {
		t.Error("what was given up is not counted")
	}
	for range 3 {
		pub.PublishOne()
		w.Advance(10 * time.Second) // beyond leave_grace, too
	}
	if s := p.Machine().Stats(); s.Lost != lost+3 || s.DataOut != out || s.WindowBytes != 0 {
		t.Errorf("three events for a node that is away: %+v", s)
	}
	w.Isolated["b"] = false
	w.SetMember(a, b, true)
	w.Advance(5 * time.Second)
	pub.PublishOne()
	w.Advance(10 * time.Millisecond)
	if got := sub.Sent - before; got != 1 || p.Lingers() || p.State() != gossip.Reachable {
		t.Errorf("%d events of the one after the outage, b is %v, lingers %v", got, p.State(), p.Lingers())
	}
}

func TestNoEventsForForgottenPeer(t *testing.T) {
	t.Parallel()
	w, a, _, pub, _ := outage(t)
	p := a.Peer("b")
	for p.State() != gossip.Purged {
		w.Advance(time.Minute)
		if w.Now > int64(time.Hour) {
			t.Fatalf("b is still %v", p.State())
		}
	}
	lost := p.Machine().Stats().Lost
	pub.PublishOne()
	w.Run()
	if got := p.Machine().Stats().Lost; got != lost || p.Lingers() {
		t.Errorf("%d frames lost, %d before; lingers %v", got, lost, p.Lingers())
	}
}

// The firewall looks like the host of a crashed process, but each event is delivered or counted as
// lost.
func TestOutageBehindRejectingFirewall(t *testing.T) {
	t.Parallel()
	for _, alive := range []bool{true, false} {
		for interval, want := range map[time.Duration]int{2 * time.Second: 5, 20 * time.Second: 0} {
			w, a, b, pub, sub := simtest.NewLinkedPair(t, nil)
			before := sub.Sent
			w.Reject(b)
			w.SetMember(a, b, alive)
			for range 5 {
				pub.PublishOne()
				w.Advance(interval)
			}
			w.Restore(b)
			w.SetMember(a, b, true)
			w.Advance(10 * time.Second)
			got, lost := sub.Sent-before, int(a.Peer("b").Machine().Stats().LostKinds[link.LostEvent])
			if got != want || got+lost != 5 {
				t.Errorf("member is alive: %v; of 5 events every %v, %d arrive and %d are counted as lost",
					alive, interval, got, lost)
			}
		}
	}
}

// The peer takes a higher epoch while its link is up. Each event is either delivered or counted as
// lost.
func TestEventsDuringPeersNewIncarnation(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := simtest.NewLinkedPair(t, nil)
	before := sub.Sent
	first := b.Incarnation()
	reportRival(b)
	sent := 0
	for p := a.Peer("b"); sent < 1000 && (p.Info().Incarnation == first || p.State() != gossip.Reachable); sent++ {
		pub.Loop.Handler.Received(pub.Conn,
			codec.AppendPublish(nil, simtest.Serializer, 1, nil, "t.x", simtest.Number(1, 0)))
		for _, l := range w.Loops {
			l.RunIteration()
		}
		w.Now += int64(100 * time.Microsecond)
	}
	w.Advance(time.Second)
	lost := a.Peer("b").Machine().Stats().LostKinds[link.LostEvent] + sub.Worker().Stats().EventsQuarantined
	if got := sub.Sent - before; got+int(lost) != sent || sent < 3 {
		t.Errorf("%d events of %d have come, %d were lost", got, sent, lost)
	}
}

func TestNewIncarnationCountsQueuedEventsAsLost(t *testing.T) {
	t.Parallel()
	w, a, b, pub, sub := simtest.NewLinkedPair(t, nil)
	before := sub.Sent
	w.Isolated["b"] = true
	for range 5 {
		pub.PublishOne()
	}
	w.Run()
	reportRival(a)
	w.Run()
	w.Restore(b)
	w.Advance(5 * time.Second)
	lost := scrape.Sum(a.Sample().Metrics(), `kleeblatt_lost_total{kind="event"}`)
	if sub.Sent != before || lost != 5 {
		t.Errorf("%d events of 5 have come, %d were counted as lost", sub.Sent-before, lost)
	}
}
