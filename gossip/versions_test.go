package gossip

import "testing"

// TestVersions checks that a frame kind newer than protocol 1 is sent only to peers that have
// negotiated protocol 2.
func TestVersions(t *testing.T) {
	s := newSolo(t)
	news := appendFrameHeader(nil, lastKindOfProtocol1+1) // the first kind after protocol 1
	if news[0] != 2 {
		t.Fatalf("a new frame kind needs protocol %v, want 2", news[0])
	}
	if got := appendFrameHeader(nil, lastKindOfProtocol1)[0]; got != 1 {
		t.Fatalf("the last old frame kind needs protocol %v, want 1", got)
	}

	s.up("old", incarnation(1), 0)
	s.step(Input{Kind: InLink, Name: "new", Life: incarnation(1), Protocol: Protocol + 1, Up: true})
	for name, want := range map[string]int{"old": 0, "new": 1} {
		s.m.beginStep(s.now, nil)
		s.m.send(s.m.nodes[name], news)
		fx := s.m.endStep()
		if len(fx) != want {
			t.Errorf("the %v peer is sent %v frames, want %v", name, len(fx), want)
		}
	}

	if n := s.m.Stats().Withheld; n != 1 {
		t.Errorf("%v frames count as withheld, want 1", n)
	}
}

// TestUnsupportedProtocolVersionRaisesAlarm checks that the alarm names both versions.
func TestUnsupportedProtocolVersionRaisesAlarm(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)
	s.want("a frame of a later protocol", s.control("a", []byte{Protocol + 1, kindDigest}),
		"alarm: a sent an unreadable frame: control frame has protocol version 3, but this node supports 1 to 2")
}
