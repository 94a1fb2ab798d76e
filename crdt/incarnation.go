package crdt

import (
	"cmp"
	"strconv"
)

// Incarnation identifies an incarnation of a node, that is, one run under its name. The epoch
// increases with each incarnation, and the nonce is random. The zero value belongs to no node and
// is older than every other incarnation.
type Incarnation struct{ Epoch, Nonce uint64 }

// Compare orders the incarnations of one node by epoch, then by nonce. The result is negative if i
// is older than o.
func (i Incarnation) Compare(o Incarnation) int {
	if c := cmp.Compare(i.Epoch, o.Epoch); c != 0 {
		return c
	}
	return cmp.Compare(i.Nonce, o.Nonce)
}

// Less reports whether i is older than o.
func (i Incarnation) Less(o Incarnation) bool { return i.Compare(o) < 0 }

// IsZero reports whether i is the zero value, which belongs to no node.
func (i Incarnation) IsZero() bool { return i == Incarnation{} }

// String formats i for display as the decimal epoch, a period and the hexadecimal nonce.
func (i Incarnation) String() string {
	return strconv.FormatUint(i.Epoch, 10) + "." + strconv.FormatUint(i.Nonce, 16)
}

// Dot uniquely identifies a change by its incarnation and its sequence number within that
// incarnation. Counters start at 1.
type Dot struct {
	Incarnation Incarnation // the incarnation of the node that added the element
	Counter     uint64      // the sequence number within that incarnation
}

// Compare orders dots by incarnation, then by counter.
func (d Dot) Compare(o Dot) int {
	if c := d.Incarnation.Compare(o.Incarnation); c != 0 {
		return c
	}
	return cmp.Compare(d.Counter, o.Counter)
}
