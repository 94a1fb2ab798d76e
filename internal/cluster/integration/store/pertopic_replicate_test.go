package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

func TestHistoryOutlivesItsRealmAndItsNodes(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 2}, 0, "a", "b", "c")
	const rooms = 12
	p := w.join(w.live[0], 1, tenant)
	for i := range 3 * rooms {
		p.publish(fmt.Sprint("app.room.", i%rooms), fmt.Sprint(i/rooms), nil)
	}
	p.Disconnect()
	check := func() {
		t.Helper()
		copies := 0
		for _, n := range w.live {
			copies += stats(n).Topics
		}
		if copies != rooms*min(2, len(w.live)) {
			t.Fatalf("%d nodes hold %d copies of %d topics", len(w.live), copies, rooms)
		}
		for i := range rooms {
			expect(t, w.read(w.live[i%len(w.live)], tenant, fmt.Sprint("app.room.", i)), "1", "2")
		}
	}
	w.Advance(45 * time.Second)
	if w.live[0].Realms().Get(tenant) != nil {
		t.Fatal("the realm is still open")
	}
	check()
	for _, n := range slices.Clone(w.live) {
		w.stop(n)
		w.start(n.Name())
		check()
	}
	for range 2 {
		n := w.live[0]
		w.kill(n)
		w.declareDead(n)
		check()
	}
}

func TestPartitionMergesToTheNewestEvents(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b", "c")
	alone := w.join(w.live[0], 0, tenant)
	rest := w.join(w.live[1], 0, tenant)
	w.SetPartitioned(w.live[0], true)
	w.Advance(simtest.IdleDetection)
	for i, p := range []*client{alone, alone, rest, rest, alone, rest} {
		p.publish(room, fmt.Sprint(i), nil)
		w.Advance(time.Millisecond)
	}
	w.SetPartitioned(w.live[0], false)
	w.Advance(simtest.IdleDetection)
	replicas := w.holders()
	if len(replicas) != 2 {
		t.Fatalf("%d nodes hold the topic", len(replicas))
	}
	w.kill(replicas[0])
	expect(t, w.read(w.live[0], tenant, room), "3", "4", "5")
}

func TestOrderDoesNotDependOnWallClocks(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 4}, 0)
	w.Now = int64(2 * time.Hour)
	w.Skew = map[string]time.Duration{"a": time.Hour, "c": -time.Hour}
	nodes := []*simtest.Node{w.start("a"), w.start("b"), w.start("c")}
	for i := range 6 {
		w.join(nodes[i%3], 0, tenant).publish(room, fmt.Sprint(i), nil)
		w.Advance(time.Millisecond)
	}
	expect(t, w.read(nodes[1], tenant, room), "2", "3", "4", "5")
}

func TestMaximumAgeAndSize(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 5, Bytes: 1 << 10, MaxAge: 10 * time.Second}, 0, "a")
	p := w.join(w.live[0], 0, tenant)
	p.publish(room, "old", nil)
	w.Advance(6 * time.Second)
	p.publish(room, "new", nil)
	p.publish(room, strings.Repeat("x", 1<<10), nil)
	expect(t, w.read(w.live[0], tenant, room), "old", "new")
	w.Advance(6 * time.Second)
	expect(t, w.read(w.live[0], tenant, room), "new")
	w.Advance(time.Minute)
	if s := stats(w.live[0]); s.Topics != 0 || s.Bytes != 0 ||
		w.live[0].SampleWithWorkers().Workers[0].HistoryTooLarge != 1 {
		t.Errorf("after all events expired, the store has %+v, want it empty and one event counted as too large", s)
	}
}

func TestEvictionIsCounted(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 1000}, 64<<10, "a")
	p := w.join(w.live[0], 0, tenant)
	p.publish("app.room.quiet", "hello", nil)
	for range 100 {
		p.publish(room, strings.Repeat("x", 1<<10), nil)
	}
	expect(t, w.read(w.live[0], tenant, "app.room.quiet"), "hello")
	evicted := 100 - len(w.read(w.live[0], tenant, room))
	text := w.live[0].Sample().Metrics()
	reached := scrape.Sum(text, `kleeblatt_limit_reached_total{limit="limits.history_bytes"}`)
	topics := scrape.Sum(text, "kleeblatt_history_topics")
	size := scrape.Sum(text, "kleeblatt_history_bytes")
	if evicted == 0 || reached != evicted || topics != 2 || size > 64<<10 {
		t.Errorf("%d events were evicted; the metrics have %d, %d topics and %d bytes", evicted, reached, topics, size)
	}
}

func TestReloadStartsResizesAndStopsHistories(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b")
	reload := func(n *simtest.Node, h route.TopicHistories) {
		templates := []route.RealmTemplate{{Pattern: "tenant.*", RealmConfig: route.RealmConfig{TopicHistories: h}}}
		configs := []route.RealmConfig{{Name: "realm1"}}
		n.Realms().Guard(configs, templates)
		n.Realms().Reload(configs, templates, nil)
		for i := range n.Loops {
			n.Post(i, worker.Input{Kind: worker.InReloaded})
		}
		w.Run()
	}
	p := w.join(w.live[0], 1, tenant)
	publish := func(texts ...string) {
		for _, text := range texts {
			p.publish(room, text, nil)
		}
	}
	publish("1", "2", "3")
	for _, n := range w.live {
		reload(n, histories(route.TopicLimits{Events: 2}))
	}
	expect(t, w.read(w.live[1], tenant, room), "2", "3")
	for _, n := range w.live {
		reload(n, nil)
	}
	publish("4", "5")
	if len(w.holders()) > 0 {
		t.Fatal("a removed history still has events")
	}
	reload(w.live[0], histories(route.TopicLimits{Events: 5}))
	publish("6") // the other node has not reloaded yet
	w.Advance(2 * time.Minute)
	reload(w.live[1], histories(route.TopicLimits{Events: 5}))
	w.kill(w.live[0])
	expect(t, w.read(w.live[0], tenant, room), "6")
}

// A draining node hands over what its clients publish until the end.
func TestShutdownWaitsForTheLastEvents(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 3}, 0, "a", "b")
	n := w.live[0]
	p := w.join(n, 1, tenant)
	w.Latency = 10 * time.Millisecond
	n.Leave(0)
	w.Advance(time.Second)
	for i := range 200 { // more pushes than may be in flight
		p.send(wamp.Publish, dict{}, room, []string{fmt.Sprint(i)})
		w.Run()
	}
	n.Retire()
	w.Run()
	w.until("the node has retired", n.Retired)
	w.kill(n)
	expect(t, w.read(w.live[0], tenant, room), "197", "198", "199")
}
