package transport

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"testing"

	"github.com/gobwas/ws"
)

// TestPressure checks that a stalled reader causes HalfFull and then Full, which refuses normal
// messages before urgent ones. When it reads again, all queued messages arrive in order, followed
// by Drained.
func TestPressure(t *testing.T) {
	const bound, size = 8 << 20, 64 << 10
	h := &hooks{}
	levels := make(chan Level, 1000)
	queued := make(chan uint32, 1)
	h.pressure = func(_ ConnID, level Level) { levels <- level }
	h.received = func(c ConnID, _ []byte) {
		// Send until the queue refuses a message, and then send urgent ones until it refuses those
		// too.
		n := uint32(0)
		msg := make([]byte, size)
		for _, urgent := range []bool{false, true} {
			for {
				binary.BigEndian.PutUint32(msg, n)
				if !h.l.Send(c, msg, urgent) {
					break
				}
				n++
			}

			q := h.l.Queued(c)
			limit := bound
			if urgent {
				limit += bound / 4
			}
			if q > limit || q < limit-2*size {
				t.Errorf("the full outbox has %d bytes, want just under %d", q, limit)
			}
		}
		queued <- n
	}

	s := serve(t, Config{}, h)
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 2)

	c.put(rawFrame(0, nil)...)
	n := recv(t, queued)
	for range 2 {
		if level := recv(t, levels); level != Full {
			t.Errorf("a refused Send reported level %d, want Full", level)
		}
	}

	for i := range n {
		c.get(4)
		if got := binary.BigEndian.Uint32(c.get(size)); got != i {
			t.Fatalf("message %d arrived at position %d", got, i)
		}
	}
	for recv(t, levels) != Drained {
	}

	if st := s.Stats(); st.Dropped != 2 {
		t.Errorf("the server counted %d dropped messages, want 2", st.Dropped)
	}
	waitFor(t, "an empty outbox", func() bool { return s.Stats().OutboxBytes == 0 })
}

// TestHalfFull checks that HalfFull is reported by a flush that leaves more than half of the limit
// queued. Data that only fills kernel buffers afterwards does not count as read.
func TestHalfFull(t *testing.T) {
	h := &hooks{}
	levels := make(chan Level, 10)
	var draining atomic.Int32
	h.pressure = func(_ ConnID, level Level) {
		switch level {
		case Draining:
			draining.Add(1)
		case Sending:
		default:
			levels <- level
		}
	}

	var id ConnID
	h.received = func(c ConnID, _ []byte) {
		id = c
		h.l.Send(c, make([]byte, 12<<20), false) // an empty queue accepts one message of any size
	}
	q := &commands{}
	h.woken = q.run
	s := serve(t, Config{}, h)
	q.l = h.l

	c := upgrade1(t, s.Addrs()[0], "wamp.2.cbor")
	c.frame(ws.OpBinary, true, nil)
	if l := recv(t, levels); l != HalfFull {
		t.Errorf("queueing a large message reported level %d, want HalfFull", l)
	}

	// Kernel buffers absorb data for a client that does not read, until the socket is full.
	full := make(chan bool, 1)
	waitFor(t, "a full socket", func() bool {
		q.do(func() {
			s := h.l.(*loop).connTable.find(id).stream()
			full <- s == nil || s.socketWasFull
		})
		return recv(t, full)
	})
	waitFor(t, "output to the kernel's buffers", func() bool { return s.Stats().BytesOut >= readProgressStepBytes })
	if draining.Load() != 0 {
		t.Error("Draining was reported before the client had read anything")
	}

	c.wantFrame(ws.OpBinary, make([]byte, 12<<20))
	if l := recv(t, levels); l != Drained {
		t.Errorf("reading everything reported level %d, want Drained", l)
	}
	if draining.Load() == 0 {
		t.Error("Draining was not reported")
	}
}

