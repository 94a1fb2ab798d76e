package eventstore

import (
	"strconv"
	"testing"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wire"
)

func TestFloodEvictsOnlyItsOwnRealm(t *testing.T) {
	const budget, quiet, events = 200 << 10, 1 << 40, 20
	for _, topics := range []int{1, 100, 20_000} {
		s := newTestNode(1, budget).store
		publish := func(realm string, key uint64) {
			f := wire.Frame{Kind: wire.Publish, Realm: []byte(realm), Number: s.Next(), Serializer: wamp.MsgPack}
			f.Payload.N, f.Payload.Raw = 1, make([]byte, 500)
			s.Append(second, wire.AppendFrame(nil, &f), []uint64{key})
		}
		for i := range events * 1000 {
			if i%1000 == 0 {
				publish("globex", quiet)
			}
			publish("acme", uint64(i%topics))
			if s.bytes() > budget {
				t.Fatalf("%d topics: %d bytes are buffered", topics, s.bytes())
			}
		}
		if b := s.own.buffers[quiet]; b == nil || len(b.records) != events || s.Stats().Trimmed == 0 {
			t.Errorf("%d topics: after %d evictions the other realm has %+v", topics, s.Stats().Trimmed, b)
		}
		s.own.clear()
		if len(s.shares.all) != 0 {
			t.Errorf("%d topics: the empty store has %d shares", topics, len(s.shares.all))
		}
	}
}

func TestAbandonedSubscriptionsExpireInTheirOwnRealm(t *testing.T) {
	n := newTestNode(1, DefaultMaxBytes)
	r := n.roster
	r.KeepForWorker(n.now, topic, 0, false)
	abandon := func(s Subscription) {
		r.KeepForWorker(n.now, s, 0, true)
		r.KeepForWorker(n.now, s, 0, false)
	}
	for range 10 { // one topic takes one place, however often it is abandoned
		abandon(Subscription{Realm: "acme", Topic: "0"})
	}
	for i := range maxLapsing + 100 {
		abandon(Subscription{Realm: "acme", Topic: strconv.Itoa(i)})
	}
	n.run(0)
	n.run(lapseNotice)
	if !n.store.Topics().Has(topic.key()) || r.Topics() != maxLapsing || r.LapsedEarly() != 101 {
		t.Errorf("the other realm's topic is kept: %v; %d are kept, and %d have lapsed early", n.store.Topics().Has(topic.key()), r.Topics(), r.LapsedEarly())
	}
}
