package eventstore

import (
	"strconv"
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/wamp"
)

func TestFloodEvictsOnlyItsOwnRealm(t *testing.T) {
	const budget, quiet, events = 200 << 10, 1 << 40, 20
	for _, topics := range []int{1, 100, 20_000} {
		s := newTestNode(1, budget).store
		publish := func(realm string, key uint64) {
			f := wire.Frame{
				Kind:       wire.Publish,
				Realm:      []byte(realm),
				Number:     s.NextPublicationNumber(),
				Serializer: wamp.MsgPack,
			}
			f.Payload.N = 1
			f.Payload.Raw = make([]byte, 500)
			s.BufferPublication(second, wire.AppendFrame(nil, &f), []uint64{key})
		}
		for i := range events * 1000 {
			if i%1000 == 0 {
				publish("globex", quiet)
			}
			publish("acme", uint64(i%topics))
			if s.bufferedBytes() > budget {
				t.Fatalf("%d topics: %d bytes are buffered", topics, s.bufferedBytes())
			}
		}
		if b := s.ownLog.buffersBySubscriptionKey[quiet]; b == nil || len(b.records) != events ||
			s.Stats().Trimmed == 0 {
			t.Errorf("%d topics: after %d evictions the other realm has %+v", topics, s.Stats().Trimmed, b)
		}
		s.ownLog.clear()
		if len(s.realmMemoryShares.list) != 0 {
			t.Errorf("%d topics: the empty store has %d shares", topics, len(s.realmMemoryShares.list))
		}
	}
}

// The busy topic has filled the budget and stopped, so no write points to its buffer.
func TestQuietTopicsEvictFromAnIdleBusyOne(t *testing.T) {
	const budget, busy, quietTopics = 4 << 20, 1 << 40, 5000
	s := newTestNode(1, budget).store
	publish := func(key uint64) {
		s.NextPublicationNumber()
		s.BufferPublication(second, make([]byte, 100), []uint64{key})
	}

	for s.bufferedBytes() < budget*3/4 {
		publish(busy)
	}
	for key := range uint64(2 * quietTopics) {
		publish(key % quietTopics)
	}

	if s.Stats().Trimmed == 0 {
		t.Fatal("the budget was never full")
	}
	for key := range uint64(quietTopics) {
		if lost := s.ownLog.lostUpTo(key); lost.number != 0 {
			t.Fatalf("quiet topic %d has lost its events up to %d, want no loss", key, lost.number)
		}
	}
}

// The topics of a crashed node are all kept for the whole time, if there is memory for them.
func TestManyAbandonedSubscriptionsDoNotLapseEarly(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const topics, grace = 1<<18 + 100, 30 * second
	charged := 0
	r := NewRoster(RosterConfig{
		ID:           1,
		Workers:      1,
		ResumeGrace:  grace,
		Now:          second,
		ChargeMemory: func(_ string, bytes int) { charged += bytes },
	})
	for i := range topics {
		s := Subscription{Realm: "acme", Topic: strconv.Itoa(i)}
		r.KeepForNode(second, s.Element(), 1, true)
		r.KeepForNode(second, s.Element(), 1, false)
	}
	r.runUntil(SubscriptionKeepDuration(grace))
	if r.Topics() != topics || charged != realmPinBytes {
		t.Errorf("%d of %d topics are kept, for %d bytes", r.Topics(), topics, charged)
	}
	r.runUntil(second + SubscriptionKeepDuration(grace) + removalNoticePeriod)
	if r.Topics() != 0 || charged != 0 {
		t.Errorf("%d topics are still kept, for %d bytes", r.Topics(), charged)
	}
}