// A client that is reading its backlog gets twice the limit until it has drained, because a remote
// publisher is paused only when much of its data is already in flight.
func TestOutboxLimitDoublesWhileClientDrains(t *testing.T) {
	const bound, size = 8 << 20, 64 << 10
	h := &hooks{}
	type outcome struct{ queued, messages int }
	filled := make(chan outcome, 1)
	draining := make(chan struct{}, 1000)
	h.pressure = func(_ ConnID, level Level) {
		if level == Draining {
			draining <- struct{}{}
		}
	}
	h.received = func(c ConnID, _ []byte) {
		n := 0
		for h.l.Send(c, make([]byte, size), false) {
			n++
		}
		filled <- outcome{h.l.Queued(c), n}
	}

	s := serve(t, Config{}, h)
	c := connect(t, s.Addrs()[0])
	c.narrow() // otherwise kernel buffers may absorb the whole backlog
	c.rawHello(15, 2)

	left := 0
	fill := func(limit int) {
		t.Helper()
		c.put(rawFrame(0, nil)...)
		o := recv(t, filled)
		left += o.messages
		if o.queued > limit || o.queued < limit-2*size {
			t.Errorf("%d bytes queued, want about %d", o.queued, limit)
		}
	}
	read := func(messages int) {
		left -= messages
		for range messages {
			c.get(4 + size)
		}
	}

	fill(bound)

	read(2 << 20 / size)
	recv(t, draining)
	fill(2 * bound)

	read(left)
	waitFor(t, "an empty outbox", func() bool { return s.Stats().OutboxBytes == 0 })
	fill(bound)
}

// TestHugeMessage checks that one message above the limit still leaves the full limit for the
// messages after it, but only once.
func TestHugeMessage(t *testing.T) {
	const bound, huge, size = 8 << 20, 12 << 20, 64 << 10
	h := &hooks{}
	type outcome struct{ queued, messages int }
	done := make(chan outcome, 2)
	h.received = func(c ConnID, _ []byte) {
		h.l.Send(c, make([]byte, size), false)
		if !h.l.Send(c, make([]byte, huge), false) {
			t.Error("a nearly empty outbox did not take the huge message")
		}

		n := 2
		for h.l.Send(c, make([]byte, size), false) {
			n++
		}
		done <- outcome{h.l.Queued(c), n}

		if h.l.Send(c, make([]byte, huge), false) {
			t.Error("a full outbox took another huge message")
		}
	}

	s := serve(t, Config{}, h)
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 2)

	for range 2 { // once the queue has drained, the same allowance applies again
		c.put(rawFrame(0, nil)...)
		o := recv(t, done)
		if o.queued > huge+bound+1024 || o.queued < huge+bound-2*size {
			t.Errorf("%d bytes queued, want about %d", o.queued, huge+bound)
		}

		for range o.messages {
			head := c.get(4)
			c.get(int(head[1])<<16 | int(head[2])<<8 | int(head[3]))
		}
		waitFor(t, "an empty outbox", func() bool { return s.Stats().OutboxBytes == 0 })
	}
}

// TestSlowReader checks that a stuck subscriber does not affect others, and uses bounded memory
// (P13).
func TestSlowReader(t *testing.T) {
	h := &hooks{}
	var ids []ConnID
	ready := make(chan struct{}, 2)
	var full atomic.Bool
	h.opened = func(c ConnID, _ *Info) {
		ids = append(ids, c)
		ready <- struct{}{}
	}
	h.received = func(_ ConnID, msg []byte) { h.l.Fanout(ids[:2], msg) }
	h.pressure = func(_ ConnID, l Level) { full.Store(full.Load() || l == Full) }
	s := serve(t, Config{Limits: Limits{OutboxBytesMax: 1 << 20}}, h)

	a := s.Addrs()[0]
	upgrade1(t, a, "wamp.2.msgpack") // never reads
	recv(t, ready)
	healthy := upgrade1(t, a, "wamp.2.msgpack")
	recv(t, ready)
	publisher := upgrade1(t, a, "wamp.2.msgpack")

	msg := make([]byte, 60<<10)
	for i := range 400 {
		msg[0] = byte(i)
		publisher.frame(ws.OpBinary, true, msg)
		healthy.wantFrame(ws.OpBinary, msg)
	}

	if !full.Load() {
		t.Error("the stuck reader was never Full")
	}
	stats := s.Stats()
	if stats.OutboxBytes > 1<<20+2*writerAllowanceBytes {
		t.Errorf("%d bytes are queued, want at most the outbox's 1 MiB and the writers' allowance", stats.OutboxBytes)
	}
	if stats.Dropped == 0 {
		t.Error("the server counted no dropped message for the stuck reader")
	}
}

