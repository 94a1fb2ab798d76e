package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	sessioncore "kleeblatt/internal/session"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// batchTwin is a node that records what it sends to each client.
type batchTwin struct {
	*simtest.World
	clients     []*simtest.Client
	interrupter *simtest.Client // may be nil
	output      map[transport.ConnID][]string
}

func newBatchTwin(t *testing.T, clients, stepLimit int, interrupts bool) *batchTwin {
	w := &batchTwin{World: simtest.NewWorld(t, 0), output: map[transport.ConnID][]string{}}
	w.Configure = func(c *simnode.Config) { c.Worker = func(c *sessioncore.Config) { c.StepLimit = stepLimit } }
	w.StartCluster(1, "a")

	for range clients {
		w.clients = append(w.clients, w.Join(w.Nodes[0], 0))
	}
	if c := w.Join(w.Nodes[0], 0); interrupts {
		w.interrupter = c
	}

	w.Loops[0].OnSend = func(to transport.ConnID, body []byte) { w.output[to] = append(w.output[to], string(body)) }
	return w
}

// receive passes a client's message to the node, without ending the loop iteration.
func (bt *batchTwin) receive(client int, message []byte) {
	l := bt.Loops[0]
	if bt.interrupter != nil {
		l.Handler.Received(bt.interrupter.Conn, codec.AppendUnsubscribe(nil, simtest.Serializer, 1, 1))
	}
	l.Handler.Received(bt.clients[client].Conn, message)
	l.Due = true
}

// Two nodes get the same messages, but on one of them another client's request precedes each. That
// ends every publish batch and run. The clients must get the same events, positions and receipts.
func TestBatchesDoNotChangeKeptDelivery(t *testing.T) {
	const clients, keptClients = 6, 4
	topics := []string{"t.a", "t.b"}

	rapid.Check(t, func(r *rapid.T) {
		stepLimit := rapid.SampledFrom([]int{0, 2}).Draw(r, "step limit") // 2 makes readers share their sequences
		twins := []*batchTwin{newBatchTwin(t, clients, stepLimit, false), newBatchTwin(t, clients, stepLimit, true)}
		send := func(client int, format string, args ...any) {
			message, err := codec.FromJSON(nil, simtest.Serializer, fmt.Appendf(nil, format, args...))
			if err != nil {
				r.Fatal(err)
			}
			for _, w := range twins {
				w.receive(client, message)
			}
		}
		advance := func(d time.Duration) {
			for _, w := range twins {
				w.Run()
				w.Advance(d)
			}
		}

		for c := range clients {
			if c < keptClients {
				send(c, `[32,1,{"x_keep":true},%q]`, wamp.TopicPosition)
				send(c, `[48,2,{},%q,[null,[],[]]]`, wamp.ProcedureResume)
			}
			send(c, `[32,3,{"x_keep":%t},%q]`, c < keptClients, topics[c%2])
			advance(time.Millisecond)
		}

		var numbers [clients]int
		for range 20 {
			c := rapid.IntRange(0, clients-1).Draw(r, "client")
			topic := rapid.SampledFrom(topics).Draw(r, "topic")
			switch rapid.IntRange(0, 9).Draw(r, "action") {
			case 0:
				send(c, `[32,4,{"x_keep":%t,"match":"prefix"},"t."]`, c < keptClients)
			case 1:
				send(c, `[32,5,{"x_keep":%t},%q]`, c < keptClients, topic)
			case 2:
				advance(rapid.SampledFrom([]time.Duration{time.Millisecond, 9 * time.Second}).Draw(r, "pause"))
			case 3:
				numbers[c] = max(numbers[c]-3, 0) // the next publications are retries
			case 4:
				for range 3 {
					send(c, `[16,6,{},%q,[1]]`, topic)
				}
			default:
				excludeMe := rapid.SampledFrom([]string{"", `,"exclude_me":false`}).Draw(r, "exclude_me")
				size := rapid.SampledFrom([]int{1, 2000}).Draw(r, "size")
				for range rapid.SampledFrom([]int{1, 2, 5, 90}).Draw(r, "publications") {
					numbers[c]++
					send(c, `[16,7,{"acknowledge":true,"x_once":["s%d",%d]%s},%q,["%*d"]]`, c, numbers[c], excludeMe,
						topic, size, 0)
				}
			}
		}
		advance(time.Minute)

		for i, c := range twins[0].clients {
			if got, want := twins[0].output[c.Conn], twins[1].output[c.Conn]; !slices.Equal(got, want) {
				r.Fatalf("client %d got other messages with batches (%d) than without (%d)", i, len(got), len(want))
			}
		}
	})
}

// The publications of one loop iteration share a receipt, and are all acknowledged in it.
func TestPipelinedPublicationsShareAReceipt(t *testing.T) {
	const publications = 200
	w := newBatchTwin(t, 1, 0, false)

	for n := range uint64(publications) {
		o := &codec.PublishOptions{Acknowledge: true, OnceSequence: "s", OnceSequenceNumber: n + 1}
		w.receive(0, codec.AppendPublish(nil, simtest.Serializer, n+1, o, "t.a", codec.Payload{}))
	}
	w.Loops[0].RunIteration()

	output := w.output[w.clients[0].Conn]
	if len(output) != publications {
		t.Fatalf("got %d responses, want %d", len(output), publications)
	}

	receipts := map[string]bool{}
	for i, body := range output {
		var p codec.Parser
		var m codec.Message
		if err := p.Parse(simtest.Serializer, []byte(body), &m); err != nil {
			t.Fatal(err)
		}
		if m.Type != wamp.Published || m.Request != uint64(i+1) {
			t.Fatalf("response %d is %v for request %d", i+1, m.Type, m.Request)
		}
		receipts[codec.ReceiptFromDetails(simtest.Serializer, m.Dict)] = true
	}

	if receipts[""] {
		t.Error("a PUBLISHED has no receipt")
	}
	if len(receipts) > publications/10 {
		t.Errorf("the node signed %d receipts for %d publications", len(receipts), publications)
	}
}
