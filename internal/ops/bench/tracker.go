package bench

// trackedSeqCount is how many recent sequence numbers a sequenceTracker remembers. A number older
// than those counts as a duplicate if every number so far has arrived, and as a late arrival
// otherwise.
const trackedSeqCount = 256

// sequenceTracker detects duplicates and reordering in the sequence numbers, counted from 0, that
// one receiver gets from one sender. Only the receiver's reading goroutine uses it.
type sequenceTracker struct {
	nextSeq       uint32 // one above the highest number received
	distinctCount uint32 // count of distinct numbers received
	// a ring of bits that marks which of the last trackedSeqCount sequence numbers have arrived
	seenBits [trackedSeqCount / 64]uint64
}

type arrivalKind uint8

const (
	arrivedInOrder arrivalKind = iota // the sequence number is higher than all earlier ones
	arrivedLate                       // the sequence number is new, but lower than an earlier one
	arrivedTwice                      // the sequence number has been received before
)

func (t *sequenceTracker) record(seq uint32) arrivalKind {
	if seq >= t.nextSeq {
		for n := max(t.nextSeq, seq-min(seq, trackedSeqCount-1)); n < seq; n++ {
			t.seenBits[n%trackedSeqCount/64] &^= 1 << (n % 64)
		}
		t.seenBits[seq%trackedSeqCount/64] |= 1 << (seq % 64)
		t.nextSeq = seq + 1
		t.distinctCount++
		return arrivedInOrder
	}

	known := t.seenBits[seq%trackedSeqCount/64]&(1<<(seq%64)) != 0
	if t.nextSeq-seq > trackedSeqCount {
		known = t.distinctCount == t.nextSeq
	} else {
		t.seenBits[seq%trackedSeqCount/64] |= 1 << (seq % 64)
	}
	if known {
		return arrivedTwice
	}

	t.distinctCount++
	return arrivedLate
}
