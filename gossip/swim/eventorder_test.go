package swim

import (
	"maps"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"
)

// A node that gets EvJoined before any member event would accept clients with empty tables. A
// member's event must therefore be queued before the member becomes visible.
func TestMemberEventIsQueuedBeforeMemberIsVisible(t *testing.T) {
	n := &Swim{
		cfg: Config{Name: "a"}, mailbox: newMailbox(), members: map[string]*member{},
		rejoinSignal: make(chan struct{}, 1), saveAddrsSignal: make(chan struct{}, 1),
	}
	b := tags{
		Tags:               Tags{Incarnation: Incarnation{Epoch: 1, Nonce: 1}, Proto: 1},
		initialIncarnation: Incarnation{Epoch: 1, Nonce: 1},
	}

	n.mailbox.mu.Lock() // blocks the queueing of events
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		n.onMemberAlive(&serf.Member{Name: "b", Tags: b.encode(), Addr: []byte{10, 0, 0, 2}, Port: 7946})
	}()

	for range 100_000 {
		runtime.Gosched()
		if !n.mu.TryLock() {
			continue
		}
		alive := n.aliveCount()
		n.mu.Unlock()
		if alive > 0 {
			t.Error("a member is visible before its event is queued")
			break
		}
	}

	n.mailbox.mu.Unlock()
	<-ended

	reported := n.mailbox.takeQueuedEvents(nil)
	if len(reported) != 1 {
		t.Fatalf("the queued events are %+v, want one", reported)
	}
	if reported[0].Name != "b" {
		t.Errorf("the event names the member %q, want b", reported[0].Name)
	}
	if !reported[0].Alive {
		t.Error("the event reports the new member as dead")
	}
}

// TestJoinedFollowsAllMemberEvents checks that a node joining a cluster of two reports EvJoined
// only after both members.
func TestJoinedFollowsAllMemberEvents(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)
		eventually(t, time.Second, "the node joins", c.joined)
		synctest.Wait()
		reported := len(c.events(EvJoined))

		// Repeat the join with the event for b delayed. No time may pass meanwhile, because
		// gossip about b would add it again.
		c.Swim.mu.Lock()
		all := maps.Clone(c.members)
		delete(c.members, "b")
		c.localTags.hasJoined = false
		c.joinReported = false
		c.Swim.mu.Unlock()

		c.maybeReportJoined(nil, true, 0)
		synctest.Wait()
		if len(c.events(EvJoined)) != reported {
			t.Error("EvJoined was reported before member b")
		}

		c.Swim.mu.Lock()
		c.members = all
		c.Swim.mu.Unlock()
		signalChannel(c.rejoinSignal) // as the delayed event does
		eventually(t, 2*time.Second, "joined with both", func() bool { return len(c.events(EvJoined)) == reported+1 })
	})
}
