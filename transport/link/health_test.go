package link

import (
	"testing"
	"time"
)

// stallingPair is a link in simulated time whose end b can be stalled.
type stallingPair struct {
	*sim
	a, b *simNode
}

func newStallingPair(t *testing.T) stallingPair {
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	a.input(Input{Kind: InMember, Alive: true})
	b.input(Input{Kind: InMember, Alive: true})
	s.run(int64(3 * time.Second))
	return stallingPair{s, a, b}
}

// suspectedAfter stalls b, and returns how long it takes a to suspect it.
func (p stallingPair) suspectedAfter() time.Duration {
	p.b.stalled = true
	p.a.input(Input{Kind: InData, Lane: 1, Event: true, Bytes: []byte("event")})

	began := p.now
	for p.a.m.State() == Up {
		p.run(int64(10 * time.Millisecond))
	}
	return time.Duration(p.now - began)
}

func TestPeerIsPatientOnlyAfterARecentStall(t *testing.T) {
	for _, c := range []struct {
		name             string
		stall, ago       time.Duration
		earliest, latest time.Duration
	}{
		{"healthy", 0, 3 * time.Second, time.Second, 1300 * time.Millisecond},
		{"recent stall", time.Second, 3 * time.Second, 3 * time.Second, 3300 * time.Millisecond},
		{"long stall", time.Minute, 3 * time.Second, 5 * time.Second, 5300 * time.Millisecond},
		{"old stall", time.Second, 15 * time.Second, time.Second, 1300 * time.Millisecond},
	} {
		p := newStallingPair(t)
		p.b.m.cfg.Health.Note(p.now, int64(c.stall))
		p.run(int64(c.ago))

		if got := p.suspectedAfter(); got < c.earliest || got > c.latest {
			t.Errorf("%s: suspected after %v, want %v to %v", c.name, got, c.earliest, c.latest)
		}
	}
}

func TestOverloadedNodeDoesNotDialDuringThePeersHandshake(t *testing.T) {
	for _, stall := range []time.Duration{0, time.Second} {
		const now = int64(time.Hour)
		m := New(testConfig("a", "b"))
		m.cfg.Health.Note(now, int64(stall))
		m.Step(&Input{Kind: InUp, Now: now, Conn: 1}, nil)

		dials := hasEffect(m.Step(&Input{Kind: InMember, Now: now, Alive: true}, nil), FxDial)
		if dials != (stall == 0) {
			t.Errorf("after a stall of %v, the node dials: %v, want %v", stall, dials, stall == 0)
		}

		if !dials && !hasEffect(m.Step(&Input{Kind: InDown, Now: now, Conn: 1}, nil), FxDial) {
			t.Error("no dial after the peer's handshake failed")
		}
	}
}
