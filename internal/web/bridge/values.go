package bridge

import (
	"hash/maphash"
	"slices"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/web/pool"
)

// A stream with get_retained compares versions on behalf of its client, as in clause 10.8 of
// docs/internals/client-spec.md: it forwards no value that the client has, and no older one.

const (
	// versionsPerMinute is how much a version grows in about a minute.
	versionsPerMinute = 60_000_000
	// minRecentValues is the number of values that a valueTable holds at least, memory permitting.
	minRecentValues = 2048
	// recentValueBytes estimates the memory of an entry of a valueTable.
	recentValueBytes = 40
	// valuesPerCharge is the number of entries that are charged together. The first ones are part of
	// streamOverheadBytes.
	valuesPerCharge = 64
)

// The digests that stand for no publication.
const (
	// unknownDigest is that of a value from an id of release 0.13.
	unknownDigest = iota
	// discardedDigest is that of a value that the client may have discarded at a gap notice.
	discardedDigest
	firstDigest
)

// digestBytes is the size of value.digest in an id.
const digestBytes = 3

// value is a client's last retained publication of a topic.
type value struct {
	version uint64
	// digest tells apart the publications with one version, such as a status and the testament that
	// has replaced it.
	digest    uint32
	isGone    bool // the client has got a cleared event instead
	isMissing bool // the node has not confirmed the value
}

func newValue(head *eventHead) value {
	digest := firstDigest + head.original%(1<<(8*digestBytes)-firstDigest)
	return value{version: head.version, digest: uint32(digest), isGone: head.isCleared}
}

// equals reports whether a message has this value.
func (v value) equals(head *eventHead) bool {
	if v.isGone || head.isCleared || v.version != head.version {
		return false
	}
	return v.digest == newValue(head).digest || (v.digest == unknownDigest && head.isOfReplay())
}

// outranks reports whether a message has an older value.
func (v value) outranks(head *eventHead) bool {
	return head.version > wamp.UnknownVersion && head.version < v.version
}

// hides reports whether a client with this value has no need for a message.
func (v value) hides(head *eventHead) bool {
	// The correction of a testament is an ordinary event with a new id.
	isCorrection := head.isCorrection || head.original != head.publication

	switch {
	case head.isCleared:
		return v.isGone || (v.outranks(head) && v.digest != newValue(head).digest)
	case !v.outranks(head):
		return v.equals(head)
	case isCorrection:
		return false
	}

	// A cluster whose clocks were set back has only lower versions, and corrects no topic that is
	// never quiet.
	hasOtherClock := (v.isGone || v.isMissing) && v.version-head.version >= versionsPerMinute
	return head.isRetained || !hasOtherClock
}

// valueKey identifies a topic of a subscription.
type valueKey struct {
	subscriptionID uint64
	round          int // see keptValues.round
	topic          string
}

var valueKeySeed = maphash.MakeSeed()

// valueTable holds the values that a stream has forwarded last. When its newer half is full, that
// replaces the older one. A client can get an older value of a forgotten topic, which a correction
// then follows.
type valueTable struct {
	newer, older map[uint64]value
	memory       *pool.Hold
	chargedCount int
}

func (t *valueTable) get(key valueKey) (value, bool) {
	hash := maphash.Comparable(valueKeySeed, key)
	if v, ok := t.newer[hash]; ok {
		return v, true
	}

	v, ok := t.older[hash]
	return v, ok
}

func (t *valueTable) put(key valueKey, v value) {
	hash := maphash.Comparable(valueKeySeed, key)
	if _, exists := t.newer[hash]; !exists && !t.reserveEntry() {
		t.older = t.newer
		t.newer = nil
	}

	if t.newer == nil {
		t.newer = map[uint64]value{}
	}
	t.newer[hash] = v
}

// reserveEntry reports whether the newer half may grow. It charges an entry of each half.
func (t *valueTable) reserveEntry() bool {
	if len(t.newer) < t.chargedCount+valuesPerCharge {
		return true
	}
	if len(t.newer) >= minRecentValues || !t.memory.Grow(2*valuesPerCharge*recentValueBytes) {
		return false
	}

	t.chargedCount += valuesPerCharge
	return true
}

// valueFilter is the messageWriter of the topics without keep.
type valueFilter struct {
	*subscriber
	out messageWriter
}

func (f valueFilter) writeMessageChunk(head eventHead, text []byte, last bool) {
	if f.admitsMessage(&head, last) {
		f.out.writeMessageChunk(head, text, last)
	}
}

// admitsMessage reports whether the client needs a message of a topic without keep, and records its
// value with the last chunk.
func (s *subscriber) admitsMessage(head *eventHead, last bool) bool {
	if head.version == 0 || !slices.Contains(s.followedIDs, head.subscriptionID) {
		return true
	}

	key := valueKey{subscriptionID: head.subscriptionID, topic: head.topic}
	if v, ok := s.recentValues.get(key); ok && v.hides(head) {
		return false
	}

	if last {
		s.recentValues.put(key, newValue(head))
	}
	return true
}
