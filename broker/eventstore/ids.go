package eventstore

import (
	"math/bits"
	"slices"
)

// Histories, retained events and clients recognize a retry by its publication id, so no other
// publisher may be able to predict the ids of a publisher sequence. But a resuming client reports
// only ids, and its new node has to find the later publications of a sequence among them. So an id
// has three parts, each of which looks random without the sequence's key:
//
//	tag, 9 bits      the same for a block of 65,536 publications
//	index, 16 bits   the place in that block
//	code, 28 bits    a keyed hash of the publication's number
//
// The key includes wire.OnceSequencePosition.Sequence, which clients must never see. A position
// therefore identifies a sequence by a pseudonym, which is a keyed hash.

const (
	publicationIDTagBits   = 9
	publicationIDIndexBits = 16
	publicationIDHashBits  = 28
)

// These constants separate the uses of a sequence's key. Each sets the top two bits of the word
// that is hashed, so that the hashes for different uses are independent.
const (
	hashDomainOffset uint64 = iota << 62
	hashDomainTag
	hashDomainNumber
	hashDomainPseudonym
)

// sequenceIDGenerator derives the publication ids of one publisher sequence.
type sequenceIDGenerator struct {
	hashKey      [2]uint64
	numberOffset uint64 // a pseudorandom value that is added to a publication's number before its block is computed
}

func (s *Store) idGeneratorOf(sequence uint64) sequenceIDGenerator {
	x := sequenceIDGenerator{hashKey: [2]uint64{sequence, s.publicationIDKey}}
	x.numberOffset = sipHash(x.hashKey, hashDomainOffset) % (1 << publicationIDIndexBits)
	return x
}

func (g sequenceIDGenerator) sequencePseudonym() uint64 {
	return sipHash(g.hashKey, hashDomainPseudonym)
}

// idBlockOf returns the number of the block of 65,536 ids that contains the publication whose
// wire.OnceSequencePosition.N is n.
func (g sequenceIDGenerator) idBlockOf(n uint64) uint64 {
	return (n + g.numberOffset) >> publicationIDIndexBits
}

// firstIDOfBlock returns the lowest publication id that the given block may contain.
func (g sequenceIDGenerator) firstIDOfBlock(block uint64) uint64 {
	return sipHash(g.hashKey, hashDomainTag|block)%(1<<publicationIDTagBits)<<
		(publicationIDIndexBits+publicationIDHashBits) + 1
}

// publicationID returns the id of the publication whose wire.OnceSequencePosition.N is n. The
// parameter first is the lowest id of that publication's block.
func (g sequenceIDGenerator) publicationID(first, n uint64) uint64 {
	return first + (n+g.numberOffset)%(1<<publicationIDIndexBits)<<publicationIDHashBits +
		sipHash(g.hashKey, hashDomainNumber|n)%(1<<publicationIDHashBits)
}

// highestSeenOfSequence returns the highest sequence number (wire.OnceSequencePosition.N) of the
// x_once sequence x among the publication ids in s, or 0. It searches only the block of ids that
// contains the number n, and the next block.
func (s *seenEventSet) highestSeenOfSequence(x sequenceIDGenerator, n uint64) (highest uint64) {
	for block := x.idBlockOf(n); block <= x.idBlockOf(n)+1; block++ {
		first := x.firstIDOfBlock(block)
		i, _ := slices.BinarySearchFunc(s.entries, SeenEvent{Publication: first}, compareSeenEvents)
		for _, e := range s.entries[i:] {
			index := (e.Publication - first) >> publicationIDHashBits
			if index >= 1<<publicationIDIndexBits {
				break
			}

			place := block<<publicationIDIndexBits + index
			if place > x.numberOffset && x.publicationID(first, place-x.numberOffset) == e.Publication {
				highest = place - x.numberOffset
			}
		}
	}
	return highest
}

// numberOf is like highestSeenOfSequence for one publication id.
func (g sequenceIDGenerator) numberOf(publication, n uint64) uint64 {
	ids := seenEventSet{entries: []seenEventEntry{{SeenEvent: SeenEvent{Publication: publication}}}}
	return ids.highestSeenOfSequence(g, n)
}

// sipHash returns SipHash-2-4 of one little-endian word. Unlike the standard library's keyed
// hashes, it needs no allocation for a new key.
func sipHash(key [2]uint64, word uint64) uint64 {
	const length = 8 << 56
	v0 := key[0] ^ 0x736f6d6570736575
	v1 := key[1] ^ 0x646f72616e646f6d
	v2 := key[0] ^ 0x6c7967656e657261
	v3 := key[1] ^ 0x7465646279746573

	for _, m := range [...]uint64{word, length} {
		v0, v1, v2, v3 = sipRound(sipRound(v0, v1, v2, v3^m))
		v0 ^= m
	}

	v0, v1, v2, v3 = sipRound(sipRound(sipRound(sipRound(v0, v1, v2^0xff, v3))))
	return v0 ^ v1 ^ v2 ^ v3
}

func sipRound(v0, v1, v2, v3 uint64) (_, _, _, _ uint64) {
	v0 += v1
	v2 += v3
	v1 = bits.RotateLeft64(v1, 13) ^ v0
	v3 = bits.RotateLeft64(v3, 16) ^ v2
	v0 = bits.RotateLeft64(v0, 32) + v3
	v2 += v1
	return v0, bits.RotateLeft64(v1, 17) ^ v2, bits.RotateLeft64(v2, 32), bits.RotateLeft64(v3, 21) ^ v0
}
