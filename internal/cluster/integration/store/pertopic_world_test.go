package integration

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/internal/cluster/pertopic"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route"
	"kleeblatt/internal/store/durable"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport"
)

const (
	tenant = "tenant.a"
	room   = "app.room.1"
)

// world is a cluster whose realms keep a history for each topic below app.room.
type world struct {
	*simtest.World
	live    []*simtest.Node
	clients map[*simtest.Loop]map[transport.ConnID]*client
	budget  int
	disks   map[string]*durable.MemoryStorage // nil unless the realms are durable
}

func histories(limits route.TopicLimits) route.TopicHistories {
	return route.TopicHistories{{Match: wamp.Prefix, Pattern: "app.room.", TopicLimits: limits}}
}

func newWorld(t *testing.T, limits route.TopicLimits, budget int, names ...string) *world {
	w := &world{
		World:   simtest.NewWorld(t, 0),
		clients: map[*simtest.Loop]map[transport.ConnID]*client{},
		budget:  budget,
	}
	w.Configure = func(c *simnode.Config) {
		c.Realms, c.TopicHistories = []string{"realm1", "tenant.*"}, histories(limits)
		c.Incarnation.Epoch = uint64(len(w.Nodes) + 1)
		c.Config = func(cfg *config.Config) { cfg.Limits.HistoryBytes = w.budget }
		if w.disks == nil {
			return
		}
		if w.disks[c.Name] == nil {
			w.disks[c.Name] = new(durable.MemoryStorage)
		}
		c.Durable = true
		c.Storage = w.disks[c.Name]
	}
	w.StartCluster(2, names...)
	w.live = slices.Clone(w.Nodes)
	w.Advance(time.Second)
	return w
}

// newDurableWorld returns a cluster whose disks outlive its nodes.
func newDurableWorld(t *testing.T, limits route.TopicLimits, names ...string) *world {
	w := newWorld(t, limits, 0)
	w.disks = map[string]*durable.MemoryStorage{}
	for _, name := range names {
		w.start(name)
	}
	return w
}

func (w *world) start(name string) *simtest.Node {
	n := w.boot(name)
	w.Advance(time.Second)
	return n
}

// boot is start without waiting.
func (w *world) boot(name string) *simtest.Node {
	w.Isolated[name] = false
	w.Refusing[name] = false
	n := w.Start(name, 2)
	for _, other := range w.live {
		w.SetMember(n, other, true)
		w.SetMember(other, n, true)
	}
	w.live = append(w.live, n)
	return n
}

func (w *world) kill(n *simtest.Node) {
	w.Kill(n)
	w.live = slices.DeleteFunc(w.live, func(x *simtest.Node) bool { return x == n })
}

// declareDead lets membership notice that a node is gone.
func (w *world) declareDead(n *simtest.Node) {
	for _, other := range w.live {
		w.SetMember(other, n, false)
	}
	w.Advance(3 * time.Second)
}

// stop shuts a node down gracefully.
func (w *world) stop(n *simtest.Node) {
	n.Leave(0)
	w.Advance(100 * time.Millisecond)
	n.Drain()
	w.Advance(100 * time.Millisecond)
	n.Retire()
	w.Run()
	w.until("the node has retired", n.Retired)
	w.kill(n)
	if err := n.Cluster().FlushStorage(); err != nil {
		w.T.Fatal(err)
	}
}

func (w *world) until(what string, holds func() bool) {
	w.T.Helper()
	for i := 0; !holds(); i++ {
		if i == 2000 {
			w.T.Fatalf("timed out until %s", what)
		}
		w.Advance(5 * time.Millisecond)
	}
}

func stats(n *simtest.Node) pertopic.Stats { return n.Cluster().Report().Histories }

// holders returns the running nodes that have any topic.
func (w *world) holders() []*simtest.Node {
	return slices.DeleteFunc(slices.Clone(w.live), func(n *simtest.Node) bool { return stats(n).Topics == 0 })
}

// message is a decoded WAMP message.
type message []any

func (m message) is(t wamp.MessageType) bool { return m != nil && m[0] == float64(t) }

// events returns the arguments of a RESULT.
func (m message) events() (events []map[string]any) {
	if len(m) > 3 {
		for _, e := range m[3].([]any) {
			events = append(events, e.(map[string]any))
		}
	}
	return events
}

