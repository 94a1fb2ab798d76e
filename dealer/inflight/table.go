package inflight

import (
	"math/bits"

	"kleeblatt/internal/base/pagedarray"
)

// recordHashTable is a hash table of record indexes, which start at 1. The keys stay in the
// records, and the calling code compares them. It grows by linear hashing: each new record splits
// at most one bucket, so no loop iteration pays for a full rehash, and a steady number of records
// allocates nothing. It does not shrink.
type recordHashTable struct {
	bucketHeads pagedarray.Array[uint32]    // the index of the first record in each bucket
	chainLinks  pagedarray.Array[chainLink] // each record's hash, and the index of the next record in its bucket
	bucketCount uint32
	bucketMask  uint32 // one less than the smallest power of two that is at least bucketCount
	entryCount  uint32
}

type chainLink struct{ hash, next uint32 }

// bucketOf returns the bucket for a hash. If the full mask selects a bucket that has not been split
// off yet, the hash still belongs to that bucket's parent.
func (t *recordHashTable) bucketOf(hash uint32) uint32 {
	if b := hash & t.bucketMask; b < t.bucketCount {
		return b
	}
	return hash & (t.bucketMask >> 1)
}

// firstWithHash returns the index of the first record with this hash, or 0 if there is none.
// nextWithSameHash returns the following ones.
func (t *recordHashTable) firstWithHash(hash uint32) uint32 {
	if t.entryCount == 0 {
		return 0
	}
	return t.findHashInChain(*t.bucketHeads.At(t.bucketOf(hash)), hash)
}

func (t *recordHashTable) nextWithSameHash(i uint32) uint32 {
	l := t.chainLinks.At(i)
	return t.findHashInChain(l.next, l.hash)
}

func (t *recordHashTable) findHashInChain(i, hash uint32) uint32 {
	for i != 0 {
		l := t.chainLinks.At(i)
		if l.hash == hash {
			return i
		}
		i = l.next
	}
	return 0
}

// add inserts record i, which must not be in the table.
func (t *recordHashTable) add(i, hash uint32) {
	if t.entryCount >= t.bucketCount {
		t.splitBucket()
	}
	t.entryCount++
	t.prependToChain(t.bucketHeads.At(t.bucketOf(hash)), i, hash)
}

// remove removes record i, which must be in the table.
func (t *recordHashTable) remove(i uint32) {
	l := t.chainLinks.At(i)
	at := t.bucketHeads.At(t.bucketOf(l.hash))
	for *at != i {
		at = &t.chainLinks.At(*at).next
	}
	*at = l.next
	t.entryCount--
}

func (t *recordHashTable) prependToChain(head *uint32, i, hash uint32) {
	*t.chainLinks.AtOrAllocate(i) = chainLink{hash, *head}
	*head = i
}

// splitBucket adds one bucket, and moves into it the records of the parent bucket whose hashes now
// select the new bucket.
func (t *recordHashTable) splitBucket() {
	t.bucketCount++
	t.bucketMask = uint32(1)<<bits.Len32(t.bucketCount-1) - 1
	newBucketHead := t.bucketHeads.AtOrAllocate(t.bucketCount - 1)
	if t.bucketCount == 1 {
		return
	}

	old := t.bucketHeads.At((t.bucketCount - 1) &^ (1 << (bits.Len32(t.bucketCount-1) - 1)))
	i := *old
	*old = 0
	for i != 0 {
		l := *t.chainLinks.At(i)
		head := old
		if t.bucketOf(l.hash) == t.bucketCount-1 {
			head = newBucketHead
		}
		t.prependToChain(head, i, l.hash)
		i = l.next
	}
}

// hashOf hashes a key of two numbers with the table's seed. Clients choose request IDs, so without
// a seed they could force collisions.
func hashOf(seed, a, b uint64) uint32 {
	hi, lo := bits.Mul64(a^seed, 0x9e3779b97f4a7c15)
	hi, lo = bits.Mul64(hi^lo^b, seed|1)
	hi, lo = bits.Mul64(hi^lo^a, 0xd1b54a32d192ed03)
	return uint32(hi ^ lo)
}
