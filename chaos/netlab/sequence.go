package netlab

import "kleeblatt/chaos/internal/receipt"

// Sequence tracks the receipt of numbered messages that must arrive exactly
// once and in order. Its fields are for reading.
type Sequence struct {
	Last    uint64
	Missing map[uint64]bool // the gaps between the first number and Last
	log     receipt.Log
}

// Order classifies the arrival of a message as in order, late or duplicate.
type Order uint8

const (
	InOrder Order = iota
	Late          // arrived after a higher number
	Double
)

// SequenceFrom returns an empty Sequence that expects first as its first
// number.
func SequenceFrom(first uint64) Sequence {
	return Sequence{Last: first - 1, log: receipt.From(int(first))}
}

// Take records the arrival of number n and classifies it.
func (s *Sequence) Take(n uint64) Order {
	if n > s.Last {
		s.Expect(n - 1)
		s.Last = n
	}
	delete(s.Missing, n)
	return Order(s.log.Take(int(n)))
}

// Expect records that all numbers up to last were sent, and marks those not yet
// received as missing.
func (s *Sequence) Expect(last uint64) {
	s.log.Expect(int(last))
	if s.Last < last && s.Missing == nil {
		s.Missing = map[uint64]bool{}
	}
	for ; s.Last < last; s.Last++ {
		s.Missing[s.Last+1] = true
	}
}
