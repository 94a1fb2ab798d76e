package crdt

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"math/bits"
)

// HashBytes is the size of a [Hash] in bytes.
const HashBytes = 16

// Hash is a checksum of a set: the sum, modulo 2^128, of a cryptographic hash of each element and
// the identifier ([Dot]) of the change that added it. The sum does not depend on the order of
// insertion and can be updated incrementally. With 128 bits an accidental collision is negligible,
// and clients cannot craft one by choosing elements because each Dot contains a random nonce.
type Hash [HashBytes]byte

// String returns h in hexadecimal.
func (h Hash) String() string { return hex.EncodeToString(h[:]) }

func (h Hash) splitHalves() (hi, lo uint64) {
	return binary.BigEndian.Uint64(h[:8]), binary.BigEndian.Uint64(h[8:])
}

func hashFromHalves(hi, lo uint64) (h Hash) {
	binary.BigEndian.PutUint64(h[:8], hi)
	binary.BigEndian.PutUint64(h[8:], lo)
	return h
}

func (h Hash) plus(o Hash) Hash {
	hi, lo := h.splitHalves()
	ohi, olo := o.splitHalves()
	lo, carry := bits.Add64(lo, olo, 0)
	hi, _ = bits.Add64(hi, ohi, carry)
	return hashFromHalves(hi, lo)
}

func (h Hash) minus(o Hash) Hash {
	hi, lo := h.splitHalves()
	ohi, olo := o.splitHalves()
	lo, borrow := bits.Sub64(lo, olo, 0)
	hi, _ = bits.Sub64(hi, ohi, borrow)
	return hashFromHalves(hi, lo)
}

// entryHash returns the hash of one entry, and the scratch buffer for reuse. The incarnation and
// counter are encoded with a fixed size ahead of the element, so different entries never produce
// the same hash input.
func entryHash(incarnation Incarnation, counter uint64, element string, scratch []byte) (Hash, []byte) {
	b := binary.BigEndian.AppendUint64(scratch[:0], incarnation.Epoch)
	b = binary.BigEndian.AppendUint64(b, incarnation.Nonce)
	b = binary.BigEndian.AppendUint64(b, counter)
	b = append(b, element...)
	digest := sha256.Sum256(b)
	return Hash(digest[:HashBytes]), b
}
