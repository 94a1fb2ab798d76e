package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/route"
)

func TestClearDeletesOnAllNodesAndDisks(t *testing.T) {
	for clearer := range 3 {
		w := newDurableWorld(t, route.TopicLimits{Events: 2}, "a", "b", "c")
		w.publishVia(w.live[0], "secret 1", "secret 2", "secret 3")
		replica := w.holders()[0]
		w.stop(replica) // its disk keeps the events
		w.start("d")
		if err := w.clear(w.live[clearer], tenant, room); err != nil {
			t.Fatal(err)
		}
		w.expectWhole()
		for _, name := range []string{w.live[0].Name(), w.live[1].Name(), w.live[2].Name()} {
			w.stop(w.live[0])
			w.start(name)
		}
		w.start(replica.Name())
		w.expectWhole()
		w.Advance(time.Minute)
		for name, disk := range w.disks {
			if records := fmt.Sprint(disk.Records()); strings.Contains(records, "secret") {
				t.Errorf("the disk of %s has %q", name, records)
			}
		}
		w.publishVia(w.live[1], "new")
		w.expectWhole("new")
		expectDetails(t, w.join(w.live[0], 0, tenant).subscribe(room, dict{}).last(5), `{}`)
	}
}

func TestClearFailsInAPartition(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	a := w.live[0]
	c := w.live[2]
	w.publishVia(a, "1")
	w.cutOff(c)
	if err := w.clear(a, tenant, room); err == nil || !strings.Contains(err.Error(), `"c"`) {
		t.Fatalf("clear returns %v", err)
	}
	w.publishVia(c, "2")
	w.heal(c)
	w.expectWhole("1", "2")
}

func TestClearSeparatesEventsWhateverTheClocks(t *testing.T) {
	w := newWorld(t, five, 0)
	w.Skew = map[string]time.Duration{"a": today - time.Hour, "b": today, "c": today + time.Hour}
	w.start("a")
	w.start("b")
	w.start("c")
	for i := range 9 {
		w.publishVia(w.live[i%3], "before")
		if err := w.clear(w.live[i/3], tenant, room); err != nil {
			t.Fatal(err)
		}
		w.publishVia(w.live[(i+1)%3], "after")
		w.expectWhole("after")
	}
}

func TestRetryOfAClearedEventIsNotRecorded(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	once := dict{"x_once": []any{"stream", 1}}
	w.join(w.live[0], 0, tenant).publish(room, "1", once)
	if err := w.clear(w.live[1], tenant, room); err != nil {
		t.Fatal(err)
	}
	for _, n := range w.live {
		w.Advance(time.Millisecond)
		w.join(n, 0, tenant).publish(room, "1", once)
		w.expectWhole()
	}
}

func TestClearedLogsAreAPool(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5, MaxAge: time.Hour}, 256<<10, "a", "b", "c")
	a := w.live[0]
	if err := w.clear(a, tenant, "app.other"); !errors.Is(err, pertopic.ErrNoHistory) {
		t.Errorf("clearing a topic without a history returns %v", err)
	}
	w.publishVia(a, "0")
	cleared := 0
	for i := range 1000 {
		if w.clear(a, "tenant.eve", fmt.Sprint("app.room.", i)) == nil {
			cleared++
		}
	}
	if s := stats(a); cleared < 50 || s.ClearsRefused != uint64(1000-cleared) || s.Bytes > 256<<10/8 || s.Evicted > 0 {
		t.Errorf("after %d of 1000 clears: %+v", cleared, s)
	}
	w.expectWhole("0")
	if err := w.clear(a, tenant, room); err != nil {
		t.Errorf("another tenant gets %v", err)
	}
	w.Advance(time.Hour + 2*time.Minute)
	if holders := w.holders(); len(holders) > 0 {
		t.Errorf("after max_age: %+v", stats(holders[0]))
	}
}

func TestFullBudgetDoesNotEvictAClearedLog(t *testing.T) {
	w := newDurableWorld(t, five)
	w.budget = 64 << 10
	w.start("a")
	w.publishVia(w.start("b"), "secret")
	w.stop(w.live[1])
	if err := w.clear(w.live[0], tenant, room); err != nil {
		t.Fatal(err)
	}
	p := w.join(w.live[0], 0, tenant)
	for i := range 500 {
		p.publish(fmt.Sprint("app.room.other", i), "x", nil)
	}
	if stats(w.live[0]).Evicted == 0 {
		t.Fatal("nothing was evicted")
	}
	w.start("b")
	w.expectWhole()
}
