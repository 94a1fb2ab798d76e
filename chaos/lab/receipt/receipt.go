package receipt

// Log records the messages of one sender that one receiver has received. The zero value is empty,
// and expects the numbers from 0 on.
type Log struct {
	first    int
	span     int      // how many numbers from first on are known to have been sent
	count    int      // how many of them have arrived
	received []uint64 // a bit for each of them
}

// From returns an empty log that expects the numbers from first on.
func From(first int) Log { return Log{first: first} }

// Arrival classifies a message.
type Arrival uint8

const (
	InOrder Arrival = iota
	Late            // it arrived after a higher number, or precedes the first one
	Duplicate
)

// Take records the arrival of message n.
func (l *Log) Take(n int) Arrival {
	i := n - l.first
	switch {
	case i < 0:
		return Late
	case l.Has(n):
		return Duplicate
	}
	for i/64 >= len(l.received) {
		l.received = append(l.received, 0)
	}
	l.received[i/64] |= 1 << (i % 64)
	l.count++
	if i < l.span {
		return Late
	}
	l.Expect(n)
	return InOrder
}

// Expect records that all numbers up to last were sent. Those that have not arrived then count as
// missing.
func (l *Log) Expect(last int) { l.span = max(l.span, last-l.first+1) }

// Has reports whether message n has arrived.
func (l *Log) Has(n int) bool {
	i := n - l.first
	return i >= 0 && i/64 < len(l.received) && l.received[i/64]&(1<<(i%64)) != 0
}

// Highest returns the highest number that has arrived or is expected. In an empty log, that is the
// one before the first.
func (l *Log) Highest() int { return l.first + l.span - 1 }

// Missing returns how many numbers up to the highest have not arrived.
func (l *Log) Missing() int { return l.span - l.count }
