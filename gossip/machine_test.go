package gossip

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/crdt"
	"kleeblatt/internal/testing/testutil"
)

// solo is a single machine whose peers the test simulates.
type solo struct {
	t   *testing.T
	m   *Machine
	now int64
}

func incarnation(epoch uint64) Incarnation { return Incarnation{Epoch: epoch, Nonce: 1} }

func newSolo(t *testing.T) *solo {
	return &solo{
		t, New(Config{Name: "me", Incarnation: incarnation(10), Rand: rand.New(rand.NewPCG(1, 1)).Uint64}),
		int64(time.Hour),
	}
}

func (s *solo) step(in Input) []Effect {
	in.Now = s.now
	return s.m.Step(&in, nil)
}

func (s *solo) after(d time.Duration) []Effect {
	s.now += int64(d)
	return s.step(Input{Kind: InTick})
}

func (s *solo) up(name string, l Incarnation, head uint64) []Effect {
	return s.step(Input{Kind: InLink, Name: name, Incarnation: l, Version: head, Up: true})
}

func (s *solo) control(name string, b []byte) []Effect {
	return s.step(Input{Kind: InControl, Name: name, Bytes: b})
}

// lines formats effects, except for digest frames and wake-ups.
func lines(fx []Effect) string {
	var all []string
	for i := range fx {
		switch e := &fx[i]; {
		case e.Kind == FxWakeAt:
		case e.Kind == FxControl && e.Bytes[1] == kindDigest:
		case e.Kind == FxControl:
			all = append(all, "→"+e.Name+" "+Describe(e.Bytes))
		default:
			all = append(all, describe(e))
		}
	}
	return strings.Join(all, "; ")
}

func (s *solo) want(what string, fx []Effect, parts ...string) {
	s.t.Helper()
	got := lines(fx)
	if want := strings.Join(parts, "; "); got != want {
		s.t.Errorf("after the step %q, the effects differ:\n got %v\nwant %v", what, got, want)
	}
}

func deltaOf(owner string, p *crdt.Part, from uint64) []byte {
	d, _ := p.Delta(from, math.MaxInt)
	return appendDelta(nil, owner, &d, p.Hash(), d.To() == p.Version())
}

func partOf(l Incarnation, elements ...string) *crdt.Part {
	p := crdt.NewPart(l)
	for _, e := range elements {
		_, _ = p.Add(e)
	}
	return p
}

// An element stays routed when its removal arrives after a later add (P6).
func TestUnsubscribeOvertakenBySubscribe(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "t")
	a.Remove("t")
	_, _ = a.Add("t")
	s.up("a", incarnation(1), 0)

	s.want("the later add first", s.control("a", deltaOf("a", a, 2)), "→a ask a@1.1 have 0")
	s.want("the earlier deltas", s.control("a", deltaOf("a", a, 0)),
		"add a t", "remove a t", "add a t", "reached a:3")
	s.want("again", s.control("a", deltaOf("a", a, 1)))

	if !s.m.nodes["a"].set.Contains("t") {
		t.Error("the replica lacks the element that was added last")
	}
	if got := len(s.m.nodes["a"].bufferedDeltas); got != 0 {
		t.Errorf("%v deltas are buffered after the gap has closed, want none", got)
	}
}

// Out-of-order deltas are buffered up to a limit, and applied when the gap closes.
func TestDeltasBeyondGapAreBuffered(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2", "3", "4")
	s.up("a", incarnation(1), 0)
	frame := func(from, to uint64) []byte {
		d, _ := a.Delta(from, math.MaxInt)
		d.Ops = d.Ops[:to-from]
		return appendDelta(nil, "a", &d, a.Hash(), to == a.Version())
	}

	s.control("a", frame(1, 2))
	s.want("the next", s.control("a", frame(2, 3)))
	s.want("a delta within the buffered range", s.control("a", frame(1, 3)))
	s.want("the gap",
		s.control("a", frame(0, 1)), "add a 1", "reached a:1", "add a 2", "reached a:2", "add a 3", "reached a:3")
	s.want("the rest", s.control("a", frame(3, 4)), "add a 4", "reached a:4")

	s.m.cfg.BufferedBytes = 1000
	for range 100 {
		_, _ = a.Add("x")
		a.Remove("x")
	}
	for v := uint64(5); v < a.Version(); v++ {
		s.control("a", frame(v, v+1))
	}

	n := s.m.nodes["a"]
	if n.bufferedDeltaBytes > 1000 || n.bufferedDeltaBytes < 900 {
		t.Errorf("the full buffer holds %v bytes, want 900 to 1000", n.bufferedDeltaBytes)
	}

	s.control("a", frame(4, 5))
	if n.bufferedDeltaBytes != 0 {
		t.Errorf("%v bytes are buffered after the gap has closed, want none", n.bufferedDeltaBytes)
	}
	if n.set.Version() <= 5 {
		t.Errorf("the buffered deltas led to version %v, want more than 5", n.set.Version())
	}
	if !n.isReplicaOutdated() {
		t.Error("the replica counts as current, although the full buffer has dropped deltas")
	}
}

