package transport

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"

	"kleeblatt/internal/base/reserve"
)

var (
	eve   = reserve.Owner{Realm: "acme", User: "eve"}
	alice = reserve.Owner{Realm: "acme", User: "alice"}
	bob   = reserve.Owner{Realm: "globex", User: "bob"}
)

// tenantServer has handlers that implement Owners. They echo.
type tenantServer struct {
	*Server
	t      *testing.T
	opened chan *tenantClient
	ended  chan *tenantClient
}

type tenantHandler struct {
	hooks
	commands commands
	clients  map[ConnID]*tenantClient
}

func (h *tenantHandler) Owner(c ConnID) reserve.Owner {
	if client := h.clients[c]; client != nil {
		return client.owner
	}
	return reserve.Owner{}
}

type tenantClient struct {
	*client
	h     *tenantHandler
	id    ConnID
	owner reserve.Owner
	err   error // why it was closed
}

func serveTenants(t *testing.T, cfg Config) *tenantServer {
	s := &tenantServer{t: t, opened: make(chan *tenantClient, 1), ended: make(chan *tenantClient, 1000)}
	cfg.NewHandler = func(_ int, l Loop) Handler {
		h := &tenantHandler{clients: map[ConnID]*tenantClient{}}
		h.l = l
		h.commands.l = l
		h.woken = h.commands.run

		h.opened = func(c ConnID, _ *Info) {
			h.clients[c] = &tenantClient{h: h, id: c}
			s.opened <- h.clients[c]
		}
		h.closed = func(c ConnID, err error) {
			h.clients[c].err = err
			s.ended <- h.clients[c]
		}
		return h
	}

	s.Server = serve(t, cfg, nil)
	return s
}

// join connects a RawSocket client.
func (s *tenantServer) join(o reserve.Owner) *tenantClient {
	raw := connect(s.t, s.Addrs()[0])
	raw.put(rawMagic, 0xF2, 0, 0)
	raw.get(4)

	c := recv(s.t, s.opened)
	c.client = raw
	c.do(func(l Loop) {
		c.owner = o
		l.SetLimit(c.id, maxSizeLimit)
	})
	return c
}

// do runs f on the client's loop, and returns after the flush that follows.
func (c *tenantClient) do(f func(Loop)) {
	done := make(chan struct{})
	c.h.commands.do(func() {
		f(c.h.l)
		c.h.commands.do(func() { close(done) })
	})
	recv(c.t, done)
}

func (c *tenantClient) send(msg []byte) (queued bool) {
	c.do(func(l Loop) { queued = l.Send(c.id, msg, false) })
	return queued
}

func (c *tenantClient) receive(msg []byte) {
	c.t.Helper()
	if !bytes.Equal(c.get(4 + len(msg))[4:], msg) {
		c.t.Fatalf("%v got another message than the one of %d bytes", c.owner, len(msg))
	}
}

func TestLargeMessageIsQueuedOnce(t *testing.T) {
	const budget = 6 << 20
	s := serveTenants(t, Config{Loops: 1, Limits: Limits{NodeOutboxBytesMax: budget}})
	var clients []*tenantClient
	var ids []ConnID
	for range 16 {
		c := s.join(eve)
		clients = append(clients, c)
		ids = append(ids, c.id)
	}

	msg := noise(1, 2_000_000)
	clients[0].do(func(l Loop) {
		l.Send(ids[3], msg[:100], false) // its range begins earlier than the others
		l.Fanout(ids, msg)
	})

	if st := s.Stats(); st.OutboxBytes > budget {
		t.Errorf("%d bytes are queued after the fan-out, want at most %d", st.OutboxBytes, budget)
	}

	clients[3].receive(msg[:100])
	for _, c := range clients {
		c.receive(msg)
	}
	waitFor(t, "empty outboxes", func() bool { return s.Stats().OutboxBytes == 0 })
}

// The response to a handshake can still be queued when its client logs in.
func TestLargeMessageIsQueuedOnceBehindOutputFromBeforeLogin(t *testing.T) {
	s := serveTenants(t, Config{Loops: 1, Limits: Limits{NodeOutboxBytesMax: 6 << 20}})
	sentEarly := map[*tenantClient][][]byte{}
	var clients []*tenantClient
	var ids []ConnID

	// The two larger sizes are queued in shared blocks.
	for _, size := range []int{4 << 10, 8 << 10, 20 << 10, 40 << 10} {
		c := s.join(reserve.Owner{})
		for queued := 0; queued < 64<<10; {
			early := noise(byte(len(sentEarly[c])), size)
			sentEarly[c] = append(sentEarly[c], early)
			c.send(early)
			c.do(func(l Loop) { queued = l.Queued(c.id) })
		}
		c.do(func(Loop) { c.owner = eve })

		other := s.join(eve)
		clients = append(clients, c, other)
		ids = append(ids, c.id, other.id)
	}

	msg := noise(1, 2_000_000)
	clients[0].do(func(l Loop) { l.Fanout(ids, msg) })

	if n := s.Stats().OutboxEvicted; n != 0 {
		t.Fatalf("%d connections were evicted, although one copy of the message fits into the budget", n)
	}

	for _, c := range clients {
		for _, early := range sentEarly[c] {
			c.receive(early)
		}
		c.receive(msg)
	}
	waitFor(t, "empty outboxes", func() bool { return s.Stats().OutboxBytes == 0 })
}

