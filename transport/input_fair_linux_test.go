//go:build !portable

package transport

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
)

// The tests stretch the scheduler's times so much that real time does not count. A message takes
// the time that the handler charges for it.
const (
	stretchedMicrosecond   = int64(10 * time.Second)
	cheapMessage           = 5 * stretchedMicrosecond
	costlyMessage          = 100 * stretchedMicrosecond
	stretchedIterationTime = 5000 * stretchedMicrosecond
)

// crowd is a loop and its clients.
type crowd struct {
	*loop
	t                *testing.T
	clients          map[ConnID]*crowdClient
	received         int
	hasBacklog       bool
	deferredNanos    int64
	awaitedResponses int
	onMessage        func(*crowdClient)
}

type crowdClient struct {
	id             ConnID
	remote         int
	messageNanos   int64
	sent, received uint32
}

func (cr *crowd) HasBacklog() bool      { return cr.hasBacklog }
func (cr *crowd) AwaitedResponses() int { return cr.awaitedResponses }

func newCrowd(t *testing.T) *crowd {
	w := &crowd{t: t, clients: map[ConnID]*crowdClient{}}
	unfinished := func() int64 { return w.deferredNanos }
	w.loop = bareLoop(t, &hooks{received: func(id ConnID, msg []byte) {
		c := w.clients[id]
		c.received++
		if n := binary.BigEndian.Uint32(msg); n != c.received {
			t.Fatalf("message %d arrived as number %d", n, c.received)
		}

		w.received++
		w.ChargeDeferred(c.messageNanos, unfinished)
		if w.onMessage != nil {
			w.onMessage(c)
		}
	}})

	w.optionalHandlers.workload = w
	w.limits.IterationTime = time.Duration(stretchedIterationTime)
	w.fair.times = newFairTimes(stretchedIterationTime)
	return w
}

// connect adds clients, each of which has already sent the given number of messages.
func (cr *crowd) connect(count int, messageNanos int64, messages int) (clients []*crowdClient) {
	for range count {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			cr.t.Fatal(err)
		}
		conn := cr.sink(fds[0], RawSocket, wamp.MsgPack)
		if err := cr.addToEpoll(conn); err != nil {
			cr.t.Fatal(err)
		}

		c := &crowdClient{id: conn.id(), remote: fds[1], messageNanos: messageNanos}
		cr.t.Cleanup(func() {
			cr.Reset(c.id)
			unix.Close(c.remote)
		})

		cr.clients[c.id] = c
		clients = append(clients, c)
		cr.send(c, messages)
	}
	return clients
}

func (c *crowdClient) nextMessages(messages int) (out []byte) {
	for range messages {
		c.sent++
		out = append(out, rawFrame(0, append(binary.BigEndian.AppendUint32(nil, c.sent), make([]byte, 92)...))...)
	}
	return out
}

func (cr *crowd) send(c *crowdClient, messages int) {
	out := c.nextMessages(messages)
	if n, err := unix.Write(c.remote, out); n != len(out) {
		cr.t.Fatalf("wrote %d of %d bytes: %v", n, len(out), err)
	}
}

func (cr *crowd) iterate() {
	if !cr.poller.hasUnhandledEvents() {
		cr.poller.poll()
	}
	cr.runIteration()
}

func (cr *crowd) iterateUntil(what string, done func() bool) {
	cr.t.Helper()
	for i := 0; !done(); i++ {
		if i == 100_000 {
			cr.t.Fatalf("timed out waiting until %s", what)
		}
		cr.iterate()
	}
}

// overload adds heavy clients, and runs until they have used up their credit.
func (cr *crowd) overload(count int) []*crowdClient {
	heavy := cr.connect(count, costlyMessage, 600)
	cr.awaitMessages(heavy, 30)
	return heavy
}

func (cr *crowd) awaitMessages(clients []*crowdClient, messages uint32) {
	cr.t.Helper()
	for _, c := range clients {
		cr.iterateUntil("each client has had its turns", func() bool { return c.received >= messages })
	}
}

func (cr *crowd) expectReadAtOnce(c *crowdClient, messages int) {
	cr.t.Helper()
	cr.send(c, messages)
	cr.iterate()
	if c.received != c.sent {
		cr.t.Fatalf("the iteration has read only %d of %d messages of a light client", c.received, c.sent)
	}
}

