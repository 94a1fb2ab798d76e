package integration

import (
	"testing"
	"time"

	"kleeblatt/internal/route/wire"
)

func TestFailedQueriesDoNotMakeAPeerAnOlderRelease(t *testing.T) {
	w := newDiskWorld(t)
	for _, name := range []string{"a", "b"} {
		w.boot(name).Cluster().Mesh().RemoveHandler(wire.RequestSyncedHistories)
	}
	w.Advance(5 * time.Second)
	if s := stats(w.node("a")); s.WithheldCause != "" || len(s.NodesWithOtherDisks) > 0 {
		t.Errorf("the node reports %q, and other disks on %v", s.WithheldCause, s.NodesWithOtherDisks)
	}
	w.expectPublished(w.begin(w.node("a"), "hello"), time.Second)
}

func TestFailedRequestsDoNotHandOverEvictions(t *testing.T) {
	w := newWorld(t, five, 16<<10, "a")
	w.evictRoom()
	b := w.boot("b")
	b.Cluster().Mesh().RemoveHandler(wire.RequestEvictedTopics)
	w.Advance(3 * time.Second)
	if b.Readiness().Ready {
		t.Error("the new node is ready, although it would take the evicted room for an empty one")
	}
}

func TestReadBehindARejectingFirewallHasANotice(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	c := w.live[2]
	w.Refusing["c"] = true
	w.silence(c)
	w.Advance(10 * time.Second)
	w.publishVia(c, "alone")
	if m := w.readRoom(w.live[0]); m.complete() {
		t.Errorf("the read has %q, and no notice", m.texts())
	}
	w.Advance(time.Minute)
	if !w.readRoom(w.live[0]).complete() {
		t.Error("the notice outlasts leave_grace")
	}
}

// The node that starts has not seen how the link to c has ended, so it depends on the other nodes
// not to pass on a guess.
func TestNodeThatStartsBehindARejectingFirewallGivesANotice(t *testing.T) {
	for name, isAnnounced := range map[string]bool{"known from the roll": false, "announced by membership": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, five, 0, "a", "b", "c")
			c := w.live[2]
			w.Refusing["c"] = true
			w.silence(c)
			w.Advance(10 * time.Second)
			w.publishVia(c, "alone")
			d := w.boot("d")
			if isAnnounced {
				w.SetMember(d, c, true)
				w.Advance(time.Second)
				w.SetMember(d, c, false)
			}
			w.Advance(5 * time.Second)
			if m := w.readRoom(d); m.complete() {
				t.Errorf("the read has %q, and no notice", m.texts())
			}
			w.Advance(20 * time.Second)
			if !w.readRoom(d).complete() {
				t.Error("the notice outlasts leave_grace")
			}
		})
	}
}

func TestNodeThatStartsAfterACrashGivesNoNotice(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	c := w.live[2]
	w.publishVia(c, "hello")
	w.Advance(time.Second)
	w.kill(c)
	w.declareDead(c)
	if m := w.readRoom(w.start("d")); !m.complete() || len(m.texts()) != 1 {
		t.Errorf("the read has %q and the details %v", m.texts(), m[2])
	}
}

func TestRefusingNodeIsGivenUpAfterAllItsPeersAreReplaced(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	a := w.live[0]
	b := w.live[1]
	c := w.live[2]
	w.Refusing["c"] = true
	w.silence(c)
	w.Advance(5 * time.Second)
	d := w.start("d")
	w.start("e")
	w.Advance(3 * time.Second)
	w.stop(a)
	w.stop(b)
	if w.readRoom(d).complete() {
		t.Error("the read has no notice within leave_grace")
	}
	w.Advance(time.Minute)
	if !w.readRoom(d).complete() {
		t.Errorf("the notice stays: %v", w.readRoom(d)[2])
	}
}
