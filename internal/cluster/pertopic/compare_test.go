package pertopic

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/safety"
)

// newReplicatedPair returns two nodes that both have some topics, with events of the given size.
func newReplicatedPair(topics, eventsPerTopic, eventBytes int) (a, b *pair) {
	a, b = newPair(256 << 20)
	for _, p := range []*pair{a, b} {
		p.Startup.Finish()
		p.SetPeers([]Peer{{Name: p.other.name}})
	}
	for i := range topics * eventsPerTopic {
		a.Record(string(publication(nil, fmt.Sprint("app.room.", i%topics), uint64(i+1), make([]byte, eventBytes))), 0,
			false)
	}
	a.advance(time.Second)
	return a, b
}

// advance runs both nodes for some time, and returns the size of their requests with digests or
// events.
func (p *pair) advance(d time.Duration) (requestBytes int) {
	before := p.topicBytes + p.other.topicBytes
	for end := p.Now() + int64(d); p.Now() < end; {
		for _, n := range []*pair{p, p.other} {
			n.Tick()
			n.deliver()
		}
		next := machine.EarlierDeadline(end, machine.EarlierDeadline(p.WakeAt(), p.other.WakeAt()))
		p.elapsed += max(next-p.Now(), 0)
		p.other.elapsed = p.elapsed
	}
	return p.topicBytes + p.other.topicBytes - before
}

func TestComparisonSendsALogFromItsFirstMissingEvent(t *testing.T) {
	const eventBytes = 10_000
	a, b := newReplicatedPair(1, 40, eventBytes)
	damaged := b.store.TopicAt(0)
	b.store.editLog(1, damaged, func(e logEditor) { e.removeAt(38) })
	if sent := a.advance(time.Minute); len(damaged.records) != 40 || sent > 3*eventBytes {
		t.Errorf("the copy has %d of 40 events after %d bytes", len(damaged.records), sent)
	}
}

func TestComparisonDoesNotResendEvictedEvents(t *testing.T) {
	const eventBytes = 10_000
	for _, isClusterFull := range []bool{false, true} {
		a, b := newReplicatedPair(20, 2, eventBytes)
		b.store.BudgetBytes = 10 * eventBytes
		if isClusterFull {
			a.store.BudgetBytes = 20 * eventBytes
		}
		a.Record(string(publication(nil, "new", 1000, []byte("[1]"))), 0, false)
		if sent := a.advance(time.Minute); b.Stats().Evicted == 0 || sent > eventBytes {
			t.Errorf("%d bytes were sent after %d evictions", sent, b.Stats().Evicted)
		}
		if n := a.Stats().UnderReplicatedTopics; (n == 0) != isClusterFull {
			t.Errorf("the cluster is full: %v, and %d topics count as under-replicated", isClusterFull, n)
		}
	}
}

func TestVerificationRestoresCopiesThatWereBelievedToExist(t *testing.T) {
	const topics = 5 * maxTopicsPerOffer
	a, b := newReplicatedPair(topics, 1, 10)
	b.store.Remove(b.store.TopicAt(7))
	result := "no result"
	a.Verify(func(obstacles []safety.Finding) { result = fmt.Sprint(safety.Describe(obstacles), b.Stats().Topics) })
	a.advance(time.Second)
	if result != fmt.Sprint(topics) {
		t.Errorf("the verification ended with %q, want no obstacles and %d topics on the peer", result, topics)
	}
}

func TestVerificationSucceedsWhileEventsAreAlwaysInFlight(t *testing.T) {
	a, _ := newReplicatedPair(1, 50, 10)
	result := "no result"
	a.Verify(func(obstacles []safety.Finding) { result = safety.Describe(obstacles) })
	for id := range uint64(20) {
		a.elapsed += int64(10 * time.Millisecond)
		a.deliver()
		a.Record(string(publication(nil, "app.room.0", 100+id, []byte("[1]"))), 0, false)
		a.Tick()
	}
	if result != "" || !a.hasRepaired(nil) || a.Stats().UnderReplicatedTopics != 0 {
		t.Errorf("the result is %q, with %+v", result, a.Stats())
	}
}

func TestRepeatedVerificationOfALargeStoreFinishesOnASlowNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	a, _ := newReplicatedPair(100_000, 1, 10)
	var results []string
	for attempt := range 2 {
		a.Verify(func(obstacles []safety.Finding) { results = append(results, safety.Describe(obstacles)) })
		for len(results) == attempt {
			a.elapsed += int64(60 * time.Millisecond)
			a.Tick()
			a.deliver()
		}
	}
	if results[0] == "" || results[1] != "" {
		t.Errorf("the results are %q", results)
	}
}

func TestVerificationNamesASilentReplica(t *testing.T) {
	a, _ := newReplicatedPair(1, 1, 10)
	a.SetPeers([]Peer{{Name: "b", Suspect: true}})
	var result string
	a.Verify(func(obstacles []safety.Finding) { result = safety.Describe(obstacles) })
	a.advance(5 * time.Second)
	if result != "copies are not yet confirmed by b" {
		t.Errorf("the result is %q", result)
	}
}

// BenchmarkQuietTopics reports the share of one CPU that a node needs for 100,000 topics without
// new events. It includes both sides of the comparisons and the scans for expired events, but not
// the network.
func BenchmarkQuietTopics(b *testing.B) {
	const period, nodes = 5 * time.Minute, 2
	a, _ := newReplicatedPair(100_000, 1, 80)
	sent := 0
	for b.Loop() {
		sent += a.advance(period)
	}
	nodeSeconds := period.Seconds() * nodes * float64(b.N)
	b.ReportMetric(100*b.Elapsed().Seconds()/nodeSeconds, "%CPU")
	b.ReportMetric(float64(sent)/nodeSeconds, "B/s")
}

func TestRepairIsDueAtOnceAlthoughAReadWaits(t *testing.T) {
	a, _ := newReplicatedPair(1, 1, 10)
	a.advance(time.Minute)
	a.reader.queue.scheduleRestart(&historyRead{}, a.Now()+int64(time.Second))

	a.hasLostPeer = true
	a.roll.PeersChanged()

	if delay := time.Duration(a.WakeAt() - a.Now()); delay != 0 {
		t.Errorf("after the loss of a replica, the next tick is due in %v, want at once", delay)
	}
}
