package gossip

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// The replica of a member that was never linked counts against RetainBytes when its leave grace
// ends, even though it has no sessions to report as gone.
func TestRetainBytesOfNodesNeverShown(t *testing.T) {
	c := Config{
		Name:        "me",
		Incarnation: incarnation(10),
		Rand:        rand.New(rand.NewPCG(1, 1)).Uint64,
		LeaveGrace:  5 * time.Second,
		RetainBytes: 1,
	}
	c.CompareEvery = time.Hour // so that no comparison causes a tick
	s := &solo{t, New(c), int64(time.Hour)}

	s.up("b", incarnation(1), 0)
	s.step(Input{Kind: InMember, Name: "c", Incarnation: incarnation(1), Alive: true})
	s.control("b", deltaOf("c", partOf(incarnation(1), "x", "y"), 0))
	if len(s.m.Elements("c")) != 2 {
		t.Fatal("c's OR-Set did not arrive through b")
	}

	begun := s.now
	s.step(Input{Kind: InLink, Name: "b", Incarnation: incarnation(1), Up: false}) // and no further input arrives
	for s.m.Elements("c") != nil {
		next := s.m.earliestDeadline()
		if next == 0 {
			t.Fatal("the replica is still held, and no check is scheduled")
		}
		if next > begun+int64(c.LeaveGrace) {
			t.Fatalf("the replica's next check is %v after its arrival, want at most %v",
				time.Duration(next-begun), c.LeaveGrace)
		}
		s.now = max(next, s.now+1)
		s.step(Input{Kind: InTick})
	}
}

// An owner's served snapshot may be older than a replica that this node has forgotten. The node
// accepts it, but routes by it only after deltas have caught up. Rejecting it would repeat the
// request forever.
func TestOldSnapshotOfForgottenSetIsNotRouted(t *testing.T) {
	c := Config{
		Name:        "me",
		Incarnation: incarnation(10),
		Rand:        rand.New(rand.NewPCG(1, 1)).Uint64,
		HideAfter:   time.Second,
		LeaveGrace:  time.Second,
		Retain:      time.Second,
	}
	s := &solo{t, New(c), int64(time.Hour)}

	a := partOf(incarnation(1), "x", "y")
	old := a.Snapshot()
	_, _ = a.Add("z")
	s.up("a", incarnation(1), 0)
	s.control("a", deltaOf("a", a, 0))

	s.step(Input{Kind: InLink, Name: "a", Incarnation: incarnation(1), Up: false})
	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: false})
	s.after(2 * time.Second)
	s.after(2 * time.Second)
	if got := s.m.nodes["a"].state; got != Purged {
		t.Fatalf("after the retention time, the node is %v, want %v", got, Purged)
	}
	if got := s.m.nodes["a"].minRoutableVersion; got != 3 {
		t.Fatalf("the forgotten node's minimum routable version is %v, want 3", got)
	}

	_, _ = a.Add("w")
	s.up("a", incarnation(1), 4)
	s.want("the snapshot",
		s.control("a", appendSnapshotChunk(nil, "a", old, 0, old.Chunk(0, math.MaxInt))), "→a ask a@1.1 have 2")
	if n := s.m.nodes["a"]; n.state != Hidden {
		t.Errorf("the node is %v after an outdated snapshot, want it hidden", n.state)
	}

	s.control("a", deltaOf("a", a, 2))
	if got := s.m.nodes["a"].state; got != Reachable {
		t.Errorf("after the missing deltas, the node is %v, want %v", got, Reachable)
	}
	if got := s.m.nodes["a"].set.Version(); got != 4 {
		t.Errorf("after the missing deltas, the replica is at version %v, want 4", got)
	}
}

// TestLeaveGraceStartsAtLastPathLoss checks that the grace restarts when a hidden node regains its
// link and loses it again before catching up.
func TestLeaveGraceStartsAtLastPathLoss(t *testing.T) {
	c := Config{
		Name:        "me",
		Incarnation: incarnation(10),
		Rand:        rand.New(rand.NewPCG(1, 1)).Uint64,
		HideAfter:   time.Second,
		LeaveGrace:  5 * time.Second,
	}
	s := &solo{t, New(c), int64(time.Hour)}
	s.up("a", incarnation(1), 0)
	s.control("a", deltaOf("a", partOf(incarnation(1), "x"), 0))

	down := Input{Kind: InLink, Name: "a", Incarnation: incarnation(1), Up: false}
	s.step(down)
	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: false})
	s.after(4 * time.Second)

	s.up("a", incarnation(1), 9)
	s.after(3 * time.Second)
	s.step(down)
	s.after(4 * time.Second)
	if x := s.m.nodes["a"].state; x != Hidden {
		t.Errorf("4 s after the last link loss, the node is %v, want %v", x, Hidden)
	}

	s.after(time.Second)
	if x := s.m.nodes["a"].state; x != Gone {
		t.Errorf("5 s after the last link loss, the node is %v, want %v", x, Gone)
	}
}