// TestNodeBudget checks that an exhausted node budget refuses messages only for connections with a
// backlog.
func TestNodeBudget(t *testing.T) {
	h := &hooks{}
	var ids []ConnID
	ready := make(chan struct{}, 2)
	h.opened = func(c ConnID, _ *Info) {
		ids = append(ids, c)
		ready <- struct{}{}
	}
	h.received = func(_ ConnID, msg []byte) { h.l.Fanout(ids[:2], msg) }
	s := serve(t, Config{Limits: Limits{NodeOutboxBytesMax: 1 << 20}}, h)

	a := s.Addrs()[0]
	upgrade1(t, a, "wamp.2.msgpack") // never reads
	recv(t, ready)
	healthy := upgrade1(t, a, "wamp.2.msgpack")
	recv(t, ready)

	msg := make([]byte, 60<<10)
	for range 400 {
		healthy.frame(ws.OpBinary, true, msg)
		healthy.wantFrame(ws.OpBinary, msg)
	}

	stats := s.Stats()
	if stats.OutboxBytes > 1<<20+2*writerAllowanceBytes {
		t.Errorf("%d bytes are queued, want at most the node's 1 MiB and the writers' allowance", stats.OutboxBytes)
	}
	if stats.Dropped == 0 {
		t.Error("the server counted no dropped message for the stuck reader")
	}
}

// TestUnreadPongs checks that a client that pings without reading is closed after a small backlog,
// while one that reads may ping indefinitely.
func TestUnreadPongs(t *testing.T) {
	raw := rawFrame(byte(rawPing), make([]byte, 4000))
	frame := clientFrame(ws.OpPing, true, make([]byte, 125))
	for _, test := range []struct {
		protocol string
		ping     []byte
		pong     int
		limit    int // message limit; raising it marks the client as authenticated
		most     int
	}{
		{"raw", raw, len(raw), 0, maxUnauthenticatedPongBytes}, {"raw", raw, len(raw), 1 << 20, maxPongBytes},
		{"wamp.2.json", frame, 127, 0, maxUnauthenticatedPongBytes},
		{"wamp.2.json.batched", frame, 127, 1 << 20, maxPongBytes},
	} {
		h := &hooks{}
		var id ConnID
		most := 0
		ended := make(chan int, 1)
		h.opened = func(c ConnID, _ *Info) {
			id = c
			if test.limit > 0 {
				h.l.SetLimit(c, test.limit)
			}
		}
		h.turn = func(int64) (int64, bool) {
			most = max(most, h.l.Queued(id))
			return 0, false
		}
		h.closed = func(ConnID, error) { ended <- most }

		s := serve(t, Config{}, h)
		c := connect(t, s.Addrs()[0])
		if test.protocol == "raw" {
			c.rawHello(15, 1)
		} else {
			c.upgrade(test.protocol)
		}

		// Pongs that the client reads do not count towards the limit.
		for range 2 * test.most / test.pong {
			c.put(test.ping...)
			c.get(test.pong)
		}

		// Ping without reading, until the server closes the connection.
		for flood := bytes.Repeat(test.ping, 64); ; {
			if _, err := c.Write(flood); err != nil {
				break
			}
		}

		if most := recv(t, ended); most > test.most {
			t.Errorf("%s, messages of up to %d bytes: %d bytes of pongs were kept, want at most %d",
				test.protocol, test.limit, most, test.most)
		}
	}
}