// A newer incarnation replaces the replica at once. Deltas of the older one are then always
// rejected, from any sender.
func TestStaleIncarnation(t *testing.T) {
	s := newSolo(t)
	old := partOf(incarnation(1), "old")
	young := partOf(incarnation(2), "young")
	s.up("b", incarnation(5), 0)
	s.up("a", incarnation(1), 0)
	s.control("a", deltaOf("a", old, 0))

	s.want("membership reports a newer incarnation",
		s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(2), Alive: true}),
		"hide a", "unroute a old", "a is hidden", "gone a@1.1", "→a heads a@2.1:0")
	s.want("a late delta by the old link", s.control("a", deltaOf("a", old, 0)))
	s.want("and by another", s.control("b", deltaOf("a", old, 0)))

	s.want("the new incarnation's delta", s.control("b", deltaOf("a", young, 0)))
	s.want("its link", s.up("a", incarnation(2), 1),
		"→a heads me@10.1:0 a@2.1:1 b@5.1:0", "show a", "add a young", "a is reachable", "reached a:1")

	s.want("the old incarnation's link", s.up("a", incarnation(1), 1), "a is suspect", "→a heads a@2.1:1")
	s.want("an old delta on that link", s.control("a", deltaOf("a", old, 0)))
	s.want("the new one's link again",
		s.up("a", incarnation(2), 1), "→a heads me@10.1:0 a@2.1:1 b@5.1:0", "a is reachable")

	s.want("membership calls the old one alive",
		s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true}))
	s.want("or dead", s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1)}))
	s.want("late again", s.control("b", deltaOf("a", old, 0)))
	s.want("the old incarnation's failure hides nothing", s.step(Input{Kind: InLinkSuspect, Name: "a"}), "a is suspect")
	s.want("after all", s.up("a", incarnation(2), 1), "→a heads me@10.1:0 a@2.1:1 b@5.1:0", "a is reachable")

	got := s.m.Parts()[0]
	if got.Incarnation != incarnation(2) {
		t.Errorf("the replica has the incarnation %v, want %v", got.Incarnation, incarnation(2))
	}
	if got.Entries != 1 {
		t.Errorf("the replica has %v entries, want 1", got.Entries)
	}
	if got.State != Reachable {
		t.Errorf("the node is %v, want %v", got.State, Reachable)
	}
}

// An OR-Set is accepted from any peer, but only if its owner is a member.
func TestSetsOfNonMembersAreRejected(t *testing.T) {
	s := newSolo(t)
	c := partOf(incarnation(3), "x")
	s.up("b", incarnation(5), 0)
	news := appendSummariesFrame(nil,
		[]setSummary{{Head: crdt.Head{Owner: "c", Incarnation: incarnation(3), Version: 1, Hash: c.Hash()}}})

	s.want("a summary of a non-member", s.control("b", news))
	s.want("a delta of the non-member", s.control("b", deltaOf("c", c, 0)))
	if len(s.m.Parts()) != 1 {
		t.Error("a non-member's OR-Set was stored")
	}

	s.step(Input{Kind: InMember, Name: "c", Incarnation: incarnation(3), Alive: true})
	s.want("news of a member", s.control("b", news), "→b ask c@3.1 have 0")
	s.want("its delta", s.control("b", deltaOf("c", c, 0)))
	s.want("a frame without a link", s.control("c", news))
	if s.m.nodes["c"].set.Len() != 1 {
		t.Error("a member's OR-Set was not accepted")
	}

	s.step(Input{Kind: InMember, Name: "c", Incarnation: incarnation(3)})
	_, _ = c.Add("y")
	s.control("b", deltaOf("c", c, 1))
	if s.m.nodes["c"].set.Len() != 1 {
		t.Error("a delta was accepted after membership reported the owner as failed")
	}
}

// A hidden node is shown only when its replica has reached the version from the handshake.
func TestHiddenNodeIsShownAtHandshakeVersion(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2", "3")

	s.want("up", s.up("a", incarnation(1), 3), "→a heads me@10.1:0 a@1.1:0", "→a ask a@1.1 have 0")
	d, _ := a.Delta(0, 1)
	s.want("a part of it", s.control("a", appendDelta(nil, "a", &d, crdt.Hash{}, false)))
	s.want("all", s.control("a", deltaOf("a", a, 1)),
		"show a", "add a 1", "add a 2", "add a 3", "a is reachable", "reached a:3")

	s.want("bytes are late", s.step(Input{Kind: InLinkSuspect, Name: "a"}), "a is suspect")
	s.want("29 s", s.after(29*time.Second))
	s.want("a frame over a one-way link", s.control("a", appendDigest(nil, s.m.DigestRoot())))
	s.want("30 s", s.after(time.Second), "hide a", "unroute a 1", "unroute a 2", "unroute a 3", "a is hidden")
	s.want("down", s.step(Input{Kind: InLink, Name: "a", Incarnation: incarnation(1)}))
	s.want("up again, behind", s.up("a", incarnation(1), 4), "→a heads me@10.1:0 a@1.1:3", "→a ask a@1.1 have 3")
	a.Remove("1")
	s.want("at its head", s.control("a", deltaOf("a", a, 3)),
		"show a", "add a 3", "add a 2", "a is reachable", "reached a:4")

	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})
	s.want("membership fails with the link up", s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1)}))
	s.want("and then the link", s.step(Input{Kind: InLinkSuspect, Name: "a"}), "a is suspect")
	s.want("no reconnect", s.after(reconnectGrace), "hide a", "unroute a 3", "unroute a 2", "a is hidden")
	s.want("it carries again", s.up("a", incarnation(1), 4),
		"→a heads me@10.1:0 a@1.1:4", "show a", "add a 3", "add a 2", "a is reachable", "reached a:4")

	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})
	s.want("a refused dial beside a path", s.step(Input{Kind: InVacant, Name: "a"}))
	s.step(Input{Kind: InLinkSuspect, Name: "a"})
	s.want("and without one",
		s.step(Input{Kind: InVacant, Name: "a"}), "hide a", "unroute a 3", "unroute a 2", "a is hidden")
	s.want("it lives", s.up("a", incarnation(1), 4), "→a heads me@10.1:0 a@1.1:4",
		"show a", "add a 3", "add a 2", "a is reachable", "reached a:4")
}