// texts returns the first argument of each event in a RESULT.
func (m message) texts() (texts []string) {
	for _, e := range m.events() {
		texts = append(texts, e["args"].([]any)[0].(string))
	}
	return texts
}

func (m message) complete() bool { return m[2].(map[string]any)["complete"] != false }

// client is a JSON session that follows the protocols of resume and last.
type client struct {
	*simtest.Client
	w         *world
	session   uint64
	authID    string
	requests  int
	responses map[int]message
	goodbye   string // the reason of the router's GOODBYE

	subscription uint64
	position     any
	seen         [][2]uint64
	gaps         []any

	lastCall int     // the request of kleeblatt.session.last
	past     message // its RESULT
	got      []string
	live     []string // every EVENT since the first result

	positionAtResult any
	positionCount    int
}

func (w *world) join(n *simtest.Node, worker int, realm string) *client {
	c := &client{w: w}
	c.connect(n, worker, realm)
	return c
}

func (c *client) connect(n *simtest.Node, worker int, realm string) {
	l := n.Loops[worker]
	w := c.w
	if w.clients[l] == nil {
		w.clients[l] = map[transport.ConnID]*client{}
		l.OnSend = func(to transport.ConnID, body []byte) {
			if c := w.clients[l][to]; c.Loop == l && c.Conn == to { // not a connection that it has abandoned
				c.receive(body)
			}
		}
	}
	c.Client = l.Connect(wamp.JSON, 1<<24)
	c.responses = map[int]message{}
	w.clients[l][c.Conn] = c
	c.Send(fmt.Appendf(nil, `[1,%q,{"roles":{"publisher":{},"subscriber":{},"caller":{}}}]`, realm))
}

func (c *client) receive(body []byte) {
	var m message
	if err := json.Unmarshal(body, &m); err != nil {
		c.w.T.Fatal(err)
	}
	switch {
	case m.is(wamp.Welcome):
		c.session = uint64(m[1].(float64))
		c.authID = m[2].(map[string]any)["authid"].(string)
	case m.is(wamp.Goodbye):
		c.goodbye = m[2].(string)
	case m.is(wamp.Error):
		c.responses[int(m[2].(float64))] = m
	case m.is(wamp.Event) && uint64(m[1].(float64)) == c.subscription:
		c.seen = append(c.seen, [2]uint64{c.subscription, uint64(m[2].(float64))})
		if c.past != nil {
			text := m[4].([]any)[0].(string)
			c.got = append(c.got, text)
			c.live = append(c.live, text)
		}
	case m.is(wamp.Event):
		if args := m[4].([]any); len(args) == 2 { // a position, not an update of presence
			c.position, c.seen, c.gaps = args[0], nil, append(c.gaps, args[1].([]any)...)
			c.positionCount++
		}
	default:
		request := int(m[1].(float64))
		c.responses[request] = m
		if request == c.lastCall {
			c.past, c.got = m, m.texts()
			c.positionAtResult = c.position
		} else if m.is(wamp.Subscribed) && request == -c.lastCall {
			c.subscription = uint64(m[2].(float64))
		}
	}
}

// send passes a request to the session's loop, without running the world.
func (c *client) send(t wamp.MessageType, rest ...any) (request int) {
	c.requests++
	b, err := json.Marshal(append([]any{int(t), c.requests}, rest...))
	if err != nil {
		c.w.T.Fatal(err)
	}
	c.Loop.Handler.Received(c.Conn, b)
	c.Loop.Due = true
	return c.requests
}

func (c *client) await(request int) message {
	c.w.T.Helper()
	c.w.Run()
	c.w.until("the response arrives", func() bool { return c.responses[request] != nil })
	return c.responses[request]
}

type dict = map[string]any

func (c *client) publish(topic, text string, options dict) {
	c.w.T.Helper()
	all := dict{"acknowledge": true}
	for k, v := range options {
		all[k] = v
	}
	if m := c.await(c.send(wamp.Publish, all, topic, []string{text})); !m.is(wamp.Published) {
		c.w.T.Fatalf("publishing to %s returned %v, want PUBLISHED", topic, m)
	}
}

func (c *client) sendSubscribe(topic string, options dict) int {
	c.lastCall = -(c.requests + 1)
	return c.send(wamp.Subscribe, options, topic)
}

