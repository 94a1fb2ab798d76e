package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// fallbackTime is the time within which a change reaches one further peer.
const fallbackTime = 280 * time.Millisecond

func TestAcknowledgedEventSurvivesPowerLossAndOneDisk(t *testing.T) {
	for _, lost := range []string{"a", "b", "c"} {
		w := newDiskWorld(t).with("a", "b", "c")
		for _, n := range w.live {
			w.expectPublished(w.begin(n, n.Name()), 0)
		}
		w.cutPower(lost)
		got := w.read(w.live[0], tenant, room)
		slices.Sort(got)
		expect(t, got, "a", "b", "c")
	}
}

func TestDisksCommitInParallelAndShareCommits(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	a := w.live[0]
	b := w.live[1]
	w.stall(a, b)
	c := w.join(a, 1, tenant)
	first := c.begin(room, "first", nil)
	if len(w.stalledJobs) != 2 {
		t.Fatalf("%d disks have begun to commit", len(w.stalledJobs))
	}
	var later []publication
	for i := range 20 {
		later = append(later, c.begin(room, fmt.Sprint(i), nil))
	}
	w.finishCommit(b)
	w.expectWithheld(first, 0)
	w.finishCommit(a)
	w.expectPublished(first, 0)
	w.expectWithheld(later[0], 0)
	w.finishCommit(a)
	w.finishCommit(b)
	w.expectPublished(later[19], 0)
}

func TestRunningCommitConfirmsNothing(t *testing.T) {
	for slow := range 2 {
		w := newDiskWorld(t).with("a", "b")
		w.stall(w.live[slow])
		w.begin(w.live[0], "earlier")
		p := w.begin(w.live[0], "later")
		w.finishCommit(w.live[slow])
		w.expectWithheld(p, time.Second)
		w.finishCommit(w.live[slow])
		w.expectPublished(p, 0)
	}
}

func TestLoneNodeDeliversAndWithholds(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	a := w.live[0]
	w.cutOff(a)
	subscriber := w.join(a, 0, tenant).subscribe(room, dict{})
	p := w.begin(a, "alone")
	if len(subscriber.seen) != 1 {
		t.Fatal("the subscriber did not get the event before it was safe")
	}
	sameSession := p.client.begin(plainRoom, "behind", nil)
	w.join(a, 1, tenant).publish(plainRoom, "other session", nil)
	w.expectWithheld(p, 10*time.Minute)
	w.expectWithheld(sameSession, 0)
	w.expectCause(a, "no other node is reachable")
	w.heal(a)
	w.expectPublished(p, 0)
	w.expectPublished(sameSession, 0)
	w.expectCause(a, "")
}

func TestSingleNodeNeedsDisksOne(t *testing.T) {
	w := newDiskWorld(t).with("a")
	p := w.begin(w.live[0], "two")
	w.expectWithheld(p, time.Minute)
	if err := w.clear(w.live[0], tenant, room); err == nil ||
		!strings.Contains(err.Error(), "no other node is reachable") {
		t.Fatal(err)
	}
	w.reload(w.live[0], 1)
	w.expectCause(w.live[0], "")
	if !p.response().is(wamp.Published) {
		t.Fatalf("after the reload to one disk, the waiting publication got %v, want PUBLISHED", p.response())
	}
	w.stall(w.live[0])
	p = w.begin(w.live[0], "one")
	w.expectWithheld(p, time.Second)
	w.resume(w.live[0])
	if !p.response().is(wamp.Published) {
		t.Fatalf("after the disk resumed, the waiting publication got %v, want PUBLISHED", p.response())
	}
	w.cutPower()
	w.expectWhole("two", "one")
}

func TestRemovingTheOptionReleasesAcknowledgements(t *testing.T) {
	w := newDiskWorld(t).with("a")
	p := w.begin(w.live[0], "waiting")
	w.reload(w.live[0], 0)
	if s := stats(w.live[0]); !p.response().is(wamp.Published) || s.SyncedBytes != 0 || s.Bytes == 0 {
		t.Fatalf("without sync, the publication got %v and the store has %+v, want PUBLISHED and only unsynced bytes",
			p.response(), s)
	}
	w.reload(w.live[0], 1)
	if s := stats(w.live[0]); s.SyncedBytes == 0 || s.Bytes != 0 {
		t.Fatalf("with sync enabled again, the store has %+v, want only synced bytes", s)
	}
	w.expectWhole("waiting")
}

