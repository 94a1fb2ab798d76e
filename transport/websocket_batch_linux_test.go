//go:build !portable

package transport

import (
	"bytes"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/gobwas/ws"
	"golang.org/x/sys/unix"

	"kleeblatt/internal/wamp"
)

// FuzzBatchedOutput queues messages and pings for two batched connections, with one step for each
// byte. Each connection must get its own in order, in few batches that keep the size limit and
// have one type of message.
func FuzzBatchedOutput(f *testing.F) {
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 1))
		steps := make([]byte, r.IntN(200))
		for i := range steps {
			steps[i] = byte(r.Uint32())
		}
		f.Add(steps)
	}

	sizes := []int{2, 3, 100, 300, 5000, maxBatchBytes/2 - 4, maxBatchBytes - 4, maxBatchBytes + 1}
	f.Fuzz(func(t *testing.T, steps []byte) {
		l := bareLoop(t, &hooks{})
		var conns [2]*conn
		var want [2][][]byte // nil stands for a ping
		for i := range conns {
			conns[i] = l.sink(memory(t), WebSocketBatched, wamp.MsgPack)
			defer l.closeNow(conns[i], nil)
		}

		// More steps could fill the arena, whose early flush ends a batch.
		for n, step := range steps[:min(len(steps), 120)] {
			msg := bytes.Repeat([]byte{byte(n)}, sizes[step%8])
			msg[0] = 0x93 // an array
			msg[1] = 36
			if step>>4 == 1 {
				msg[1] = 50
			}

			i := step >> 3 & 1
			switch kind := step >> 4; {
			case kind == 0:
				l.queueControlFrame(conns[i], ws.OpPing, nil)
				want[i] = append(want[i], nil)
			case kind < 8:
				l.Send(conns[i].id(), msg, false)
				want[i] = append(want[i], msg)
			default:
				l.Fanout([]ConnID{conns[0].id(), conns[1].id()}, msg)
				want[0] = append(want[0], msg)
				want[1] = append(want[1], msg)
			}
		}
		if l.counters.writeCount != 0 {
			t.Errorf("%d writes before the end of the iteration, want none", l.counters.writeCount)
		}
		l.flushAll()

		for i, c := range conns {
			if got := readBatchedOutput(t, c); !slices.EqualFunc(got, want[i], bytes.Equal) {
				t.Errorf("connection %d: its %d messages and pings differ from the %d queued",
					i, len(got), len(want[i]))
			}
			if c.queuedBytes != 0 {
				t.Errorf("connection %d: %d bytes are queued after the flush, want none", i, c.queuedBytes)
			}
		}
	})
}

// readBatchedOutput returns the messages in the file that c writes to, and nil for each ping.
func readBatchedOutput(t *testing.T, c *conn) (messages [][]byte) {
	size, _ := unix.Seek(int(c.fd), 0, io.SeekCurrent)
	output := make([]byte, size)
	unix.Pread(int(c.fd), output, 0)

	previousBytes := maxBatchBytes
	for r := bytes.NewReader(output); r.Len() > 0; {
		header, err := ws.ReadHeader(r)
		if err != nil {
			t.Fatalf("read a frame's header: %v", err)
		}
		frame := ws.Frame{Header: header, Payload: make([]byte, header.Length)}
		if _, err := io.ReadFull(r, frame.Payload); err != nil {
			t.Fatalf("read a frame's payload: %v", err)
		}

		if frame.Header.OpCode == ws.OpPing {
			messages = append(messages, nil)
			previousBytes = maxBatchBytes
			continue
		}
		if err := checkBatch(wamp.MsgPack, frame.Payload); err != nil {
			t.Fatalf("a batch of %d bytes: %v", len(frame.Payload), err)
		}

		first, rest, _ := cutBatch(wamp.MsgPack, frame.Payload)
		if len(rest) > 0 && len(frame.Payload) > maxBatchBytes {
			t.Errorf("a batch of several messages has %d bytes, want at most %d", len(frame.Payload), maxBatchBytes)
		}
		if previousBytes+4+len(first) <= maxBatchBytes && messages[len(messages)-1][1] == first[1] {
			t.Errorf("a message of %d bytes starts a batch, although the last one has %d", len(first), previousBytes)
		}
		previousBytes = len(frame.Payload)

		for rest := frame.Payload; len(rest) > 0; {
			var msg []byte
			msg, rest, _ = cutBatch(wamp.MsgPack, rest)
			messages = append(messages, msg)
			if msg[1] != first[1] {
				t.Errorf("a batch has the message types %d and %d, want only one", first[1], msg[1])
			}
		}
	}
	return messages
}
