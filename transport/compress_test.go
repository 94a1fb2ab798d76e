package transport

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gobwas/ws"

	"kleeblatt/internal/base/deflate"
)

const browserOffer = "permessage-deflate; client_max_window_bits"

// compressingServer echoes. A test reaches its loop through do.
type compressingServer struct {
	*Server
	t      *testing.T
	h      *hooks
	q      commands
	opened chan ConnID
}

func serveCompressing(t *testing.T, limits Limits, offered Compression, h *hooks) *compressingServer {
	s := &compressingServer{t: t, h: h, opened: make(chan ConnID, 1)}
	h.woken = s.q.run
	h.opened = func(c ConnID, _ *Info) {
		h.l.SetLimit(c, maxSizeLimit)
		s.opened <- c
	}

	s.Server = serve(t, Config{Limits: limits}, h)
	s.q.l = h.l
	s.OfferCompression(offered)
	return s
}

// do runs f on the loop and waits for it.
func (s *compressingServer) do(f func(l Loop)) {
	done := make(chan struct{})
	s.q.do(func() {
		f(s.h.l)
		close(done)
	})
	recv(s.t, done)
}

// inflatingClient decodes with the standard library, and keeps a context only if the handshake
// allows one.
type inflatingClient struct {
	*client
	id       ConnID
	response string
	history  []byte
}

func (s *compressingServer) join(protocol, offer string, mode Compression) *inflatingClient {
	s.t.Helper()
	c := &inflatingClient{client: connect(s.t, s.Addrs()[0])}
	var extra []string
	if offer != "" {
		extra = []string{"Sec-WebSocket-Extensions: " + offer}
	}

	status, head := c.request("/ws", protocol, extra...)
	if !strings.HasPrefix(status, "HTTP/1.1 101 ") {
		s.t.Fatalf("the handshake with the offer %q got %q, want status 101", offer, status)
	}
	for _, line := range head {
		if v, ok := strings.CutPrefix(line, "Sec-WebSocket-Extensions: "); ok {
			c.response += strings.ReplaceAll(v, " ", "")
		}
	}

	c.id = recv(s.t, s.opened)
	s.do(func(l Loop) { SetCompression(l, c.id, mode) })
	return c
}

// message returns the next message, and its compressed size or 0.
func (c *inflatingClient) message() (msg []byte, compressed int) {
	c.t.Helper()
	h, err := ws.ReadHeader(c.r)
	if err != nil {
		c.t.Fatalf("read the frame header: %v", err)
	}
	if !h.Fin {
		c.t.Fatalf("got the fragment %+v, want a whole message", h)
	}
	if !h.OpCode.IsData() {
		c.t.Fatalf("got opcode %d, want a data frame", h.OpCode)
	}
	if h.Rsv != 0 && h.Rsv != rsvCompressed {
		c.t.Fatalf("got the reserved bits %03b, want at most the one for compression", h.Rsv)
	}
	if h.Rsv != 0 && c.response == "" {
		c.t.Fatal("got a compressed frame, although the handshake did not negotiate compression")
	}

	payload := c.get(int(h.Length))
	if h.Rsv == 0 {
		return payload, 0
	}

	msg, err = io.ReadAll(flate.NewReaderDict(bytes.NewReader(append(payload, 0, 0, 0xff, 0xff, 1, 0, 0, 0xff, 0xff)),
		c.history))
	if err != nil {
		c.t.Fatalf("inflate the server's message: %v", err)
	}

	if !strings.Contains(c.response, "server_no_context_takeover") {
		c.history = append(c.history, msg...)
		c.history = c.history[max(len(c.history)-32<<10, 0):]
	}
	return msg, len(payload)
}

// expect reads a message, and returns its compressed size or 0.
func (c *inflatingClient) expect(want []byte) int {
	c.t.Helper()
	got, size := c.message()
	if !bytes.Equal(got, want) {
		c.t.Fatalf("got %.60q (%d bytes), want %.60q (%d bytes)", got, len(got), want, len(want))
	}
	return size
}

