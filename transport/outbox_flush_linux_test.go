//go:build !portable

package transport

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// saturatedLoop returns a loop whose flushes always run out of time, because its iterations begin
// in the far future.
func saturatedLoop(t *testing.T, h *hooks) *loop {
	l := bareLoop(t, h)
	l.now = math.MaxInt64 / 4
	return l
}

func (l *loop) rawSinks(fd, n int) (conns []*conn, ids []ConnID) {
	for range n {
		c := l.sink(fd, RawSocket, wamp.MsgPack)
		conns = append(conns, c)
		ids = append(ids, c.id())
	}
	return conns, ids
}

func countWritten(conns []*conn) (n int) {
	for _, c := range conns {
		if c.queuedBytes == 0 {
			n++
		}
	}
	return n
}

func TestFlushServesWaitingConnectionsInTurn(t *testing.T) {
	const flushesPerRound = 5
	l := saturatedLoop(t, &hooks{})
	conns, ids := l.rawSinks(devNull(t), flushesPerRound*minFlushConns)

	for i := range 4 * flushesPerRound {
		l.Fanout(ids, []byte("event"))
		writesBefore := l.counters.writeCount
		l.flush()

		turn := conns[i%flushesPerRound*minFlushConns:][:minFlushConns]
		if n := countWritten(turn); n != minFlushConns {
			t.Fatalf("flush %d served %d of the connections that had waited longest, want %d", i, n, minFlushConns)
		}
		if writes := l.counters.writeCount - writesBefore; writes != minFlushConns {
			t.Fatalf("flush %d made %d writes, want %d", i, writes, minFlushConns)
		}
	}

	limit := 2*flushesPerRound*len(rawFrame(0, []byte("event"))) + arenaStartOffset
	if got := len(l.arena.buf); got > limit {
		t.Errorf("the arena has %d bytes, more than one copy of the events of two rounds (%d)", got, limit)
	}
}

func TestResponseOvertakesOtherConnectionsButNotItsOwnEvents(t *testing.T) {
	l := saturatedLoop(t, &hooks{})
	_, ids := l.rawSinks(devNull(t), 4*minFlushConns)
	out := memory(t)
	defer unix.Close(out)
	caller := l.sink(out, RawSocket, wamp.MsgPack)
	link := l.sink(devNull(t), Link, 0)

	l.Fanout(append(ids, caller.id()), []byte("event"))
	SendWithEvents(l, caller.id(), []byte("position"), true)
	l.flush()
	if got := contents(t, out); len(got) > 0 {
		t.Fatalf("the last connection got %q in the first flush, want nothing yet", got)
	}

	l.Send(caller.id(), []byte("result"), true)
	l.Send(link.id(), []byte("heartbeat"), true)
	l.flush()

	want := slices.Concat(rawFrame(0, []byte("event")), rawFrame(0, []byte("position")), rawFrame(0, []byte("result")))
	if got := contents(t, out); !bytes.Equal(got, want) {
		t.Errorf("the caller got %q, want %q", got, want)
	}
	if link.queuedBytes != 0 {
		t.Errorf("the link has %d unwritten bytes after the flush, want none", link.queuedBytes)
	}
	if !l.arena.flushQueue.isBehind {
		t.Error("the flush served all connections, want some still waiting for their events")
	}
}

// Random events, responses, closes and flushes must leave each connection with exactly its
// messages, in order.
func TestFlushQueuePreservesEachConnectionsOutput(t *testing.T) {
	for seed := range testutil.Workload[uint64](4, 1) {
		random := rand.New(rand.NewPCG(seed, 1))
		l := saturatedLoop(t, &hooks{})
		conns := make([]*conn, 100)
		want := make([][]byte, 100)
		for i := range conns {
			conns[i] = l.sink(memory(t), RawSocket, wamp.MsgPack)
		}

		for step := range 3000 {
			msg := binary.BigEndian.AppendUint32(make([]byte, random.IntN(20)), uint32(step))
			switch i, action := random.IntN(len(conns)), random.IntN(20); {
			case action == 0:
				l.Reset(conns[i].id())
				l.deliverNotifications()
				conns[i] = l.sink(memory(t), RawSocket, wamp.MsgPack)
				want[i] = nil
			case action < 3:
				l.Send(conns[i].id(), msg, true)
				want[i] = append(want[i], rawFrame(0, msg)...)
			case action < 8:
				l.flushAtLeast(1, 1)
			default:
				var ids []ConnID
				for _, i := range random.Perm(len(conns))[:1+random.IntN(30)] {
					ids = append(ids, conns[i].id())
					want[i] = append(want[i], rawFrame(0, msg)...)
				}
				l.Fanout(ids, msg)
			}
		}
		l.flushAll()

		for i, c := range conns {
			got := make([]byte, len(want[i])+1)
			if n, _ := unix.Pread(int(c.fd), got, 0); !bytes.Equal(got[:n], want[i]) {
				t.Fatalf("seed %d: connection %d got other output than was queued for it", seed, i)
			}
			l.Reset(c.id())
		}
	}
}

