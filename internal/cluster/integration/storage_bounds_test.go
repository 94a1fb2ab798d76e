package integration

import (
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
)

func (w *durableWorld) readHistory(node, topic, keywords string) string {
	c := w.Join(w.running[node], "realm1")
	defer c.Leave()
	id := subscribedID.FindStringSubmatch(c.Must("[33,", `[32,1,{},%q]`, topic))[1]
	return c.Must("[50,", `[48,2,{},"wamp.subscription.get_events",[%s],{%s}]`, id, keywords)
}

func TestOldDiskLeavesNoGapInAHistory(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x", 400)
	for _, order := range []string{"a b", "b a"} {
		w := newDurableWorld(t)
		w.change = func(c *simnode.Config) {
			c.TopicHistories[0].Events = 10
			c.TopicHistories[0].Bytes = 1200
		}
		w.start("a", "b")
		w.publish("a", "realm1", "", "room.1", "1")
		w.stop("b")
		w.publish("a", "realm1", "", "room.1", "2"+large, "3"+large, "4"+large)
		w.stop("a")
		w.start(strings.Fields(order)...)
		w.expectHistory("room.1", "3"+large+" 4"+large)

		w.stop("a", "b")
		w.Advance(25 * time.Hour)
		w.start("a")
		w.Advance(2 * time.Minute)
		for _, r := range w.disks["a"].Records() {
			if durable.IsTopicBounds(r.Key) {
				t.Errorf("the store still has %q, although the events have expired", r.Key)
			}
		}
	}
}

func TestLongerLifetimeBringsNothingBack(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b")
	w.retain("a", "t.1", "cleared")
	w.publish("a", "realm1", "", "room.1", "expired")
	w.stop("a", "b")
	w.Advance(2 * time.Hour)
	w.start("a", "b")
	w.retain("a", "t.2", "current")
	w.publish("a", "realm1", "", "room.1", "current")
	w.stop("b")
	w.node("a").Later(0, func() { w.node("a").Cluster().ClearRetained("realm1", "t.1", 0) })
	w.Run()
	w.stop("a")
	delete(w.disks, "a") // with the tombstone, which ends soon after the event
	w.Advance(23 * time.Hour)
	w.change = func(c *simnode.Config) {
		c.RetainFor = 0
		c.TopicHistories[0].MaxAge = 0
	}
	w.start("b", "a")
	w.expect("current")
	w.expectHistory("room.1", "current")
}

func TestCrashedDurableNodeMakesReadsIncomplete(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a", "b", "c")
	w.crash("c")
	w.Advance(time.Minute)
	if got := w.readHistory("a", "room.1", ""); !strings.Contains(got, `"complete":false`) {
		t.Errorf("while the node is down, the result is %s", got)
	}
	w.start("c")
	if got := w.readHistory("a", "room.1", ""); strings.Contains(got, "complete") {
		t.Errorf("after its return, the result is %s", got)
	}
}

func TestUnknownStartOfAPlainHistoryGivesANotice(t *testing.T) {
	t.Parallel()
	w := newDurableWorld(t, "a")
	w.publish("a", "realm1", "", "log", "1")
	_, rest, _ := strings.Cut(w.readHistory("a", "log", ""), `"publication":`)
	id, _, _ := strings.Cut(rest, ",")
	for _, evicted := range []bool{false, true} {
		w.publish("a", "realm1", "", "log", "2", "3")
		if got := w.readHistory("a", "log", `"after_publication":`+id); strings.Contains(got,
			`{"complete":false,"reason":"evicted"}`) != evicted {
			t.Errorf("evicted %v: the result is %s", evicted, got)
		}
	}
}
