package price_test

import (
	"fmt"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// replayBudgetBytes is so small that the warm-up fills the replay buffers.
	replayBudgetBytes  = 2 << 20
	warmupPublications = 20_000
	// storedLoadDivisor shortens the warm-up of the loads whose publications cost much more.
	storedLoadDivisor = 8
)

// load describes clients with the default options: their publications have acknowledge and x_once,
// and their subscriptions are kept. A field that is 0 counts as 1.
type load struct {
	name           string
	nodes, workers int
	topics         int
	// publishers and subscribers are the clients of each topic. The publishers take turns.
	publishers, subscribers int
	run                     int // a publisher's publications per loop iteration
	usesJSON                bool
	hasHistory, retains     bool
	// maxAllocs is the number of allocations that all nodes may make for one publication.
	maxAllocs float64
}

var loads = []load{
	{name: "pairs", topics: 20, run: 16},
	{name: "json", topics: 20, run: 16, usesJSON: true},
	{name: "workers", workers: 2, topics: 20, run: 16},
	{name: "cluster", nodes: 3, topics: 20, run: 16},
	{name: "single", topics: 20},
	{name: "fanout", subscribers: 100, run: 16},
	{name: "rooms", topics: 20, publishers: 6, subscribers: 6},
	{name: "crowd", publishers: 40, subscribers: 100},
	{name: "history", nodes: 3, topics: 20, run: 16, hasHistory: true, maxAllocs: 7},
	{name: "retained", nodes: 3, topics: 20, run: 16, retains: true, maxAllocs: 45},
}

type publisher struct {
	*simtest.Client
	topic   string
	options codec.PublishOptions
}

// loadRun is a cluster without sockets that carries a load.
type loadRun struct {
	*simtest.World
	serializer wamp.Serializer
	run        int
	publishers []*publisher
	published  int
	payload    codec.Payload
	message    []byte
}

// start connects the clients, and publishes until all buffers have their final size. The
// publishers are on the first worker of the first node, and the subscribers on the last of the last.
func (l *load) start(t testing.TB) *loadRun {
	r := &loadRun{World: simtest.NewWorld(t, 0), serializer: wamp.MsgPack, run: max(l.run, 1)}
	if l.usesJSON {
		r.serializer = wamp.JSON
	}
	_, r.payload = codec.AppendPayload(nil, r.serializer, []any{fmt.Sprintf("%0128d", 0)}, nil)

	budget, warmup := replayBudgetBytes, warmupPublications
	if l.hasHistory || l.retains {
		budget /= storedLoadDivisor
		warmup /= storedLoadDivisor
	}

	r.Configure = func(c *simnode.Config) {
		c.Config = func(cfg *config.Config) { cfg.Limits.KeptBytes = budget }
		if l.hasHistory {
			limits := route.TopicLimits{Events: 100}
			c.TopicHistories = route.TopicHistories{{Match: wamp.Prefix, Pattern: "t.", TopicLimits: limits}}
		}
	}
	r.StartCluster(max(l.workers, 1), []string{"a", "b", "c"}[:max(l.nodes, 1)]...)
	r.Advance(time.Second)

	for i := range max(l.topics, 1) {
		topic := fmt.Sprint("t.", i)
		for range max(l.subscribers, 1) {
			r.subscribe(r.join(r.Loops[len(r.Loops)-1]), topic)
		}
		for range max(l.publishers, 1) {
			name := fmt.Sprintf("%032d", len(r.publishers))
			options := codec.PublishOptions{Acknowledge: true, OnceSequence: name, Retain: l.retains}
			r.publishers = append(r.publishers, &publisher{r.join(r.Loops[0]), topic, options})
		}
	}

	r.publish(warmup)
	return r
}

func (r *loadRun) join(l *simtest.Loop) *simtest.Client {
	c := l.Connect(r.serializer, 1<<24)
	c.Send(codec.AppendHello(nil, r.serializer, "realm1",
		&codec.HelloDetails{Agent: simtest.Agent, Roles: simtest.Roles}))
	return c
}

func (r *loadRun) subscribe(c *simtest.Client, topic string) {
	kept := &codec.SubscribeOptions{Keep: true}
	_, noPosition := codec.AppendPayload(nil, r.serializer, []any{nil, []any{}, []any{}}, nil)

	c.Send(codec.AppendSubscribeWithOptions(nil, r.serializer, 1, kept, wamp.TopicPosition))
	c.Send(codec.AppendCall(nil, r.serializer, 2, nil, wamp.ProcedureResume, noPosition))
	c.Send(codec.AppendSubscribeWithOptions(nil, r.serializer, 3, kept, topic))
	r.Advance(10 * time.Millisecond)
}

// publish sends n publications. Each run is the input of one loop iteration.
func (r *loadRun) publish(n int) {
	for range n {
		p := r.publishers[r.published/r.run%len(r.publishers)]
		p.options.OnceSequenceNumber++
		r.message = codec.AppendPublish(r.message[:0], r.serializer, p.options.OnceSequenceNumber, &p.options,
			p.topic, r.payload)
		p.Loop.Handler.Received(p.Conn, r.message)

		r.published++
		if r.published%r.run == 0 {
			p.Loop.Due = true
			r.Run()
			r.Advance(50 * time.Microsecond)
		}
	}
}

func (r *loadRun) sentMessages() (n int) {
	for _, l := range r.Loops {
		n += l.Sent
	}
	return n
}

// BenchmarkDefaults measures the work of all nodes for one publication, with full replay buffers.
func BenchmarkDefaults(b *testing.B) {
	for _, l := range loads {
		b.Run(l.name, func(b *testing.B) {
			r := l.start(b)
			b.ReportAllocs()
			for b.Loop() {
				r.publish(1)
			}
		})
	}
}

func TestDefaultPublicationAllocs(t *testing.T) {
	const publications = 4000
	// The nodes' periodic work allocates a little, however many publications there are.
	const periodicAllocs = publications / 100

	for _, l := range loads {
		t.Run(l.name, func(t *testing.T) {
			r := l.start(t)
			sentBefore := r.sentMessages()

			allocs := testing.AllocsPerRun(1, func() { r.publish(publications) })

			if want := l.maxAllocs*publications + periodicAllocs; allocs > want {
				t.Errorf("%d publications take %v allocations, want at most %v", publications, allocs, want)
			}

			// AllocsPerRun calls its function twice, and the last run may be incomplete.
			if got, want := r.sentMessages()-sentBefore, (2*publications-r.run)*(1+max(l.subscribers, 1)); got < want {
				t.Errorf("the clients got %d messages, want at least %d events and acknowledgements", got, want)
			}
		})
	}
}
