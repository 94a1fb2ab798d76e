package link

import (
	"fmt"
	"testing"
)

// One handshake frame is delayed until another connection has come up, carried frames and failed.
// The handshake's lane positions are stale by then, and must not rewind the lanes.
func TestStaleHandshakeIsRejected(t *testing.T) {
	for held := range 12 {
		t.Run(fmt.Sprint("frame ", held), func(t *testing.T) {
			s := newSim()
			s.fail = t.Fatalf
			a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
			arrived := 0
			b.got = func(uint8, []byte) { arrived++ }
			data := func() { a.input(Input{Kind: InData, Bytes: []byte("frame")}) }

			a.input(Input{Kind: InMember, Alive: true})
			b.input(Input{Kind: InMember, Alive: true})
			s.run(1e9)
			data()
			s.run(1e8)

			sent := 0
			s.latency = func() int64 {
				sent++
				if sent-1 == held {
					return 4800e6
				}
				return 1e6
			}
			cutAll(s)
			s.run(4e9)
			for range 5 {
				data()
			}
			s.run(1e8)

			// Break the connection that has come up meanwhile, and allow no new one.
			high := b.m.recvLanes[1].nextRecordNumber
			s.refuse = true
			for _, c := range s.live() {
				isCurrentAtA := a.m.conns.current != nil && a.m.conns.current.id == c.id
				isCurrentAtB := b.m.conns.current != nil && b.m.conns.current.id == c.id
				if c.up[0] && c.up[1] && (isCurrentAtA || isCurrentAtB) {
					s.cut(c, [2]bool{true, true})
				}
			}
			s.run(3e9) // the delayed frame arrives
			if got := b.m.recvLanes[1].nextRecordNumber; got < high {
				t.Errorf("lane 1 went back from %d to %d", high, got)
			}

			s.refuse = false
			data()
			s.run(10e9)
			if arrived != 7 {
				t.Errorf("%d frames arrived, want each of the 7 once", arrived)
			}
			expectState(t, "after the outage", Up, a)
		})
	}
}
