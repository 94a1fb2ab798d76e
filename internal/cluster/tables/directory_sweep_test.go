package tables

import (
	"math/rand/v2"
	"testing"

	"kleeblatt/internal/route"
)

// largeDirectory has two nodes whose sessions need several batches.
type largeDirectory struct {
	*eventListener
	alive [3]map[uint64]bool // by node
	next  uint64
}

func newLargeDirectory(t *testing.T) *largeDirectory {
	l := &largeDirectory{eventListener: newEventListener(t, false), alive: [3]map[uint64]bool{nil, {}, {}}}
	for range maxSweepBatch {
		for node := route.NodeSlot(1); node <= 2; node++ {
			l.d.RemoteAdd(node, testSession(l.start(node)))
		}
	}
	l.listen()
	return l
}

// start returns the id of a new session.
func (l *largeDirectory) start(node route.NodeSlot) uint64 {
	l.next++
	l.alive[node][l.next] = true
	return l.next
}

// resend makes a node send its whole table again.
func (l *largeDirectory) resend(node route.NodeSlot) {
	l.d.Show(node)
	for id := uint64(1); id <= l.next; id++ {
		if l.alive[node][id] {
			l.d.RemoteAdd(node, testSession(id))
		}
	}
	l.d.Reached(node)
}

// settle runs the remaining batches, and checks that the subscriber's view has exactly the live
// sessions.
func (l *largeDirectory) settle() {
	l.t.Helper()
	for ticks := 0; !l.d.sessionSweep.nodesToSweep.Empty(); ticks++ {
		if l.d.WakeAt() != 1 || ticks > 100 {
			l.t.Fatalf("after %d ticks, the next one is due at %d", ticks, l.d.WakeAt())
		}
		l.d.Tick(1)
	}
	l.listen()
	for id := range l.there {
		if !l.alive[1][id] && !l.alive[2][id] {
			l.t.Fatalf("session %d has not left", id)
		}
	}
	if want := len(l.alive[1]) + len(l.alive[2]); len(l.there) != want || l.d.Len() != want {
		l.t.Fatalf("%d sessions are known and %d were announced, want %d", l.d.Len(), len(l.there), want)
	}
}

func TestSessionsOfALostNodeEndInBatches(t *testing.T) {
	l := newLargeDirectory(t)
	clear(l.alive[1])
	l.d.Gone(1)
	if left := len(l.listen()); left == 0 || left > maxSweepBatch {
		t.Errorf("%d sessions have left in one step", left)
	}
	l.settle()
}

func TestSlotIsEmptyBeforeItIsReused(t *testing.T) {
	l := newLargeDirectory(t)
	l.d.Gone(1)
	l.d.FinishSweep(1)
	if n := l.d.Of(1); n != 0 {
		t.Errorf("%d sessions remain", n)
	}
}

func TestNodesComeAndGoWhileSessionsEnd(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for seed := range uint64(2) {
		random := rand.New(rand.NewPCG(seed, 0))
		l := newLargeDirectory(t)
		for range 6 {
			node := route.NodeSlot(1 + random.IntN(2))
			if random.IntN(2) == 0 {
				l.d.Gone(node)
			}
			for id := uint64(1); id <= l.next; id++ {
				if random.IntN(5) == 0 {
					delete(l.alive[node], id)
				}
			}
			for range random.IntN(2 * maxDeferredJoins) {
				l.start(node)
			}
			l.resend(node)
			for range random.IntN(3) {
				l.d.Tick(1)
			}
		}
		l.settle()
	}
}
