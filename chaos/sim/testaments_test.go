package sim

import (
	"testing"
	"time"
)

// A testament may arrive twice if it was first published because its node was declared gone, even
// if the subscriber's node has since reached that node. It must not repeat if its session had
// ended.
func TestATestamentThatComesAgain(t *testing.T) {
	now := int64(0)
	met := int64(50 * time.Second)

	for _, c := range []struct {
		name  string
		first time.Duration
		want  bool
	}{
		{"the node was declared gone", 46 * time.Second, true},
		{"the session had ended", 60 * time.Second, false},
	} {
		l := newLedger(func() int64 { return now })
		l.declaredGone = func(int, int, int64, int64) bool { return false }
		l.inheritedHandoffState = func(_, _ int, _, until int64) bool { return until < met }
		p := &publication{session: &session{node: 4, joinedAt: 1}, isTestament: true}
		sub := &subscription{session: &session{node: 2}}

		now = int64(c.first)
		l.onTestament(sub.session, sub, p)

		now = int64(100 * time.Second)
		if got := l.mayRepeatTestament(p, sub); got != c.want {
			t.Errorf("%s: the delivered testament may repeat: %v, want %v", c.name, got, c.want)
		}
	}
}

// A node that has reached only the duplicate of a peer can still inherit that peer's testaments
// from other nodes.
func TestReachingADuplicateIsNotReachingTheNode(t *testing.T) {
	w := NewWorld(Options{Seed: 1, Nodes: 3, Calm: true, Deserted: true})
	observer := w.sites[0]
	original := w.sites[1]
	duplicate := w.addSite(original.name)
	for _, s := range []*site{observer, original, duplicate} {
		s.start()
	}

	observer.recordPeerReached(duplicate.name, duplicate.process.simNode.Incarnation())

	for _, peer := range []*site{original, duplicate} {
		reached := !observer.ranWithoutReachingPeer(peer, w.now, w.now, w.now+1)
		if want := peer == duplicate; reached != want {
			t.Errorf("after contact with the duplicate, %s counts as reached: %t, want %t", peer.addr, reached, want)
		}
	}
}

func TestReachingAnEarlierProcessIsNotReachingItsSuccessor(t *testing.T) {
	peer := &site{startTimes: []int64{seconds(1), seconds(50)}}
	observer := &site{startTimes: []int64{seconds(1)}, peerReachedTimes: map[*site][]int64{peer: {seconds(2)}}}

	if observer.ranWithoutReachingPeer(peer, seconds(10), seconds(90), seconds(90)) {
		t.Error("the first process does not count as reached")
	}
	if !observer.ranWithoutReachingPeer(peer, seconds(60), seconds(90), seconds(90)) {
		t.Error("the second process counts as reached")
	}
}
