package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
)

const smallBudget = 64 << 10

var kilobyte = strings.Repeat("x", 1<<10)

// fillRooms publishes to new rooms until a publication is not acknowledged. It returns that one,
// and the number of the others.
func (w *diskWorld) fillRooms(c *client) (last publication, n int) {
	for ; n < 1000; n++ {
		last = c.begin(fmt.Sprint("app.room.", n), kilobyte, nil)
		if !last.response().is(wamp.Published) {
			return last, n
		}
	}
	w.T.Fatal("the budget has no effect")
	return last, n
}

func TestFullBudgetRefusesOneRealmBeforeDelivery(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newDiskWorld(t)
	w.budget = smallBudget
	w.with("a", "b")
	a := w.live[0]
	c := w.join(a, 1, tenant)
	last, n := w.fillRooms(c)
	w.expectRefused(last, wamp.ErrUnavailable, "limits.synced_history_bytes")
	subscriber := w.join(a, 0, tenant).subscribe(room, dict{})
	w.expectRefused(c.begin(room, kilobyte+kilobyte, nil), wamp.ErrUnavailable, "limits.synced_history_bytes")
	if len(subscriber.seen) != 0 {
		t.Fatal("a refused event was delivered")
	}
	w.expectPublished(w.join(a, 1, "tenant.b").begin(room, "other tenant", nil), 0)
	for i := range 200 {
		c.publish(fmt.Sprint("app.plain.", i), kilobyte, nil)
	}
	if s := stats(a); s.Evicted == 0 || s.Bytes > smallBudget || s.SyncedBytes > smallBudget {
		t.Fatalf("after filling both budgets, the store has %+v, want evictions and at most %d bytes in each",
			s, smallBudget)
	}
	for i := range n {
		expect(t, w.read(a, tenant, fmt.Sprint("app.room.", i)), kilobyte)
	}
	for i := range 5 {
		if err := w.clear(a, tenant, fmt.Sprint("app.room.", i)); err != nil {
			t.Fatal(err)
		}
	}
	w.expectPublished(c.begin(room, "after clear", nil), 0)
	w.Advance(25 * time.Hour)
	if s := stats(a); s.SyncedBytes != 0 {
		t.Fatalf("%d bytes remain after max_age", s.SyncedBytes)
	}
}

func TestEquallyFullNodesRefuseInsteadOfWithholding(t *testing.T) {
	for _, text := range []string{"x", kilobyte} {
		w := newDiskWorld(t)
		w.budget = smallBudget
		c := w.with("a", "b").join(w.live[0], 1, tenant)
		for burst := range 10 {
			for i := range 50 {
				c.send(wamp.Publish, dict{"acknowledge": true}, fmt.Sprint("app.room.", burst, "-", i), []string{text})
			}
			w.Advance(time.Second)
		}
		if len(c.responses) != c.requests {
			t.Fatalf("%d of %d publications have a response", len(c.responses), c.requests)
		}
		w.expectRefused(publication{client: c, request: c.requests}, wamp.ErrUnavailable, "limits.synced_history_bytes")
	}
}

func TestPeerOverBudgetDeclinesOneRealm(t *testing.T) {
	w := newDiskWorld(t)
	w.syncedBudget["b"] = smallBudget
	w.with("a", "b")
	last, _ := w.fillRooms(w.join(w.live[0], 1, tenant))
	w.expectWithheld(last, 3*time.Second)
	w.expectCause(w.live[0], "limits.synced_history_bytes: b")
	if s := stats(w.live[1]); s.SyncedRefused == 0 || s.SyncedBytes > smallBudget {
		t.Fatalf("the full peer has %+v, want refusals and at most %d synced bytes", s, smallBudget)
	}
	w.expectPublished(w.join(w.live[0], 1, "tenant.b").begin(room, "other tenant", nil), 0)
	w.with("c")
	w.expectPublished(last, 0)
}

