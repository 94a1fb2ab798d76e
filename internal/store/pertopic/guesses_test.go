package pertopic_test

import (
	"testing"
	"time"

	"kleeblatt/internal/router/wire"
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
	if w.Advance(3 * time.Second); b.Readiness().Ready {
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
	if w.Advance(time.Minute); !w.readRoom(w.live[0]).complete() {
		t.Error("the notice outlasts leave_grace")
	}
}
