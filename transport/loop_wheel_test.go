package transport

import (
	"math/rand/v2"
	"testing"
)

// TestWheelMatchesModel compares the wheel with a plain map of times.
func TestWheelMatchesModel(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 2))
		l := &loop{now: 1 << 40}
		if seed%2 == 1 {
			l.now = int64(1)<<(tickNanosLog2+32) - 1<<(tickNanosLog2+8) // ticks are about to wrap
		}
		l.timerWheel.lastExpiredTick = tickOf(l.now)
		l.server = &Server{}
		l.limits = &Limits{}
		twin := map[uint32]int64{} // slot → time
		for range 600 {
			l.newConn(stateLingering)
		}
		for range 3000 {
			c := l.connTable.connAt(uint32(r.IntN(600)))
			switch r.IntN(4) {
			case 0:
				l.cancelConnTimer(c)
				delete(twin, c.slot)
			case 1, 2:
				if c.state == stateLingering {
					at := l.now + r.Int64N(200<<30)
					l.setConnTimer(c, at)
					twin[c.slot] = at
				}
			case 3:
				next := l.timerWheel.nextExpiry(l.now)
				if (next == 0) != (len(twin) == 0) {
					t.Fatalf("next expiry %d with %d timers", next, len(twin))
				}
				first := int64(1) << 62
				for _, at := range twin {
					first = min(first, at)
				}
				if next != 0 && next > first+2<<tickNanosLog2 {
					t.Fatalf("next expiry %d ms late", (next-first)/1e6)
				}
				l.now += r.Int64N(20 << 30)
				if r.IntN(50) == 0 {
					l.now += 300 << 30
				}
				l.expireTimers(l.now)
				for slot, at := range twin {
					switch c := l.connTable.connAt(slot); {
					case c.state == stateDead && at > l.now:
						t.Fatalf("fired %d ns early", at-l.now)
					case c.state == stateDead:
						delete(twin, slot)
						c.state = stateLingering
					case at <= l.now-2<<tickNanosLog2:
						t.Fatalf("%d ns late", l.now-at)
					}
				}
				l.notifications = l.notifications[:0]
			}
		}
	}
}

// TestBufferClasses checks that get returns at least the requested capacity and at most twice that,
// and that buffers are reused.
func TestBufferClasses(t *testing.T) {
	var b bufferPool
	for n := 1; n < 4<<20; n = n*3/2 + 1 {
		p := b.get(n)
		if len(p) != 0 || cap(p) < n || cap(p) > max(2*n, minBufferBytes) {
			t.Fatalf("get(%d) has %d", n, cap(p))
		}
		b.put(p)
		if n <= maxBufferBytes && cap(b.get(n)) != cap(p) {
			t.Fatalf("the buffer for %d bytes was not reused", n)
		}
	}
	p := append(b.get(10), "abc"...)
	p = b.grow(p, 5000)
	if string(p) != "abc" || cap(p)-3 < 5000 {
		t.Fatal("grow lost bytes")
	}
	if b.freeBytes < 0 || b.freeBytes > maxPoolBytes {
		t.Errorf("%d bytes pooled", b.freeBytes)
	}
}
