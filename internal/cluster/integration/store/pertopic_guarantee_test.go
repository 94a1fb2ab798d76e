package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
)

// Each of these tests is a history that breaks a simpler design. Those of clear are in
// pertopic_clear_test.go.

func TestSecondCopyIsMadeAfterThePublishersNodeCrashes(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	replicas, others := w.roles()
	w.Hold(others[0].Name(), replicas[1].Name())
	w.publishVia(others[0], "1")
	w.kill(others[0])
	w.declareDead(others[0])
	w.Advance(time.Minute)
	w.kill(replicas[0])
	w.declareDead(replicas[0])
	w.expectWhole("0", "1")
}

func TestSilentNodeIsMissedEvenByNodesThatNeverMetIt(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	a := w.live[0]
	b := w.live[1]
	c := w.live[2]
	w.cutOff(c)
	w.publishVia(c, "1")
	w.live = w.live[:2]
	w.stop(a)
	a = w.start("a")
	w.stop(b)
	w.expectAbsent(a, "c")

	w.live = append(w.live, c)
	w.SetMember(c, a, true)
	w.heal(c)
	w.expectWhole("1")
}

func TestReadFollowsALogThatMovesBetweenTwoResponses(t *testing.T) {
	for reader := range 3 { // one of them does not become a keeper
		w := newWorld(t, five, 0, "a", "b", "c", "d", "e")
		replicas, others := w.roles()
		c := w.join(others[reader], 0, tenant).subscribe(room, dict{})
		for _, k := range replicas {
			w.Hold(others[reader].Name(), k.Name())
		}
		request := c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription})
		w.Advance(10 * time.Millisecond)
		for _, k := range replicas {
			k.Leave(0)
		}
		w.Advance(10 * time.Millisecond)
		for _, k := range replicas {
			w.Release(others[reader].Name(), k.Name())
		}
		m := c.await(request)
		expect(t, m.texts(), "0")
		expectDetails(t, m, `{}`)
	}
}

func TestRollingRestartGivesNoNotice(t *testing.T) {
	for _, durable := range []bool{false, true} {
		w := newWorld(t, five, 0, "a", "b", "c", "reader")
		if durable {
			w = newDurableWorld(t, five, "a", "b", "c", "reader")
		}
		w.Latency = 3 * time.Millisecond
		w.publishVia(w.live[0], "0")
		c := w.join(w.live[3], 0, tenant).subscribe(room, dict{})
		var requests []int
		readDuring := func(d time.Duration) {
			for range d / time.Millisecond {
				requests = append(requests, c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription}))
				w.Advance(time.Millisecond)
			}
		}
		for i, n := range slices.Clone(w.live[:3]) {
			for _, step := range []func(){func() { n.Leave(0) }, n.Drain, n.Retire} {
				step()
				readDuring(40 * time.Millisecond)
			}
			w.kill(n)
			readDuring(20 * time.Millisecond)
			w.boot([]string{"a", "b", "new"}[i])
			readDuring(150 * time.Millisecond)
			w.Advance(time.Second)
		}
		for i, request := range requests {
			if m := c.await(request); !m.is(wamp.Result) || !m.complete() || !slices.Equal(m.texts(), []string{"0"}) {
				t.Fatalf("durable: %v, read %d: %v", durable, i, m)
			}
		}
	}
}

func TestOldDiskDoesNotRestoreEventsBeforeAHole(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 10, Bytes: 1 << 10}, "a", "b")
	w.publishVia(w.live[0], "old")
	w.stop(w.live[1])
	w.publishVia(w.live[0], strings.Repeat("x", 600), strings.Repeat("y", 600))
	w.start("b")
	w.expectWhole(strings.Repeat("y", 600))
}

func TestEvictionOnOneNodeLeavesTheOtherCopy(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 100}, 0, "a")
	w.budget = 16 << 10
	small := w.start("b")
	for i := range 40 {
		w.publishVia(small, fmt.Sprint(i, strings.Repeat("x", 1<<10)))
	}
	if stats(small).Evicted == 0 {
		t.Fatal("nothing was evicted")
	}
	w.stop(small)
	if got := len(w.readRoom(w.live[0]).events()); got != 40 {
		t.Errorf("%d of 40 events are left", got)
	}
}

