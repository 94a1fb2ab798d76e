package link

import (
	"bytes"
	"slices"
	"testing"
	"time"
)

// A failed call of which the peer has only some records becomes a no-op, and the frames around it
// still arrive.
func TestPartlySentFailedCallIsVoided(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	ca := testConfig("a", "b")
	ca.Inflight = 3 * chunkBytes // so that only a part of the call is written
	a, b := s.addPair(ca, testConfig("b", "a"))
	var got []int
	b.got = func(_ uint8, f []byte) { got = append(got, len(f)) }
	a.input(Input{Kind: InMember, Alive: true})
	s.run(1e8)
	a.input(Input{Kind: InData, Bytes: make([]byte, 20)})
	a.input(Input{Kind: InData, Call: true, Bytes: make([]byte, 1_000_000)})
	a.input(Input{Kind: InData, Bytes: make([]byte, 30)})
	s.run(1e6)
	if b.m.recvLanes[1].nextRecordNumber < 3 || !b.m.recvLanes[1].isReassembling {
		t.Fatalf("no record of the call has arrived: next %d", b.m.recvLanes[1].nextRecordNumber)
	}
	s.hole = true
	cutAll(s)
	s.run(1e9)
	s.hole = false
	s.run(5e9)
	if len(got) != 2 || got[0] != 20 || got[1] != 30 {
		t.Fatalf("arrived: %v", got)
	}
	if sa, sb := a.m.Stats(), b.m.Stats(); sa.Cancelled != 1 || sb.Voided != 1 || sa.Lost != 0 {
		t.Fatalf("a %+v\nb %+v", sa, sb)
	}
}

// A call fails while its bytes are stuck in a blocked connection. It must not be delivered when the
// connection clears.
func TestFailedCallIsNotDeliveredAfterAClog(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	var got []string
	b.got = func(_ uint8, f []byte) { got = append(got, string(f)) }
	failed := 0
	a.onEffect = func(e *Effect) {
		if e.Kind == FxCallsFail {
			failed++
		}
	}
	a.input(Input{Kind: InMember, Alive: true})
	s.run(1e8)
	s.latency = func() int64 { return 15e9 }
	a.input(Input{Kind: InData, Call: true, Bytes: []byte("a call")})
	a.input(Input{Kind: InData, Bytes: []byte("an event")})
	s.run(5e9)
	if failed == 0 {
		t.Fatal("the call has not failed")
	}
	s.run(11e9) // the stuck data arrives before any new connection
	s.latency = func() int64 { return 1e6 }
	s.run(20e9)
	if len(got) != 1 || got[0] != "an event" {
		t.Errorf("arrived: %q", got)
	}
	if n := a.m.Stats(); n.Cancelled != 1 || n.Lost != 0 {
		t.Errorf("%+v", n)
	}
}

// A peer that replaces its machine within one incarnation can reconnect, and its frames are not
// mistaken for duplicates.
func TestPeerThatLostItsMachineReconnects(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	n := 0
	b.got = func(uint8, []byte) { n++ }
	a.input(Input{Kind: InMember, Alive: true})
	for range 50 {
		a.input(Input{Kind: InData, Bytes: make([]byte, 20)})
	}
	s.run(1e8)
	a.restart(a.cfg.Life) // same incarnation, new machine
	a.input(Input{Kind: InMember, Alive: true})
	a.input(Input{Kind: InData, Bytes: make([]byte, 20)})
	s.run(1e9)
	if n != 51 || b.lost != 1 {
		t.Fatalf("%d arrived, %d resets seen", n, b.lost)
	}
	b.restart(b.cfg.Life)
	a.input(Input{Kind: InData, Bytes: make([]byte, 20)})
	s.run(5e9)
	if n != 52 {
		t.Fatalf("%d arrived", n)
	}
}

func TestFlushIsBoundedAndLanesAlternate(t *testing.T) {
	p := newPairUp(t)
	p.a.rttEstimator.unloadedRTT = int64(10 * time.Millisecond) // a path whose in-flight limit exceeds one flush
	large := make([]byte, 3<<20)
	small := make([]byte, 100)
	p.send(p.a, 0, large)
	p.send(p.a, 1, small)
	in := Input{Kind: InControl, Bytes: small}
	p.a.Step(&in, nil)
	out := p.a.Flush(p.now, nil)
	total := 0
	for i, e := range out {
		if e.Kind == FxWrite {
			total += len(e.Bytes)
			if len(e.Bytes) > maxWriteBytes {
				t.Errorf("a write of %d bytes", len(e.Bytes))
			}
		}
		if i == 0 && (e.Bytes[2] != itemData || bytes.IndexByte(e.Bytes, itemData|2) < 0) {
			t.Errorf("the first write begins with item %#x, or lacks the small frame of lane 2", e.Bytes[2])
		}
	}
	if last := out[len(out)-1]; total > maxFlushBytes || total < maxFlushBytes/2 || last.Kind != FxWakeAt ||
		last.At != p.now {
		t.Fatalf("%d bytes in one iteration, then %+v", total, last)
	}
	p.turn() // the rest may follow in later iterations
}

