package link

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A sample that spans a stall of one end is excluded from the RTT. Otherwise the silence timeout
// would grow to several seconds, just when another failure is likely.
func TestStallIsExcludedFromRTT(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	for _, n := range []*simNode{a, b} {
		n.input(Input{Kind: InMember, Alive: true})
	}
	s.run(int64(2 * time.Second))

	for _, stall := range []time.Duration{300 * time.Millisecond, 900 * time.Millisecond, 3 * time.Second} {
		b.stalled = true
		s.run(int64(stall))
		b.resume()
		s.run(int64(20 * time.Millisecond))

		expectState(t, "after a stall of "+stall.String(), Up, a, b)
		for _, n := range []*simNode{a, b} {
			if d := time.Duration(n.m.rttEstimator.silenceTimeout()); d > 1200*time.Millisecond {
				t.Errorf("after a stall of %v, %s has a silence timeout of %v, want at most 1.2s", stall, n.name, d)
			}
		}
	}
}

// stalledPair returns a link whose end a has not run for twice the dead time.
func stalledPair(t *testing.T, prepare func(p *pairUp)) *pairUp {
	p := newPairUp(t)
	for range 400 {
		p.turn()
	}

	prepare(p)
	p.now = p.a.wakeAt + 2*int64(minSilenceTimeout)
	return p
}

// batchWith returns the peer's next batch, with one frame in lane 1.
func batchWith(p *pairUp, flags byte) *Input {
	b := appendDataItem([]byte{p.a.conns.current.protocolVersion, kindBatch}, 1, p.a.recvLanes[1].nextRecordNumber,
		appendRecord(nil, flagEndOfFrame|flags, 0, []byte("x")))
	return &Input{Kind: InBytes, Conn: p.a.conns.current.id, Now: p.now, Bytes: b}
}

func hasEffect(out []Effect, kind EffectKind) bool {
	return slices.ContainsFunc(out, func(e Effect) bool { return e.Kind == kind })
}

// The calls in the socket have already failed for their callers. See also
// testdata/suspect_and_down.txt.
func TestCallThatWasUnreadDuringALongStallDoesNotRun(t *testing.T) {
	for _, tickFirst := range []bool{false, true} {
		p := stalledPair(t, func(*pairUp) {})
		if tickFirst {
			p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
		}

		out := p.a.Step(batchWith(p, flagEvent), nil)
		if !hasEffect(out, FxData) {
			t.Fatalf("an event after the stall was not delivered: %v", out)
		}
		if hasEffect(out, FxClose) {
			t.Fatalf("an event after the stall closed the connection: %v", out)
		}

		call := batchWith(p, flagCall)
		out = p.a.Step(call, nil)
		if hasEffect(out, FxData) {
			t.Fatalf("a call that was unread during the stall was delivered: %v", out)
		}
		if out[0].Kind != FxClose {
			t.Fatalf("the stale call had the effects %v, want a close first", out)
		}
		if !out[0].On {
			t.Fatal("the stale call closed the connection gracefully, want a reset")
		}

		out = p.a.Step(call, nil)
		if hasEffect(out, FxData) {
			t.Errorf("the closed connection delivered another call: %v", out)
		}
		if n := p.a.Stats().Stopped; n != 1 {
			t.Errorf("%d connections were closed as stalled, want 1", n)
		}
	}
}

func TestCallsAreAcceptedOnceThePeerHasHeardOfTheStallsEnd(t *testing.T) {
	p := stalledPair(t, func(*pairUp) {})
	p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
	for range 10 {
		p.turn()
	}

	out := p.a.Step(batchWith(p, flagCall), nil)
	if !hasEffect(out, FxData) {
		t.Errorf("a new call after the stall was not delivered: %v", out)
	}
	if n := p.a.Stats().Stopped; n != 0 {
		t.Errorf("%d connections were closed as stalled, want none", n)
	}
}

// A relay item is opaque, so it may be a call for another node, which has no way to know how old it
// is.
func TestLongStallClosesAConnectionThatRelays(t *testing.T) {
	p := stalledPair(t, func(p *pairUp) {
		p.a.cfg.Relay = true
		item := []byte{p.a.conns.current.protocolVersion, kindBatch, itemRelay, 1, 0}
		p.a.Step(&Input{Kind: InBytes, Conn: p.a.conns.current.id, Now: p.now, Bytes: item}, nil)
	})

	if out := p.a.Step(&Input{Kind: InTick, Now: p.now}, nil); !hasEffect(out, FxClose) {
		t.Errorf("the stall had the effects %v, want the relaying connection closed", out)
	}
}

func TestStallDoesNotDelayTheFailureOfCalls(t *testing.T) {
	p := stalledPair(t, func(*pairUp) {})
	p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
	p.a.Step(&Input{Kind: InData, Now: p.now, Lane: 1, Call: true, Bytes: []byte("a call")}, nil)

	for sent := p.now; p.now-sent < int64(1500*time.Millisecond); {
		p.a.Flush(p.now, nil)
		p.now = max(p.now, p.a.wakeAt)
		if hasEffect(p.a.Step(&Input{Kind: InTick, Now: p.now}, nil), FxCallsFail) {
			return
		}
	}
	t.Error("the call to a silent peer has not failed")
}

func TestListOfNeighboursCoversTheLargestCluster(t *testing.T) {
	var list []neighbour
	for i := range 127 {
		list = append(list, neighbour{name: fmt.Sprint("node", i)})
	}

	got, ok := readNeighbours(nil, appendNeighbours(nil, list))
	if !ok {
		t.Fatalf("a list of %d neighbours is unreadable", len(list))
	}
	if !slices.Equal(got, list) {
		t.Errorf("a round trip changed the neighbours from %v to %v", list, got)
	}
}
