//go:build !portable

package transport

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/wamp"
)

// crowd is a loop whose iterations always run out of time, and its clients.
type crowd struct {
	*loop
	t            *testing.T
	clients      map[ConnID]*crowdClient
	publications uint64
	hasBacklog   bool
	onMessage    func(*crowdClient)
}

type crowdClient struct {
	id             ConnID
	remote         int
	publishes      bool
	sent, received uint32
}

func (w *crowd) Publications() uint64 { return w.publications }
func (w *crowd) HasBacklog() bool     { return w.hasBacklog }

func newCrowd(t *testing.T) *crowd {
	w := &crowd{t: t, clients: map[ConnID]*crowdClient{}}
	w.loop = bareLoop(t, &hooks{received: func(id ConnID, msg []byte) {
		c := w.clients[id]
		c.received++
		if n := binary.BigEndian.Uint32(msg); n != c.received {
			t.Fatalf("message %d arrived as number %d", n, c.received)
		}
		if c.publishes {
			w.publications++
		}
		if w.onMessage != nil {
			w.onMessage(c)
		}
	}})
	w.optionalHandlers.admission, w.limits.TurnTime = w, 1
	return w
}

// connect adds clients, each of which has already sent the given number of messages.
func (w *crowd) connect(count int, publishes bool, messages int) (clients []*crowdClient) {
	for range count {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			w.t.Fatal(err)
		}
		conn := w.sink(fds[0], RawSocket, wamp.MsgPack)
		if err := w.addToEpoll(conn); err != nil {
			w.t.Fatal(err)
		}
		c := &crowdClient{id: conn.id(), remote: fds[1], publishes: publishes}
		w.t.Cleanup(func() { w.Reset(c.id); unix.Close(c.remote) })
		w.clients[c.id], clients = c, append(clients, c)
		w.send(c, messages)
	}
	return clients
}

func (w *crowd) send(c *crowdClient, messages int) {
	var out []byte
	for range messages {
		c.sent++
		out = append(out, rawFrame(0, append(binary.BigEndian.AppendUint32(nil, c.sent), make([]byte, 92)...))...)
	}
	if n, err := unix.Write(c.remote, out); n != len(out) {
		w.t.Fatalf("wrote %d of %d bytes: %v", n, len(out), err)
	}
}

func (w *crowd) iterate() {
	if !w.poller.hasUnhandledEvents() {
		w.poller.poll()
	}
	w.runIteration()
}

func (w *crowd) iterateUntil(what string, done func() bool) {
	w.t.Helper()
	for i := 0; !done(); i++ {
		if i == 100_000 {
			w.t.Fatalf("timed out waiting until %s", what)
		}
		w.iterate()
	}
}

func (w *crowd) awaitQueue(publishers int) {
	w.t.Helper()
	w.iterateUntil("all but one publisher wait", func() bool { return w.publishers.waitingCount() >= publishers-1 && !w.isInputBehind() })
}

func (w *crowd) awaitAllMessages() {
	w.t.Helper()
	for _, c := range w.clients {
		w.iterateUntil("all messages have arrived", func() bool { return c.received == c.sent })
	}
	w.iterateUntil("the queue has stopped", func() bool { return !w.publishers.isActive })
}

func TestOtherClientsOvertakeBackloggedPublishers(t *testing.T) {
	w := newCrowd(t)
	heavy := w.connect(100, true, 600)
	caller := w.connect(1, false, 0)[0]
	w.awaitQueue(len(heavy))
	for i := range 3 * len(heavy) {
		light := caller
		if i%50 == 0 {
			light = w.connect(1, true, 0)[0]
		}
		w.send(light, 1)
		w.iterate()
		if light.received != light.sent {
			t.Fatalf("iteration %d has not read a light client (publisher: %v)", i, light.publishes)
		}
	}
	for _, c := range heavy {
		if c.received < 2*messagesPerClockCheck {
			t.Fatalf("a publisher has delivered only %d messages in three rounds", c.received)
		}
	}
	w.awaitAllMessages()
}

func TestPublishersAreReadSlowlyDuringABacklog(t *testing.T) {
	w := newCrowd(t)
	w.awaitQueue(len(w.connect(100, true, 600)))
	w.hasBacklog = true
	const reads = 10
	iterations := 0
	for range reads {
		before := w.publications
		w.iterateUntil("a publisher is read", func() bool {
			iterations++
			if w.publishers.isResting {
				w.waitForEvents() // a missing deadline would block here
			}
			return w.publications > before
		})
	}
	if iterations < (reads-1)*backlogRestFactor { // the publisher that was not waiting may have been read at once
		t.Fatalf("%d publishers were read in %d iterations", reads, iterations)
	}
	w.hasBacklog = false
	before := w.publications
	w.iterate()
	if w.publications == before {
		t.Error("no publisher was read after the backlog")
	}
}

func TestWaitingPublisherDoesNotTimeOut(t *testing.T) {
	w := newCrowd(t)
	w.awaitQueue(len(w.connect(100, true, 600)))
	c := w.connTable.findOpen(w.publishers.conns[w.publishers.next])
	c.flags |= flagPingOutstanding
	c.framing, c.lastWriteTick = WebSocket, tickOf(w.now)-tickOf(2*int64(w.limits.PongTimeout))
	w.onTimer(c)
	if c.state != stateOpen {
		t.Error("the loop has closed a client whose pong it has not read")
	}
}

// Random input, pauses and hang-ups must not lose or reorder a message, or leave a client unread.
func TestPublisherQueueDeliversEverythingInOrder(t *testing.T) {
	for seed := range uint64(4) {
		r, w := rand.New(rand.NewPCG(seed, 1)), newCrowd(t)
		clients := append(w.connect(60, true, 100), w.connect(10, false, 100)...)
		for range 2000 {
			switch i, action := r.IntN(len(clients)), r.IntN(100); {
			case action == 0:
				w.Resume(clients[i].id)
				unix.Close(clients[i].remote)
				clients[i].remote = -1
				clients[i] = w.connect(1, true, 100)[0]
			case action < 10:
				w.Pause(clients[i].id)
			case action < 30:
				w.Resume(clients[i].id)
			case action < 60 && clients[i].sent-clients[i].received < 200:
				w.send(clients[i], 10+r.IntN(50))
			default:
				w.hasBacklog = r.IntN(4) == 0
				w.iterate()
			}
		}
		w.hasBacklog = false
		for _, c := range clients {
			w.Resume(c.id)
		}
		w.awaitAllMessages()
	}
}

func TestPausedPublishersDoNotExhaustTheInputBudget(t *testing.T) {
	w := newCrowd(t)
	w.optionalHandlers.admission = nil
	w.server.maxInputBytes.Store(4 << 20)
	w.onMessage = func(c *crowdClient) { w.Pause(c.id) }
	clients := w.connect(100, true, 600)
	w.iterateUntil("all are paused", func() bool { return w.publications == uint64(len(clients)) })
	w.onMessage = nil
	for _, c := range clients {
		w.Resume(c.id)
	}
	w.awaitAllMessages()
}