// The in-flight limit depends on the unloaded RTT. Samples that were delayed by the link's own data
// do not raise it.
func TestInflightFollowsThePathNotItsQueues(t *testing.T) {
	m := New(Config{Self: "a", Peer: "b", Nonce: func() uint64 { return 1 }})
	for _, c := range []struct {
		rtt      time.Duration
		idle     bool
		inflight int
	}{
		{300 * time.Microsecond, true, minInflightBytes},
		{50 * time.Millisecond, false, minInflightBytes},
		{8 * time.Millisecond, true, minInflightBytes},
	} {
		m.rttEstimator.addSample(int64(c.rtt), c.idle)
		if got := m.inflightLimit(); got != c.inflight || m.pauseThreshold() != 2*got {
			t.Errorf("after %v: %d on the wire, paused at %d, want %d", c.rtt, got, m.pauseThreshold(), c.inflight)
		}
	}
	for range 100 { // the path has become longer
		m.rttEstimator.addSample(int64(8*time.Millisecond), true)
	}
	if got := m.inflightLimit(); got < 1900<<10 || got > 2<<20 {
		t.Errorf("%d on the wire of 8 ms", got)
	}
	m.rttEstimator.unloadedRTT = int64(time.Second)
	if m.inflightLimit() != DefaultInflight || m.pauseThreshold() != DefaultPause {
		t.Errorf("%d on the wire of a second, paused at %d", m.inflightLimit(), m.pauseThreshold())
	}
}

// The window's memory is released after a burst.
func TestWindowMemoryFollowsTheBytesInFlight(t *testing.T) {
	p := newPairUp(t)
	frame := make([]byte, 1000)
	for range 8000 {
		p.send(p.a, 3, frame)
	}
	if w := p.a.Stats().WindowBytes; w < 8_000_000 {
		t.Fatalf("window of %d", w)
	}
	for range 20 {
		p.turn()
	}
	if p.n != 8000 || p.a.Stats().WindowBytes != 0 {
		t.Fatalf("%d arrived, window %d", p.n, p.a.Stats().WindowBytes)
	}
	for range 30_000 { // half a minute of heartbeats
		p.turn()
	}
	if n := len(p.a.chunkPool.freeChunks); n > 1 {
		t.Fatalf("%d chunks are kept", n)
	}
	if cap(p.a.batch.buf) > 4*chunkBytes {
		t.Fatalf("a write buffer of %d is kept", cap(p.a.batch.buf))
	}
}

// After a stall of the local process, the peer gets time to respond before it is suspected.
func TestLocalStallIsNotThePeersSilence(t *testing.T) {
	p := newPairUp(t)
	for range 400 {
		p.turn()
	}
	p.now = p.a.wakeAt + int64(minSilenceTimeout) - 1e6
	if out := p.a.Step(&Input{Kind: InTick, Now: p.now}, nil); p.a.State() != Up {
		t.Fatalf("%v, %v", p.a.State(), out)
	}
	p.a.Flush(p.now, nil)
	// with punctual ticks, silence counts after an additional twice the stall
	for _, want := range []State{Up, Suspect} {
		for range 20 {
			p.now += 100e6
			p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
			p.a.Flush(p.now, nil)
		}
		if p.a.State() != want {
			t.Fatal(p.a.State())
		}
	}
}

// A new connection carries no heartbeats until its handshake is complete.
func TestPeerThatFailsWhileItsConnectionIsReplacedIsSuspected(t *testing.T) {
	p := newPairUp(t)
	p.a.Step(&Input{Kind: InWithdrawn, Now: p.now, Conn: 1}, nil) // a healthy link would give up the dial
	p.b.Step(&Input{Kind: InUp, Now: p.now, Conn: 2}, nil)
	hello := p.a.Step(&Input{Kind: InUp, Now: p.now, Conn: 2, Dialed: true}, nil)
	response := p.b.Step(&Input{Kind: InBytes, Now: p.now, Conn: 2, Bytes: hello[0].Bytes}, nil)
	p.a.Step(&Input{Kind: InBytes, Now: p.now, Conn: 2, Bytes: response[0].Bytes}, nil)
	if p.a.conns.current.id != 2 || p.a.State() != Up {
		t.Fatalf("the link is %v on connection %d, want up on the new one", p.a.State(), p.a.conns.current.id)
	}

	failedAt := p.now
	for p.a.State() == Up {
		p.a.Flush(p.now, nil)
		p.now = p.a.wakeAt
		p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
	}
	if wait := p.now - failedAt; wait < int64(minSilenceTimeout) || wait > 2*int64(minSilenceTimeout) {
		t.Errorf("the peer is suspect after %d ms", wait/1e6)
	}
}

