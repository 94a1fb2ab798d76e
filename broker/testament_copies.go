package broker

import (
	"time"

	"kleeblatt/internal/base/recent"
	"kleeblatt/internal/route/wire"
)

// A testament can arrive several times under its one publication id: from its session's node, from
// a survivor on each side of a partition, from the successor of a survivor that has crashed, and as
// this node's own copy. One subscription may have missed a copy that another has had, so the worker
// records each delivery. It numbers the testaments consecutively, which makes that one bit each.

const (
	// testamentMemory is how long after its latest copy a worker recognizes a testament.
	testamentMemory = int64(5 * time.Minute)
	// testamentRoundTime is how far apart the survivors may notice the same loss of a node. A later
	// copy may belong to a second loss, after a partition that the session has survived.
	testamentRoundTime = int64(15 * time.Second)
	// testamentsPerWord is the number of bits in a value of testamentCopies.deliveries.
	testamentsPerWord = 64
)

// testamentCopies recognizes the testaments that have reached a worker before.
type testamentCopies struct {
	byID       recent.Map[uint64, knownTestament]
	deliveries recent.Map[deliveryWord, uint64]
	lastSerial uint64
	// generations counts how often a session has ended a subscription, whose id a later one shares.
	generations recent.Map[sessionSubscription, uint64]
}

type sessionSubscription struct{ session, subscription uint64 }

type knownTestament struct {
	serial      uint64
	expiresAt   int64
	arrivedAt   int64 // when the latest live copy arrived, or 0
	publishedAt int64 // when this worker last published it for a lost node, or 0
}

// deliveryWord identifies the bits of one subscription for testamentsPerWord consecutive
// testaments.
type deliveryWord struct {
	sessionSubscription
	generation, index uint64
}

func isInSameRound(at, now int64) bool { return at != 0 && now-at < testamentRoundTime }

// entryOf returns the entry of a publication id with a new expiry. The caller must store it.
func (c *testamentCopies) entryOf(now int64, id uint64) knownTestament {
	t := c.byID.Get(id)
	if now >= t.expiresAt {
		c.lastSerial++
		t = knownTestament{serial: c.lastSerial}
	}

	t.expiresAt = now + testamentMemory
	return t
}

// recordArrival records a live copy of a testament, and reports whether the worker must deliver it.
// It need not deliver a node's own copy of a testament that a survivor has just published.
func (c *testamentCopies) recordArrival(now int64, f *wire.Frame) (isNeeded bool) {
	t := c.entryOf(now, f.ID)
	if f.Flags&wire.FlagLocalCopy != 0 && isInSameRound(t.arrivedAt, now) {
		return false
	}

	t.arrivedAt = now
	c.byID.Put(f.ID, t)
	return true
}

// claimPublication reports whether this worker has yet to publish an orphaned testament. Every
// survivor that has the testament requests that.
func (c *testamentCopies) claimPublication(now int64, id uint64) bool {
	t := c.entryOf(now, id)
	if isInSameRound(t.publishedAt, now) {
		return false
	}

	t.publishedAt = now
	c.byID.Put(id, t)
	return true
}

// admit reports whether a subscription has yet to get a testament, and records that it gets it.
func (t *testaments) admit(slot uint32, subscription uint64, f *wire.Frame) bool {
	if t.isPrematureFor(slot, f) {
		return false
	}

	c := &t.copies
	now := t.broker.core.Now
	known := c.byID.Get(f.ID)
	if now >= known.expiresAt {
		// A live testament has passed recordArrival, so this is a replay, or else a repeated
		// retained event that only has the kind of a testament.
		if f.Flags&wire.FlagInReplayBuffer == 0 {
			return true
		}
		known = c.entryOf(now, f.ID)
		c.byID.Put(f.ID, known)
	}

	key, bit := c.deliveryBit(known, sessionSubscription{t.slots.BySlot[slot].ID, subscription})
	word := c.deliveries.Get(key)
	c.deliveries.Put(key, word|bit)
	return word&bit == 0
}

// isPrematureFor reports whether f is the session's own testament, which a peer has published
// during a partition.
func (t *testaments) isPrematureFor(slot uint32, f *wire.Frame) bool {
	return f.IsOrphanedTestament() && f.From.Session == t.slots.BySlot[slot].ID
}

func (c *testamentCopies) wasDelivered(session, subscription, id uint64) bool {
	key, bit := c.deliveryBit(c.byID.Get(id), sessionSubscription{session, subscription})
	return c.deliveries.Get(key)&bit != 0
}

func (c *testamentCopies) deliveryBit(t knownTestament, to sessionSubscription) (key deliveryWord, bit uint64) {
	return deliveryWord{to, c.generations.Get(to), t.serial / testamentsPerWord}, 1 << (t.serial % testamentsPerWord)
}

// forgetDeliveries lets a session's next subscription with this id get the testaments that the
// ended one has had. Those may have been premature, and the new handler has not seen them.
func (c *testamentCopies) forgetDeliveries(to sessionSubscription) {
	if c.lastSerial != 0 {
		c.generations.Put(to, c.generations.Get(to)+1)
	}
}