// Equal versions with different hashes raise an alarm, and force a refetch from the owner only.
func TestHashMismatchRefetchesFromOwner(t *testing.T) {
	s := newSolo(t)
	right := partOf(incarnation(1), "right", "both")
	wrong := partOf(incarnation(1), "wrong", "both")
	s.up("b", incarnation(5), 0)
	s.up("a", incarnation(1), 0)
	s.control("a", deltaOf("a", wrong, 0))
	encodeState := func(p *crdt.Part) []byte {
		return appendSummariesFrame(nil,
			[]setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1), Version: 2, Hash: p.Hash()}}})
	}

	alarm := "alarm: two replicas of the table of a (incarnation 1.1) differ at version 2: fetching the table from its owner"
	s.want("a third party differs", s.control("b", encodeState(right)), alarm, "→a ask a@1.1 have 2 full")
	s.want("again", s.control("b", encodeState(right)))

	snap := right.Snapshot()
	chunk := appendSnapshotChunk(nil, "a", snap, 0, snap.Chunk(0, math.MaxInt))
	s.want("an unrequested chunk", s.control("b", chunk))
	s.want("the owner's", s.control("a", chunk), "remove a wrong", "add a right", "reached a:2")

	s.now += int64(time.Minute)
	s.want("now the third party is known to be wrong", s.control("b", encodeState(wrong)))

	// A wrong hash at the end of a delta is detected immediately.
	_, _ = right.Add("more")
	d, _ := right.Delta(2, math.MaxInt)
	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})
	s.step(Input{Kind: InLinkSuspect, Name: "a"})
	s.want("a delta by a third party with a wrong hash", s.control("b", appendDelta(nil, "a", &d, crdt.Hash{1}, true)),
		"add a more", "reached a:3", strings.Replace(alarm, "2:", "3:", 1))
	s.want("only the owner is queried", s.after(5*time.Second))
	s.want("the owner is linked again", s.up("a", incarnation(1), 3), "→a heads me@10.1:0 a@1.1:0 b@5.1:0",
		"a is reachable", "→a ask a@1.1 have 3 full")

	// The owner's snapshot is older than the deltas applied since. The version must not decrease,
	// and a third node's later deltas cannot repair the replica.
	snap = right.Snapshot()
	_, _ = wrong.Add("more")
	_, _ = wrong.Add("bogus")
	_, _ = right.Add("meanwhile")
	s.want("a delta meanwhile", s.control("b", deltaOf("a", wrong, 3)), "add a bogus", "reached a:4")
	s.want("an untrusted replica is not served",
		s.control("b", appendFetchRequest(nil,
			&frame{setOwner: "a", incarnation: incarnation(1), requesterSetVersion: 2})), "→b heads a@1.1:0")

	s.want("the snapshot",
		s.control("a", appendSnapshotChunk(nil, "a", snap, 0, snap.Chunk(0, math.MaxInt))), "→a ask a@1.1 have 3")
	s.want("the owner's changes since", s.control("a", deltaOf("a", right, 3)),
		"remove a bogus", "add a meanwhile", "reached a:4")
	s.want("trusted again",
		s.control("b", appendFetchRequest(nil,
			&frame{setOwner: "a", incarnation: incarnation(1), requesterSetVersion: 4})), "→b heads a@1.1:4")
}