func (cr *crowd) awaitAllMessages() {
	cr.t.Helper()
	for _, c := range cr.clients {
		cr.iterateUntil("all messages have arrived", func() bool { return c.received == c.sent })
	}

	cr.fair.times.stopAfter = 0
	cr.iterateUntil("the scheduler has stopped", func() bool { return !cr.fair.isActive })
}

func TestLightClientsOvertakeHeavyOnes(t *testing.T) {
	for _, count := range []int{1, 10, 200} {
		w := newCrowd(t)
		light := w.connect(1, cheapMessage, 0)[0]
		w.overload(count)

		for range 50 {
			before := w.received
			w.expectReadAtOnce(light, 2)
			if n := int64(w.received - before); n > 2*stretchedIterationTime/costlyMessage {
				t.Fatalf("one iteration has accepted %d costly messages from %d clients, want at most %d",
					n, count, 2*stretchedIterationTime/costlyMessage)
			}
		}

		w.awaitAllMessages()
	}
}

func TestOneCostlyMessageLeavesAClientLight(t *testing.T) {
	w := newCrowd(t)
	w.overload(200)
	light := w.connect(1, 100*costlyMessage, 0)[0]
	w.expectReadAtOnce(light, 1)

	light.messageNanos = cheapMessage
	w.expectReadAtOnce(light, 1)
}

func TestClientsThatAwaitEachResponseAreChargedToo(t *testing.T) {
	w := newCrowd(t)
	w.onMessage = func(c *crowdClient) {
		if c.messageNanos > cheapMessage {
			w.send(c, 1)
		}
	}
	w.awaitMessages(w.connect(200, 3*costlyMessage, 1), 10)

	light := w.connect(1, cheapMessage, 0)[0]
	for range 50 {
		w.expectReadAtOnce(light, 1)
	}
}

func TestHeavyClientsGetEqualTime(t *testing.T) {
	w := newCrowd(t)
	fast := w.connect(20, costlyMessage, 600)
	slow := w.connect(20, 10*costlyMessage, 600)

	w.awaitMessages(fast, 400)
	for _, c := range slow {
		if c.received < 35 || c.received > 45 {
			t.Fatalf("a client with ten times the cost got %d messages for 400 of the others, want 35 to 45",
				c.received)
		}
	}
}

func TestNewClientsDoNotStarveAHeavyOne(t *testing.T) {
	w := newCrowd(t)
	heavy := w.overload(20)[0]
	before := heavy.received

	newcomers := make([]*crowdClient, 30)
	for range 200 {
		for i, c := range newcomers {
			if c == nil || c.received == c.sent {
				newcomers[i] = w.connect(1, costlyMessage, 12)[0]
			}
		}
		w.iterate()
	}

	if heavy.received == before {
		t.Error("the heavy client has had no turn")
	}
}

func TestAwaitedResponsesAreNotCharged(t *testing.T) {
	w := newCrowd(t)
	w.overload(200)
	callee := w.connect(1, cheapMessage, 0)[0]
	w.onMessage = func(c *crowdClient) {
		if c == callee {
			w.awaitedResponses--
		}
	}

	for range 20 {
		w.awaitedResponses = 200
		w.expectReadAtOnce(callee, 200)
	}
}

// Goroutines read the sessions of the HTTP bridge, and all connections on other systems.
func TestStreamsTakeTurns(t *testing.T) {
	w := newCrowd(t)
	w.overload(200)

	post := func(messageNanos int64, messages int) *crowdClient {
		conn := w.sink(-1, RawSocket, wamp.MsgPack)
		s := newStream(nil)
		w.attachStream(conn, s)
		c := &crowdClient{id: conn.id(), messageNanos: messageNanos}
		w.clients[c.id] = c
		w.postCommand(loopCommand{kind: cmdStreamRead, stream: s, connID: c.id, streamData: c.nextMessages(messages)})
		return c
	}

	heavy := post(costlyMessage, 100)
	light := post(cheapMessage, 3)

	w.iterate()

	if heavy.received > 10 {
		t.Errorf("one iteration read %d costly messages, want at most 10", heavy.received)
	}
	if light.received != light.sent {
		t.Errorf("one iteration read %d cheap messages, want all %d", light.received, light.sent)
	}
	w.awaitAllMessages()
}

