package gossip

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

// TestReleasedFrames checks that control frames recorded from version 0.1 can be parsed, and are
// encoded to the same bytes.
func TestReleasedFrames(t *testing.T) {
	for _, b := range releasedFrames(t) {
		f, err := parseFrame(b)
		if err != nil {
			t.Errorf("%x is no longer readable: %v", b, err)
			continue
		}

		var now []byte
		switch f.kind {
		case kindDigest:
			now = appendDigest(nil, f.hash)
		case kindSetSummaries:
			now = appendSummariesFrame(nil, f.setSummaries)
		case kindDelta:
			now = appendDelta(nil, f.setOwner, &f.delta, f.hash, f.hasHash)
		case kindShutdownNotice:
			now = appendShutdownNotice(nil, f.setOwner, f.incarnation, f.setVersion)
		case kindVersionAck:
			now = appendAck(nil, f.incarnation, f.setVersion)
		}

		if !bytes.Equal(now, b) {
			t.Errorf("%s was encoded as\n%x, but is now\n%x", kindNames[f.kind], b, now)
		}
	}
}

func releasedFrames(t testing.TB) (all [][]byte) {
	text, err := os.ReadFile("testdata/released/control.txt")
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(text)) {
		b, err := hex.DecodeString(strings.TrimSpace(line))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, b)
	}
	return all
}

// TestProbeDigestFormatIsStable pins the digest format. Probe acks go to every member, so version
// 0.1 must be able to read it.
func TestProbeDigestFormatIsStable(t *testing.T) {
	s := newSolo(t)
	s.up("a", incarnation(1), 0)

	root := s.m.DigestRoot()
	own := s.m.localSetSummary()
	other := s.m.nodes["a"].advertisedSummary()
	want := appendSetSummary(appendSetSummary(append(append([]byte{1}, root[:]...), 0x92), &own), &other)

	if got := s.m.AppendDigest(nil); !bytes.Equal(got, want) {
		t.Errorf("the digest is\n%x, want\n%x", got, want)
	}
}