func TestIsolatedNodeWithWrongClockErasesNothingAfterPartition(t *testing.T) {
	w := newDurableWorld(t, route.TopicLimits{Events: 5, MaxAge: 24 * time.Hour})
	w.Skew = map[string]time.Duration{"a": today, "b": today, "c": today}
	w.start("a")
	w.start("b")
	w.start("c")
	replicas, _ := w.roles()
	w.stop(replicas[0])
	rest := w.live

	w.live = nil
	w.Skew[replicas[0].Name()] += 48 * time.Hour
	lone := w.start(replicas[0].Name())
	w.publishVia(lone, "1")
	w.Advance(2 * time.Minute)
	expect(t, w.readRoom(lone).texts(), "1")

	for _, n := range rest {
		w.SetMember(n, lone, true)
		w.SetMember(lone, n, true)
	}
	w.Advance(time.Minute)
	expect(t, w.readRoom(replicas[1]).texts(), "0", "1")
}

func TestRetryOfAnEvictedOrExpiredEventIsNotRecorded(t *testing.T) {
	once := dict{"x_once": []any{"stream", 1}}
	for name, drop := range map[string]func(w *world){
		"evicted": func(w *world) {
			for range 12 {
				w.publishVia(w.live[0], strings.Repeat("x", 1<<10))
			}
		},
		"expired": func(w *world) {
			w.Advance(90 * time.Second)
			w.publishVia(w.live[0], "later")
			w.Advance(100 * time.Second)
		},
	} {
		w := newWorld(t, route.TopicLimits{Events: 100, MaxAge: 2 * time.Minute}, 8<<10, "a", "b")
		w.join(w.live[0], 0, tenant).publish(room, "original", once)
		drop(w)
		w.join(w.live[1], 0, tenant).publish(room, "original", once)
		if texts := w.readRoom(w.live[0]).texts(); len(texts) == 0 || slices.Contains(texts, "original") {
			t.Errorf("%s: the room has %.20q", name, texts)
		}
	}
}

func TestCrashesWithoutAStoreNeverNeedForget(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c", "d")
	w.publishVia(w.live[0], "0")
	for range 2 {
		n := w.live[0]
		w.kill(n)
		w.declareDead(n)
		w.expectWhole("0")
		w.Advance(time.Minute)
	}

	// The nodes that have seen a crash are replaced before leave_grace has passed.
	crashed := w.live[0]
	witness := w.live[1]
	w.kill(crashed)
	w.declareDead(crashed)
	w.start("e")
	w.start("f")
	w.stop(witness)
	w.expectWhole("0")
	w.Advance(time.Minute)
	w.kill(w.live[0])
	w.Advance(time.Second)
	w.expectWhole("0")
}

func TestTwoCrashesAtOnceGiveANoticeUntilLeaveGrace(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	w.kill(w.live[2])
	w.kill(w.live[1])
	w.Advance(time.Second)
	w.expectAbsent(w.live[0])
	w.Advance(30 * time.Second)
	w.expectWhole()
}

func TestForgottenNodeThatReturnsIsOnTheRollAgain(t *testing.T) {
	w := newWorld(t, five, 0, "a", "b", "c")
	a := w.live[0]
	c := w.live[2]
	w.cutOff(c)
	w.publishVia(c, "1")
	w.forget(a, "c")
	expectDetails(t, w.readRoom(w.live[1]), `{}`)
	w.heal(c)
	w.expectWhole("1")
	w.cutOff(c)
	w.expectAbsent(a, "c")
}

func TestClusterThatReturnsWithFewerDisksNeedsForget(t *testing.T) {
	w := newDurableWorld(t, five, "a", "b", "c", "d")
	w.publishVia(w.live[0], "0")
	w.stop(w.live[3]) // a scale-down
	w.Advance(time.Second)
	for _, n := range slices.Clone(w.live) {
		w.Loops = slices.DeleteFunc(w.Loops, func(l *simtest.Loop) bool { return l.Node == n })
	}
	for _, n := range slices.Clone(w.live) {
		w.kill(n)
	}
	a := w.start("a")
	w.Advance(2 * time.Second)
	w.expectAbsent(a, "b", "c")
	w.start("b")
	w.expectAbsent(a, "c")
	w.forget(a, "c")
	w.expectWhole("0")
}

