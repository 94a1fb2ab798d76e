package link

import "testing"

// A node whose clock was set back has an older incarnation than its peer has seen. The peer refuses
// it and returns the incarnation to exceed, which counts only if the peer has authenticated.
func TestOlderIncarnationLearnsOfTheNewer(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	ca := testConfig("a", "b")
	cb := testConfig("b", "a")
	cb.Incarnation = Incarnation{Epoch: 100, Nonce: 1}
	a, b := s.addPair(ca, cb)
	a.input(Input{Kind: InMember, Alive: true})
	b.input(Input{Kind: InMember, Alive: true})
	s.run(1e9)
	if a.m.State() != Up {
		t.Fatalf("a is %v after the first handshake, want up", a.m.State())
	}

	b.restart(Incarnation{Epoch: 50, Nonce: 2})
	var outlivedBy Incarnation
	b.onEffect = func(e *Effect) {
		if e.Kind == FxOutlived {
			outlivedBy = e.Incarnation
		}
	}
	b.input(Input{Kind: InMember, Alive: true})
	s.run(10e9)
	if outlivedBy != (Incarnation{Epoch: 100, Nonce: 1}) {
		t.Fatalf("b learned of the incarnation %v, want its earlier one with epoch 100", outlivedBy)
	}

	b.restart(Incarnation{Epoch: 101, Nonce: 3})
	b.input(Input{Kind: InMember, Alive: true})
	s.run(10e9)
	expectState(t, "after b restarted with a newer incarnation", Up, a, b)
}

// A frame for a non-member allows dialing for a limited time. After that, a dial that would have
// been due must leave no timer.
func TestExpiredDialDemandSetsNoTimer(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	ca := testConfig("a", "b")
	ca.Relay = true
	a, _ := s.addPair(ca, testConfig("b", "a"))
	a.input(Input{Kind: InMember, Alive: true})
	s.run(1e9)

	s.hole = true
	cutAll(s)

	wakes := 0
	a.onEffect = func(e *Effect) {
		if e.Kind == FxWakeAt {
			wakes++
		}
	}

	a.input(Input{Kind: InMember, Alive: false})
	s.run(33e9)    // it is down
	for range 20 { // the tick arrives after the dial demand has expired
		a.input(Input{Kind: InData, Bytes: []byte("x")})
		s.run(3e9)
		a.stalled = true
		s.run(3e9)
		a.resume()
	}

	wakes = 0
	s.run(60e9)
	if wakes > 100 {
		t.Errorf("the machine requested %d wake-ups in an idle minute, want at most 100", wakes)
	}
}
