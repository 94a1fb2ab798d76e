package node

import (
	"fmt"
	"testing"

	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// reader is a resuming client with one kept subscription.
type reader struct {
	t            *testing.T
	c            *client
	topic        string
	subscription uint64
	events       []uint64 // the numbers in the events that it has received

	position        any
	sincePosition   []any // the subscription and publication ids of the events that have followed the position
	earlierSessions []any
	hasGap          bool
}

// newReader returns a reader that has got its first position.
func newReader(t *testing.T, n *Node, topic string) *reader {
	r := &reader{t: t, topic: topic, sincePosition: []any{}, earlierSessions: []any{}}
	r.resumeOn(n)
	for r.position == nil {
		r.receive()
	}
	return r
}

// receive reads one message, and records it if it is an event or a position.
func (r *reader) receive() *codec.Message {
	r.t.Helper()
	m, err := r.c.read()
	if err != nil {
		r.t.Fatalf("reading %s after the events %v: %v", r.topic, r.events, err)
	}

	switch {
	case m.Type == wamp.Error:
		r.t.Fatalf("the reader of %s got the error %s", r.topic, m.URI)
	case m.Type == wamp.Event && m.Request == r.subscription:
		r.events = append(r.events, numberOf(m))
		r.sincePosition = append(r.sincePosition, []any{r.subscription, m.ID})
	case m.Type == wamp.Event:
		args, _ := codec.ReadPayload(ser, m.Payload)
		r.position = args[0]
		r.sincePosition = []any{}
		for _, gap := range args[1].([]any) {
			r.hasGap = r.hasGap || !isComplete(gap)
		}
	}
	return m
}

func isComplete(report any) bool {
	for _, entry := range report.(codec.Dict) {
		if entry.Key == "complete" {
			return entry.Value == true
		}
	}
	return false
}

// request sends a message with the next request id, and returns the response.
func (r *reader) request(what wamp.MessageType, rest ...any) *codec.Message {
	r.t.Helper()
	r.c.sendMessage(what, append([]any{r.c.next()}, rest...)...)
	for {
		if m := r.receive(); m.Type != wamp.Event {
			return m
		}
	}
}

func (r *reader) readUpTo(count uint64) {
	r.t.Helper()
	for uint64(len(r.events)) < count {
		r.receive()
	}
}

// resumeOn opens a new session on node n, and resumes from the last position.
func (r *reader) resumeOn(n *Node) {
	r.t.Helper()
	if r.c != nil {
		r.earlierSessions = append(r.earlierSessions, r.c.id)
	}
	r.c = join(r.t, n)

	keep := codec.Dict{{Key: "x_keep", Value: true}, {Key: "x_barrier", Value: uint64(2000)}}
	r.request(wamp.Subscribe, keep, "kleeblatt.session.on_position")
	r.subscription = r.request(wamp.Subscribe, keep, r.topic).ID
	r.request(wamp.Call, codec.Dict{}, "kleeblatt.session.resume",
		[]any{r.position, r.sincePosition, []any{r.subscription}}, codec.Dict{{Key: "was", Value: r.earlierSessions}})
}

func (r *reader) hasAll(upTo uint64) {
	r.t.Helper()
	r.readUpTo(upTo)

	if r.hasGap {
		r.t.Errorf("the reader of %s got a gap notice, want none", r.topic)
	}
	for i, e := range r.events {
		if e != uint64(i+1) {
			r.t.Fatalf("event %d arrived at position %d in %v", e, i+1, r.events)
		}
	}
	if len(r.events) != int(upTo) {
		r.t.Errorf("got %d events, want %d", len(r.events), upTo)
	}
}

// TestClientsResumeOnAnotherNode checks that a client misses no events when it resumes after its
// node was killed or drained.
func TestClientsResumeOnAnotherNode(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"killed", "drained"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			nodes := runCluster(t, 4, "--drain-timeout", "1s") // the readers do not answer GOODBYE
			var all []*reader
			for i, n := range nodes[:3] {
				all = append(all, newReader(t, n, fmt.Sprintf("news.%d", i)))
			}
			p := join(t, nodes[3])
			publishRange := func(from, to uint64) {
				for e := from; e <= to; e++ {
					for _, r := range all {
						p.publish(r.topic, e)
					}
				}
			}
			publishRange(1, 5)
			for i, r := range all {
				r.readUpTo(3) // more are in flight when its node stops
				if how == "drained" {
					nodes[i].Drain()
				}
				nodes[i].Close()
				from := uint64(6 + 5*i)
				publishRange(from, from+4)
				r.resumeOn(nodes[3])
				for _, resumed := range all[:i+1] {
					resumed.hasAll(from + 4)
				}
			}
		})
	}
}

// TestReplicasAreReplaced checks that a topic's replay buffer survives the replacement of all its
// replicas.
func TestReplicasAreReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	k := newReplicas(t, 3, patience)
	r := newReader(t, k.nodes[0], "news")
	p := join(t, k.nodes[2])
	for e := uint64(1); e <= 5; e++ {
		p.publish("news", e)
	}
	r.readUpTo(2)
	r.c.conn.Close()
	for i := range k.nodes {
		k.restart(i, "")
	}
	r.resumeOn(k.nodes[1])
	r.hasAll(5)
}

// A replay omits the client's own events, and those from before its subscription. The buffer is
// dropped after the last subscriber has left, and a later resume reports a gap.
func TestResumeWithoutKeptEventsReportsGap(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--resume-grace", "300ms")
	keepingNodes := func() int {
		return scrape.Sum(nodes[0].Metrics(), "kleeblatt_kept_topics") +
			scrape.Sum(nodes[1].Metrics(), "kleeblatt_kept_topics")
	}
	publisher := join(t, nodes[1])
	publisher.publish("news", 100)
	staying := newReader(t, nodes[0], "news") // keeps the buffer while the other one is away
	r := newReader(t, nodes[0], "news")
	eventually(t, "both nodes keep the topic", func() bool { return keepingNodes() == 2 }, nodes...)

	r.request(wamp.Publish, codec.Dict{{Key: "acknowledge", Value: true}}, "news", []any{uint64(200)})
	r.c.conn.Close()
	publisher.publish("news", 1)
	r.resumeOn(nodes[1])
	publisher.publish("news", 2)
	r.hasAll(2)

	r.c.conn.Close()
	staying.c.conn.Close()
	eventually(t, "the replay buffer is dropped", func() bool { return keepingNodes() == 0 }, nodes...)
	publisher.publish("news", 3)
	r.resumeOn(nodes[0])
	for !r.hasGap {
		r.receive()
	}
}

// A draining node notifies its clients while their connections still deliver events.
func TestDrainingNodeAsksClientsToFailOver(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--drain-timeout", "8s")
	c := join(t, nodes[0])
	c.subscribe("kleeblatt.node.on_drain", wamp.Exact)
	id := c.subscribe("news", wamp.Exact)
	p := join(t, nodes[1])
	settle(t, nodes...)
	drained := make(chan struct{})
	go func() {
		nodes[0].Drain()
		close(drained)
	}()
	args, _ := codec.ReadPayload(ser, c.expect(wamp.Event).Payload)
	if len(args) != 2 || args[0] != nodes[0].name || args[1].(uint64) == 0 || args[1].(uint64) > 2000 {
		t.Errorf("unexpected on_drain arguments %v", args)
	}
	p.publish("news", 1)
	if m := c.expect(wamp.Event); m.Request != id {
		t.Errorf("got an event for subscription %d", m.Request)
	}
	c.conn.Close()
	<-drained
}
