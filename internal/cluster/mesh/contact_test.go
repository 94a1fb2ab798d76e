package mesh_test

import (
	"testing"
	"time"
)

// The event store asks how a peer has ended when the first status of its successor arrives, which
// can be after a reconnect.
func TestOnlyTheSameIncarnationUndoesAClose(t *testing.T) {
	p := newFakePair(t)
	peer := p.atA.peer
	reconnect := func() {
		t.Helper()
		ups := len(p.atA.ups)
		for c := range p.a.conns {
			p.a.Reset(c)
		}
		p.run(3 * time.Second)
		if len(p.atA.ups) == ups {
			t.Fatalf("the link has not reconnected:\n%s", &p.a.log)
		}
	}
	peer.MarkGreeted()
	p.run(3 * time.Second)
	reconnect()
	if peer.Greeted().ClosedAfter() != 0 {
		t.Error("a peer that has reconnected still counts as closed")
	}
	successor := p.add("b", "key")
	p.loops = []*fakeLoop{p.a, successor}
	for c := range p.b.conns {
		p.a.conns[c] = nil
	}
	successor.link("a")
	reconnect()
	reconnect()
	if peer.Greeted().ClosedAfter() == 0 {
		t.Error("the reconnect of its successor has erased the close of a crashed peer")
	}
}

func TestCloseCountsEvenIfTheStatusWasTheLastMessage(t *testing.T) {
	p := newFakePair(t)
	peer := p.atA.peer
	p.run(time.Second)
	peer.MarkGreeted()

	for c := range p.a.conns {
		p.a.Reset(c)
	}
	p.loops = []*fakeLoop{p.a}
	p.run(time.Millisecond)

	if peer.Greeted().ClosedAfter() == 0 {
		t.Error("the peer has closed its connection, but does not count as closed")
	}
}