func (c *inflatingClient) echo(msg []byte) int {
	c.t.Helper()
	c.frame(ws.OpBinary, true, msg)
	return c.expect(msg)
}

func compressedFrame(op ws.OpCode, fin bool, payload []byte) []byte {
	f := clientFrame(op, fin, payload)
	f[0] |= bitCompressed
	return f
}

func deflated(msg []byte) []byte {
	return deflate.NewCompressor(clientWindowBits).AppendCompressed(nil, msg)
}

// noise returns bytes that shrink only by referring to a copy of themselves.
func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

func prose(n int) []byte { return bytes.Repeat([]byte("kleeblatt "), n/10+1)[:n] }

func TestCompressionNegotiation(t *testing.T) {
	const name, noServer, noClient = "permessage-deflate", ";server_no_context_takeover", ";client_no_context_takeover"
	s := serveCompressing(t, Limits{}, CompressOff, &hooks{})

	for _, test := range []struct {
		offered     Compression
		offer, want string
	}{
		{CompressOff, browserOffer, ""},
		{CompressOff, `;"`, ""},
		{CompressOn, "", ""},
		{CompressOn, " ", ""},
		{CompressOn, `;"`, ""},
		{CompressContext, browserOffer + `, x; y="`, ""},
		{CompressOn, browserOffer, name + noServer + noClient},
		{CompressOn, name + "; server_max_window_bits=8", name + noServer + noClient + ";server_max_window_bits=8"},
		{CompressOn, name + `; server_max_window_bits="15"`, name + noServer + noClient + ";server_max_window_bits=15"},
		{CompressOn, name + "; server_max_window_bits=7", ""},
		{CompressOn, name + "; server_max_window_bits", ""},
		{CompressOn, name + noServer + noServer, ""},
		{
			CompressOn, "x-webkit-deflate-frame, " + name + "; unknown, " + name + ", " + name +
				"; server_max_window_bits=9", name + noServer + noClient,
		},
		{CompressContext, browserOffer, name + ";client_max_window_bits=12"},
		{CompressContext, browserOffer + "=10", name + ";client_max_window_bits=10"},
		{CompressContext, browserOffer + "=15" + noServer, name + noServer + ";client_max_window_bits=12"},
		{CompressContext, browserOffer + noClient, name + noClient},
		{CompressContext, name, name + noClient},
	} {
		s.OfferCompression(test.offered)
		client := s.join("wamp.2.cbor", test.offer, CompressContext)
		if client.response != test.want {
			t.Errorf("mode %d, offer %q: got %q, want %q", test.offered, test.offer, client.response, test.want)
		}

		for range 2 {
			if size := client.echo(prose(1000)); (size > 0) != (test.want != "") {
				t.Errorf("mode %d, offer %q: the echo's compressed size is %d; want compression: %v",
					test.offered, test.offer, size, test.want != "")
			}
		}
	}
}

func TestCompressionModes(t *testing.T) {
	s := serveCompressing(t, Limits{}, CompressContext, &hooks{})
	c := s.join("wamp.2.cbor", browserOffer, CompressOff)
	reading := noise(1, 200)
	large := bytes.Repeat(noise(2, 100), minSharedCompressionBytes/100+1)

	const paused = CompressContext + 1
	const plain, whole, tiny = "uncompressed", "compressed", "a reference"
	for i, step := range []struct {
		mode Compression
		msg  []byte
		want string
	}{
		{CompressOff, large, plain},
		{CompressOn, prose(DefaultCompressThreshold - 1), plain},
		{CompressOn, prose(DefaultCompressThreshold), whole},
		{CompressOn, noise(3, 2000), plain},
		{CompressOn, nil, plain},
		{CompressContext, reading, whole},
		{CompressContext, reading, tiny},
		{paused, noise(4, 300), plain},
		{paused, large, plain},
		{CompressContext, reading, tiny},
		{CompressContext, noise(4, 300), whole}, // it was kept out of the context
		{CompressContext, large, whole},
		{CompressContext, reading, whole},
		{CompressContext, noise(5, minSharedCompressionBytes), plain},
		{CompressContext, reading, tiny},
		{CompressOff, large, plain},
		{CompressContext, reading, whole},
	} {
		s.do(func(l Loop) {
			SetCompression(l, c.id, min(step.mode, CompressContext))
			PauseCompression(l, c.id, step.mode == paused)
		})

		got := whole
		if size := c.echo(step.msg); size == 0 {
			got = plain
		} else if size < 16 {
			got = tiny
		}
		if got != step.want {
			t.Errorf("step %d: the message is %s, want %s", i, got, step.want)
		}
	}

	s.do(func(l Loop) {
		if info, _ := l.Describe(c.id); info.MaxMessage != maxSizeLimit {
			t.Errorf("Describe reports a message limit of %d, want %d", info.MaxMessage, maxSizeLimit)
		}
	})
}