// Any two healthy nodes acknowledge, whichever node has the publisher and whichever are the
// replicas.
func TestAnyTwoHealthyDisksAcknowledge(t *testing.T) {
	for name, fail := range map[string]func(*diskWorld, ...*simtest.Node){
		"full": (*diskWorld).fill,
		"slow": (*diskWorld).stall,
	} {
		t.Run(name, func(t *testing.T) {
			for healthy := range testutil.Workload(4, 1) {
				for publisher := range 4 {
					w := newDiskWorld(t).with("a", "b", "c", "d")
					fail(w, w.live[(healthy+2)%4], w.live[(healthy+3)%4])
					w.expectPublished(w.begin(w.live[publisher], "first"), 2*fallbackTime)
					w.Advance(fallbackTime)
					w.expectPublished(w.begin(w.live[publisher], "second"), 2*fallbackTime)
					w.cutPower()
					w.expectWhole("first", "second")
				}
			}
		})
	}
}

func TestOneHealthyDiskDoesNotAcknowledge(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	w.fill(w.live[1])
	w.stall(w.live[2])
	p := w.begin(w.live[0], "event")
	w.expectWithheld(p, 2*time.Minute)
	w.expectCause(w.live[0], ": b, c")
	w.disks["b"].Err = nil
	w.expectPublished(p, 5*time.Second)
}

// The alarm needs a cause that lasts for 3 s, and a client that can move leaves after 5 s.
func TestCauseOutlastsThePublisherThatMoves(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	w.fill(w.live[1], w.live[2])
	a := w.live[0]
	mover := w.join(a, 1, tenant).subscribe(wamp.TopicDrain, dict{})
	w.expectWithheld(mover.begin(room, "event", nil), 6*time.Second)
	mover.Disconnect()
	w.Advance(4 * time.Second)
	if n := stats(a).WithheldAcks; mover.goodbye != wamp.CloseDisksUnavailable || n != 0 {
		t.Fatalf("the publisher got GOODBYE %q, and %d acknowledgements are withheld", mover.goodbye, n)
	}
	w.expectCause(a, ": b, c")
	w.Advance(10 * time.Second)
	w.expectCause(a, "")
}

func TestSlowPeerIsSkippedUntilItResponds(t *testing.T) {
	w := newDiskWorld(t).with("a", "b", "c")
	replicas, others := w.placeRoom()
	w.stall(replicas[1])
	p := w.begin(replicas[0], "waits")
	w.expectWithheld(p, 240*time.Millisecond)
	w.expectPublished(p, 40*time.Millisecond)
	w.expectPublished(w.begin(replicas[0], "skips"), 0)
	w.resume(replicas[1])
	w.Advance(time.Second)
	w.expectPublished(w.begin(replicas[0], "returns"), 0)
	if slices.Contains(w.disksWith("returns"), others[0].Name()) {
		t.Fatal("the fallback still gets new events")
	}
}

func TestFallbacksAreTriedOneAfterAnother(t *testing.T) {
	for healthy := range 3 {
		w := newDiskWorld(t).with("a", "b", "c", "d", "e")
		replicas, others := w.placeRoom()
		w.stall(append(slices.Delete(slices.Clone(others), healthy, healthy+1), replicas[1])...)
		w.expectPublished(w.begin(replicas[0], "event"), 3*fallbackTime)
	}
}

func TestLostNodeDelaysOtherNodesOnce(t *testing.T) {
	for lost := range 3 {
		w := newDiskWorld(t).with("a1", "b1", "c1")
		w.placeRoom()
		w.Isolated[w.live[lost].Name()] = true
		for i := range 100 {
			w.expectPublished(w.begin(w.live[(lost+1+i%2)%3], fmt.Sprint(i)), fallbackTime)
			w.Advance(50 * time.Millisecond)
		}
	}
}

func TestOneZoneNeverAcknowledges(t *testing.T) {
	w := newDiskWorld(t).with("a1", "a2", "a3", "b1")
	b := w.node("b1")
	w.cutOff(b)
	p := w.begin(w.live[0], "event")
	w.expectWithheld(p, 2*time.Minute)
	w.expectCause(w.live[0], "all reachable nodes are in zone a")
	w.with("c") // a node without a zone is its own zone
	w.expectPublished(p, 0)
}

func TestWritesContinueThroughTheOutageOfAZone(t *testing.T) {
	for _, zone := range []string{"a", "b", "c"} {
		w := newDiskWorld(t).with("a1", "a2", "b1", "b2", "c1", "c2")
		w.placeRoom()
		w.Isolated[zone+"1"] = true
		w.Isolated[zone+"2"] = true
		for _, n := range w.live {
			if !w.Isolated[n.Name()] {
				w.expectPublished(w.begin(n, n.Name()), fallbackTime)
			}
		}
	}
}