// A fetch moves to another peer when one does not respond or has nothing.
func TestFailedRequestGoesToAnotherPeer(t *testing.T) {
	s := newSolo(t)
	s.up("b", incarnation(5), 0)
	s.up("c", incarnation(6), 0)
	s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true})

	s.want("b knows", s.control("b",
		appendSummariesFrame(nil,
			[]setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1), Version: 7}}})),
		"→b ask a@1.1 have 0")
	s.want("one request at a time", s.control("c",
		appendSummariesFrame(nil,
			[]setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1), Version: 7}}})))

	s.want("b does not respond", s.after(defaultRequestTimeout))
	s.want("c is queried", s.after(defaultDelayBeforeFetch), "→c ask a@1.1 have 0")
	s.want("c has nothing",
		s.control("c",
			appendSummariesFrame(nil, []setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1)}}})))
	s.want("b again", s.after(defaultDelayBeforeFetch), "→b ask a@1.1 have 0")

	s.want("b goes", s.step(Input{Kind: InLink, Name: "b", Incarnation: incarnation(5)}), "b is suspect")
	s.want("c again", s.after(defaultDelayBeforeFetch), "→c ask a@1.1 have 0")

	s.want("the owner is back", s.up("a", incarnation(1), 0),
		"→a heads me@10.1:0 a@1.1:0 b@5.1:0 c@6.1:0", "show a", "a is reachable", "reached a:0")
	s.want("c does not respond", s.after(defaultRequestTimeout))
	s.want("the owner is queried", s.after(defaultDelayBeforeFetch), "→a ask a@1.1 have 0")
	s.want("the owner lacks the version",
		s.control("a",
			appendSummariesFrame(nil, []setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1)}}})))
	s.want("no further request", s.after(5*time.Second))
}

// TestChunks checks that chunks are accepted only in order, from the requested peer and for a
// single version. Changes after the snapshot are then requested.
func TestChunks(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2", "3", "4")
	s.up("a", incarnation(1), 6)
	snap := a.Snapshot()
	chunk := func(of *crdt.Snapshot, offset int) []byte {
		return appendSnapshotChunk(nil, "a", of, offset, of.Chunk(offset, 1))
	}
	n := s.m.nodes["a"]

	built := func(what string, want int) {
		t.Helper()
		got := 0
		if builder := n.fetch.snapshotBuilder; builder != nil {
			got = builder.Len()
		}
		if got != want {
			t.Errorf("%v: the partial snapshot has %v entries, want %v", what, got, want)
		}
	}

	s.control("a", chunk(snap, 1))
	built("it does not begin at the beginning", 0)

	s.control("a", chunk(snap, 0))
	s.control("a", chunk(snap, 2))
	s.control("a", chunk(snap, 0))
	built("a gap and a repetition", 1)

	s.control("a", chunk(snap, 1))
	built("the next", 2)

	a.Remove("1")
	later := a.Snapshot()
	s.control("a", chunk(later, 1))
	built("the middle of another version", 2)
	s.control("a", chunk(later, 0))
	built("its beginning", 1)

	s.control("a", chunk(later, 1))
	s.want("the last chunk, with newer changes left", s.control("a", chunk(later, 2)), "→a ask a@1.1 have 5")
	a.Remove("2")
	s.want("that", s.control("a", deltaOf("a", a, 5)), "show a", "add a 4", "add a 3", "a is reachable", "reached a:6")

	// A snapshot whose content does not match its header.
	s.want("news",
		s.control("a", appendSummariesFrame(nil,
			[]setSummary{{Head: crdt.Head{Owner: "a", Incarnation: incarnation(1), Version: 9}}})),
		"→a ask a@1.1 have 6")

	bad := crdt.NewPart(incarnation(1))
	for range 4 {
		_, _ = bad.Add("x")
		bad.Remove("x")
	}
	_, _ = bad.Add("y")

	b := appendSnapshotChunk(nil, "a", bad.Snapshot(), 0, []crdt.Entry{{Element: "z", Counter: 9}})
	got := lines(s.control("a", b))
	if !strings.HasPrefix(got, "alarm: the snapshot of the table of a received from a does not match its hash") {
		t.Errorf("a snapshot with a wrong hash had the effects %q, want an alarm about the hash", got)
	}
	if n.set.Version() != 6 {
		t.Errorf("a snapshot with a wrong hash changed the version from 6 to %v", n.set.Version())
	}

	s.want("the request is repeated", s.after(defaultDelayBeforeFetch), "→a ask a@1.1 have 6")
	s.now += int64(time.Second)
	b = appendSnapshotChunk(nil, "a", bad.Snapshot(), 0, []crdt.Entry{{Element: "z", Counter: 10}})
	got = lines(s.control("a", b))
	if !strings.HasPrefix(got, "alarm: a sent an invalid snapshot of the table of a") {
		t.Errorf("an entry beyond the snapshot's version had the effects %q, want an alarm", got)
	}
}

// TestSnapshotIsOvertaken checks that a replica that deltas have advanced beyond a snapshot in
// flight does not regress when the snapshot completes.
func TestSnapshotIsOvertaken(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2")
	snap := a.Snapshot()
	_, _ = a.Add("3")
	s.up("a", incarnation(1), 4)

	s.control("a", appendSnapshotChunk(nil, "a", snap, 0, snap.Chunk(0, 1)))
	s.control("a", deltaOf("a", a, 0))
	s.want("the last chunk",
		s.control("a", appendSnapshotChunk(nil, "a", snap, 1, snap.Chunk(1, 1))), "→a ask a@1.1 have 3")
}