// TestPauseResume checks that a paused connection delivers nothing, not even messages already read,
// and delivers everything in order afterwards.
func TestPauseResume(t *testing.T) {
	for _, protocol := range []string{"wamp.2.json", "wamp.2.json.batched", "raw"} {
		t.Run(protocol, func(t *testing.T) { pauseResume(t, protocol) })
	}
}

func pauseResume(t *testing.T, protocol string) {
	const messages = 3000
	h := &hooks{}
	q := &commands{}
	var id ConnID
	got := make(chan byte, messages)
	h.opened = func(c ConnID, _ *Info) { id = c }
	h.received = func(c ConnID, msg []byte) {
		h.l.Pause(c)
		got <- msg[0]
	}
	h.woken = q.run
	s := serve(t, Config{}, h)
	q.l = h.l

	c := connect(t, s.Addrs()[0])
	if protocol == "raw" {
		c.rawHello(15, 1)
	} else {
		c.upgrade(protocol)
	}

	var in []byte
	for i := range messages {
		switch protocol {
		case "raw":
			in = append(in, rawFrame(0, []byte{byte(i)})...)
		case "wamp.2.json":
			in = append(in, clientFrame(ws.OpText, true, []byte{byte(i)})...)
		default:
			in = append(in, byte(i)|0x20, batchSeparator)
			if i == messages-1 {
				in = clientFrame(ws.OpText, true, in)
			}
		}
	}
	c.put(in...)

	for i := range messages {
		want := byte(i)
		if protocol == "wamp.2.json.batched" {
			want |= 0x20
		}
		if v := recv(t, got); v != want {
			t.Fatalf("message %d arrived at position %d", v, i)
		}
		if len(got) > 0 {
			t.Fatalf("another message was delivered after message %d had paused the connection", i)
		}
		q.do(func() { h.l.Resume(id) })
	}
}

// TestPausedIsNotRead checks that TCP backpressure blocks a paused publisher, and that the ping
// timeout does not close it.
func TestPausedIsNotRead(t *testing.T) {
	h := &hooks{}
	q := &commands{}
	var id ConnID
	var n atomic.Int64
	paused := make(chan struct{}, 1)
	h.opened = func(c ConnID, _ *Info) { id = c }
	h.received = func(c ConnID, msg []byte) {
		if n.Add(1) == 1 {
			h.l.Pause(c)
			paused <- struct{}{}
		}
	}
	h.woken = q.run
	s := serve(t, Config{}, h)
	q.l = h.l

	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 1)

	const total = 64 << 20
	f := rawFrame(0, make([]byte, 32<<10))
	written := make(chan struct{})
	go func() {
		for range total / (32 << 10) {
			c.Write(f)
		}
		close(written)
	}()
	recv(t, paused)

	if in := s.Stats().BytesIn; in > 1<<20 {
		t.Errorf("%d bytes were read from a paused connection, want at most 1 MiB", in)
	}
	select {
	case <-written:
		t.Error("the publisher was not blocked")
	default:
	}

	q.do(func() { h.l.Resume(id) })
	recv(t, written)
	waitFor(t, "all messages", func() bool { return n.Load() == total/(32<<10) })
}

// TestIterationTimeIsBounded checks that a slow handler defers the rest of a read to the next
// iteration, in order.
func TestIterationTimeIsBounded(t *testing.T) {
	h := &hooks{}
	var next byte
	var turns, atTurn int
	done := make(chan int, 1)
	h.turn = func(int64) (int64, bool) {
		turns++
		return 0, false
	}
	h.received = func(_ ConnID, msg []byte) {
		if msg[0] != next {
			t.Errorf("message %d arrived after %d", msg[0], next-1)
		}
		next++

		for end := Nanotime() + 100_000; Nanotime() < end; {
		}
		if msg[0] == 0 {
			atTurn = turns
		}
		if msg[0] == 255 {
			done <- turns - atTurn
		}
	}

	s := serve(t, Config{}, h)
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 1)

	var in []byte
	for i := range 256 {
		in = append(in, rawFrame(0, []byte{byte(i)})...)
	}
	c.put(in...)

	if n := recv(t, done); n < 2 {
		t.Errorf("25 ms of work took %d iterations, want at least 2", n)
	}
}

