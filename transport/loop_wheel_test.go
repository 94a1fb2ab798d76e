package transport

import (
	"math/rand/v2"
	"testing"
)

// TestWheelMatchesModel compares the wheel with a plain map of times.
func TestWheelMatchesModel(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 2))
		l := &loop{now: 1 << 40}
		if seed%2 == 1 {
			l.now = int64(1)<<(tickNanosLog2+32) - 1<<(tickNanosLog2+8) // ticks are about to wrap
		}
		l.timerWheel.lastExpiredTick = tickOf(l.now)
		l.server = &Server{}
		l.limits = &Limits{}

		model := map[uint32]int64{} // slot → time
		for range 600 {
			l.newConn(stateLingering)
		}

		for range 3000 {
			c := l.connTable.connAt(uint32(random.IntN(600)))
			switch random.IntN(4) {
			case 0:
				l.cancelConnTimer(c)
				delete(model, c.slot)
			case 1, 2:
				if c.state == stateLingering {
					at := l.now + random.Int64N(200<<30)
					l.setConnTimer(c, at)
					model[c.slot] = at
				}
			case 3:
				next := l.timerWheel.nextExpiry(l.now)
				if (next == 0) != (len(model) == 0) {
					t.Fatalf("the next expiry is %d with %d timers, want 0 exactly when there are none",
						next, len(model))
				}

				first := int64(1) << 62
				for _, at := range model {
					first = min(first, at)
				}
				if next != 0 && next > first+2<<tickNanosLog2 {
					t.Fatalf("the next expiry is %d ms after the first timer, want at most two ticks", (next-first)/1e6)
				}

				l.now += random.Int64N(20 << 30)
				if random.IntN(50) == 0 {
					l.now += 300 << 30
				}
				l.expireTimers(l.now)

				for slot, at := range model {
					switch c := l.connTable.connAt(slot); {
					case c.state == stateDead && at > l.now:
						t.Fatalf("a timer fired %d ns before its time", at-l.now)
					case c.state == stateDead:
						delete(model, slot)
						c.state = stateLingering
					case at <= l.now-2<<tickNanosLog2:
						t.Fatalf("a timer is overdue by %d ns, want it to fire within two ticks", l.now-at)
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
	var pool bufferPool
	for n := 1; n < 4<<20; n = n*3/2 + 1 {
		p := pool.get(n)
		if len(p) != 0 {
			t.Fatalf("the buffer for %d bytes has the length %d, want it empty", n, len(p))
		}
		if most := max(2*n, minBufferBytes); cap(p) < n || cap(p) > most {
			t.Fatalf("a new buffer has the capacity %d, want %d to %d", cap(p), n, most)
		}

		pool.put(p)
		if n <= maxBufferBytes && cap(pool.get(n)) != cap(p) {
			t.Fatalf("the buffer for %d bytes was not reused", n)
		}
	}

	p := append(pool.get(10), "abc"...)
	p = pool.grow(p, 5000)
	if string(p) != "abc" {
		t.Fatalf("the grown buffer contains %q, want abc", p)
	}
	if room := cap(p) - 3; room < 5000 {
		t.Fatalf("the grown buffer has room for %d more bytes, want at least 5000", room)
	}

	if pool.freeBytes < 0 || pool.freeBytes > maxPoolBytes {
		t.Errorf("the pool holds %d bytes, want 0 to %d", pool.freeBytes, maxPoolBytes)
	}
}
