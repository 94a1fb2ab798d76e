package topics

import "math/bits"

// Has reports whether node n is in the set.
func (s NodeSet) Has(n uint8) bool { return n < MaxNodes && s[n/64]>>(n%64)&1 != 0 }

// Add adds node n to the set. It panics unless n is in [1, MaxNodes).
func (s *NodeSet) Add(n uint8) {
	if n == 0 || n >= MaxNodes {
		panic("broker: node number out of range")
	}
	s[n/64] |= 1 << (n % 64)
}

// Remove removes node n from the set.
func (s *NodeSet) Remove(n uint8) {
	if n < MaxNodes {
		s[n/64] &^= 1 << (n % 64)
	}
}

// Or adds all nodes in o to the set.
func (s *NodeSet) Or(o NodeSet) {
	for i := range s {
		s[i] |= o[i]
	}
}

// AndNot removes all nodes in o from the set.
func (s *NodeSet) AndNot(o NodeSet) {
	for i := range s {
		s[i] &^= o[i]
	}
}

// Empty reports whether the set is empty.
func (s NodeSet) Empty() bool { return s == NodeSet{} }

// Len returns the number of nodes in the set.
func (s NodeSet) Len() (n int) {
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}

// Each iterates over the nodes in ascending order.
func (s NodeSet) Each(yield func(n uint8) bool) {
	for i, w := range s {
		for ; w != 0; w &= w - 1 {
			if !yield(uint8(i*64 + bits.TrailingZeros64(w))) {
				return
			}
		}
	}
}

// Has reports whether worker w is in the set.
func (s WorkerSet) Has(w int) bool { return uint(w) < MaxWorkers && s>>uint(w)&1 != 0 }

// Add adds worker w to the set. It panics unless w is in [0, MaxWorkers).
func (s *WorkerSet) Add(w int) {
	if uint(w) >= MaxWorkers {
		panic("broker: worker number out of range")
	}
	*s |= 1 << uint(w)
}

// Remove removes worker w from the set.
func (s *WorkerSet) Remove(w int) {
	if uint(w) < MaxWorkers {
		*s &^= 1 << uint(w)
	}
}

// Empty reports whether the set is empty.
func (s WorkerSet) Empty() bool { return s == 0 }

// Len returns the number of workers in the set.
func (s WorkerSet) Len() int { return bits.OnesCount64(uint64(s)) }

// Each iterates over the workers in ascending order.
func (s WorkerSet) Each(yield func(w int) bool) {
	for ; s != 0; s &= s - 1 {
		if !yield(bits.TrailingZeros64(uint64(s))) {
			return
		}
	}
}
