package degrade

import (
	"math/rand/v2"
	"strconv"
	"time"
)

const (
	// segmentBytes is the payload of a TCP segment on Ethernet. Loss in streams
	// is simulated per segment.
	segmentBytes = 1448
	// minRTO is TCP's minimum retransmission timeout on Linux.
	minRTO = 200 * time.Millisecond
	// maxRTO caps the exponential backoff of retransmissions.
	maxRTO = 10 * time.Second
)

// line is one direction of a link. All times are relative to the start of the
// proxy, and now must not decrease between calls.
type line struct {
	p      *Profile
	outage *schedule // shared with the other direction
	clog   *schedule
	free   time.Duration // when the bottleneck will have sent everything queued so far
}

func newLines(p *Profile, seed uint64) (lines [2]*line) {
	outage := newSchedule(p.Outage, seed, "outage", Both)
	for d := range lines {
		lines[d] = &line{p: p, outage: outage, clog: newSchedule(p.Clog, seed, "clog", Direction(d))}
	}
	return lines
}

// begin returns when the bottleneck can start to send data that arrives now.
func (l *line) begin(now time.Duration) time.Duration {
	return l.clog.clearAt(now, max(now, l.free))
}

// send occupies the bottleneck with n bytes from begin on, and returns their
// earliest arrival time.
func (l *line) send(begin time.Duration, n int) time.Duration {
	l.free = begin
	if l.p.Bandwidth > 0 {
		l.free += time.Duration(float64(n) / float64(l.p.Bandwidth) * float64(time.Second))
	}
	return l.free + l.p.Delay
}

// flow is one direction of a connection, or of one peer's datagrams.
type flow struct {
	line *line
	rng  *rand.Rand
	last time.Duration // the release time of the last chunk
}

// newFlow returns a flow with its own random stream, derived from kind, number
// and d, so that flows do not influence each other's draws.
func newFlow(l *line, seed uint64, kind string, number int, d Direction) *flow {
	return &flow{line: l, rng: newRand(seed, kind, strconv.Itoa(number), d.String())}
}

func (f *flow) hits(share float64) bool { return share > 0 && f.rng.Float64() < share }

func (f *flow) jitter() time.Duration { return between(f.rng, 0, f.line.p.Jitter) }

// chunk returns the release time of n stream bytes that arrive now.
func (f *flow) chunk(now time.Duration, n int) time.Duration {
	l := f.line
	begin := l.begin(now)
	for { // find a time outside both outages and clogs
		clearAt := l.clog.clearAt(now, l.outage.clearAt(now, begin))
		if clearAt == begin {
			break
		}
		begin = clearAt
	}
	at := l.send(begin, n) + f.jitter()
	late := time.Duration(0) // the worst delay of any segment, since retransmissions overlap
	for rest := n; rest > 0; rest -= segmentBytes {
		segment := time.Duration(0)
		for wait := max(minRTO, 2*l.p.Delay); f.hits(l.p.Loss); wait = min(2*wait, maxRTO) {
			segment += wait
		}
		late = max(late, segment)
	}
	f.last = max(f.last, at+late)
	return f.last
}

// outcome describes the delivery of a datagram.
type outcome struct {
	lost       bool
	at         time.Duration // the release time, unless it is lost
	duplicated bool
	again      time.Duration // the release time of the duplicate
}

// datagram decides the outcome for a datagram of n bytes that arrives now.
func (f *flow) datagram(now time.Duration, n int) outcome {
	l := f.line
	begin := l.begin(now)
	switch {
	case l.outage.clearAt(now, begin) != begin, l.p.Queue > 0 && begin-now > l.p.Queue, f.hits(l.p.Loss):
		return outcome{lost: true}
	}
	at := l.send(begin, n)
	x := outcome{at: at + f.jitter()}
	if f.hits(l.p.Reorder) {
		x.at += l.p.ReorderBy
	}
	x.duplicated = f.hits(l.p.Duplicate)
	if x.duplicated {
		x.again = at + f.jitter()
	}
	return x
}
