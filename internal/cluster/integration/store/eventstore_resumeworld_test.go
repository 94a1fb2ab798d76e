package integration

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

// resumeWorld is a simtest.World whose clients speak the resume protocol as docs/build/recovery.md
// describes it.
type resumeWorld struct {
	*simtest.World
	sessions   map[*simtest.Loop]map[transport.ConnID]*session
	maxMessage int          // that new sessions accept
	features   wamp.Feature // that new sessions announce as subscribers, besides the usual ones
	agent      string       // of new subscribers, which keep it when they reconnect
}

func newResumeWorld(t testing.TB, workers int, names ...string) *resumeWorld {
	w := &resumeWorld{
		World:      simtest.NewWorld(t, workers, names...),
		sessions:   map[*simtest.Loop]map[transport.ConnID]*session{},
		maxMessage: 1 << 24,
	}
	w.Advance(time.Second)
	return w
}

// budgetForFiveEvents is a limits.kept_bytes that holds five events of 200 KiB.
const budgetForFiveEvents = 1180 << 10

// newReplayBudgetWorld is like newResumeWorld, and sets limits.kept_bytes.
func newReplayBudgetWorld(t testing.TB, keptBytes, workers int, names ...string) *resumeWorld {
	w := newResumeWorld(t, workers)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) { c.Limits.KeptBytes = keptBytes }
	}
	w.StartCluster(workers, names...)
	w.Advance(time.Second)
	return w
}

func (w *resumeWorld) node(name string) *simtest.Node {
	for _, n := range slices.Backward(w.Nodes) {
		if n.Name() == name {
			return n
		}
	}
	panic("no node " + name)
}

// add starts a node and joins it to the running ones.
func (w *resumeWorld) add(name string) {
	w.Isolated[name] = false
	w.Refusing[name] = false
	n := w.Start(name, w.Nodes[0].Workers())
	for _, other := range w.Nodes {
		if other != n && other == w.node(other.Name()) && !w.Isolated[other.Name()] {
			w.SetMember(n, other, true)
			w.SetMember(other, n, true)
		}
	}
	w.Advance(time.Second)
}

// stop shuts a node down in the order of Node.Drain.
func (w *resumeWorld) stop(name string) {
	n := w.node(name)
	for _, step := range []func(){func() { n.Leave(time.Millisecond) }, n.Drain, n.Retire} {
		step()
		w.Advance(100 * time.Millisecond)
	}
	w.Kill(n)
}

// replicas returns the names of a node's replicas.
func (w *resumeWorld) replicas(name string) []string {
	return w.node(name).Cluster().Roster().Replicas()
}

// session records what a connection receives.
type session struct {
	*simtest.Client
	id       uint64
	request  uint64
	messages [][]any
	onEvent  func(subscription, publication uint64, args []any)
	deaf     bool // the connection is broken: nothing arrives any more
}

func (w *resumeWorld) session(name string, worker int) *session {
	return w.sessionOfAgent(name, worker, "")
}

func (w *resumeWorld) sessionOfAgent(name string, worker int, agent string) *session {
	s := w.hello(name, worker, codec.HelloDetails{Agent: agent})
	s.id = s.messages[0][1].(uint64)
	return s
}

// hello opens a connection and sends HELLO, which the node may refuse.
func (w *resumeWorld) hello(name string, worker int, details codec.HelloDetails) *session {
	l := w.node(name).Loops[worker]
	s := &session{Client: l.Connect(simtest.Serializer, w.maxMessage)}
	if w.sessions[l] == nil {
		w.sessions[l] = map[transport.ConnID]*session{}
		l.OnSend = func(to transport.ConnID, body []byte) { w.sessions[l][to].receive(body) }
	}
	w.sessions[l][s.Conn] = s
	details.Roles = simtest.Roles
	details.Roles.SubscriberFeatures |= wamp.FeatureSubscriptionRevocation | w.features
	s.Send(codec.AppendHello(nil, simtest.Serializer, "realm1", &details))
	return s
}

