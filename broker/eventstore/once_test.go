package eventstore

import (
	"testing"

	"kleeblatt/internal/route/wire"
)

func idOf(n *testNode, number uint64) uint64 {
	var f wire.Frame
	n.store.NewOnceSequence("ann", []byte("stream")).AssignPublicationID(n.now, &f, number)
	return f.ID
}

// greet links a to b, which a knows in this slot.
func greet(a, b *testNode, slot uint8) {
	a.roster.LinkUp(a.now, slot, b.roster.localNodeRecord().ID, false)
	b.roster.LinkUp(b.now, slot, a.roster.localNodeRecord().ID, false)
	for range 3 {
		for _, direction := range [][2]*testNode{{a, b}, {b, a}} {
			for _, m := range direction[0].roster.Messages() {
				if m.Slot == slot {
					_ = direction[1].roster.Receive(direction[1].now, slot, m.Bytes, 0)
				}
			}
			direction[1].run(0)
		}
	}
}

func TestSipHashMatchesTheReference(t *testing.T) {
	if got := sipHash([2]uint64{0x0706050403020100, 0x0f0e0d0c0b0a0908}, 0x0706050403020100); got !=
		0x93f5f5799a932462 {
		t.Errorf("got %#x", got)
	}
}

func TestLaterPublicationOfASequenceIsFoundByItsID(t *testing.T) {
	n := newTestNode(1, DefaultMaxBytes)
	ann := n.store.NewOnceSequence("ann", []byte("stream"))
	bob := n.store.NewOnceSequence("bob", []byte("stream"))
	for _, own := range []uint64{0, 1<<publicationIDIndexBits - ann.idGenerator.numberOffset - 2, 1 << 40} {
		for _, distance := range []uint64{1, 2, 1 << publicationIDIndexBits} {
			var seen seenEventSet
			for i := range uint64(2000) {
				seen.add(1, bob.publicationID(i<<publicationIDIndexBits), 0)
			}
			seen.add(1, ann.publicationID(own+distance), 0)
			if got := seen.highestSeenOfSequence(ann.idGenerator, own+1); got != own+distance+1 {
				t.Errorf("from %d, the publication %d is found as %d", own+1, own+distance+1, got)
			}
		}
	}
}

// Without an identity secret, a subscriber who knew the sequence could compute its ids.
func TestPositionHidesTheSequence(t *testing.T) {
	n := newTestNode(1, DefaultMaxBytes)
	const id = 0x1122334455667788
	r := n.resume(nil)
	r.useSequence(id, func(x *onceSequenceState) { x.highestDeliveredSeq = 7 })
	r.sendPosition()
	p, err := n.store.ParsePosition(n.now, "ann", n.position)
	if err != nil || len(p.onceSequences) != 1 || p.onceSequences[0].id == id {
		t.Fatalf("the position is %+v: %v", p, err)
	}
	if got := n.resume(p).onceSequences.find(id, n.store).highestDeliveredSeq; got != 7 {
		t.Errorf("the resumed stream is at %d", got)
	}
}