func TestWaitingEventsAreChargedAndLimited(t *testing.T) {
	l := saturatedLoop(t, &hooks{})
	l.limits.NodeOutboxBytesMax = 16 << 20
	_, ids := l.rawSinks(devNull(t), 16*minFlushConns)
	event := make([]byte, 8<<10)

	maxCharged := int64(0)
	for i := range 4 * len(ids) {
		l.Fanout(ids[i%len(ids):][:1], event)
		if i%512 == 511 {
			l.flush()
			maxCharged = max(maxCharged, l.server.Stats().OutboxBytes)
		}
	}
	l.flushAll()

	if maxCharged == 0 {
		t.Error("the waiting events were never charged to the budget")
	}
	if limit := l.limits.NodeOutboxBytesMax / 8; maxCharged > limit {
		t.Errorf("up to %d bytes were charged, want at most an eighth of the budget (%d)", maxCharged, limit)
	}
	if left := l.server.Stats().OutboxBytes; left != 0 {
		t.Errorf("%d bytes remain charged after the last flush, want none", left)
	}
}

func TestWaitingClientIsNoSlowConsumer(t *testing.T) {
	l := saturatedLoop(t, &hooks{pressure: func(_ ConnID, level Level) {
		t.Errorf("got the backpressure level %d, want none for a client that only waits for its turn", level)
	}})
	l.limits.OutboxBytesMax = 64 << 10
	null := devNull(t)
	_, others := l.rawSinks(null, 64*minFlushConns)
	last := l.sink(null, RawSocket, wamp.MsgPack)
	event := make([]byte, 4<<10)

	l.Fanout(others, event)
	for range 60 {
		l.Fanout([]ConnID{last.id()}, event)
		l.flush()
		l.syncBudgets()
		l.deliverNotifications()
		if last.queuedBytes > l.limits.OutboxBytesMax/2 {
			t.Fatalf("%d bytes wait for a client that reads everything, want at most half an outbox", last.queuedBytes)
		}
	}
}

type allowanceLog []int64

func (a *allowanceLog) LimitPublishers(bytes int64) { *a = append(*a, bytes) }

func TestOverloadLimitsPublishersUntilTheRoundEnds(t *testing.T) {
	l := saturatedLoop(t, &hooks{})
	var got allowanceLog
	l.optionalHandlers.overload = &got
	_, ids := l.rawSinks(devNull(t), 1024)
	event := make([]byte, minRoundQuotaBytes/len(ids)/2)

	l.Fanout(ids, event)
	l.flush()
	for range 4 {
		l.Fanout(ids, event)
	}
	for l.arena.flushQueue.isBehind {
		l.flush()
	}
	l.deliverNotifications()

	const first = minRoundQuotaBytes / firstAllowanceDivisor
	if want := (allowanceLog{first, first / 4, 0}); !slices.Equal(got, want) {
		t.Errorf("got the allowances %v, want %v", got, want)
	}
}

func TestAllocFlushQueue(t *testing.T) {
	l := saturatedLoop(t, &hooks{})
	ids := l.sinks(devNull(t), 3*minFlushConns)
	event := make([]byte, 150)
	step := func() {
		for range 6 {
			l.Fanout(ids, event)
			l.flush()
		}
	}

	step()
	step()
	if n := testing.AllocsPerRun(10, step); n != 0 {
		t.Errorf("flushing in turns made %v allocations, want none", n)
	}
}

// More clients are ready than one poll returns, and they stay ready. Each iteration must still read
// the link.
func TestLinkIsReadInEverySaturatedIteration(t *testing.T) {
	platform.NeedOpenFiles(t, 2*maxEvents+512)

	var link ConnID
	heartbeats := 0
	reads := linkReadCount(0)
	l := bareLoop(t, &hooks{received: func(c ConnID, _ []byte) {
		if c == link {
			heartbeats++
		}
	}})
	l.optionalHandlers.linkActivity = &reads
	l.limits.IterationTime = 1

	connect := func(f Framing) (id ConnID, remote int) {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			unix.Close(fds[0])
			unix.Close(fds[1])
		})

		c := l.sink(fds[0], f, wamp.MsgPack)
		if err := l.addToEpoll(c); err != nil {
			t.Fatal(err)
		}
		return c.id(), fds[1]
	}

	for range maxEvents + 100 {
		_, client := connect(RawSocket)
		unix.Write(client, rawFrame(0, []byte("publish")))
	}
	link, peer := connect(Link)

	for i := 1; i <= 10; i++ {
		part := [][]byte{{1}, {0, 0, 0, 1}}[i%2]
		unix.Write(peer, part)
		l.waitForEvents()
		l.runIteration()

		if int(reads) != i {
			t.Fatalf("the link was read %d times in %d iterations, want once in each", reads, i)
		}
		if heartbeats != i/2 {
			t.Fatalf("the link delivered %d frames in %d iterations, want %d", heartbeats, i, i/2)
		}
	}
}

type linkReadCount int

func (c *linkReadCount) LinkReceiving(ConnID) { *c++ }