// Until the peer accepts a new connection, it still reads the superseded one, so a failed call must
// be discarded from that too.
func TestFailedCallsAreDiscardedFromTheSupersededConnection(t *testing.T) {
	p := newPairUp(t)
	p.a.Step(&Input{Kind: InData, Now: p.now, Lane: 1, Call: true, Bytes: []byte("a call")}, nil)
	p.a.Flush(p.now, nil) // now in flight
	until := func(s State) {
		for range 100 {
			p.now += 20e6
			if p.a.State() == s {
				return
			}
			p.a.Step(&Input{Kind: InTick, Now: p.now}, nil)
			p.a.Flush(p.now, nil)
		}
		t.Fatal(p.a.State())
	}
	until(Suspect)
	p.b.Step(&Input{Kind: InUp, Now: p.now, Conn: 2}, nil)
	hello := p.a.Step(&Input{Kind: InUp, Now: p.now, Conn: 2, Dialed: true}, nil)
	answer := p.b.Step(&Input{Kind: InBytes, Now: p.now, Conn: 2, Bytes: hello[0].Bytes}, nil)
	p.a.Step(&Input{Kind: InBytes, Now: p.now, Conn: 2, Bytes: answer[0].Bytes}, nil)
	if p.a.conns.current.id != 2 || p.a.conns.replacedConnID != 1 {
		t.Fatal(p.a.conns.current.id, p.a.conns.replacedConnID)
	}
	var out []Effect
	for range 20 {
		p.now += 20e6
		out = p.a.Step(&Input{Kind: InTick, Now: p.now}, out)
	}
	closed := slices.IndexFunc(out, func(e Effect) bool { return e.Kind == FxClose && e.Conn == 1 && e.On })
	failed := slices.IndexFunc(out, func(e Effect) bool { return e.Kind == FxCallsFail })
	if failed < 0 || closed < 0 || closed > failed {
		t.Errorf("closed at once at %d, calls failed at %d: %v", closed, failed, out)
	}
}

func TestRTTIsMeasuredByHeartbeats(t *testing.T) {
	s := newSim()
	s.latency = func() int64 { return 40e6 }
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	var digest []byte
	b.onEffect = func(e *Effect) {
		if e.Kind == FxDigest {
			digest = bytes.Clone(e.Bytes)
		}
	}
	a.m.SetDigest([16]byte{1, 2, 3})
	a.input(Input{Kind: InMember, Alive: true})
	s.run(20e9)
	for _, n := range []*simNode{a, b} {
		if r := n.m.RTT(); r < 75e6 || r > 85e6 {
			t.Errorf("%s: %d ms", n.name, r/1e6)
		}
		if d := n.m.rttEstimator.silenceTimeout(); d < 1.3e9 || d > 1.34e9 {
			t.Errorf("%s: dead time %d ms", n.name, d/1e6)
		}
	}
	if len(digest) != 16 || digest[2] != 3 {
		t.Errorf("digest %x", digest)
	}
}

// Unknown items are skipped, and the other items of the frame are still processed.
func TestItemsOfALaterVersionAreSkipped(t *testing.T) {
	p := newPairUp(t)
	f := []byte{ProtocolMax, kindBatch, itemRelay, 3, 9, 9, 9, 0x33, 0}
	f = appendDataItem(f, 1, 1, appendRecord(nil, flagEndOfFrame, 0, []byte("x")))
	out := p.b.Step(&Input{Kind: InBytes, Conn: 1, Now: p.now, Bytes: f}, nil)
	if len(out) != 1 || out[0].Kind != FxData || string(out[0].Bytes) != "x" {
		t.Fatalf("%+v", out)
	}
}

// A write that was dropped by a full send queue is detected as a gap, and repaired by a new
// connection.
func TestAGapClosesTheConnection(t *testing.T) {
	s := newSim()
	s.fail = t.Fatalf
	a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
	got := b.watch()
	a.input(Input{Kind: InMember, Alive: true})
	s.run(1e8)
	for i := range 100 {
		a.feed(uint64(i), 100, false)
		if i == 50 {
			a.input(Input{Kind: InTick})
			a.out = a.m.Flush(s.now, a.out[:0]) // and thrown away
		}
		s.run(1e5)
	}
	s.run(1e9)
	if got[0] != 100 || b.m.Stats().Faults != 1 {
		t.Fatalf("%d arrived, %d faults", got[0], b.m.Stats().Faults)
	}
}

