package netlab

// Sequence tracks the receipt of numbered messages that must arrive exactly
// once and in order.
type Sequence struct {
	first, Last uint64
	Missing     map[uint64]bool // the gaps between first and Last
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
	return Sequence{first: first, Last: first - 1}
}

// Take records the arrival of number n and classifies it.
func (s *Sequence) Take(n uint64) Order {
	switch {
	case n > s.Last:
		s.Expect(n - 1)
		s.Last = n
		return InOrder
	case s.Missing[n]:
		delete(s.Missing, n)
		return Late
	case n < s.first:
		return Late
	}
	return Double
}

// Expect records that all numbers up to last were sent, and marks those not yet
// received as missing.
func (s *Sequence) Expect(last uint64) {
	if s.Last < last && s.Missing == nil {
		s.Missing = map[uint64]bool{}
	}
	for ; s.Last < last; s.Last++ {
		s.Missing[s.Last+1] = true
	}
}