// Messages of all sizes arrive intact while the clients that share their blocks read at different
// times, or leave.
func TestBacklogsKeepTheirContents(t *testing.T) {
	s := serveTenants(t, Config{Loops: 1})
	random := rand.New(rand.NewPCG(1, 2))
	data := noise(2, 1<<18)
	clients := []*tenantClient{s.join(eve), s.join(eve), s.join(alice), s.join(bob)}
	sent := make([][][]byte, len(clients))

	for round := range 60 {
		clients[0].do(func(l Loop) {
			for range 1 + random.IntN(20) {
				msg := data[random.IntN(1000):][:random.IntN(2<<random.IntN(17))]
				var ids []ConnID
				for i, c := range clients {
					if random.IntN(4) > 0 {
						ids = append(ids, c.id)
						sent[i] = append(sent[i], msg)
					}
				}
				l.Fanout(ids, msg)
			}
			if round == 40 {
				l.Reset(clients[0].id)
			}
		})

		for range min(len(sent[1]), random.IntN(8)) {
			clients[1].receive(sent[1][0])
			sent[1] = sent[1][1:]
		}
	}

	for i := 1; i < len(clients); i++ {
		for _, msg := range sent[i] {
			clients[i].receive(msg)
		}
	}
	waitFor(t, "empty outboxes", func() bool { return s.Stats().OutboxBytes == 0 })
}

func TestLargestHolderPaysForOutboxTotal(t *testing.T) {
	const budget = 16 << 20
	s := serveTenants(t, Config{Loops: 2, DisconnectsSlow: true, Limits: Limits{NodeOutboxBytesMax: budget}})
	msg := noise(3, 3<<20)
	others := []*tenantClient{s.join(bob), s.join(alice)}
	others[0].send(msg)

	// Eve's connections each hold less than Bob's, but more in total.
	for len(s.ended) == 0 {
		s.join(eve).send(msg[:1<<20])
	}

	others[1].send(msg)
	others[0].send(msg[:1<<20])
	waitFor(t, "outboxes within the budget", func() bool { return s.Stats().OutboxBytes <= budget })

	others[0].receive(msg)
	others[0].receive(msg[:1<<20])
	others[1].receive(msg)

	evicted := recv(t, s.ended)
	if evicted.owner != eve {
		t.Errorf("a connection of %v was closed, want one of the largest holder %v", evicted.owner, eve)
	}
	if !errors.Is(evicted.err, ErrOutboxTotal) {
		t.Errorf("the connection was closed with %v, want %v", evicted.err, ErrOutboxTotal)
	}
	if s.Stats().OutboxEvicted == 0 {
		t.Error("the server did not count the eviction")
	}
}

func TestOutboxReserveIsForSmallHolders(t *testing.T) {
	s := serveTenants(t, Config{Loops: 1, Limits: Limits{NodeOutboxBytesMax: 8 << 20}})
	large := s.join(eve)
	small := s.join(bob)
	msg := make([]byte, 64<<10)

	for large.send(msg) {
	}
	for i := range 12 {
		if !small.send(msg) {
			t.Fatalf("message %d for another realm was rejected", i)
		}
	}

	stats := s.Stats()
	if stats.OutboxRefused != 1 {
		t.Errorf("%d messages were refused, want only the large holder's last one", stats.OutboxRefused)
	}
	if stats.OutboxEvicted != 0 {
		t.Errorf("%d connections were evicted, want none", stats.OutboxEvicted)
	}
}

func TestSendersArePacedBeforeOutboxTotalIsReached(t *testing.T) {
	s := serveTenants(t, Config{Loops: 1, DisconnectsSlow: true, Limits: Limits{NodeOutboxBytesMax: 2 << 20}})
	c := s.join(eve)
	levels := make(chan Level, 10)
	c.do(func(Loop) {
		c.h.pressure = func(_ ConnID, l Level) {
			if l == HalfFull || l == Drained {
				levels <- l
			}
		}
	})

	msg := make([]byte, 64<<10)
	n := 0
	for ; len(levels) == 0; n++ {
		if !c.send(msg) {
			t.Fatal("the connection was closed without HalfFull")
		}
	}

	for range n {
		c.receive(msg)
	}
	if level := recv(t, levels); level != HalfFull {
		t.Errorf("filling the outbox reported level %d, want HalfFull", level)
	}
	if level := recv(t, levels); level != Drained {
		t.Errorf("reading everything reported level %d, want Drained", level)
	}
}

