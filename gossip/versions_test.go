package gossip

import "testing"

// TestVersions checks that a frame kind newer than protocol 1 is sent only to peers that have
// negotiated protocol 2.
func TestVersions(t *testing.T) {
	s := newSolo(t)
	news := appendFrameHeader(nil, lastKindOfProtocol1+1) // the first kind after protocol 1
	if news[0] != 2 || appendFrameHeader(nil, lastKindOfProtocol1)[0] != 1 {
		t.Fatalf("a new kind needs version %d", news[0])
	}
	s.up("old", incarnation(1), 0)
	s.step(Input{Kind: InLink, Name: "new", Life: incarnation(1), Protocol: Protocol + 1, Up: true})
	for name, want := range map[string]int{"old": 0, "new": 1} {
		s.m.beginStep(s.now, nil)
		s.m.send(s.m.nodes[name], news)
		if fx := s.m.endStep(); len(fx) != want {
			t.Errorf("%s is sent %d frames", name, len(fx))
		}
	}
	if n := s.m.Stats().Withheld; n != 1 {
		t.Errorf("%d frames count as withheld", n)
	}
}

// TestUnsupportedProtocolVersionRaisesAlarm checks that the alarm names both versions.
func TestUnsupportedProtocolVersionRaisesAlarm(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)
	s.want("", s.control("a", []byte{Protocol + 1, kindDigest}),
		"alarm: a sent an unreadable frame: control frame has protocol version 3, but this node supports 1 to 2")
}
