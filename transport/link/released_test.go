package link

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

// TestReleasedFrames parses a recorded exchange between two nodes of release 0.12: a handshake,
// tables, an event, a call and a shutdown. Each line has the sender and one link frame.
func TestReleasedFrames(t *testing.T) {
	b, err := os.ReadFile("testdata/released/frames.txt")
	if err != nil {
		t.Fatal(err)
	}

	seen := map[byte]int{}
	for line := range strings.Lines(string(b)) {
		who, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		frame, err := hex.DecodeString(text)
		if err != nil {
			t.Fatalf("decode the recorded line %q: %v", line, err)
		}
		if len(frame) < 2 {
			t.Fatalf("the recorded line %q is too short for a version and a kind", line)
		}

		// The first two handshake frames have version 0.
		if frame[0] > ProtocolMin {
			t.Errorf("the %s's frame %x has version %d, want at most %d", who, frame, frame[0], ProtocolMin)
		}

		var ok bool
		switch r := (msgpackReader{unread: frame[2:]}); frame[1] {
		case kindHello:
			_, ok = readHello(frame[2:])
		case kindHelloResponse:
			r.readArrayHeader()
			_, ok = readHello(r.readBytes(len(frame)))
			if proof := r.readBytes(64); len(proof) != 32 {
				t.Errorf("the %s's response has a proof of %d bytes, want 32", who, len(proof))
			}
		case kindProof:
			r.readArrayHeader()
			if proof := r.readBytes(64); len(proof) != 32 {
				t.Errorf("the %s's proof has %d bytes, want 32", who, len(proof))
			}
			_, ok = readHandshakeState(r.readBytes(len(frame)))
		case kindHandshakeState:
			_, ok = readHandshakeState(frame[2:])
		case kindBatch:
			ok = releasedItems(frame[2:], seen)
		}
		if !ok {
			t.Errorf("the %s's frame is no longer readable: %x", who, frame)
		}
	}

	for _, item := range []byte{itemAck, itemHeartbeat, itemNeighbours, itemGoodbye, itemData, itemData | 1} {
		if seen[item] == 0 {
			t.Errorf("no item %#x was read", item)
		}
	}
}

// releasedItems reads a batch's items, and counts them in seen.
func releasedItems(b []byte, seen map[byte]int) bool {
	for len(b) > 0 {
		item := b[0]
		b = b[1:]
		if item&itemData != 0 {
			_, n := readUvarint(b)
			b = b[n:]
		}
		size, n := readUvarint(b)
		body := b[n : n+int(size)]
		b = b[n+int(size):]

		seen[item]++
		if item > itemData {
			seen[itemData|1]++
		}

		switch {
		case item&itemData != 0:
			for len(body) > 0 {
				_, _, _, size, ok := readRecord(body)
				if !ok {
					return false
				}
				body = body[size:]
			}
		case item == itemHeartbeat:
			var v heartbeatMsg
			if !readHeartbeat(body, &v) {
				return false
			}
		case item == itemNeighbours:
			if _, ok := readNeighbours(nil, body); !ok {
				return false
			}
		}
	}
	return true
}
