//go:build unix

package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// lastEvents is the number of events published to each topic just before SIGTERM. Those of com.late
// overflow the socket buffers, but leave half of the send queue free.
var lastEvents = map[string]int{"com.last": 1000, "com.late": 7000}

const lastBytes = 1 << 10

// TestProcessShutdown checks a graceful shutdown (CLS-02, P21, P33). The node stops being ready.
// Each of 30 sessions gets its queued events and then GOODBYE before its connection closes, even if
// it was not reading. A call to an unresponsive callee fails at the drain timeout. The other nodes
// remove the node immediately.
func TestProcessShutdown(t *testing.T) {
	const drain = 3 * time.Second
	c := startCluster(t, 3, "--drain-timeout", drain.String())
	leaving, other := c.nodes[0], c.nodes[1]
	var peers []*rawPeer
	for i := range 30 {
		topic := "com.last"
		if i%5 == 0 {
			topic = "com.late" // starts reading only after SIGTERM
		}
		p := joinRaw(t, leaving.client, speeches()[i%6], 0)
		p.subscribe(topic)
		peers = append(peers, p)
	}
	away := connect(t, client.Config{}, other.ws())
	hang := hang(t, connect(t, client.Config{NoReconnect: true}, leaving.ws()), "com.hang")
	c.awaitMesh()
	pending := hang.call(t, away)

	told := make(chan struct{}) // closed after SIGTERM
	goodbyes := make(chan *rawPeer, len(peers))
	answer := make(chan struct{}) // closed when the peers may reply to GOODBYE
	var readers sync.WaitGroup
	for i, p := range peers {
		readers.Go(func() {
			events := lastEvents["com.last"]
			if i%5 == 0 {
				events = lastEvents["com.late"]
				<-told
			}
			if err := p.readToTheEnd(events, goodbyes, answer); err != nil {
				t.Errorf("%s, session %d: %v", p.name, i, err)
			}
		})
	}
	pub := connect(t, client.Config{}, leaving.rs())
	filler := strings.Repeat("x", lastBytes)
	ctx, cancel := contextOf(t)
	defer cancel()
	for topic, events := range lastEvents {
		for n := range events {
			if _, err := pub.Publish(ctx, topic, client.Args(n+1, filler), &client.PublishOptions{Acknowledge: n+1 == events}); err != nil {
				t.Fatal(err)
			}
		}
	}
	if leaving.metric("kleeblatt_queue_bytes", "outbox") == 0 {
		t.Error("nothing is queued for the sessions that are not reading")
	}

	leaving.signal(syscall.SIGTERM)
	over := time.Now().Add(drain)
	close(told)
	for range peers {
		select {
		case <-goodbyes:
		case <-ctx.Done():
			t.Fatal("not every session received GOODBYE")
		}
	}
	if status, body, err := leaving.get("/readyz"); err == nil && status != http.StatusServiceUnavailable {
		t.Errorf("after GOODBYE, /readyz returns %d %s", status, body)
	}
	if conn, err := net.Dial("tcp", leaving.client); err == nil {
		t.Error("the node still accepts clients")
		conn.Close()
	}
	close(answer)
	canceled(t, over, pending)
	leaving.ends()
	if took := time.Since(over); took > time.Second+busyFor {
		t.Errorf("the node exited %v after the drain timeout", took)
	}
	for _, p := range c.others(leaving) {
		if state := p.state(leaving); state != "gone" {
			t.Errorf("the node has exited, but %s sees it as %s", p.name, state)
		}
	}
	readers.Wait()
	c.awaitMesh()
	leaving.start()
	c.awaitMesh()
}

// TestProcessSecondSignal checks that a second SIGTERM stops the node without waiting for calls in
// flight.
func TestProcessSecondSignal(t *testing.T) {
	c := startCluster(t, 1, "--drain-timeout", "1m")
	n := c.nodes[0]
	caller := connect(t, client.Config{NoReconnect: true}, n.ws())
	hang(t, connect(t, client.Config{NoReconnect: true}, n.ws()), "com.hang").call(t, caller)
	n.signal(syscall.SIGTERM)
	eventually(t, "the node is no longer ready", func() bool {
		status, _, err := n.get("/readyz")
		return err == nil && status == http.StatusServiceUnavailable
	})
	n.signal(syscall.SIGTERM)
	if !n.ExitsWithin(patience) {
		t.Error("the node did not exit")
	}
}

// readToTheEnd expects the given number of events and then GOODBYE. It replies once answer is
// closed, and expects the connection to close.
func (p *rawPeer) readToTheEnd(events int, goodbyes chan<- *rawPeer, answer <-chan struct{}) error {
	for n := 1; ; n++ {
		m, err := p.next()
		switch {
		case err != nil:
			return fmt.Errorf("after %d events: %w", n-1, err)
		case m.Type == wamp.Goodbye && string(m.URI) == wamp.CloseSystemShutdown && n == events+1:
			goodbyes <- p
			<-answer
			p.send(codec.AppendGoodbye(nil, p.ser, wamp.CloseGoodbyeAndOut, ""))
			if m, err := p.next(); !errors.Is(err, io.EOF) {
				return fmt.Errorf("after GOODBYE: %+v, %w", m, err)
			}
			return nil
		case m.Type != wamp.Event || p.eventNumber(m) != n:
			return fmt.Errorf("after %d events: %v %s", n-1, m.Type, m.URI)
		}
	}
}