// Readers share a snapshot as long as the log still reaches back to it. The number of snapshots is
// bounded, and the least recently read one is evicted.
func TestReadersShareServedSnapshot(t *testing.T) {
	s := newSolo(t)
	churn := func() {
		for range crdt.LogOpsMax {
			s.step(Input{Kind: InPropose, Add: true, Element: "x"})
			s.step(Input{Kind: InPropose, Element: "x"})
		}
	}

	s.step(Input{Kind: InPropose, Add: true, Element: "stays"})
	churn()
	for _, name := range []string{"a", "b"} {
		s.up(name, incarnation(1), 0)
	}

	ask := func(from string, have, version, offset uint64) string {
		f := frame{
			setOwner:            "me",
			incarnation:         incarnation(10),
			requesterSetVersion: have,
			setVersion:          version,
			firstEntryIndex:     offset,
		}
		return lines(s.control(from, appendFetchRequest(nil, &f)))
	}
	chunk := func(to string, v int) string {
		return fmt.Sprintf("→%s chunk me@10.1 version %d entries 0..1 of 1", to, v)
	}
	wantSame := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%v: the response is %q, want %q", what, got, want)
		}
	}

	v := 2*crdt.LogOpsMax + 1
	wantSame("too far behind", ask("a", 0, 0, 0), chunk("a", v))
	s.step(Input{Kind: InPropose, Add: true, Element: "y"})
	wantSame("the copy is shared", ask("b", 0, 0, 0), chunk("b", v))
	wantSame("by a delta", ask("a", uint64(v), 0, 0), fmt.Sprintf("→a delta me@10.1 %d..%d", v, v+1))
	wantSame("nothing newer", ask("a", uint64(v+1), 0, 0), fmt.Sprintf("→a heads me@10.1:%d", v+1))

	s.step(Input{Kind: InPropose, Element: "y"})
	churn()
	v = 4*crdt.LogOpsMax + 3
	wantSame("no delta leads on from the copy", ask("b", 0, 0, 0), chunk("b", v))
	if len(s.m.servedSnapshots) != 2 {
		t.Fatalf("after the log was trimmed, %v snapshots are served, want 2", len(s.m.servedSnapshots))
	}

	f := frame{setOwner: "me", incarnation: incarnation(10), requesterSetVersion: uint64(v), forceSnapshot: true}
	wantSame("a copy that is no newer does not do", lines(s.control("a", appendFetchRequest(nil, &f))), chunk("a", v))
	if len(s.m.servedSnapshots) != 3 {
		t.Fatalf("after a forced snapshot, %v snapshots are served, want 3", len(s.m.servedSnapshots))
	}

	// Reading the oldest snapshot again makes the second one the next to be evicted.
	first := s.m.servedSnapshots[0].snapshot.Version()
	second := s.m.servedSnapshots[1]
	s.now += ms
	wantSame("going on with the oldest", ask("a", 0, first, 0), chunk("a", int(first)))
	for range 3 {
		s.now += ms
		churn()
		ask("a", 0, 0, 0)
	}
	if got := len(s.m.servedSnapshots); got != maxServedSnapshots {
		t.Errorf("after an eviction, %v snapshots are served, want %v", got, maxServedSnapshots)
	}
	if got := s.m.servedSnapshots[0].snapshot.Version(); got != first {
		t.Errorf("the oldest snapshot has version %v, want the recently read %v", got, first)
	}
	if slices.Contains(s.m.servedSnapshots, second) {
		t.Error("the least recently read snapshot was not evicted")
	}

	v = int(s.m.Self().Version)
	wantSame("going on with one that is gone", ask("a", 0, 7, 5), chunk("a", v))
	wantSame("another life",
		lines(s.control("a", appendFetchRequest(nil, &frame{setOwner: "me", incarnation: incarnation(9)}))),
		"→a heads me@9.1:0")
	wantSame("a stranger",
		lines(s.control("a", appendFetchRequest(nil, &frame{setOwner: "who", incarnation: incarnation(9)}))),
		"→a heads who@9.1:0")

	s.after(time.Duration(servedSnapshotTTL))
	if len(s.m.servedSnapshots) != 0 {
		t.Errorf("%v snapshots are held after their expiry, want none", len(s.m.servedSnapshots))
	}
}