func TestForgetCoversAnIncarnationThatOnlyAnAbsentDiskKnows(t *testing.T) {
	w := newDurableWorld(t, five, "a", "b", "c")
	a := w.live[0]
	b := w.live[1]
	w.publishVia(a, "0")
	w.cutOff(a)
	c := w.live[2]
	w.stop(c)
	w.stop(b)
	b = w.start("b") // so a learns of the handover of c from a disk, but never of its goodbye
	w.SetMember(a, c, false)
	w.heal(a)

	w.cutOff(a)
	w.live = []*simtest.Node{b}
	c = w.start("c")
	w.Advance(time.Minute)
	w.kill(b)
	w.kill(c)
	w.live = []*simtest.Node{a}
	w.heal(a)

	w.forget(a, "c")
	w.start("b")
	w.Advance(time.Minute)
	w.expectWhole("0")
}

func TestCrashedNodeWithAStoreIsMissedUntilItsNameReturns(t *testing.T) {
	w := newDurableWorld(t, five, "a", "b", "c")
	w.publishVia(w.live[0], "0")
	c := w.live[2]
	w.kill(c)
	w.declareDead(c)
	w.Advance(time.Hour)
	w.expectAbsent(w.live[0], "c")
	delete(w.disks, "c")
	w.start("c")
	w.expectWhole("0")
}

func TestRetryThatArrivesAfterItsSuccessorIsReadInOrder(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 10}, 0, "a", "b", "c")
	for i, n := range []int{1, 4, 0, 3, 2, 5} {
		options := dict{}
		if n > 0 {
			options["x_once"] = []any{"stream", n}
		}
		w.join(w.live[i%3], 0, tenant).publish(room, fmt.Sprint(n), options)
		w.Advance(time.Millisecond)
	}
	w.expectWhole("1", "2", "3", "4", "0", "5") // a reader that has seen "4" still gets "0" after it
}

func TestStoreThatReturnsUnderAnotherNameReportsNoAbsentNode(t *testing.T) {
	w := newDurableWorld(t, five, "a")
	w.publishVia(w.live[0], "0")
	w.stop(w.live[0])
	w.disks["b"] = w.disks["a"]
	w.start("b")
	w.Advance(time.Minute)
	w.expectWhole("0")
}

func TestLargeLogIsReadInPieces(t *testing.T) {
	w := newWorld(t, route.TopicLimits{Events: 100, Bytes: 4 << 20}, 0, "a", "b", "c")
	_, others := w.roles()
	want := []string{"0"}
	for i := range 20 {
		want = append(want, fmt.Sprint(i, strings.Repeat("x", 100<<10)))
	}
	w.publishVia(others[0], want[1:]...)
	w.Latency = 300 * time.Millisecond // seven pieces take longer than an ordinary request may
	m := w.readRoom(others[0])
	if !m.complete() || !slices.Equal(m.texts(), want) {
		t.Errorf("%d of %d events with the details %v", len(m.events()), len(want), m[2])
	}
}

func TestNodeThatReturnsWithItsDiskGetsOnlyWhatHasChanged(t *testing.T) {
	w := newDurableWorld(t, five, "a", "b")
	p := w.join(w.live[0], 0, tenant)
	for i := range 100 {
		p.publish(fmt.Sprint("app.room.", i), strings.Repeat("x", 10<<10), nil)
	}
	w.stop(w.live[1])
	w.publishVia(w.live[0], "new")
	before := w.live[0].Peer("b").Link().Stats().BytesOut
	w.start("b")
	if sent := w.live[0].Peer("b").Link().Stats().BytesOut - before; sent > 50<<10 {
		t.Errorf("%d bytes were sent for one changed topic of 10 KiB", sent)
	}
	w.stop(w.live[0])
	w.expectWhole(strings.Repeat("x", 10<<10), "new")
}
