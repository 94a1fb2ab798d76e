package transport

import (
	"bytes"
	"testing"

	"github.com/gobwas/ws"
)

const sessionLimit = 256 << 10

// inflatingHandler implements Inflation. It echoes, and responds to a prefix with its last bytes.
type inflatingHandler struct {
	hooks
	steps chan int
}

func (h *inflatingHandler) MessageLimit(ConnID) int      { return sessionLimit }
func (h *inflatingHandler) Inflated(_ ConnID, steps int) { h.steps <- steps }

func (h *inflatingHandler) ReceivedPrefix(c ConnID, prefix []byte) {
	h.l.Send(c, prefix[sessionLimit-3:], false)
}

func TestInflationStopsAtTheSessionLimit(t *testing.T) {
	h := &inflatingHandler{steps: make(chan int, 10)}
	h.opened = func(c ConnID, _ *Info) { h.l.SetLimit(c, maxSizeLimit) }
	s := serve(t, Config{Loops: 1, NewHandler: func(_ int, l Loop) Handler {
		h.l = l
		return h
	}}, nil)

	join := func(protocol string, mode Compression) *client {
		s.OfferCompression(mode)
		c := connect(t, s.Addrs()[0])
		c.request("/ws", protocol, "Sec-WebSocket-Extensions: "+browserOffer)
		return c
	}
	large := prose(4 * sessionLimit)
	fits := prose(sessionLimit)

	// Without a context, the handler gets a prefix of the large message, and the session goes on.
	c := join("wamp.2.cbor", CompressOn)
	c.put(compressedFrame(ws.OpBinary, true, deflated(large))...)
	c.put(compressedFrame(ws.OpBinary, true, deflated(fits))...)
	c.wantFrame(ws.OpBinary, fits[sessionLimit-3:])
	c.wantFrame(ws.OpBinary, fits)
	if steps := recv(t, h.steps); steps != 3 {
		t.Errorf("inflating the refused message took %d steps, want 3", steps)
	}
	if steps := recv(t, h.steps); steps != 3 {
		t.Errorf("inflating the accepted message took %d steps, want 3", steps)
	}

	// With a context, the same message closes the connection.
	c = join("wamp.2.cbor", CompressContext)
	c.put(compressedFrame(ws.OpBinary, true, deflated(large))...)
	c.wantClose(ws.StatusMessageTooBig)

	// In a batch, the limit applies to each message.
	for protocol, enc := range map[string]frameEncoding{
		"wamp.2.json.batched": encBatchedJSON,
		"wamp.2.cbor.batched": encLengthPrefixed,
	} {
		op := map[frameEncoding]ws.OpCode{encBatchedJSON: ws.OpText, encLengthPrefixed: ws.OpBinary}[enc]
		batch := bytes.Repeat(appendFrame(nil, enc, fits), 3)
		c = join(protocol, CompressOn)

		c.put(compressedFrame(op, true, deflated(batch))...)
		for got := 0; got < len(batch); {
			gotOp, p := c.readFrame()
			if gotOp != op {
				t.Fatalf("%s: a batch of messages within the limit got %.100q, want its echo", protocol, p)
			}
			got += len(p)
		}

		c.put(compressedFrame(op, true, deflated(appendFrame(batch, enc, prose(8*sessionLimit))))...)
		c.wantClose(ws.StatusMessageTooBig)
	}
}