// A node raises its epoch above that of a rival with its name and an equal or higher epoch, and
// republishes its elements under the new incarnation.
func TestRivalIncarnationRaisesEpoch(t *testing.T) {
	s := newSolo(t)
	for i, e := range []string{"x", "y", "z"} {
		s.step(Input{Kind: InPropose, Add: true, Element: e, Token: uint64(i)})
	}
	s.step(Input{Kind: InPropose, Element: "x"})
	s.up("a", incarnation(1), 0)
	other := func(l Incarnation) Input { return Input{Kind: InMember, Name: "me", Incarnation: l} }

	s.want("one of our past", s.step(other(incarnation(9))))
	s.want("ourselves", s.step(other(incarnation(10))))

	fx := s.step(other(Incarnation{Epoch: 10}))
	if got := lines(fx); !strings.HasPrefix(got, "a is suspect; reborn as 11.") {
		t.Errorf("a rival with the same epoch had the effects %q, want a suspect peer and epoch 11", got)
	}
	if len(fx) < 2 {
		t.Errorf("a rival with the same epoch had %v effects, want at least 2", len(fx))
	}

	s.step(Input{Kind: InPropose, Add: true, Element: "v"})
	s.want("nothing is sent on links of the old incarnation", s.m.Flush(s.now, nil))
	self := s.m.Self()
	if self.Incarnation.Epoch != 11 {
		t.Errorf("the new incarnation has epoch %v, want 11", self.Incarnation.Epoch)
	}
	if self.Entries != 3 {
		t.Errorf("the new incarnation has %v entries, want 3", self.Entries)
	}
	if self.Version != 3 {
		t.Errorf("the new incarnation is at version %v, want 3", self.Version)
	}

	s.want("at most once a second", s.step(other(incarnation(30))))
	s.want("until then", s.after(999*time.Millisecond))
	s.after(time.Millisecond)
	if e := s.m.Self().Incarnation.Epoch; e != 31 {
		t.Errorf("a second after a rival with epoch 30 appeared, the epoch is %v, want 31", e)
	}

	s.now += int64(time.Minute)
	s.up("a", incarnation(1), 0)
	s.control("a",
		appendSummariesFrame(nil, []setSummary{{crdt.Head{Owner: "me", Incarnation: s.m.Self().Incarnation}, true}}))
	if e := s.m.Self().Incarnation.Epoch; e != 32 {
		t.Errorf("after a tombstone for this incarnation, the epoch is %v, want 32", e)
	}

	s.now += int64(time.Minute)
	fx = s.step(Input{Kind: InHead, Name: "me", Incarnation: s.m.Self().Incarnation, Version: 1000})
	if got := lines(fx); !strings.HasPrefix(got, "alarm: peers have table changes") {
		t.Errorf("a head beyond the own version had the effects %q, want an alarm", got)
	}
	if e := s.m.Self().Incarnation.Epoch; e != 33 {
		t.Errorf("after a head beyond the own version, the epoch is %v, want 33", e)
	}

	s.now += int64(time.Minute)
	s.step(Input{Kind: InTick})
	s.want("an epoch that cannot be", s.step(other(incarnation(math.MaxUint64))))
}

// A shutdown notice tombstones the incarnation, and any peer can relay it.
func TestRetire(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "x")
	s.up("b", incarnation(5), 0)
	s.up("a", incarnation(1), 0)
	s.control("a", deltaOf("a", a, 0))
	goodbye := appendShutdownNotice(nil, "a", incarnation(1), 1)
	s.up("c", incarnation(6), 0)

	s.want("goodbye", s.control("b", goodbye), "hide a", "unroute a x", "a is hidden", "gone a@1.1", "a is left",
		"→a heads a@1.1:0†", "→c retire a@1.1 at 1")
	s.want("twice", s.control("b", goodbye))
	s.want("its delta", s.control("b", deltaOf("a", a, 0)))
	s.want("its link", s.up("a", incarnation(1), 1), "→a heads a@1.1:0†")
	s.want("other peers are notified", s.up("c", incarnation(6), 0),
		"→c heads me@10.1:0 a@1.1:0† b@5.1:0 c@6.1:0")

	s.want("a new incarnation", s.up("a", incarnation(2), 0), "a is hidden",
		"→a heads me@10.1:0 a@2.1:0 b@5.1:0 c@6.1:0", "show a", "a is reachable", "reached a:0")
	s.want("its shutdown, learned from a summary",
		s.control("b",
			appendSummariesFrame(nil, []setSummary{{crdt.Head{Owner: "a", Incarnation: incarnation(2)}, true}})),
		"hide a", "a is hidden", "gone a@2.1", "a is left", "→a heads a@2.1:0†", "→c retire a@2.1 at 0")

	s.step(Input{Kind: InPropose, Add: true, Element: "mine"})
	s.want("we leave", s.step(Input{Kind: InRetire}),
		"→b delta me@10.1 0..1", "→c delta me@10.1 0..1", "→b retire me@10.1 at 1", "→c retire me@10.1 at 1")
	s.want("once", s.step(Input{Kind: InRetire}))
	s.want("not a rival",
		s.control("b",
			appendSummariesFrame(nil, []setSummary{{crdt.Head{Owner: "me", Incarnation: incarnation(10)}, true}})))
}

