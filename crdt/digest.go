package crdt

import (
	"crypto/sha256"
	"encoding/binary"
)

// Head summarizes a replica of one node's set ([Part]) by its incarnation, version and hash. Owner
// is the name of the node that writes the set.
type Head struct {
	Owner       string
	Incarnation Incarnation // the owner's incarnation
	Version     uint64
	Hash        Hash
}

// Digest summarizes all sets that a node holds. It is sorted by Owner and has at most one [Head]
// per owner.
type Digest []Head

// Root returns one hash of the whole digest, so that two nodes can compare their digests by
// comparing these hashes. scratch is an optional work buffer.
func (d Digest) Root(scratch []byte) Hash {
	b := scratch[:0]
	for _, h := range d {
		b = binary.AppendUvarint(b, uint64(len(h.Owner)))
		b = append(b, h.Owner...)
		b = binary.BigEndian.AppendUint64(b, h.Incarnation.Epoch)
		b = binary.BigEndian.AppendUint64(b, h.Incarnation.Nonce)
		b = binary.BigEndian.AppendUint64(b, h.Version)
		b = append(b, h.Hash[:]...)
	}

	digest := sha256.Sum256(b)
	return Hash(digest[:HashBytes])
}
