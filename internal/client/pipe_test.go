package client

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// scene runs a client against scripted nodes in virtual time. The test plays the nodes on its own
// goroutine.
type scene struct {
	*testing.T
	c       *Client
	dialed  chan net.Conn
	notices chan Notice
	joins   int
}

// mockNode is the node's end of one connection. It reads in the background and responds to pings
// and GOODBYE.
type mockNode struct {
	*scene
	conn       net.Conn
	received   chan string
	beforePong chan string // messages that are in flight until the next pong
	// ignoresPings keeps the node reading while the client does not, because a pong would block.
	ignoresPings *atomic.Bool
}

const (
	oldRouter = `{"roles":{"broker":{},"dealer":{}}}`
	newRouter = `{"roles":{"broker":{"features":{"x_resume":true}},"dealer":{}}}`

	drainID = 99 // subscription of drainTopic
)

// play connects a client to a node with these WELCOME details and runs the script.
func play(t *testing.T, cfg Config, details string, script func(*scene, *mockNode)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, &cfg)
		ready := s.start(func() (err error) {
			s.c, err = Dial(t.Context(), cfg)
			return err
		})
		p := s.accept(details, cfg.MoveOnDrain)
		s.succeeds(ready)
		defer s.c.Close()
		script(s, p)
	})
}

