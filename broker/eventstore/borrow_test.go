package eventstore

import (
	"math/rand/v2"
	"slices"
	"testing"

	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// sharingNode runs the stores of one node, and passes the messages between them.
type sharingNode struct {
	Host
	t        *testing.T
	stores   []*Store
	charged  int64
	messages [][]byte
	now      int64
}

func newSharingNode(t *testing.T, workers, budget int) *sharingNode {
	n := &sharingNode{t: t, now: second}
	for i := range workers {
		s := New(Config{WorkerIndex: i, MaxBytes: budget / workers, NodeMaxBytes: budget, NodeMemory: n}, n)
		n.stores = append(n.stores, s)
	}
	return n
}

func (n *sharingNode) Add(bytes int) { n.charged += int64(bytes) }
func (n *sharingNode) Used() int64   { return n.charged }
func (n *sharingNode) WakeAt(int64)  {}
func (n *sharingNode) OnProgress()   {}
func (n *sharingNode) Send(_ Address, _ uint64, msg []byte) {
	n.messages = append(n.messages, slices.Clone(msg))
}

func (n *sharingNode) publish(worker, size int) {
	s := n.stores[worker]
	f := wire.Frame{
		Kind:       wire.Publish,
		Realm:      []byte("acme"),
		Number:     s.NextPublicationNumber(),
		Serializer: wamp.MsgPack,
	}
	f.Payload.N = 1
	f.Payload.Raw = make([]byte, size)
	s.BufferPublication(n.now, wire.AppendFrame(nil, &f), []uint64{f.Number % 20})
	s.ensureHousekeepingScheduled() // a real store does so when its view has kept topics
}

// iterate runs one loop iteration of each worker.
func (n *sharingNode) iterate() {
	n.now += millisecond
	messages := n.messages
	n.messages = nil
	for _, s := range n.stores {
		for _, msg := range messages {
			if err := s.Receive(n.now, 0, msg); err != nil {
				n.t.Fatal(err)
			}
		}
		s.Tick(n.now)
	}
}

func (n *sharingNode) totalBytes() (bytes int) {
	for _, s := range n.stores {
		bytes += s.Stats().Bytes
	}
	return bytes
}

func TestWorkersShareTheReplayBudget(t *testing.T) {
	const budget = 1 << 20
	for seed := range uint64(testutil.Workload(20, 4)) {
		random := rand.New(rand.NewPCG(seed, 0))
		workers := 2 + random.IntN(31)
		n := newSharingNode(t, workers, budget)
		for range 4 {
			busy := random.Perm(workers)[:1+random.IntN(workers)]
			for range 2000 {
				worker := busy[random.IntN(len(busy))]
				before := n.stores[worker].Stats()
				n.publish(worker, 1+random.IntN(2000))
				n.iterate()
				if before.Bytes+3000 < budget/workers && n.stores[worker].Stats().Trimmed != before.Trimmed {
					t.Fatalf("seed %d: one of %d workers evicts at %d bytes", seed, workers, before.Bytes)
				}
				if n.totalBytes() > budget+budget/chargeStepsPerShare {
					t.Fatalf("seed %d: %d workers hold %d bytes", seed, workers, n.totalBytes())
				}
			}
			if n.totalBytes() < budget*3/4 {
				t.Fatalf("seed %d: %d of %d workers are busy, and use only %d bytes",
					seed, len(busy), workers, n.totalBytes())
			}
		}
	}
}

func TestIdleBorrowerReturnsMemoryInSteps(t *testing.T) {
	const budget = 4 << 20
	n := newSharingNode(t, 2, budget)
	for n.stores[0].Stats().Trimmed == 0 {
		n.publish(0, 10)
	}
	n.iterate()
	for n.stores[1].Stats().Trimmed == 0 {
		n.publish(1, 1000)
	}
	n.iterate()
	if n.totalBytes() <= budget {
		t.Error("one loop iteration has evicted thousands of events")
	}
	for range 100 {
		n.iterate()
	}
	if n.totalBytes() > budget {
		t.Errorf("the node still holds %d bytes", n.totalBytes())
	}
	for range 1000 {
		n.now += second
		n.iterate()
	}
	if n.charged != 0 {
		t.Errorf("%d bytes of expired events cannot be borrowed", n.charged)
	}
}
