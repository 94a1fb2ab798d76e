package eventstore

import (
	"strconv"
	"strings"
	"testing"
	"unsafe"
)

func newBareRoster(id uint64) *Roster {
	return NewRoster(RosterConfig{
		ID:          id,
		Name:        strconv.FormatUint(id, 10),
		Workers:     1,
		ResumeGrace: 30 * second,
		Now:         second,
	})
}

func (r *Roster) runUntil(end int64) {
	for at := r.WakeAt(); at != 0 && at <= end; at = r.WakeAt() {
		r.Tick(at)
	}
}

func TestKeepIsCompact(t *testing.T) {
	if size := unsafe.Sizeof(keptSubscription{}); size > 48 {
		t.Errorf("a keep takes %d bytes", size)
	}
}

// Otherwise the client would get a gap notice for the events from before its move.
func TestTopicStaysKeptSinceItsStartWhenItsClientMoves(t *testing.T) {
	r := newBareRoster(1)
	r.KeepForNode(second, topic.Element(), 1, true)
	since := r.View().Topics.get(topic.key()).bufferedSince
	r.KeepForNode(2*second, topic.Element(), 1, false)
	r.View()
	r.KeepForNode(3*second, topic.Element(), 2, true)
	r.runUntil(10 * minute)
	if x := r.keptSubscriptions.mutableTopics.get(topic.key()); x == nil || x.bufferedSince != since {
		t.Errorf("the topic is %+v, want it kept since %v", x, since)
	}
}

// A hidden peer that returns sends all of its elements again.
func TestRepeatedKeepCountsOnce(t *testing.T) {
	for name, end := range map[string]func(*Roster){
		"removal":  func(r *Roster) { r.KeepForNode(second, topic.Element(), 1, false) },
		"eviction": func(r *Roster) { r.Evict(second, 1) },
	} {
		r := newBareRoster(1)
		r.KeepForNode(second, topic.Element(), 1, true)
		r.KeepForNode(second, topic.Element(), 1, true)
		end(r)
		r.runUntil(10 * minute)
		if r.Topics() != 0 {
			t.Errorf("the topic is still kept after its %s", name)
		}
	}
}

// The topics of clients that are away are in no routing table. They take more than a link frame
// here.
func TestStartingNodeLearnsAllAbandonedTopics(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const abandoned = 20_000
	old := newBareRoster(1)
	starting := newBareRoster(2)
	old.SetServing()
	padding := strings.Repeat("x", 1000)
	for i := range abandoned {
		s := Subscription{Realm: "acme", Topic: padding + strconv.Itoa(i)}
		old.KeepForNode(second, s.Element(), 2, true)
		old.KeepForNode(second, s.Element(), 2, false)
	}
	old.KeepForWorker(second, topic, 0, true) // this one is in the table
	old.LinkUp(second, 1, 2, false)
	starting.LinkUp(second, 1, 1, false)
	deliver := func(from, to *Roster) (bytes int) {
		for _, m := range from.Messages() {
			bytes += len(m.Bytes)
			if err := to.Receive(second, 1, m.Bytes, 0); err != nil {
				t.Fatal(err)
			}
		}
		return bytes
	}
	for steps := 0; starting.Greeting(); steps++ {
		if steps > abandoned {
			t.Fatal("the hello gets no reply")
		}
		if steps == 3 { // a false alarm that the starting node does not notice, so it sends no new hello
			old.LinkDown(second, 1)
			old.LinkUp(second, 1, 2, true)
		}
		if old.IsListingPending(1) {
			old.ContinueListing(second, 1)
		}
		deliver(starting, old)
		if bytes := deliver(old, starting); bytes > 4*maxSubscriptionListBytes {
			t.Fatalf("one step sends %d bytes", bytes)
		}
	}
	if got := starting.Topics(); got != abandoned {
		t.Errorf("the node keeps %d topics when it gets the reply, want %d", got, abandoned)
	}
}

func TestKeptSubscriptionsExpireOnceASecond(t *testing.T) {
	const topics = 200
	r := NewRoster(RosterConfig{ID: 1, Workers: 1, ResumeGrace: 30 * second, Now: second})
	for i := range topics {
		s := Subscription{Realm: "acme", Topic: strconv.Itoa(i)}
		closedAt := second + int64(i)*50*millisecond
		r.KeepForNode(closedAt, s.Element(), 1, true)
		r.KeepForNode(closedAt, s.Element(), 1, false)
		r.View() // the changes within one view share their time, and would expire together anyway
	}
	steps := 0
	for r.Topics() > 0 {
		before := r.Topics()
		r.Tick(r.WakeAt())
		if r.Topics() < before {
			steps++
		}
	}
	if steps > 11 {
		t.Errorf("the topics of 10 s expire in %d steps", steps)
	}
}