func newScene(t *testing.T, cfg *Config) *scene {
	s := &scene{T: t, dialed: make(chan net.Conn), notices: make(chan Notice, 1000)}
	cfg.Notify = func(n Notice) { s.notices <- n }
	cfg.Dial = func(ctx context.Context) (net.Conn, error) {
		mine, theirs := net.Pipe()
		select {
		case s.dialed <- theirs:
			return mine, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return s
}

// join accepts the next connection and its session, whose id counts from 1. Nothing is read
// afterwards.
func (s *scene) join(details string) *line {
	s.Helper()
	conn := receive(s, s.dialed)
	s.Cleanup(func() { conn.Close() })
	l := &line{s.T, conn, bufio.NewReader(conn), func() {}}
	io.ReadFull(l.in, make([]byte, 4))
	conn.Write([]byte{rawMagic, 0xF1, 0, 0})
	l.expect(`[1,`)
	s.joins++
	l.sendf(`[2,%d,%s]`, s.joins, details)
	return l
}

// accept is join for a node that keeps reading.
func (s *scene) accept(details string, drains bool) *mockNode {
	s.Helper()
	l := s.join(details)
	p := &mockNode{s, l.Conn, make(chan string, 10000), make(chan string, 10), new(atomic.Bool)}
	go func() {
		for {
			var h [rawHeaderSize]byte
			if _, err := io.ReadFull(l.in, h[:]); err != nil {
				return
			}
			b := make([]byte, int(h[1])<<16|int(h[2])<<8|int(h[3]))
			io.ReadFull(l.in, b)
			if h[0] == rawPingFrame && p.ignoresPings.Load() {
				continue
			}
			if h[0] == rawPingFrame {
				for len(p.beforePong) > 0 {
					p.conn.Write(appendRawSocketFrame(nil, rawMessageFrame, []byte(<-p.beforePong)))
				}
				p.conn.Write(appendRawSocketFrame(nil, rawPongFrame, b))
				continue
			}
			p.received <- string(b)
			if strings.HasPrefix(string(b), "[6,") {
				p.conn.Write(appendRawSocketFrame(nil, rawMessageFrame, []byte(`[6,{},"wamp.close.goodbye_and_out"]`)))
			}
		}
	}()
	if drains {
		p.grant(p.expect(`[32,#,{},"kleeblatt.node.on_drain"]`), drainID)
	}
	return p
}

// receive returns the next value of a channel, or fails after a minute of virtual time.
func receive[T any](s *scene, from <-chan T) (v T) {
	s.Helper()
	select {
	case v = <-from:
	case <-time.After(time.Minute):
		s.Fatalf("no %T arrives", v)
	}
	return v
}

// start runs a blocking call of the client in the background.
func (s *scene) start(call func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- call() }()
	synctest.Wait()
	return done
}

func (s *scene) succeeds(done <-chan error) {
	s.Helper()
	if err := receive(s, done); err != nil {
		s.Fatal(err)
	}
}

// notice returns the next notice of this kind.
func (s *scene) notice(kind NoticeKind) Notice {
	s.Helper()
	for {
		if n := receive(s, s.notices); n.Kind == kind {
			return n
		}
	}
}

// inbox holds what a handler has got: publication ids, marked with "r" if retained, and the reasons
// of gaps.
type inbox struct {
	*scene
	sub   *Subscription
	ready <-chan error
	got   chan string
}

// listen starts to subscribe.
func (s *scene) listen(topic string, o SubscribeOptions) *inbox {
	in := &inbox{scene: s, got: make(chan string, 1000)}
	o.OnGap = func(g Gap) { in.got <- g.Reason }
	in.ready = s.start(func() (err error) {
		in.sub, err = s.c.SubscribeWith(s.Context(), topic, &o, func(e Event) {
			in.got <- fmt.Sprint(map[bool]string{true: "r"}[e.Retained], e.Publication)
		})
		return err
	})
	return in
}

// has asserts all that the handler has got since the last call.
func (in *inbox) has(want string) {
	in.Helper()
	synctest.Wait()
	var got []string
	for len(in.got) > 0 {
		got = append(got, <-in.got)
	}
	if text := strings.Join(got, " "); text != want {
		in.Fatalf("the handler got %q, want %q", text, want)
	}
}

// expect receives a message and returns its request id. In the pattern # stands for that id, $owner
// and $stream for the client's tokens, and … for any text.
func (n *mockNode) expect(pattern string) (request int) {
	n.Helper()
	got := receive(n.scene, n.received)
	expression := strings.NewReplacer("#", `\d+`, "…", ".*").Replace(regexp.QuoteMeta(pattern))
	if strings.Contains(pattern, "$") {
		expression = strings.NewReplacer(`\$owner`, n.c.ownerToken,
			`\$stream`, n.c.publications.sequenceName).Replace(expression)
	}
	if !regexp.MustCompile("^" + expression + "$").MatchString(got) {
		n.Fatalf("the client sent %s, want %s", got, pattern)
	}
	return requestOf(got)
}

// requestOf returns the second element of a message, or 0 unless that is a number.
func requestOf(message string) (request int) {
	var messageType int
	fmt.Sscanf(message, "[%d,%d", &messageType, &request)
	return request
}

// idle asserts that the client has sent nothing more by now.
func (n *mockNode) idle() {
	n.Helper()
	synctest.Wait()
	if len(n.received) > 0 {
		n.Fatalf("the client sent %s", <-n.received)
	}
}

// send writes a message and waits until the client has processed it.
func (n *mockNode) send(format string, a ...any) {
	n.Helper()
	if _, err := n.conn.Write(appendRawSocketFrame(nil, rawMessageFrame, fmt.Appendf(nil, format, a...))); err != nil {
		n.Fatal(err)
	}
	synctest.Wait()
}

func (n *mockNode) grant(request, subscription int) { n.send(`[33,%d,%d]`, request, subscription) }

func (n *mockNode) refuse(messageType, request int, uri string) {
	n.send(`[8,%d,%d,{},%q]`, messageType, request, uri)
}

func (n *mockNode) events(subscription int, publications ...int) {
	for _, publication := range publications {
		n.send(`[36,%d,%d,{}]`, subscription, publication)
	}
}

// crash closes the connection and accepts the client's next one.
func (n *mockNode) crash(details string) *mockNode {
	n.Helper()
	n.conn.Close()
	return n.accept(details, n.c.cfg.MoveOnDrain)
}

// drain announces a drain and accepts the client's next connection.
func (n *mockNode) drain(details string) *mockNode {
	n.Helper()
	n.send(`[36,%d,1,{},["n1",0]]`, drainID)
	return n.accept(details, true)
}