func TestTooLargeFramesAreRefusedWhereTheyEnter(t *testing.T) {
	p := newPairUp(t)
	p.send(p.a, 0, make([]byte, DefaultMaxMessage+1))
	if s := p.a.Stats(); s.TooLarge != 1 || s.DataOut != 0 {
		t.Fatalf("%+v", s)
	}
	p.send(p.a, 0, make([]byte, DefaultMaxMessage))
	for range 100 {
		p.turn()
	}
	if p.n != 1 {
		t.Fatal("the largest legal frame did not arrive")
	}
}

// Hellos that use the peer's name without the key have no effect.
func TestUnauthenticatedHellosDoNotBlockThePeer(t *testing.T) {
	p := newPairUp(t)
	h := hello{
		minProtocol:    1,
		maxProtocol:    1,
		clusterName:    "test",
		nodeName:       "b",
		incarnation:    Life{Epoch: 1 << 40},
		challenge:      make([]byte, 16),
		connGeneration: 1 << 60,
	}
	forged := appendHello([]byte{0, kindHello}, &h)
	var out []Effect
	for i := range uint64(20) {
		out = p.a.Step(&Input{Kind: InUp, Conn: 100 + i, Now: p.now}, out[:0])
		out = p.a.Step(&Input{Kind: InBytes, Conn: 100 + i, Now: p.now, Bytes: forged}, out[:0])
	}
	if len(p.a.conns.pendingConns) != maxPendingConns || p.a.State() != Up || p.a.PeerLife() != (Life{1, 'b'}) {
		t.Fatalf("%d handshakes, %v, %v", len(p.a.conns.pendingConns), p.a.State(), p.a.PeerLife())
	}
	p.send(p.a, 1, []byte("still here"))
	p.turn()
	if p.n != 1 {
		t.Fatal("the link no longer works")
	}
}

func batch(items ...[]byte) []byte {
	return append([]byte{ProtocolMax, kindBatch}, bytes.Join(items, nil)...)
}

// Duplicate records are skipped, however they are batched.
func TestDuplicateRecordsAreSkipped(t *testing.T) {
	p := newPairUp(t)
	three := appendRecord(appendRecord(appendRecord(nil, flagEndOfFrame, 0, []byte("1")), flagEndOfFrame, 0,
		[]byte("2")), flagEndOfFrame, 0, []byte("3"))
	var got []byte
	for _, f := range [][]byte{
		batch(appendDataItem(nil, 1, 1, three[:8])),
		batch(appendDataItem(nil, 1, 1, three)),
		batch(appendDataItem(nil, 1, 2, three[4:])),
	} {
		for _, e := range p.b.Step(&Input{Kind: InBytes, Conn: 1, Now: p.now, Bytes: f}, nil) {
			if e.Kind != FxData {
				t.Fatalf("%+v", e)
			}
			got = append(got, e.Bytes...)
		}
	}
	if string(got) != "123" || p.b.Stats().Duplicates != 4 {
		t.Fatalf("%s, %d skipped", got, p.b.Stats().Duplicates)
	}
}

// A frame that waits for a table version also holds back later frames that need none.
func TestAHeldFrameIsNotOvertaken(t *testing.T) {
	p := newPairUp(t)
	f := batch(appendDataItem(nil, 1, 1,
		appendRecord(appendRecord(nil, flagEndOfFrame, 7, []byte("1")), flagEndOfFrame, 0, []byte("2"))))
	if out := p.b.Step(&Input{Kind: InBytes, Conn: 1, Now: p.now, Bytes: f}, nil); len(out) != 0 {
		t.Fatalf("%+v", out)
	}
	out := p.b.Step(&Input{Kind: InReached, Version: 7, Now: p.now}, nil)
	if len(out) != 2 || string(out[0].Bytes) != "1" || string(out[1].Bytes) != "2" {
		t.Fatalf("%+v", out)
	}
}

// Above the limit on held frames, the oldest are delivered in order, without waiting for their
// table version.
func TestHoldingIsBounded(t *testing.T) {
	p := newPairUp(t)
	p.a.Step(&Input{Kind: InVersion, Version: 5}, nil)
	frame := make([]byte, 100_000)
	for range 30 {
		p.send(p.a, 1, frame)
		p.turn()
	}
	for range 4 {
		p.turn()
	}
	if h := p.b.recvLanes[2].heldFrames; h.heldBytes() > DefaultHoldBytes || cap(h.buf) > 4*DefaultHoldBytes {
		t.Fatalf("%d bytes held in %d", h.heldBytes(), cap(h.buf))
	}
	if s := p.b.Stats(); s.DataIn < 19 || s.HeldTooLong == 0 {
		t.Fatalf("%+v", s)
	}
}
