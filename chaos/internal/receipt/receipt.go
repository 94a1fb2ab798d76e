package receipt

// Log records the messages of one sender that one receiver has received. They are numbered from 0. The zero value is empty.
type Log struct {
	received []uint64 // a bit for each number
	next     int
}

// Arrival classifies a message.
type Arrival uint8

const (
	InOrder Arrival = iota
	Late            // it arrived after a higher number
	Duplicate
)

// Take records the arrival of message n.
func (l *Log) Take(n int) Arrival {
	if l.Has(n) {
		return Duplicate
	}
	for n/64 >= len(l.received) {
		l.received = append(l.received, 0)
	}
	l.received[n/64] |= 1 << (n % 64)
	if n < l.next {
		return Late
	}
	l.next = n + 1
	return InOrder
}

// Has reports whether message n has arrived.
func (l *Log) Has(n int) bool { return n/64 < len(l.received) && l.received[n/64]&(1<<(n%64)) != 0 }

// Highest returns the highest number that has arrived, or -1.
func (l *Log) Highest() int { return l.next - 1 }
