//go:build !portable

package transport

import (
	"bytes"
	"testing"
	"time"

	"github.com/gobwas/ws"
	"golang.org/x/sys/unix"

	"kleeblatt/internal/wamp"
)

var (
	heartbeatFrame = []byte{0x82, 0}
	emptyPingFrame = []byte{0x89, 0}
)

// heartbeatScene is a loop with a simulated clock, and a client that has asked for heartbeats.
type heartbeatScene struct {
	loop   *loop
	conn   *conn
	remote int
}

func newHeartbeatScene(t *testing.T, framing Framing, pingInterval time.Duration) *heartbeatScene {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}

	l := bareLoop(t, &hooks{received: func(ConnID, []byte) {}})
	l.limits.PingInterval = pingInterval
	l.now = int64(time.Hour)
	l.timerWheel.lastExpiredTick = tickOf(l.now)
	s := &heartbeatScene{loop: l, conn: l.sink(fds[0], framing, wamp.MsgPack), remote: fds[1]}
	t.Cleanup(func() {
		l.closeNow(s.conn, nil)
		unix.Close(s.remote)
	})

	SetHeartbeats(l, s.conn.id(), true)
	l.Send(s.conn.id(), []byte("the response to the request"), true)
	s.pass(time.Millisecond)
	return s
}

// pass advances the clock, and returns what the client has received meanwhile.
func (s *heartbeatScene) pass(d time.Duration) []byte {
	for end := s.loop.now + int64(d); s.loop.now < end; {
		s.loop.now += int64(10 * time.Millisecond)
		s.loop.expireTimers(s.loop.now)
		s.loop.flush()
	}

	received := make([]byte, 1024)
	n, _ := unix.Read(s.remote, received)
	return received[:max(n, 0)]
}

func (s *heartbeatScene) expect(t *testing.T, d time.Duration, want []byte) {
	t.Helper()
	if got := s.pass(d); !bytes.Equal(got, want) {
		t.Fatalf("got % x within %v, want % x", got, d, want)
	}
}

func (s *heartbeatScene) sendFromClient() {
	frame := clientFrame(ws.OpBinary, true, []byte("x"))
	s.loop.recordRead(s.conn, len(frame))
	s.loop.feedInput(s.conn, frame)
}

func TestHeartbeatFollowsTheLastOutput(t *testing.T) {
	s := newHeartbeatScene(t, WebSocket, DefaultPingInterval)
	s.expect(t, 3600*time.Millisecond, nil)
	s.expect(t, 300*time.Millisecond, heartbeatFrame)

	for range 3 {
		s.loop.Fanout([]ConnID{s.conn.id()}, []byte("e"))
		s.expect(t, 3600*time.Millisecond, []byte{0x82, 1, 'e'})
	}
	s.expect(t, 300*time.Millisecond, heartbeatFrame)

	SetHeartbeats(s.loop, s.conn.id(), false)
	s.sendFromClient()
	s.expect(t, 29*time.Second, nil)
	s.expect(t, 2*time.Second, emptyPingFrame)
}

func TestHeartbeatsEndWithoutInput(t *testing.T) {
	for pingInterval, want := range map[time.Duration][]byte{
		DefaultPingInterval: append(bytes.Repeat(heartbeatFrame, 6), emptyPingFrame...),
		5 * time.Second:     append(bytes.Repeat(heartbeatFrame, 1), emptyPingFrame...),
		time.Second:         emptyPingFrame,
		-1:                  bytes.Repeat(heartbeatFrame, 6),
	} {
		s := newHeartbeatScene(t, WebSocket, pingInterval)
		s.expect(t, pingInterval+s.loop.limits.PongTimeout+time.Second, want)
		if isOpen := s.conn.state == stateOpen; isOpen != (pingInterval < 0) {
			t.Errorf("ping interval %v: the silent client's connection is open: %v, want it open only without pings",
				pingInterval, isOpen)
		}
	}
}

func TestInputProlongsHeartbeats(t *testing.T) {
	s := newHeartbeatScene(t, WebSocket, DefaultPingInterval)
	for range 4 {
		s.expect(t, 19*time.Second, bytes.Repeat(heartbeatFrame, 5))
		s.sendFromClient()
	}
}

func TestPausedClientGetsNoHeartbeats(t *testing.T) {
	s := newHeartbeatScene(t, WebSocket, DefaultPingInterval)
	s.loop.Pause(s.conn.id())
	s.expect(t, 10*time.Second, nil)

	s.loop.Resume(s.conn.id())
	s.expect(t, 4*time.Second, heartbeatFrame)
}

func TestBatchedWebSocketGetsHeartbeats(t *testing.T) {
	newHeartbeatScene(t, WebSocketBatched, DefaultPingInterval).expect(t, 4*time.Second, heartbeatFrame)
}

func TestRawSocketGetsNoHeartbeats(t *testing.T) {
	newHeartbeatScene(t, RawSocket, DefaultPingInterval).expect(t, 20*time.Second, nil)
}
