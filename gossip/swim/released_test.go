package swim

import "testing"

// TestProbeAndHeadFormatsAreStable pins the bytes that version 0.1 reads. Probe acks and heads
// reach members of every version, so their format cannot be negotiated.
func TestProbeAndHeadFormatsAreStable(t *testing.T) {
	incarnation := Incarnation{Epoch: 1, Nonce: 2}

	const wantAck = "\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02" +
		"\x00\x00\x00\x00\x00\x00\x00\x03digest"
	if got := string(appendProbeAck(nil, incarnation, 3, []byte("digest"))); got != wantAck {
		t.Errorf("the probe ack is encoded as %q, want %q", got, wantAck)
	}

	const wantHead = "\x01\x02n1\x01\x02\xac\x02"
	if got := string(appendVersionAnnouncement(nil, "n1", incarnation, 300)); got != wantHead {
		t.Errorf("the head is encoded as %q, want %q", got, wantHead)
	}
}