// The changes of a loop iteration are sent as one delta, split only to fit the frame limit.
func TestIterationSendsOneDelta(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)
	s.up("b", incarnation(2), 0)

	for i := range 100 {
		s.want("applied at once",
			s.step(Input{Kind: InPropose, Add: true, Element: fmt.Sprint(i), Token: uint64(i)}), "applied")
	}
	s.want("no change", s.step(Input{Kind: InPropose, Add: true, Element: "7"}), "applied")
	s.want("no change", s.step(Input{Kind: InPropose, Element: "none"}), "applied")
	s.want("flush", s.m.Flush(s.now, nil), "→a delta me@10.1 0..100", "→b delta me@10.1 0..100")
	s.want("nothing new", s.m.Flush(s.now, nil))

	s.want("too long", s.step(Input{Kind: InPropose, Add: true, Element: strings.Repeat("x", crdt.ElementBytesMax+1)}),
		"refused: crdt: element too long")

	for range crdt.LogOpsMax {
		s.step(Input{Kind: InPropose, Add: true, Element: "x"})
		s.step(Input{Kind: InPropose, Element: "x"})
	}
	s.want("more than the log holds", s.m.Flush(s.now, nil), "→a heads me@10.1:32868", "→b heads me@10.1:32868")

	for i := range 20_000 {
		s.step(Input{Kind: InPropose, Add: true, Element: strings.Repeat("y", 40) + fmt.Sprint(i)})
	}
	s.m.Flush(s.now, nil)

	for i := range 10 {
		s.step(Input{Kind: InPropose, Add: true, Element: strings.Repeat("z", crdt.ElementBytesMax-i)})
	}
	fx := s.m.Flush(s.now, nil)
	if len(fx) < 10 {
		t.Errorf("ten large elements were sent in %v frames, want at least 10", len(fx))
	}
	for _, e := range fx {
		if len(e.Bytes) > defaultMaxFrameBytes {
			t.Errorf("a frame has %v bytes, want at most %v", len(e.Bytes), defaultMaxFrameBytes)
		}
	}
}

// TestChurnFlat checks that a million adds and removes do not grow the heap of the owner or a
// replica. A quick run has a tenth of them, and still detects a leak of three bytes each.
func TestChurnFlat(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	owner := newSolo(t)
	copyOf := newSolo(t)
	copyOf.m = New(Config{Name: "copy", Incarnation: incarnation(1), Rand: owner.m.cfg.Rand})
	owner.up("copy", incarnation(1), 0)
	copyOf.up("me", incarnation(10), 0)

	var in Input
	var fx, far []Effect
	cycles := func(n int) {
		for i := range n {
			for _, add := range []bool{true, false} {
				in = Input{Kind: InPropose, Now: owner.now, Add: add, Element: fmt.Sprint("com.example.reply.", i)}
				fx = owner.m.Step(&in, fx[:0])
			}
			if i%64 == 0 {
				for _, e := range owner.m.Flush(owner.now, nil) {
					in = Input{Kind: InControl, Now: owner.now, Name: "me", Bytes: e.Bytes}
					far = copyOf.m.Step(&in, far[:0])
				}
			}
		}
	}

	cycles(50_000)
	before := testutil.LiveHeap()

	n := atScale(1_000_000)
	cycles(n)

	if grown := testutil.LiveHeap() - before; grown > int64(2*n) {
		t.Errorf("the churn grew the heap by %v bytes, want at most %v", grown, 2*n)
	}
	if v := copyOf.m.nodes["me"].set.Version(); v < uint64(2*n) {
		t.Errorf("the replica is at version %v, want at least %v", v, 2*n)
	}
	runtime.KeepAlive(owner)
	runtime.KeepAlive(copyOf)
}

// atScale returns n in CI and long runs, and n/10 in quick runs and under the race detector.
func atScale(n int) int {
	if long := os.Getenv("CI") != "" || os.Getenv("KLEEBLATT_LONG") != ""; long && !underRace {
		return n
	}
	return n / 10
}

// Known nodes are bounded. A new name evicts the non-member unlinked for longest, never a member.
func TestNodeNamesAreBounded(t *testing.T) {
	s := newSolo(t)

	for i := range 2 * defaultMaxKnownNodes {
		s.now++
		s.step(Input{Kind: InMember, Name: fmt.Sprint("n", i), Incarnation: incarnation(1), Alive: true})
	}

	if got := len(s.m.nodes); got != defaultMaxKnownNodes {
		t.Fatalf("the machine knows %v nodes, want the limit of %v", got, defaultMaxKnownNodes)
	}
	if got := len(s.m.sortedNodes); got != defaultMaxKnownNodes {
		t.Fatalf("the sorted list has %v nodes, want the limit of %v", got, defaultMaxKnownNodes)
	}
	if s.m.nodes["n0"] == nil {
		t.Fatal("a new name evicted the live member n0")
	}

	s.step(Input{Kind: InMember, Name: "n7", Incarnation: incarnation(1)})
	s.step(Input{Kind: InMember, Name: "n3", Incarnation: incarnation(1)})
	s.step(Input{Kind: InMember, Name: "late", Incarnation: incarnation(1), Alive: true})
	if s.m.nodes["n3"] != nil {
		t.Error("n3 was not evicted, although it is the non-member that was unlinked for longest")
	}
	if s.m.nodes["n7"] == nil {
		t.Error("n7 was evicted, although n3 was unlinked for longer")
	}
	if s.m.nodes["late"] == nil {
		t.Error("a new member was refused, although a non-member could be evicted")
	}

	for _, name := range []string{"", "me", strings.Repeat("x", NameBytesMax+1)} {
		s.up(name, incarnation(1), 0)
		s.step(Input{Kind: InMember, Name: name, Incarnation: incarnation(1), Alive: true})
		if s.m.nodes[name] != nil {
			t.Errorf("the invalid name %q was accepted", name)
		}
	}
}