func (s *session) receive(body []byte) {
	m := codec.ReadValue(simtest.Serializer, body).([]any)
	switch {
	case s.deaf:
	case m[0] == uint64(wamp.Event) && s.onEvent != nil:
		s.onEvent(m[1].(uint64), m[2].(uint64), m[4].([]any))
	default:
		s.messages = append(s.messages, m)
	}
}

// ask sends a request without waiting, and returns its id.
func (s *session) ask(t wamp.MessageType, rest ...any) uint64 {
	s.queue(t, rest...)
	s.World.Run()
	return s.request
}

// queue leaves a request for the loop's next iteration.
func (s *session) queue(t wamp.MessageType, rest ...any) {
	s.request++
	_, p := codec.AppendPayload(nil, simtest.Serializer, append([]any{uint64(t), s.request}, rest...), nil)
	s.Loop.Later(func() { s.Loop.Handler.Received(s.Conn, p.Raw) })
}

// response returns the response to a request, or nil if it has not come.
func (s *session) response(request uint64) []any {
	for _, m := range slices.Backward(s.messages[1:]) {
		if (m[0] == uint64(wamp.Error) && m[2] == request) || (m[0] != uint64(wamp.Error) && m[1] == request) {
			return m
		}
	}
	return nil
}

// await lets time pass until a request has its response.
func (s *session) await(request uint64) []any {
	s.World.T.Helper()
	for range 1000 {
		if m := s.response(request); m != nil {
			return m
		}
		s.World.Advance(10 * time.Millisecond)
	}
	s.World.T.Fatalf("request %d got no response", request)
	return nil
}

func (s *session) close() {
	s.deaf = true
	s.Loop.Reset(s.Conn)
	s.World.Run()
}

func lookup(d any, key string) any {
	for _, p := range d.(codec.Dict) {
		if p.Key == key {
			return p.Value
		}
	}
	return nil
}

// subscriber is an application with kept subscriptions. A topic that ends in a dot is a prefix.
type subscriber struct {
	*session
	w        *resumeWorld
	agent    string
	topics   []string
	names    map[uint64]string
	position any
	seen     []any
	result   codec.Dict // of the last resume

	events []string // "topic:value" if the subscriptions overlap, else "value"
	gaps   []string // "reason node topics"
	after  func()   // runs after each event

	whileResuming func() // runs when the call of resume is queued
}

func (w *resumeWorld) subscriber(node string, topics ...string) *subscriber {
	c := &subscriber{w: w, agent: w.agent, topics: topics, names: map[uint64]string{}}
	c.connect(node)
	return c
}

// connect drops the current session, and resumes at a node.
func (s *subscriber) connect(node string) {
	s.w.T.Helper()
	m := s.await(s.beginResume(node))
	if m[0] != uint64(wamp.Result) {
		s.w.T.Fatalf("resume: %v", m)
	}
	s.result = m[3].([]any)[0].(codec.Dict)
}

// beginResume is connect without waiting for the result. It returns the id of the call.
func (s *subscriber) beginResume(node string) uint64 {
	s.w.T.Helper()
	if s.session != nil {
		s.close()
	}
	s.session = s.w.sessionOfAgent(node, s.w.node(node).Workers()-1, s.agent)
	positions := s.await(s.ask(wamp.Subscribe, codec.Dict{}, wamp.TopicPosition))[2]
	s.onEvent = func(subscription, publication uint64, args []any) {
		if subscription == positions {
			s.onPosition(args[0], args[1].([]any))
			return
		}
		s.seen = append(s.seen, []any{subscription, publication})
		s.events = append(s.events, s.label(subscription)+fmt.Sprint(args[0]))
		if s.after != nil {
			s.after()
		}
	}
	ids := []uint64{}
	for _, topic := range s.topics {
		ids = append(ids, s.subscribe(topic, false))
	}
	s.queue(wamp.Call, codec.Dict{}, wamp.ProcedureResume, []any{s.position, append([]any{}, s.seen...), ids})
	if s.whileResuming != nil {
		s.whileResuming()
	}
	s.w.Run()
	return s.request
}

