package crdt

import "cmp"

// The log's bounds. They decide how far a copy may be behind and still catch up by a delta; beyond, it gets a
// snapshot.
const (
	// LogOpsMax is a few seconds of heavy churn.
	LogOpsMax = 1 << 14
	// LogBytesMax bounds the log of each part, elements included: 64 nodes' logs take at most 64 MiB.
	LogBytesMax = 1 << 20
	// logOpBytes is what an op takes beside its element.
	logOpBytes = 24
	// logOpsMin is the room that a log begins with.
	logOpsMin = 16
)

// opLog is the tail of a part's changes. Its last op has the part's version as its counter.
type opLog struct {
	ops   []Op // a ring; their number is a power of two
	head  int  // the oldest one
	n     int
	bytes int
	most  int // ops that are kept; 0: LogOpsMax
}

func (l *opLog) len() int { return l.n }

// at returns the i-th oldest op.
func (l *opLog) at(i int) Op { return l.ops[(l.head+i)&(len(l.ops)-1)] }

// BoundLog limits the log to that many changes, fewer than LogOpsMax, from the next change on. With it a test
// of snapshots needs fewer changes.
func (p *Part) BoundLog(ops int) { p.log.most = min(ops, LogOpsMax) }

// push forgets the oldest ops until the bounds hold with op, and appends it.
func (l *opLog) push(op Op) {
	l.bytes += logOpBytes + len(op.Element)
	for l.n > 0 && (l.n >= cmp.Or(l.most, LogOpsMax) || l.bytes > LogBytesMax) {
		l.bytes -= logOpBytes + len(l.ops[l.head].Element)
		l.ops[l.head] = Op{}
		l.head, l.n = (l.head+1)&(len(l.ops)-1), l.n-1
	}
	if l.n == len(l.ops) {
		ring := make([]Op, max(2*l.n, logOpsMin))
		copy(ring[copy(ring, l.ops[l.head:]):], l.ops[:l.head])
		l.ops, l.head = ring, 0
	}
	l.ops[(l.head+l.n)&(len(l.ops)-1)] = op
	l.n++
}