// TestDigest checks that the digest fits in a probe ack, and rotates through all heads.
func TestDigest(t *testing.T) {
	s := newSolo(t)
	for i := range 64 {
		s.step(Input{
			Kind:        InMember,
			Name:        fmt.Sprint("node-", i, ".example.com"),
			Incarnation: Incarnation{Epoch: 1 << 41, Nonce: math.MaxUint64},
			Alive:       true,
		})
	}

	reported := map[string]bool{}
	for range 20 {
		b := s.m.AppendDigest([]byte("before"))
		if !bytes.HasPrefix(b, []byte("before")) {
			t.Fatalf("appending the digest overwrote the start of the buffer: %q", b)
		}
		if len(b) > 6+DigestBytesMax {
			t.Fatalf("the digest has %v bytes, want at most %v", len(b)-6, DigestBytesMax)
		}

		root, heads, err := parseProbeDigest(b[6:])
		if err != nil {
			t.Fatalf("parsing the digest failed: %v", err)
		}
		if root != s.m.DigestRoot() {
			t.Fatalf("the digest has the root %x, want %x", root, s.m.DigestRoot())
		}
		if heads[0].Owner != "me" {
			t.Fatalf("the digest begins with the head of %v, want the node's own", heads[0].Owner)
		}

		for _, h := range heads {
			reported[h.Owner] = true
		}
	}
	if len(reported) != 65 {
		t.Errorf("the digests contained %d of 65 heads", len(reported))
	}

	s.up("node-1.example.com", Incarnation{Epoch: 1 << 41, Nonce: math.MaxUint64}, 0)
	s.now += int64(time.Second)
	fx := s.step(Input{Kind: InDigest, Name: "node-1.example.com", Bytes: make([]byte, digestRootBytes)})
	if got := lines(fx); !strings.HasPrefix(got, "→node-1.example.com heads me@10.1:0") {
		t.Error("a different root did not start a comparison:", got)
	}

	root := s.m.DigestRoot()
	s.want("an equal root", s.step(Input{Kind: InDigest, Name: "node-1.example.com", Bytes: root[:]}))
}

// TestMalformed checks that an unreadable frame raises an alarm, at most once per second.
func TestMalformed(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)

	for _, b := range [][]byte{nil, {0}, {1}, {1, 0}, {1, kindSetSummaries, 0xdd, 0xff, 0xff, 0xff, 0xff}} {
		s.now += int64(time.Second)
		s.want(fmt.Sprint(b), s.control("a", b), "alarm: a sent an unreadable frame: malformed control frame")
		s.want("twice", s.control("a", b))
	}
}

// A machine requests a tick only for pending work, and none while it is idle without peers.
func TestTickIsRequestedOnlyWhenDue(t *testing.T) {
	s := newSolo(t)
	idle := s.after(time.Hour)
	if len(idle) != 0 {
		t.Errorf("a tick without peers had the effects %+v, want none", idle)
	}

	wake := func(fx []Effect) (at int64) {
		for _, e := range fx {
			if e.Kind == FxWakeAt {
				at = e.At
			}
		}
		return at
	}

	at := wake(s.up("a", incarnation(1), 0))
	if d := time.Duration(at - s.now); d < 800*time.Millisecond || d > 1200*time.Millisecond {
		t.Errorf("the comparison is due after %v, want 0.8 to 1.2 s", d)
	}

	s.now = at
	fx := s.step(Input{Kind: InTick})
	if isDigest := fx[0].Kind == FxControl && fx[0].Bytes[1] == kindDigest; !isDigest {
		t.Errorf("the tick's first effect is %+v, want a digest frame", fx[0])
	}
	if wake(fx) <= s.now {
		t.Errorf("the comparison requested no later tick: %+v", fx)
	}

	s.step(Input{Kind: InLink, Name: "a", Incarnation: incarnation(1)})
	s.want("30 s without a link", s.after(30*time.Second), "hide a", "a is hidden")
}

// A response is ignored while its sender is not a member, which happens during a one-way partition.
// The request is repeated as soon as the node rejoins, without waiting for the timeout.
func TestRequestIsRepeatedWhenNodeRejoins(t *testing.T) {
	s := newSolo(t)
	a := partOf(incarnation(1), "1", "2")
	s.want("up", s.up("a", incarnation(1), 2), "→a heads me@10.1:0 a@1.1:0", "→a ask a@1.1 have 0")

	s.want("one way only", s.step(Input{Kind: InLinkSuspect, Name: "a"}))
	s.want("the response", s.control("a", deltaOf("a", a, 0)))
	s.want("both ways", s.up("a", incarnation(1), 2), "→a heads me@10.1:0 a@1.1:0", "→a ask a@1.1 have 0")

	s.want("one way only", s.step(Input{Kind: InLinkSuspect, Name: "a"}))
	s.want("the response", s.control("a", deltaOf("a", a, 0)))
	s.want("a member again",
		s.step(Input{Kind: InMember, Name: "a", Incarnation: incarnation(1), Alive: true}), "→a ask a@1.1 have 0")

	s.want("both ways again", s.up("a", incarnation(1), 2), "→a heads me@10.1:0 a@1.1:0")
	s.want("the repeated response",
		s.control("a", deltaOf("a", a, 0)), "show a", "add a 1", "add a 2", "a is reachable", "reached a:2")
}
