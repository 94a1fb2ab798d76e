//go:build unix

package cluster

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// lastEvents is the number of events published to each topic just before SIGTERM. Those of com.late
// overflow the socket buffers, but leave half of the send queue free.
var lastEvents = map[string]int{"com.last": 1000, "com.late": 7000}

const lastBytes = 1 << 10

// TestProcessShutdown checks a graceful shutdown (CLS-02, P21, P33). The node stops being ready.
// Each of 30 sessions gets its queued events and then GOODBYE before its connection closes, even if
// it was not reading, and although another session's call is still running. The other nodes remove
// the node immediately.
func TestProcessShutdown(t *testing.T) {
	c := e2e.StartCluster(t, 3, "--drain-timeout", "1m") // the readers must not race against the timeout
	leaving := c.Nodes[0]
	other := c.Nodes[1]
	var peers []*e2e.RawPeer
	for i := range 30 {
		topic := "com.last"
		if i%5 == 0 {
			topic = "com.late" // starts reading only after SIGTERM
		}
		p := e2e.JoinRaw(t, leaving.Client, e2e.Protocols()[i%6], 0)
		p.Subscribe(topic)
		peers = append(peers, p)
	}
	away := e2e.Connect(t, client.Config{}, other.WS())
	callee := e2e.Connect(t, client.Config{NoReconnect: true}, leaving.WS())
	hang := e2e.Hang(t, callee, "com.hang")
	c.AwaitMesh()
	pending := hang.Call(t, away)

	signaled := make(chan struct{}) // closed after SIGTERM
	goodbyes := make(chan *e2e.RawPeer, len(peers))
	answer := make(chan struct{}) // closed when the peers may reply to GOODBYE
	var readers sync.WaitGroup
	for i, p := range peers {
		readers.Go(func() {
			events := lastEvents["com.last"]
			if i%5 == 0 {
				events = lastEvents["com.late"]
				<-signaled
			}
			if err := readToTheEnd(p, events, goodbyes, answer); err != nil {
				t.Errorf("%s, session %d: %v", p.Name, i, err)
			}
		})
	}
	pub := e2e.Connect(t, client.Config{}, leaving.RS())
	filler := strings.Repeat("x", lastBytes)
	ctx, cancel := e2e.Context(t)
	defer cancel()
	for topic, events := range lastEvents {
		for n := range events {
			if _, err := pub.Publish(ctx, topic, client.Args(n+1, filler),
				&client.PublishOptions{Acknowledge: n+1 == events}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if leaving.Metric("kleeblatt_queue_bytes", "outbox") == 0 {
		t.Error("nothing is queued for the sessions that are not reading")
	}

	leaving.Signal(syscall.SIGTERM)
	close(signaled)
	for range peers {
		select {
		case <-goodbyes:
		case <-ctx.Done():
			t.Fatal("not every session received GOODBYE")
		}
	}
	if status, body, err := leaving.Get("/readyz"); err == nil && status != http.StatusServiceUnavailable {
		t.Errorf("after GOODBYE, /readyz returns %d %s", status, body)
	}
	if conn, err := net.Dial("tcp", leaving.Client); err == nil {
		t.Error("the node still accepts clients")
		conn.Close()
	}
	close(answer)
	callee.Close()
	e2e.ExpectCanceled(t, time.Now(), pending)
	leaving.AwaitExit()
	expectLeft(t, c, leaving)
	readers.Wait()
	c.AwaitMesh()
	leaving.Start()
	c.AwaitMesh()
}

// TestProcessDrainTimeout checks that a call to an unresponsive callee fails at the drain timeout,
// and that the node then exits.
func TestProcessDrainTimeout(t *testing.T) {
	const drain = 3 * time.Second
	c := e2e.StartCluster(t, 3, "--drain-timeout", drain.String())
	leaving := c.Nodes[0]
	hang := e2e.Hang(t, e2e.Connect(t, client.Config{NoReconnect: true}, leaving.WS()), "com.hang")
	c.AwaitMesh()
	pending := hang.Call(t, e2e.Connect(t, client.Config{}, c.Nodes[1].WS()))
	leaving.Signal(syscall.SIGTERM)
	over := time.Now().Add(drain)
	e2e.ExpectCanceled(t, over, pending)
	leaving.AwaitExit()
	if took := time.Since(over); took > time.Second+e2e.LoadAllowance {
		t.Errorf("the node exited %v after the drain timeout", took)
	}
	expectLeft(t, c, leaving)
}

func expectLeft(t *testing.T, c *e2e.Cluster, exited *e2e.Node) {
	t.Helper()
	for _, p := range c.Others(exited) {
		if state := p.State(exited); state != "left" {
			t.Errorf("the node has exited, but %s sees it as %s", p.Name, state)
		}
	}
}

// TestProcessSecondSignal checks that a second SIGTERM stops the node without waiting for calls in
// flight.
func TestProcessSecondSignal(t *testing.T) {
	c := e2e.StartCluster(t, 1, "--drain-timeout", "1m")
	n := c.Nodes[0]
	caller := e2e.Connect(t, client.Config{NoReconnect: true}, n.WS())
	e2e.Hang(t, e2e.Connect(t, client.Config{NoReconnect: true}, n.WS()), "com.hang").Call(t, caller)
	n.Signal(syscall.SIGTERM)
	e2e.Eventually(t, "the node is no longer ready", func() bool {
		status, _, err := n.Get("/readyz")
		return err == nil && status == http.StatusServiceUnavailable
	})
	n.Signal(syscall.SIGTERM)
	if !n.ExitsWithin(e2e.Patience) {
		t.Error("the node did not exit")
	}
}

// readToTheEnd expects the given number of events and then GOODBYE. It replies once answer is
// closed, and expects the connection to close.
func readToTheEnd(p *e2e.RawPeer, events int, goodbyes chan<- *e2e.RawPeer, answer <-chan struct{}) error {
	for n := 1; ; n++ {
		m, err := p.Next()
		switch {
		case err != nil:
			return fmt.Errorf("after %d events: %w", n-1, err)
		case m.Type == wamp.Goodbye && string(m.URI) == wamp.CloseSystemShutdown && n == events+1:
			goodbyes <- p
			<-answer
			p.Send(codec.AppendGoodbye(nil, p.Serializer, wamp.CloseGoodbyeAndOut, ""))
			if m, err := p.Next(); !errors.Is(err, io.EOF) {
				return fmt.Errorf("after GOODBYE: %+v, %w", m, err)
			}
			return nil
		case m.Type != wamp.Event || eventNumber(p, m) != n:
			return fmt.Errorf("after %d events: %v %s", n-1, m.Type, m.URI)
		}
	}
}

// eventNumber returns the first argument of an EVENT.
func eventNumber(p *e2e.RawPeer, m *codec.Message) int {
	return e2e.NumberOf(client.Payload{
		Serializer: p.Serializer,
		Payload:    codec.Payload{N: m.Payload.N, Raw: slices.Clone(m.Payload.Raw)},
	})
}