func TestHeavyClientsRestDuringABacklog(t *testing.T) {
	for name, setBacklog := range map[string]func(*crowd){
		"messages": func(w *crowd) { w.hasBacklog = true },
		"deferred work": func(w *crowd) {
			w.deferredNanos = 2 * stretchedIterationTime
			w.iterate()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCrowd(t)
			w.overload(100)
			setBacklog(w)
			light := w.connect(1, cheapMessage, 0)[0]

			before := w.received
			for range backlogRestFactor {
				w.expectReadAtOnce(light, 1)
				w.waitForEvents() // a missing deadline would block here
				w.readEvents()
			}
			before += int(light.received)
			if w.received != before {
				t.Fatalf("%d messages of heavy clients were read, want none during the backlog", w.received-before)
			}

			w.fair.backlogRestUntil = 0
			w.iterateUntil("the rest ends despite the backlog", func() bool { return w.received > before })

			w.hasBacklog = false
			w.deferredNanos = 0
			before = w.received
			w.iterate()
			if w.received == before {
				t.Error("no heavy client was read after the backlog")
			}
		})
	}
}

func TestFairSchedulingDoesNotAllocate(t *testing.T) {
	w := newCrowd(t)
	heavy := w.overload(20)
	w.awaitMessages(heavy, 600) // fills the buffer pool
	for _, c := range heavy {
		w.send(c, 600)
	}

	if n := testing.AllocsPerRun(50, w.iterate); n != 0 {
		t.Errorf("fair scheduling made %v allocations per iteration, want none", n)
	}
}

func TestWaitingClientDoesNotTimeOut(t *testing.T) {
	w := newCrowd(t)
	c := w.connTable.findOpen(w.overload(100)[0].id)
	c.flags |= flagPingOutstanding
	c.framing = WebSocket
	c.lastWriteTick = tickOf(w.now) - tickOf(2*int64(w.limits.PongTimeout))

	w.onTimer(c)
	if c.state != stateOpen {
		t.Error("the loop has closed a client whose pong it has not read")
	}
}

// Random input, pauses and hang-ups must not lose or reorder a message, or leave a client unread.
func TestFairQueueDeliversEverythingInOrder(t *testing.T) {
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 1))
		w := newCrowd(t)
		clients := append(w.connect(60, costlyMessage, 100), w.connect(10, cheapMessage, 100)...)

		for range 2000 {
			switch i, action := random.IntN(len(clients)), random.IntN(100); {
			case action == 0:
				w.Resume(clients[i].id)
				unix.Close(clients[i].remote)
				clients[i].remote = -1
				clients[i] = w.connect(1, costlyMessage, 100)[0]
			case action < 10:
				w.Pause(clients[i].id)
			case action < 30:
				w.Resume(clients[i].id)
			case action < 60 && clients[i].sent-clients[i].received < 200:
				w.send(clients[i], 10+random.IntN(50))
			default:
				w.hasBacklog = random.IntN(4) == 0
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
	w.limits.IterationTime = 1
	w.server.maxInputBytes.Store(4 << 20)
	w.onMessage = func(c *crowdClient) { w.Pause(c.id) }

	clients := w.connect(100, 0, 600)
	w.iterateUntil("all are paused", func() bool { return w.received == len(clients) })

	w.onMessage = nil
	for _, c := range clients {
		w.Resume(c.id)
	}
	w.awaitAllMessages()
}

// A slow subscriber pauses and resumes all of its publishers together, and their buffered messages
// pause most of them again.
func TestResumedPublishersDoNotDelayALightClient(t *testing.T) {
	platform.NeedOpenFiles(t, 4*maxEvents+256)

	w := newCrowd(t)
	light := w.connect(1, cheapMessage, 0)[0]
	w.onMessage = func(c *crowdClient) {
		if c != light {
			w.Pause(c.id)
		}
	}

	publishers := w.connect(2*maxEvents, 0, 20)
	w.awaitMessages(publishers, 1)
	for _, c := range publishers {
		w.send(c, 20)
	}

	resumeAll := func() {
		for _, c := range publishers {
			w.Resume(c.id)
		}
	}

	for range 5 {
		w.iterateUntil("the loop is idle", func() bool { return w.fair.queue.len() == 0 && w.poller.poll() == 0 })
		resumeAll()
		w.expectReadAtOnce(light, 1)
	}

	w.onMessage = nil
	resumeAll()
	for _, c := range publishers[:10] { // their input counts although they hang up
		unix.Close(c.remote)
		c.remote = -1
	}
	w.awaitAllMessages()
}
