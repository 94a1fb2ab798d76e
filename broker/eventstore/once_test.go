package eventstore

import "testing"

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