func TestMinorityOfTwoZonesAcknowledges(t *testing.T) {
	w := newDiskWorld(t).with("a1", "a2", "b1", "b2", "c1")
	for _, name := range []string{"a2", "b2", "c1"} {
		w.cutOff(w.node(name))
	}
	w.expectPublished(w.begin(w.node("a1"), "event"), 0)
}

func TestUnstorableEventsAreRefusedBeforeDelivery(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	subscriber := w.join(w.live[0], 0, tenant).subscribe(room, dict{})
	c := w.join(w.live[0], 1, tenant)
	w.expectRefused(c.begin(room, strings.Repeat("x", 256<<10), nil), wamp.ErrPayloadSizeExceeded, "256 KiB")
	w.expectRefused(c.begin(room, "filtered", dict{"eligible": []uint64{subscriber.session}}), wamp.ErrInvalidArgument,
		"options.eligible")
	w.expectRefused(c.begin(room, "retained", dict{"eligible": []int{1}, "x_retain_required": true}),
		wamp.ErrInvalidArgument, "options.eligible")
	c.begin(room, "unacknowledged", dict{"eligible": []int{1}, "acknowledge": false})
	if len(subscriber.seen) != 0 {
		t.Fatal("a refused event was delivered")
	}
	w.expectPublished(c.begin(room, "by role", dict{"exclude_authrole": []string{"guest"}, "x_retain_required": true}),
		0)
	w.expectPublished(c.begin(room, "by session", dict{"exclude": []uint64{subscriber.session}}), 0)
}

func TestRetryNeedsTwoFreshConfirmations(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	once := dict{"x_once": []any{"stream", 1}}
	first := w.join(w.live[0], 0, tenant).begin(room, "event", once)
	w.expectPublished(first, 0)
	for _, n := range w.live {
		for _, slow := range w.live {
			w.stall(slow)
			retry := w.join(n, 1, tenant).begin(room, "event", once)
			w.expectWithheld(retry, time.Second)
			w.resume(slow)
			w.expectPublished(retry, 0)
			if retry.response()[2] != first.response()[2] {
				t.Fatalf("the first attempt got %v and the retry %v, want the same publication ID",
					first.response(), retry.response())
			}
		}
	}
	w.expectWhole("event")
}

// A full disk commits deletions, so the retry must stay on it until the original fits.
func TestOverdueEventGoesPastAPeerThatDeclinesIt(t *testing.T) {
	for full := range 2 { // one of the two other nodes has the higher rank
		w := newDiskWorld(t).with("a", "b", "c", "d")
		replicas, others := w.placeRoom()
		w.fill(others[full])
		w.join(others[full], 0, tenant).begin(plainRoom, "finds the disk full", nil)
		w.Advance(2 * time.Second)

		w.fill(replicas[1])
		p := w.begin(replicas[0], "event") // the replica accepts it, and never commits it
		for range 10 {                     // its prompt refusals of later events make it look responsive
			w.Advance(100 * time.Millisecond)
			w.begin(replicas[0], "later")
		}
		w.expectPublished(p, 0)
	}
}

func TestOriginalReplacesAnAcknowledgedRetryOnAFullDisk(t *testing.T) {
	w := newDiskWorld(t)
	isFull := false
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.Storage = deletingStorage{c.Storage, &isFull}
	}
	w.with("a", "b", "c")
	replicas, others := w.placeRoom()
	once := dict{"x_once": []any{"stream", 1}}
	w.cutOff(others[0])
	w.expectWithheld(w.join(others[0], 0, tenant).begin(room, "event", once), time.Second)
	w.expectPublished(w.join(replicas[0], 0, tenant).begin(room, "event", once), 0)

	isFull = true
	delete(w.Isolated, others[0].Name())
	w.Advance(2 * time.Minute)
	if names := w.disksWith("event"); !slices.Contains(names, replicas[0].Name()) ||
		!slices.Contains(names, replicas[1].Name()) {
		t.Fatalf("the event is only on the disks of %v", names)
	}

	isFull = false
	w.Advance(2 * time.Minute)
	for _, n := range replicas {
		records := slices.DeleteFunc(w.disks[n.Name()].Records(), func(r durable.Record) bool {
			return r.Key[0] != byte(durable.KindTopicEvent)
		})
		if len(records) != 2 {
			t.Errorf("the disk of %s has %d records for 2 events", n.Name(), len(records))
		}
	}
	w.expectWhole("first", "event")
}

