package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

func TestExpiredEventsCauseNoRefusal(t *testing.T) {
	const maxAge = 10 * time.Second
	for _, usesOnce := range []bool{false, true} {
		w := newDiskWorld(t)
		w.budget = smallBudget
		configure := w.Configure
		w.Configure = func(c *simnode.Config) {
			configure(c)
			c.TopicHistories[0].MaxAge = maxAge
		}
		c := w.with("a", "b").join(w.live[0], 1, tenant)
		number := 0
		fill := func() (accepted int) {
			for ; ; accepted++ {
				number++
				var options dict
				if usesOnce {
					options = dict{"x_once": []any{"stream", number}}
				}
				if !c.begin(fmt.Sprintf("app.room.%04d", number), "x", options).response().is(wamp.Published) {
					return accepted
				}
			}
		}
		first := fill()
		w.Advance(maxAge - 100*time.Millisecond)
		if n := fill(); first == 0 || n != 0 {
			t.Fatalf("once %v: the budget has accepted %d events, and %d more before they expired", usesOnce, first, n)
		}
		w.Advance(200 * time.Millisecond)
		if n := fill(); n < first-1 { // later numbers take more bytes
			t.Errorf("once %v: the budget has accepted %d events, but only %d after their expiry", usesOnce, first, n)
		}
	}
}

func TestShortfallPredictsTheLossOfANode(t *testing.T) {
	for _, c := range []struct {
		nodes []string
		rooms int
		warns bool
	}{
		{[]string{"a", "b"}, 110, false},
		{[]string{"a", "b", "c"}, 90, false},
		{[]string{"a", "b", "c"}, 140, true},
		{[]string{"a1", "a2", "b1", "b2"}, 160, true},
		{[]string{"a", "b", "c", "d"}, 130, false},
	} {
		w := newDiskWorld(t)
		w.budget = 4 * smallBudget
		publisher := w.with(c.nodes...).join(w.live[0], 1, tenant)
		for i := range c.rooms {
			w.expectPublished(publisher.begin(fmt.Sprint("app.room.", i), kilobyte, nil), 0)
		}
		w.Advance(time.Second)
		warns := slices.ContainsFunc(w.live, func(n *simtest.Node) bool {
			return n.Sample().Facts().CostliestPeer != ""
		})
		w.kill(w.live[len(w.live)-1])
		w.Advance(10 * time.Second)
		isFull := slices.ContainsFunc(w.live, func(n *simtest.Node) bool { return stats(n).SyncedBytes > w.budget*3/4 })
		if warns != c.warns || isFull != c.warns {
			t.Errorf("%d rooms on %v: warning %v, and full after a crash %v", c.rooms, c.nodes, warns, isFull)
		}
	}
}

func TestRemovingDisksCountsAsLoweringALimit(t *testing.T) {
	for rooms, wantSetAside := range map[int]int{10: 0, 100: 1} {
		for _, isReload := range []bool{false, true} {
			w := newDiskWorld(t)
			w.budget = smallBudget
			w.syncedBudget["a"] = 16 * smallBudget
			w.option["a"] = 1
			c := w.with("a").join(w.live[0], 1, tenant)
			for i := range rooms {
				c.publish(fmt.Sprint("app.room.", i), kilobyte, nil)
			}
			if isReload {
				w.reload(w.live[0], 0)
			} else {
				w.option["a"] = 0
				w.cutPower()
			}
			w.Advance(2 * time.Second)
			cause := w.live[0].Cluster().Report().Storage.SetAsideCause
			w.cutPower()
			w.Advance(2 * time.Second)
			if n := w.disks["a"].SetAsideCount; n != wantSetAside ||
				(n > 0 && !strings.Contains(cause, "limits.history_bytes")) {
				t.Errorf("%d rooms, reload %v: the store was set aside %d times: %s", rooms, isReload, n, cause)
			}
		}
	}
}

func TestFailingDiskCollectsNoRetries(t *testing.T) {
	w := newDiskWorld(t)
	w.option["a"] = 1
	a := w.with("a").live[0]
	disk := w.disks["a"]
	disk.Damaged = true // the node writes a new store, with all records that it has kept
	w.stall(a)
	for range 20 {
		w.join(a, 1, tenant).begin(room, "retried", dict{"x_once": []any{"stream", 1}})
	}
	w.finishCommit(a)
	w.Advance(time.Second)
	w.finishCommit(a)
	events := slices.DeleteFunc(disk.Records(), func(r durable.Record) bool {
		return !strings.Contains(r.Value, "retried")
	})
	if len(events) != 1 {
		t.Errorf("the disk has %d copies of the event", len(events))
	}
}

func TestOperatorsSeeUnderReplicatedTopics(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	expectCount := func(want int) {
		t.Helper()
		w.Advance(time.Minute)
		sample := w.live[0].Sample()
		got := [...]int{
			sample.Status().UnderReplicatedTopics,
			scrape.Sum(sample.Metrics(), "kleeblatt_history_under_replicated_topics"),
			sample.Facts().UnderReplicatedTopics,
		}
		if got != [...]int{want, want, want} {
			t.Errorf("the status, the metric and the alarm count %v topics, want %d", got, want)
		}
	}
	w.fill(w.live[1])
	w.begin(w.live[0], "on one disk")
	expectCount(1)
	w.disks["b"].Err = nil
	expectCount(0)
}