func (c *client) subscribe(topic string, options dict) *client {
	c.w.T.Helper()
	if m := c.await(c.sendSubscribe(topic, options)); !m.is(wamp.Subscribed) {
		c.w.T.Fatalf("subscribing to %s returned %v, want SUBSCRIBED", topic, m)
	}
	return c
}

// keep subscribes to the room with x_keep, and resumes from the client's position if it has one.
func (c *client) keep() *client { return c.keepTopic(room) }

func (c *client) keepTopic(topic string) *client {
	c.w.T.Helper()
	c.await(c.send(wamp.Subscribe, dict{"x_keep": true}, wamp.TopicPosition))
	c.subscribe(topic, dict{"x_keep": true})
	if m := c.await(c.send(wamp.Call, dict{}, wamp.ProcedureResume,
		[]any{c.position, c.seen, []uint64{c.subscription}})); !m.is(wamp.Result) {
		c.w.T.Fatalf("resuming %s returned %v, want a RESULT", topic, m)
	}
	return c
}

func (c *client) sendLast(n int) int {
	c.lastCall = c.requests + 1
	return c.send(wamp.Call, dict{}, wamp.ProcedureLast, []any{c.subscription, n})
}

func (c *client) last(n int) message { return c.await(c.sendLast(n)) }

func (c *client) getEvents(keywords dict) message {
	return c.await(c.send(wamp.Call, dict{}, wamp.ProcedureGetEvents, []any{c.subscription}, keywords))
}

// read returns the history of a topic as a new session gets it.
func (w *world) read(n *simtest.Node, realm, topic string) []string {
	w.T.Helper()
	c := w.join(n, 1, realm).subscribe(topic, dict{})
	defer c.Disconnect()
	m := c.last(1000)
	if !m.is(wamp.Result) {
		w.T.Fatalf("reading the last events of %s returned %v, want a RESULT", topic, m)
	}
	return m.texts()
}

// expectWhole checks that every node returns these events of the room, without a notice.
func (w *world) expectWhole(want ...string) {
	w.T.Helper()
	for _, n := range w.live {
		if m := w.readRoom(n); !m.complete() || !slices.Equal(m.texts(), want) {
			w.T.Fatalf("%s returns %q with the details %v, want %q", n.Name(), m.texts(), m[2], want)
		}
	}
}

// expectAbsent checks that a node's reads are incomplete because of these nodes.
func (w *world) expectAbsent(n *simtest.Node, names ...string) {
	w.T.Helper()
	if m := w.readRoom(n); m.complete() || !slices.Equal(stats(n).AbsentNodes, names) {
		w.T.Fatalf("%s reads with the details %v and misses %q, want %q", n.Name(), m[2], stats(n).AbsentNodes, names)
	}
}

func (w *world) readRoom(n *simtest.Node) message {
	w.T.Helper()
	c := w.join(n, 1, tenant).subscribe(room, dict{})
	defer c.Disconnect()
	m := c.getEvents(dict{})
	if !m.is(wamp.Result) {
		w.T.Fatalf("reading the room's history returned %v, want a RESULT", m)
	}
	return m
}

// publishVia publishes to the room through a node.
func (w *world) publishVia(n *simtest.Node, texts ...string) {
	w.T.Helper()
	c := w.join(n, 0, tenant)
	defer c.Disconnect()
	for _, text := range texts {
		c.publish(room, text, nil)
	}
}

func (w *world) forget(on *simtest.Node, name string) {
	w.T.Helper()
	on.Later(0, func() {
		if !on.Cluster().Forget(name) {
			w.T.Errorf("%s cannot forget %s", on.Name(), name)
		}
	})
	w.Run()
}

func (w *world) clear(n *simtest.Node, realm, topic string) (err error) {
	w.T.Helper()
	finished := false
	n.Later(0, func() {
		n.Cluster().ClearTopicHistory(realm, topic, "", func(result error) {
			err = result
			finished = true
		})
	})
	w.Run()
	w.until("clear has finished", func() bool { return finished })
	return err
}

// cutOff partitions a node, and waits until all nodes have noticed.
func (w *world) cutOff(n *simtest.Node) {
	w.SetPartitioned(n, true)
	w.Advance(simtest.IdleDetection + time.Minute)
}

func (w *world) heal(n *simtest.Node) {
	w.SetPartitioned(n, false)
	w.Advance(2 * simtest.IdleDetection)
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}