func TestLoadingEvictsNothing(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	c := w.join(w.live[0], 1, tenant)
	for i := range 100 {
		c.publish(fmt.Sprint("app.room.", i), kilobyte, nil)
	}
	w.budget = smallBudget
	w.cutPower()
	for i := range 100 {
		expect(t, w.read(w.live[0], tenant, fmt.Sprint("app.room.", i)), kilobyte)
	}
	w.expectRefused(w.begin(w.live[0], "more"), wamp.ErrUnavailable, "limits.synced_history_bytes")
}

func TestUnacknowledgedPublicationsStayWithinTheBudget(t *testing.T) {
	w := newDiskWorld(t)
	w.budget = smallBudget
	c := w.with("a", "b").join(w.live[0], 1, tenant)
	for i := range 200 {
		c.send(wamp.Publish, dict{}, fmt.Sprint("app.room.", i), []string{kilobyte})
	}
	w.Advance(time.Second)
	if s := stats(w.live[0]); s.SyncedBytes > smallBudget || s.SyncedRefused == 0 {
		t.Fatalf("after unacknowledged publications, the store has %+v, want refusals and at most %d synced bytes",
			s, smallBudget)
	}
}

func TestWithheldAcknowledgementsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for _, c := range []struct {
		name             string
		text             string
		sessions, events int
	}{{"count", "x", 12, 2000}, {"bytes", strings.Repeat("x", 200<<10), 1, 100}} {
		t.Run(c.name, func(t *testing.T) {
			w := newDiskWorld(t)
			w.events = 2
			a := w.with("a").live[0]
			var clients []*client
			for range c.sessions {
				x := w.join(a, 1, tenant)
				for range c.events {
					x.send(wamp.Publish, dict{"acknowledge": true}, room, []string{c.text})
				}
				w.Run()
				clients = append(clients, x)
			}
			w.Advance(time.Second)
			last := clients[len(clients)-1]
			w.expectRefused(publication{last, c.events, ""}, wamp.ErrUnavailable, "waiting for disks")
			if n := stats(a).WithheldAcks; n > 16384 || n*len(c.text) > 16<<20 {
				t.Fatalf("%d acknowledgements are withheld", n)
			}
			w.expectWithheld(w.join(a, 1, "tenant.b").begin(room, "other tenant", nil), 5*time.Second)

			mover := w.join(a, 1, tenant).subscribe(wamp.TopicDrain, dict{})
			w.expectWithheld(mover.begin(room, c.text, nil), 0)
			if mover.goodbye != wamp.CloseDisksUnavailable {
				t.Fatal("a client that can move is left on the stalled node")
			}
			for _, x := range clients {
				x.Disconnect()
			}
			w.Advance(time.Second)
			if n := stats(a).WithheldAcks; n != 1 {
				t.Fatalf("%d acknowledgements are withheld for one session", n)
			}
		})
	}
}

func TestClientsThatCanMoveAreSentElsewhere(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	a := w.live[0]
	w.cutOff(a)
	idle := w.join(a, 1, tenant).subscribe(wamp.TopicDrain, dict{})
	mover := w.join(a, 1, tenant).subscribe(wamp.TopicDrain, dict{})
	once := dict{"x_once": []any{"stream", 1}}
	p := mover.begin(room, "moved", once)
	other := w.join(a, 1, tenant).begin("app.room.2", "waits", nil)
	w.expectWithheld(p, 4900*time.Millisecond)
	expect(t, []string{mover.goodbye}, "")
	w.expectWithheld(p, 400*time.Millisecond)
	expect(t, []string{mover.goodbye, idle.goodbye, other.client.goodbye}, wamp.CloseDisksUnavailable, "", "")
	w.expectPublished(w.join(w.live[1], 0, tenant).begin(room, "moved", once), 0)
	w.heal(a)
	w.expectPublished(other, 0)
	w.expectWhole("moved")
}