func TestLargestHolderPaysForInputTotal(t *testing.T) {
	s := serveTenants(t, Config{Loops: 2, Limits: Limits{MessageBytesMax: 1 << 20}})
	s.BoundInput(4 << 20)
	msg := noise(4, 900<<10)
	frame := rawFrame(0, msg)

	others := []*tenantClient{s.join(bob), s.join(alice)}
	for _, c := range others {
		c.put(frame[:800<<10]...)
	}
	for len(s.ended) < 3 {
		s.join(eve).put(frame[:100<<10]...)
	}

	for _, c := range others {
		c.put(frame[800<<10:]...)
		c.receive(msg)
	}

	evicted := recv(t, s.ended)
	if evicted.owner != eve {
		t.Errorf("a connection of %v was closed, want one of the largest holder %v", evicted.owner, eve)
	}
	if !errors.Is(evicted.err, ErrInputFull) {
		t.Errorf("the connection was closed with %v, want %v", evicted.err, ErrInputFull)
	}
}

// Input that began before the login counts for the user once more of it arrives.
func TestInputFromBeforeLoginIsChargedToItsUser(t *testing.T) {
	s := serveTenants(t, Config{Loops: 1, Limits: Limits{MessageBytesMax: 1 << 20}})
	s.BoundInput(4 << 20)
	frame := rawFrame(0, noise(4, 900<<10))
	awaitBuffered := func(n int64) {
		waitFor(t, "buffered input", func() bool { return s.inputBytes.Load() >= n })
	}

	// Only together do these users hold more than Eve when the budget is full.
	for _, user := range []string{"a", "b", "c"} {
		before := s.inputBytes.Load()
		c := s.join(reserve.Owner{})
		c.put(frame[:100<<10]...)
		awaitBuffered(before + 100<<10)

		c.do(func(Loop) { c.owner = reserve.Owner{Realm: "realm of " + user, User: user} })
		c.put(frame[100<<10 : 800<<10]...)
		awaitBuffered(before + 800<<10)
	}

	for len(s.ended) == 0 {
		s.join(eve).put(frame[:100<<10]...)
	}

	if evicted := recv(t, s.ended); evicted.owner != eve {
		t.Errorf("a connection of %v was closed, want one of the largest holder %v", evicted.owner, eve)
	}
}

func TestCompressorsHaveAReserve(t *testing.T) {
	s, err := New(Config{Loops: 1, NewHandler: func(int, Loop) Handler { return &hooks{} }})
	if err != nil {
		t.Fatal(err)
	}
	defer s.closePollers()

	n := 0
	for s.compressorPool.tryAcquire(eve) {
		n++
	}

	if n != DefaultCompressorsMax {
		t.Errorf("one user got %d compressors, want %d", n, DefaultCompressorsMax)
	}
	if !s.compressorPool.tryAcquire(bob) {
		t.Errorf("a user of another realm got no compressor from the reserve, with %d in use",
			s.compressorPool.usedCount())
	}
	if !s.compressorPool.tryAcquire(alice) {
		t.Errorf("another user of the same realm got no compressor from the reserve, with %d in use",
			s.compressorPool.usedCount())
	}
}

func TestLedgerIsEmptyAfterUse(t *testing.T) {
	var ledger memoryLedger
	var loops sync.WaitGroup
	for _, o := range []reserve.Owner{eve, eve, alice, bob, {}} {
		l := &loop{}
		l.optionalHandlers.owners = &tenantHandler{clients: map[ConnID]*tenantClient{0: {owner: o}}}
		loops.Go(func() {
			for i := range int64(1000) {
				h := ledger.addConn(l, &conn{})
				ledger.charge(h, i, i)
				if on, _ := ledger.connToEvict(h); on == nil {
					t.Error("a ledger with holders has no victim")
				}

				ledger.charge(h, -i, -i)
				ledger.removeConn(h)
			}
		})
	}
	loops.Wait()

	if on, _ := ledger.connToEvict(nil); on != nil {
		t.Error("the ledger still has a victim after all connections were removed")
	}
	if n := ledger.totalBytes.Load(); n != 0 {
		t.Errorf("%d bytes are left in the ledger, want none", n)
	}
	if n := len(ledger.root.childrenByName); n != 0 {
		t.Errorf("%d realms are left in the ledger, want none", n)
	}
}
