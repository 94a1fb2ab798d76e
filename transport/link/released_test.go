package link

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

// TestReleasedFrames parses a recorded exchange between two nodes of version 0.1: a handshake,
// tables, an event, a call and a shutdown. Each line has the sender and one link frame.
func TestReleasedFrames(t *testing.T) {
	b, err := os.ReadFile("testdata/released/frames.txt")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[byte]int{}
	for line := range strings.Lines(string(b)) {
		who, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		f, err := hex.DecodeString(text)
		if err != nil || len(f) < 2 {
			t.Fatalf("%s: %v", line, err)
		}
		ok := f[0] <= ProtocolMin // the first two handshake frames have version 0
		switch r := (msgpackReader{unread: f[2:]}); f[1] {
		case kindHello:
			_, fine := readHello(f[2:])
			ok = ok && fine
		case kindHelloResponse:
			r.readArrayHeader()
			_, fine := readHello(r.readBytes(len(f)))
			ok = ok && fine && len(r.readBytes(64)) == 32
		case kindProof:
			r.readArrayHeader()
			peerProof := r.readBytes(64)
			_, fine := readHandshakeState(r.readBytes(len(f)))
			ok = ok && fine && len(peerProof) == 32
		case kindHandshakeState:
			_, fine := readHandshakeState(f[2:])
			ok = ok && fine
		case kindBatch:
			ok = ok && releasedItems(f[2:], seen)
		default:
			ok = false
		}
		if !ok {
			t.Errorf("the %s's frame is no longer readable: %x", who, f)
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
