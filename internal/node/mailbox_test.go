package node_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// A worker has to handle a peer's last responses before it learns that the peer is lost.
func TestBroadcastFollowsDeliveredFrames(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a", "b")
	a := w.Nodes[0]
	slot, workers := a.Peer("b").Info().Slot, node.ClusterWorkers(a.Core)
	workers.Deliver(uint8(slot), []byte("a response"), 1<<1)
	workers.Broadcast(worker.Input{Kind: worker.InNodeLost, Node: slot})
	if kinds := node.TakeMail(a.Core, 1); len(kinds) != 2 || kinds[0] != node.MailFrames || kinds[1] != node.MailInput {
		t.Errorf("the mailbox has the kinds %v", kinds)
	}
}

// Sessions that change the tables faster than the cluster loop can follow are paused.
func TestProposalsCountAgainstTheMailbox(t *testing.T) {
	t.Parallel()
	w := simtest.NewWorld(t, 2, "a")
	l := w.Nodes[0].Loops[1]
	h := l.Handler
	var most int64
	var clients []*simtest.Client
	for range 12 {
		clients = append(clients, w.Join(w.Nodes[0], 1))
	}
	for _, c := range clients {
		for i := range 4000 {
			if !l.Paused[c.Conn] {
				h.Received(c.Conn, codec.AppendSubscribe(nil, simtest.Serializer, uint64(i+1),
					fmt.Sprint("com.example.topic.", c.Conn, ".", i), wamp.Exact))
			}
			l.Deadline, _ = h.EndIteration(w.Now)
		}
		most = max(most, w.Nodes[0].Backlog(0))
		if l.Paused[c.Conn] {
			break
		}
	}
	if len(l.Paused) == 0 || most < node.MaxMailboxBytes/2 || most > node.MaxMailboxBytes+1<<20 {
		t.Errorf("%d sessions are paused, %d bytes wait", len(l.Paused), most)
	}
	w.Advance(10 * time.Millisecond)
	if n := w.Nodes[0].Backlog(0); len(l.Paused) != 0 || n != 0 {
		t.Errorf("afterwards %d sessions are paused, %d bytes wait", len(l.Paused), n)
	}
}

// A full mailbox does not hold up a loop's connections. Its mail is handled in order, including
// mail that arrives meanwhile.
func TestMailboxIsReadInBoundedSteps(t *testing.T) {
	t.Parallel()
	for _, backlog := range []int{
		node.MailsPerIteration, node.MailsPerIteration + 1, 2 * node.MailsPerIteration, 5000,
	} {
		w := simtest.NewWorld(t, 2, "a")
		n := w.Nodes[0]
		sent := 0
		handled := 0
		send := func() {
			want := sent
			sent++
			n.Core.Later(1, func() {
				if handled != want {
					t.Fatalf("mail %d was handled at position %d", want, handled)
				}
				handled++
			})
		}
		for range backlog {
			send()
		}
		w.AroundIteration = func(iteration func()) {
			before := handled
			iteration()
			if handled-before > node.MailsPerIteration {
				t.Fatalf("one iteration handled %d mailbox entries", handled-before)
			}
			if handled > 0 && sent == backlog {
				send()
			}
		}
		w.Run()
		if handled != sent {
			t.Errorf("the loop sleeps after %d of %d mails", handled, sent)
		}
	}
}