// pacedHooks asks for the pace of every client.
type pacedHooks struct{ *hooks }

func (pacedHooks) MinReadRate(ConnID) int { return 8 << 20 }

func TestPaceOfAClientThatStopsReading(t *testing.T) {
	h := &hooks{}
	levels := make(chan Level, 1000)
	h.opened = func(c ConnID, _ *Info) { h.l.Send(c, make([]byte, 15<<20), false) }
	h.pressure = func(_ ConnID, level Level) {
		if level == HalfFull || level >= KeepingPace {
			levels <- level
		}
	}

	s := serve(t, Config{Loops: 1, NewHandler: func(_ int, l Loop) Handler {
		h.l = l
		return pacedHooks{h}
	}}, h)
	upgrade1(t, s.Addrs()[0], "wamp.2.msgpack")

	for _, want := range []Level{InBurst, KeepingPace, HalfFull, Lagging} {
		if got := recv(t, levels); got != want {
			t.Fatalf("got level %d, want %d", got, want)
		}
	}
}

// Common RawSocket clients cannot read a PONG, so only one that has sent a PING gets a sign of
// life.
func TestSignOfLife(t *testing.T) {
	h := &hooks{}
	h.received = func(c ConnID, msg []byte) {
		SendSignOfLife(h.l, c)
		h.l.Send(c, msg, true)
	}
	s := serve(t, Config{}, h)
	message := []byte("x")

	browser := upgrade1(t, s.Addrs()[0], "wamp.2.msgpack")
	browser.frame(ws.OpBinary, true, message)
	browser.wantFrame(ws.OpPong, nil)
	browser.wantFrame(ws.OpBinary, message)

	raw := connect(t, s.Addrs()[0])
	raw.rawHello(15, 1)
	exchange := func(sent []byte, want ...[]byte) {
		t.Helper()
		raw.put(sent...)
		expected := bytes.Join(want, nil)
		if got := raw.get(len(expected)); !bytes.Equal(got, expected) {
			t.Fatalf("sending % x got the response % x, want % x", sent, got, expected)
		}
	}
	echo := rawFrame(byte(rawMessage), message)
	pong := rawFrame(byte(rawPong), nil)
	exchange(echo, echo)
	exchange(rawFrame(byte(rawPing), nil), pong)
	exchange(echo, pong, echo)
}

// The events that are in flight when a burst is paused arrive before the client has read anything.
func TestBurstMayFillTwiceTheOutbox(t *testing.T) {
	const outboxBytes = 16 << 20
	event := make([]byte, 1<<20)

	h := &hooks{}
	accepted := make(chan int, 1)
	h.opened = func(c ConnID, _ *Info) {
		for range 15 {
			h.l.Send(c, event, false)
		}
	}
	h.pressure = func(c ConnID, level Level) {
		if level != HalfFull {
			return
		}

		for h.l.Send(c, event, false) {
		}
		queuedBytes := h.l.Queued(c)
		if !h.l.Send(c, event, true) {
			t.Error("a response does not fit behind the events, so the client would be disconnected")
		}
		accepted <- queuedBytes
	}

	s := serve(t,
		Config{Loops: 1, Limits: Limits{OutboxBytesMax: outboxBytes}, NewHandler: func(_ int, l Loop) Handler {
			h.l = l
			return pacedHooks{h}
		}}, h)
	upgrade1(t, s.Addrs()[0], "wamp.2.msgpack")

	if got := recv(t, accepted); got < 3*outboxBytes/2 || got > 2*outboxBytes {
		t.Errorf("%d bytes were queued, want 1.5 to 2 times the limit of %d", got, outboxBytes)
	}
}