// A full disk commits deletions, so a displaced event must stay on it until the newer events fit.
func TestEventsThatNoDiskHasDisplaceNothing(t *testing.T) {
	w := newDiskWorld(t)
	w.events = 2
	isFull := false
	configure := w.Configure
	w.Configure = func(c *simnode.Config) {
		configure(c)
		c.Storage = deletingStorage{c.Storage, &isFull}
	}
	w.with("a", "b")
	replicas, _ := w.placeRoom()
	c := w.join(replicas[0], 0, tenant)
	w.expectPublished(c.begin(room, "second", nil), 0)

	isFull = true
	c.begin(room, "third", nil)
	w.expectWithheld(c.begin(room, "fourth", nil), 2*time.Second)
	for _, event := range []string{"first", "second"} {
		if names := w.disksWith(event); len(names) != 2 {
			t.Fatalf("the acknowledged event %q is only on the disks of %v", event, names)
		}
	}

	isFull = false
	w.Advance(time.Minute)
	if names := w.disksWith("second"); len(names) != 0 {
		t.Errorf("a displaced event is still on the disks of %v", names)
	}
	w.expectWhole("third", "fourth")
}

func TestRetryOfADisplacedEventWaitsForItsDisplacement(t *testing.T) {
	w := newDiskWorld(t)
	w.events = 2
	w.with("a", "b", "c")
	replicas, others := w.placeRoom()
	w.stall(replicas[1], others[0])
	c := w.join(replicas[0], 0, tenant)
	for i := 1; i <= 3; i++ {
		c.begin(room, fmt.Sprint("event ", i), dict{"x_once": []any{"stream", i}})
	}
	c.Disconnect()
	w.Advance(fallbackTime)
	w.resume(others[0])
	retry := w.join(replicas[0], 0, tenant).begin(room, "event 1", dict{"x_once": []any{"stream", 1}})
	if !retry.response().is(wamp.Published) {
		t.Fatalf("the retry of the displaced event got %v, want PUBLISHED", retry.response())
	}
	w.cutPower(replicas[0].Name())
	w.expectWhole("event 2", "event 3")
}

func TestClearWaitsForTwoDisks(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	w.placeRoom()
	w.stall(w.live[1])
	hasReturned := false
	w.live[0].Later(0, func() {
		w.live[0].Cluster().ClearTopicHistory(tenant, room, "", func(err error) { hasReturned = err == nil })
	})
	w.Advance(time.Second)
	if hasReturned {
		t.Fatal("clear has returned with one disk")
	}
	w.resume(w.live[1])
	if !hasReturned {
		t.Fatal("clear has not returned")
	}
	w.cutPower("a")
	w.expectWhole()
}

func TestSlowDisksDelayNoOtherTopic(t *testing.T) {
	w := newDiskWorld(t).with("a", "b")
	w.stall(w.live...)
	c := w.join(w.live[0], 1, tenant)
	for i := range 200 {
		c.begin(room, fmt.Sprint(i, strings.Repeat("x", 10<<10)), nil)
	}
	if p := w.join(w.live[0], 1, tenant).begin(plainRoom, "plain", nil); !p.response().is(wamp.Published) {
		t.Fatalf("with stalled disks, a publication without sync got %v, want PUBLISHED", p.response())
	}
}

func TestNodesWithoutTheOptionNeverCount(t *testing.T) {
	w := newDiskWorld(t)
	w.option["b"] = 0
	w.option["c"] = 0
	w.with("a", "b", "c")
	a := w.live[0]
	var waiting []publication
	for i := range 8 {
		waiting = append(waiting, w.join(a, 1, tenant).begin(fmt.Sprint("app.room.", i), fmt.Sprint(i), nil))
	}
	for _, p := range waiting {
		w.expectWithheld(p, 10*time.Second)
	}
	w.expectCause(a, "lack the option: b, c")
	expect(t, stats(a).NodesWithOtherDisks, "b", "c")
	expect(t, w.read(w.node("c"), tenant, room), "1")
	if stats(a).Topics != len(waiting) {
		t.Fatalf("a has dropped topics that no replica has confirmed: %d are left", stats(a).Topics)
	}
	w.reload(w.node("b"), 2)
	for _, p := range waiting {
		w.expectPublished(p, 0)
	}
	expect(t, stats(a).NodesWithOtherDisks, "c")
}