// A fan-out compresses once per window size, and leaves the other connections alone.
func TestCompressionFanout(t *testing.T) {
	s := serveCompressing(t, Limits{}, CompressOn, &hooks{})
	const small = "permessage-deflate; server_max_window_bits=9"
	offers := []string{"", browserOffer, small, "", browserOffer, small, browserOffer}
	var clients []*inflatingClient
	var ids []ConnID
	for _, offer := range offers {
		c := s.join("wamp.2.cbor", offer, CompressOn)
		clients = append(clients, c)
		ids = append(ids, c.id)
	}

	msg := append(bytes.Repeat(noise(1, 600), 4), make([]byte, 2000)...)
	s.do(func(l Loop) { l.Fanout(append(ids, 0), msg) })

	want := CompressionStats{Compressions: 2}
	for i, c := range clients {
		size := c.expect(msg)
		// The noise repeats after 600 bytes, which is beyond the small window of 512.
		if offers[i] == small && size < 2000 {
			t.Errorf("the small window compressed the message to %d bytes, want at least 2000", size)
		}
		if offers[i] == browserOffer && (size == 0 || size > 1000) {
			t.Errorf("the full window compressed the message to %d bytes, want 1 to 1000", size)
		}

		if size > 0 {
			want.SentUncompressed += uint64(len(msg))
			want.SentCompressed += uint64(size)
		}
	}

	if got := s.Stats().Compression; got != want {
		t.Errorf("the counters after the fan-out are %+v, want %+v", got, want)
	}
}

func TestCompressorsAreBounded(t *testing.T) {
	s := serveCompressing(t, Limits{CompressorsMax: 1}, CompressContext, &hooks{})
	first := s.join("wamp.2.cbor", browserOffer, CompressContext)
	second := s.join("wamp.2.cbor", browserOffer, CompressContext)

	// Only a connection with a context compresses short messages.
	if first.echo(prose(100)) == 0 {
		t.Fatal("the first client's short message is uncompressed, want it to use the only context")
	}
	if second.echo(prose(100)) != 0 {
		t.Fatal("the second client's short message is compressed, although no context is free")
	}
	if second.echo(prose(1000)) == 0 {
		t.Fatal("the second client's long message is uncompressed, want it compressed without a context")
	}
	if n := s.Stats().Compression.Compressors; n != 1 {
		t.Fatalf("%d compressors are in use, want 1", n)
	}

	first.Close()
	waitFor(t, "a free compressor", func() bool { return s.Stats().Compression.Compressors == 0 })
	if second.echo(prose(100)) == 0 {
		t.Error("the second client did not get the free compressor")
	}
}

