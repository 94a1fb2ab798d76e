package bench

import (
	"math"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"kleeblatt/internal/wamp"
)

// TestTracker compares the tracker with one that remembers everything, for numbers that come at
// most a window late.
func TestTracker(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var k sequenceTracker
		twin := map[uint32]bool{}
		next := uint32(0)
		for range rapid.IntRange(0, 400).Draw(t, "messages") {
			low := next - min(next, trackedSeqCount)
			seq := rapid.Uint32Range(low, next+2*trackedSeqCount).Draw(t, "seq")
			if rapid.Bool().Draw(t, "near") {
				seq = rapid.Uint32Range(next-min(next, 3), next+1).Draw(t, "seq")
			}
			want := arrivedLate
			switch {
			case twin[seq]:
				want = arrivedTwice
			case seq >= next:
				want = arrivedInOrder
				next = seq + 1
			}
			twin[seq] = true
			if got := k.record(seq); got != want || int(k.distinctCount) != len(twin) {
				t.Fatalf("%d is %d, want %d; %d different ones, want %d", seq, got, want, k.distinctCount, len(twin))
			}
		}
	})
}

func TestStamp(t *testing.T) {
	for s := wamp.JSON; s < wamp.SerializerBound; s++ {
		for _, size := range []int{MinPayloadBytes, 128, 70_000} {
			p := newStampedPayload(s, size)
			for _, want := range []messageStamp{{}, {MaxSessions - 1, math.MaxUint32, 1<<48 - 1}, {1, 2, 3}} {
				p.writeStamp(want)
				if got, ok := readStamp(p.Raw); !ok || got != want {
					t.Errorf("%v, %d bytes: %+v, %v, want %+v", s, size, got, ok, want)
				}
			}
		}
	}
}

func FuzzStamp(f *testing.F) {
	f.Add([]byte("[\"kb:0000000000000000000000000\"]"))
	f.Add([]byte("kb:"))
	f.Fuzz(func(t *testing.T, b []byte) { readStamp(b) })
}

func TestBottleneck(t *testing.T) {
	for want, g := range map[string]Generator{
		"":                             {Processors: 2, Busy: 0.5, Waiting: 100, Late: 100},
		"it used 92 % of its 2 CPUs":   {Processors: 2, Busy: 0.92},
		"waited longer than 3ms":       {Processors: 2, Busy: 0.5, Waiting: 3000},
		"were sent more than 4ms late": {Processors: 2, Busy: -1, Late: 4000},
	} {
		if got := describeGeneratorBottleneck(&Report{Generator: g}); !strings.Contains(got, want) ||
			(got == "") != (want == "") {
			t.Errorf("the bottleneck of %+v is described as %q, want %q", g, got, want)
		}
	}
}

func TestSendWindow(t *testing.T) {
	g := newSendWindow(2)
	a := g.trackNextMessage(2, 10)
	b := g.trackNextMessage(1, 20)
	if g.hasCapacity() {
		t.Error("a third of two")
	}
	if at, known, done := g.recordResponse(b); at != 20 || !known || !done || g.hasCapacity() {
		t.Error("the later one is done, the first is not")
	}
	g.recordResponse(a)
	if _, known, done := g.recordResponse(a); !known || !done || !g.hasCapacity() {
		t.Error("two answers do not end it")
	}
	if _, known, _ := g.recordResponse(a); known || g.matchAbandonedMessage() {
		t.Error("a third answer is known")
	}
	c := g.trackNextMessage(1, time.Second.Nanoseconds())
	g.abandonOldest()
	if _, known, _ := g.recordResponse(c); known || !g.matchAbandonedMessage() || g.matchAbandonedMessage() {
		t.Error("the answer to what was given up is belated, once")
	}
}