func (s *subscriber) subscribe(topic string, keep bool) uint64 {
	options := codec.Dict{{Key: "x_keep", Value: keep}}
	if strings.HasSuffix(topic, ".") {
		options = append(options, codec.DictEntry{Key: "match", Value: "prefix"})
	}
	id := s.await(s.ask(wamp.Subscribe, options, topic))[2].(uint64)
	s.names[id] = topic
	if keep {
		s.topics = append(s.topics, topic)
	}
	return id
}

func (s *subscriber) label(subscription uint64) string {
	if !slices.ContainsFunc(s.topics, func(t string) bool { return strings.HasSuffix(t, ".") }) {
		return ""
	}
	return s.names[subscription] + ":"
}

func (s *subscriber) onPosition(position any, gaps []any) {
	s.position = position
	s.seen = nil
	for _, g := range gaps {
		var topics []string
		for _, id := range lookup(g, "subscriptions").([]any) {
			topics = append(topics, s.names[id.(uint64)])
		}
		slices.Sort(topics)
		s.gaps = append(s.gaps,
			strings.Join(
				strings.Fields(fmt.Sprint(lookup(g, "reason"), " ", lookup(g, "node"), " ", strings.Join(topics, ","))),
				" "))
	}
}

// has checks everything that the application has received so far.
func (s *subscriber) has(events string, gaps ...string) {
	s.w.T.Helper()
	if got := strings.Join(s.events, " "); got != events {
		s.w.T.Errorf("events: got %.300q, want %.300q", got, events)
	}
	if !slices.Equal(s.gaps, gaps) {
		s.w.T.Errorf("gaps: got %q, want %q", s.gaps, gaps)
	}
}

// emit publishes without waiting for PUBLISHED, and returns the request id.
func (s *session) emit(topic string, value int, padding int, options ...codec.DictEntry) uint64 {
	return s.ask(wamp.Publish, append(codec.Dict{{Key: "acknowledge", Value: true}}, options...), topic,
		[]any{value, strings.Repeat("x", padding)})
}

// publish publishes these values, and waits for each PUBLISHED.
func (s *session) publish(topic string, values ...int) {
	s.World.T.Helper()
	for _, v := range values {
		if m := s.await(s.emit(topic, v, 0)); m[0] != uint64(wamp.Published) {
			s.World.T.Fatalf("publish: %v", m)
		}
	}
}

const onceSequenceName = "5f3c1a9e7b2d4c6e8a0f1b3d5e7c9a2b"

// oncePublisher publishes with x_once. A value is its own number in the sequence.
type oncePublisher struct {
	*session
	w              *resumeWorld
	sequence       string // onceSequenceName by default
	receipt, after any
	options        codec.Dict // further options of each publication
}

func (p *oncePublisher) connect(node string) {
	if p.session != nil {
		p.close()
	}
	p.session = p.w.session(node, 0)
	p.after = p.receipt
}

func (p *oncePublisher) emit(topic string, n, padding int) uint64 {
	options := []codec.DictEntry{{Key: "x_once", Value: []any{cmp.Or(p.sequence, onceSequenceName), n}}}
	if p.after != nil {
		options = append(options, codec.DictEntry{Key: "x_after", Value: p.after})
		p.after = nil
	}
	return p.session.emit(topic, n, padding, append(options, p.options...)...)
}

func (p *oncePublisher) publish(topic string, values ...int) {
	p.w.T.Helper()
	for _, n := range values {
		p.receipt = lookup(p.await(p.emit(topic, n, 0))[3], "x_receipt")
	}
}

// count returns "from from+1 … to".
func count(from, to int) string {
	var all []string
	for n := from; n <= to; n++ {
		all = append(all, fmt.Sprint(n))
	}
	return strings.Join(all, " ")
}