func TestCompressedInput(t *testing.T) {
	s := serveCompressing(t, Limits{}, CompressContext, &hooks{})
	var clients [2]*inflatingClient
	var compressors [2]*deflate.Compressor
	for i := range clients {
		clients[i] = s.join("wamp.2.cbor", browserOffer, CompressOff)
		compressors[i] = deflate.NewCompressor(clientWindowBits)
	}

	for round := range 12 {
		i := round % 2
		c := clients[i]
		msg := append(noise(byte(i), 1500), prose(round*round*1000%2500)...)
		if round >= 10 {
			msg = append(msg, prose(600<<10)...)
		}

		p := compressors[i].AppendCompressed(nil, msg)
		if round%3 == 0 {
			c.put(compressedFrame(ws.OpBinary, true, p)...)
		} else {
			c.put(slices.Concat(compressedFrame(ws.OpBinary, false, p[:3]),
				clientFrame(ws.OpPing, true, []byte("ping")),
				clientFrame(ws.OpContinuation, false, p[3:]), clientFrame(ws.OpContinuation, true, nil))...)
			c.wantFrame(ws.OpPong, []byte("ping"))
		}
		c.expect(msg)

		// Uncompressed fragments do not enter the context.
		c.put(slices.Concat(clientFrame(ws.OpBinary, false, []byte("pla")),
			clientFrame(ws.OpContinuation, true, []byte("in")))...)
		c.expect([]byte("plain"))
	}
}

func TestCompressedInputViolations(t *testing.T) {
	const limit = 64 << 10
	s := serveCompressing(t, Limits{MessageBytesMax: limit}, CompressOn, &hooks{})
	payload := deflated(prose(1000))
	bomb := deflated(make([]byte, 4<<20))
	compressor := deflate.NewCompressor(clientWindowBits)
	rsv2 := compressedFrame(ws.OpBinary, true, payload)
	rsv2[0] |= 0x20

	for _, test := range []struct {
		name, offer string
		frames      []byte
		code        ws.StatusCode
	}{
		{"not negotiated", "", compressedFrame(ws.OpBinary, true, payload), ws.StatusProtocolError},
		{"compressed ping", browserOffer, compressedFrame(ws.OpPing, true, nil), ws.StatusProtocolError},
		{
			"bit in a continuation", browserOffer, append(compressedFrame(ws.OpBinary, false, payload),
				compressedFrame(ws.OpContinuation, true, nil)...), ws.StatusProtocolError,
		},
		{"other reserved bit", browserOffer, rsv2, ws.StatusProtocolError},
		{"wrong opcode", browserOffer, compressedFrame(ws.OpText, true, payload), ws.StatusUnsupportedData},
		{"corrupt", browserOffer, compressedFrame(ws.OpBinary, true, []byte{6}), ws.StatusInvalidFramePayloadData},
		{"context that was declined", browserOffer,
			append(compressedFrame(ws.OpBinary, true, compressor.AppendCompressed(nil, noise(1, 99))),
				compressedFrame(ws.OpBinary, true, compressor.AppendCompressed(nil, noise(1, 99)))...),
			ws.StatusInvalidFramePayloadData},
		{
			"one byte too large", browserOffer, compressedFrame(ws.OpBinary, true, deflated(prose(limit+1))),
			ws.StatusMessageTooBig,
		},
		{
			"far too large, in fragments", browserOffer, append(compressedFrame(ws.OpBinary, false, bomb[:9]),
				clientFrame(ws.OpContinuation, true, bomb[9:])...), ws.StatusMessageTooBig,
		},
		{
			"too large before inflation", browserOffer, compressedFrame(ws.OpBinary, true, make([]byte, 2*limit))[:14],
			ws.StatusMessageTooBig,
		},
		{
			"too large and uncompressed", browserOffer, clientFrame(ws.OpBinary, true, make([]byte, limit+1))[:14],
			ws.StatusMessageTooBig,
		},
	} {
		t.Log(test.name)
		client := s.join("wamp.2.cbor", test.offer, CompressOff)
		client.put(test.frames...)
		client.wantClose(test.code)
	}

	// This message is larger than the limit until it is inflated.
	c := s.join("wamp.2.cbor", browserOffer, CompressOff)
	c.put(compressedFrame(ws.OpBinary, true, deflated(noise(1, limit)))...)
	c.expect(noise(1, limit))
}

func TestCompressedBatches(t *testing.T) {
	for protocol, enc := range map[string]frameEncoding{
		"wamp.2.json.batched": encBatchedJSON,
		"wamp.2.cbor.batched": encLengthPrefixed,
	} {
		h := &hooks{}
		h.received = func(c ConnID, msg []byte) {
			h.l.Send(c, msg, false)
			if string(msg) == "login" { // within a batch in both directions
				SetCompression(h.l, c, CompressContext)
				h.l.Pause(c)
			}
		}

		s := serveCompressing(t, Limits{}, CompressContext, h)
		c := s.join(protocol, browserOffer, CompressOff)

		msgs := [][]byte{[]byte("login"), prose(100), []byte("short"), prose(minSharedCompressionBytes), prose(100)}
		var batch []byte
		for _, msg := range msgs {
			batch = appendFrame(batch, enc, msg)
		}
		op := opcodeOf(subprotocols[protocol].serializer)

		c.put(compressedFrame(op, true, deflated(batch))...)
		for i, msg := range msgs {
			if size := c.expect(appendFrame(nil, enc, msg)); (size > 0) != (len(msg) >= 100) {
				t.Errorf("%s: message %d of %d bytes has the compressed size %d, want compression from 100 bytes",
					protocol, i, len(msg), size)
			}
			s.do(func(l Loop) { l.Resume(c.id) })
		}

		c.frame(ws.OpPing, true, nil)
		c.wantFrame(ws.OpPong, nil)

		s.do(func(l Loop) {
			SetCompression(l, c.id, CompressOff)
			l.Fanout([]ConnID{c.id}, prose(1000))
			l.Close(c.id, patience)
		})
		c.expect(appendFrame(nil, enc, prose(1000)))
		c.wantClose(ws.StatusNormalClosure)
	}
}

// The outbox counts compressed bytes, and the messages after a dropped one do not refer to it.
func TestCompressionWithDrops(t *testing.T) {
	const bound = 64 << 10
	for _, mode := range []Compression{CompressOn, CompressContext} {
		full := 0
		h := &hooks{pressure: func(_ ConnID, level Level) {
			if level == Full {
				full++
			}
		}}

		s := serveCompressing(t, Limits{OutboxBytesMax: bound}, CompressContext, h)
		c := s.join("wamp.2.cbor", browserOffer, mode)
		c.narrow()

		// Fill the outbox until it has dropped three messages.
		random := rand.NewChaCha8([32]byte{})
		var accepted [][]byte
		var dropped []byte
		s.do(func(l Loop) {
			for full < 3 && len(accepted) < 10_000 {
				msg := make([]byte, 8000)
				random.Read(msg[:4000])
				before := full
				l.Fanout([]ConnID{c.id}, msg)
				if full == before {
					accepted = append(accepted, msg)
				} else {
					dropped = msg
				}
			}

			if full == 0 {
				t.Errorf("mode %d: the outbox accepted all %d messages, want some dropped", mode, len(accepted))
			}
			// TLS and goroutines hold some more bytes for a moment.
			if n := l.Queued(c.id); n < bound/2 || n > bound+writerAllowanceBytes+8000 {
				t.Errorf("mode %d: the full outbox has %d bytes, want about %d", mode, n, bound)
			}
		})

		for _, msg := range accepted {
			c.expect(msg)
		}
		waitFor(t, "an empty outbox", func() (empty bool) {
			s.do(func(l Loop) { empty = l.Queued(c.id) == 0 })
			return empty && s.Stats().OutboxBytes == 0
		})

		c.echo(dropped)
		c.echo(accepted[len(accepted)-1])
		if got := s.Stats().Compression.SentUncompressed; got != uint64(8000*(len(accepted)+2)) {
			t.Errorf("mode %d: %d bytes counted for %d messages, want 8000 each", mode, got, len(accepted)+2)
		}
	}
}

func TestCompressionOnOtherPaths(t *testing.T) {
	for name, path := range map[string]*bool{"TLS": &onTLS, "goroutines": &onStreams} {
		*path = true
		for i, f := range []func(*testing.T){
			TestCompressionModes, TestCompressedInput, TestCompressedBatches, TestCompressionWithDrops,
		} {
			t.Run(fmt.Sprint(name, i), f)
		}
		*path = false
	}
}
