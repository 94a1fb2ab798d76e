package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"hash/fnv"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"kleeblatt/internal/node"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// clusters holds the single node and the three-node cluster that all tests share. Tests are
// isolated by using their own topics and procedures.
var clusters struct {
	one, three []*node.Node
	played     map[string]*testing.T // tests that have used the clusters, by name
}

func startClusters() (err error) {
	clusters.played = map[string]*testing.T{}
	clusters.one, err = startJoined(1, memberWords)
	if err == nil {
		clusters.three, err = startJoined(3, memberWords)
	}
	return err
}

func closeClusters() { closeAll(slices.Concat(clusters.one, clusters.three)) }

// enter must be called before a test uses the shared clusters. It restarts them for each round of
// -count, because the test would otherwise find the events that it stored in the last round.
func enter(t *testing.T) {
	t.Helper()
	if before := clusters.played[t.Name()]; before != nil && before != t {
		closeClusters()
		if err := startClusters(); err != nil {
			t.Fatal(err)
		}
	}
	clusters.played[t.Name()] = t
}

// The realms of every node: two with default settings, and others with special settings.
const (
	realm       = "realm1"
	otherRealm  = "realm2"
	strictRealm = "strict.realm"
	plainRealm  = "plain.realm" // without payload passthru mode
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *throughSidecar {
		skipDifferences()
	}
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		// Tests with their own nodes spend most of their time waiting.
		f.Value.Set(fmt.Sprint(platform.LimitParallel(8)))
	}
	var err error
	rulesPath, err = writeRules()
	if err == nil {
		err = startClusters()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	os.Remove(rulesPath)
	closeClusters()
	err = goleak.Find()
	for tries := 0; err != nil && tries < 10; tries++ { // closing the membership does not wait for a probe in flight
		err = goleak.Find()
	}
	if code == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// rulesPath is the configuration file of all nodes.
var rulesPath string

// startJoined starts a cluster of n nodes. words returns the flags for each node name.
func startJoined(n int, words func(name string) []string) ([]*node.Node, error) {
	var nodes []*node.Node
	for i := range n {
		w := words(fmt.Sprintf("n%d", i+1))
		if i > 0 {
			w = append(w, "--join", nodes[0].GossipAddr())
		}
		nd, err := startNode(w...)
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, nd)
	}
	for _, nd := range nodes {
		if err := nd.WaitReady(patience); err != nil {
			return nodes, err
		}
	}
	return nodes, settled(nodes)
}

// memberWords returns the flags of a cluster node.
func memberWords(name string) []string {
	return append([]string{"--name", name, "--config", rulesPath, "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0",
		"--realm", realm, "--realm", otherRealm, "--realm", strictRealm + ",strict", "--realm",
		plainRealm + ",no-passthru", "--realm", metaRealm, "--realm", killRealm, "--realm", ruledRealm, "--realm",
		proofRealm, "--realm", tenantRealms, "--bridge", realm, "--longpoll", "accepted"}, historyWords...)
}

func startNode(words ...string) (*node.Node, error) {
	cfg, err := config.Parse(append([]string{"--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--workers", "2"},
		words...))
	if err != nil {
		return nil, err
	}

	// The scripted callees expect their invocations as 1, 2 and so on.
	overrides := node.Overrides{Worker: func(c *session.Config) { c.NumbersInvocationsFromOne = true }}
	return node.StartWith(cfg, slog.New(slog.DiscardHandler), node.Options{Overrides: overrides})
}

// settled waits until all nodes reach each other and have equal routing tables.
func settled(nodes []*node.Node) error {
	differs := func(n *node.Node) bool { return n.Digest() != nodes[0].Digest() || n.Reachable() != len(nodes)-1 }
	if !task.Within(context.Background(), patience, 100*time.Microsecond, func() bool {
		return !slices.ContainsFunc(nodes, differs)
	}) {
		return fmt.Errorf("the tables of %d nodes are not equal after %v", len(nodes), patience)
	}
	return nil
}

// place is a test's environment. It chooses the node, serializer and transport of each session.
type place struct {
	*testing.T
	nodes []*node.Node
	count int // sessions so far
	begun map[uint64]string
	salt  int // start of the serializer rotation
}

func at(t *testing.T, nodes []*node.Node) *place {
	h := fnv.New32a()
	h.Write([]byte(t.Name()))
	return &place{T: t, nodes: nodes, salt: int(h.Sum32() % 997)}
}

// both runs the one-node and three-node subtests concurrently and waits for them. They use separate
// nodes, so they cannot interfere. With -short, only the three-node subtest runs.
func both(t *testing.T, one, three func(t *testing.T)) {
	t.Helper()
	var parts sync.WaitGroup
	if !testing.Short() {
		parts.Go(func() { t.Run("one node", one) })
	}
	parts.Go(func() { t.Run("three nodes", three) })
	parts.Wait()
}

// three runs f on a new three-node cluster. words returns the flags for each node name.
func three(t *testing.T, f func(p *place), words func(name string) []string) {
	t.Helper()
	nodes, err := startJoined(3, words)
	t.Cleanup(func() { closeAll(nodes) })
	if err != nil {
		t.Fatal(err)
	}
	f(at(t, nodes))
}

// closeAll closes the nodes concurrently, because each may wait for messages in flight.
func closeAll(nodes []*node.Node) {
	var all sync.WaitGroup
	for _, n := range nodes {
		all.Go(func() { closeNode(n) })
	}
	all.Wait()
}

// mortal runs f on a new three-node cluster with a short leave grace, for tests that stop a node.
func mortal(t *testing.T, f func(p *place)) {
	t.Helper()
	t.Parallel()
	t.Run("three nodes", func(t *testing.T) {
		three(t, f, func(name string) []string { return append(memberWords(name), "--leave-grace", "300ms") })
	})
}

// everywhere runs f twice: with all sessions on one node, and with sessions spread over three
// nodes.
func everywhere(t *testing.T, f func(p *place)) {
	t.Helper()
	enter(t)
	both(t, func(t *testing.T) { f(at(t, clusters.one)) }, func(t *testing.T) { f(at(t, clusters.three)) })
}

// here runs f on the shared single node, for rows that involve one session.
func here(t *testing.T, f func(p *place)) {
	t.Helper()
	enter(t)
	f(at(t, clusters.one))
}

// watched is like here, but also checks that two other sessions keep exchanging events undisturbed.
func watched(t *testing.T, f func(p *place)) {
	t.Helper()
	enter(t)
	p := at(t, clusters.one)
	p.undisturbed(func() { f(p) })
}

// alone runs f as a parallel test on a new node with the given flags.
func alone(t *testing.T, f func(p *place), words ...string) {
	t.Helper()
	t.Parallel()
	single(t, f, words...)
}

func single(t *testing.T, f func(p *place), words ...string) {
	t.Helper()
	n, err := startNode(append([]string{"--gossip", "off"}, words...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeNode(n) })
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	f(at(t, []*node.Node{n}))
}

// withNewCluster is like everywhere, but starts new nodes with the given flags.
func withNewCluster(t *testing.T, f func(p *place), words ...string) {
	t.Helper()
	t.Parallel()
	both(t, func(t *testing.T) { single(t, f, words...) }, func(t *testing.T) {
		three(t, f, func(name string) []string {
			return append([]string{"--name", name, "--gossip", "127.0.0.1:0", "--link", "127.0.0.1:0"}, words...)
		})
	})
}

// within runs f as a subtest on the same nodes.
func (p *place) within(name string, f func(p *place)) {
	p.Helper()
	p.Run(name, func(t *testing.T) { f(at(t, p.nodes)) })
}

// uri returns a URI that is unique to this test.
func (p *place) uri(last string) string {
	return "t." + clean(p.Name()) + "." + last
}

// speech is the serializer and transport of a connection.
type speech struct {
	ser     wamp.Serializer
	ws      bool
	batched bool
	nibble  byte // RawSocket: exponent of the largest message that the client accepts
}

var serializers = []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}

// nextSpeech rotates over serializers and transports.
func (p *place) nextSpeech() speech {
	i := p.salt + p.count
	return speech{ser: serializers[i%3], ws: i/3%2 == 1, batched: i/3%4 == 3, nibble: 15}
}

// dial connects to node home and completes the transport handshake, but sends no HELLO.
func (p *place) dial(name string, home int, s speech) *peer {
	p.Helper()
	c := p.connection(home)
	q := &peer{t: p.T, name: name, conn: c, ser: s.ser, home: home}
	var err error
	if s.ws {
		q.wire, err = openWebSocket(c, s.ser, s.batched)
	} else {
		q.wire, err = openRaw(c, s.ser, s.nibble)
	}
	if err != nil {
		p.Fatalf("the transport handshake of %s failed: %v", name, err)
	}
	return q
}

// connection opens a plain TCP connection to node home.
func (p *place) connection(home int) net.Conn {
	p.Helper()
	address, err := clientURL(p.nodes[home])
	if err != nil {
		p.Fatal(err)
	}
	u, err := url.Parse(address)
	if err != nil {
		p.Fatal(err)
	}
	c, err := net.Dial("tcp", u.Host)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { c.Close() })
	c.SetReadDeadline(time.Now().Add(patience))
	return c
}

// connect dials the next node with the next serializer.
func (p *place) connect(name string) *peer {
	p.Helper()
	return p.connectOn(name, p.count)
}

func (p *place) connectOn(name string, home int) *peer {
	p.Helper()
	s := p.nextSpeech()
	p.count++
	return p.dial(name, home%len(p.nodes), s)
}

// allRoles is a HELLO.Details.roles value with all four roles and the commonly used features.
const allRoles = `{"publisher":{},"subscriber":{},"caller":{"features":{"call_canceling":true,"progressive_call_results":true}},` +
	`"callee":{"features":{"call_canceling":true,"progressive_call_results":true,"shared_registration":true}}}`

// plainRoles announces no feature.
const plainRoles = `{"publisher":{},"subscriber":{},"caller":{},"callee":{}}`

// join opens a session with all roles on the next node.
func (p *place) join(name string) *peer {
	p.Helper()
	return p.joinAs(name, realm, allRoles)
}

// joinOn opens a session on node home, modulo the number of nodes.
func (p *place) joinOn(name string, home int) *peer {
	p.Helper()
	return p.connectOn(name, home).hello(realm, allRoles)
}

func (p *place) joinAs(name, realm, roles string) *peer {
	p.Helper()
	return p.connect(name).hello(realm, roles)
}

// joinIn opens a session with the given serializer and transport.
func (p *place) joinIn(name string, s speech) *peer {
	p.Helper()
	return p.dialAs(name, s, allRoles)
}

// dialAs opens a session with the given serializer, transport and roles.
func (p *place) dialAs(name string, s speech, roles string) *peer {
	p.Helper()
	home := p.count % len(p.nodes)
	p.count++
	return p.dial(name, home, s).hello(realm, roles)
}

// hello sends HELLO and expects WELCOME.
func (p *peer) hello(realm, roles string) *peer {
	p.t.Helper()
	p.send(`[1,%q,{"roles":%s}]`, realm, roles)
	m := p.expect(`[2,"*",{"roles":{"broker":{},"dealer":{}}}]`)
	p.id = num(m[1])
	p.details = m[2].(map[string]any)
	return p
}

// settle waits until all acknowledged subscriptions and registrations have reached every node.
func (p *place) settle() {
	p.Helper()
	if err := settled(p.nodes); err != nil {
		p.Fatal(err)
	}
}

// eventually polls until holds returns true, for changes that propagate between nodes
// asynchronously.
func (p *place) eventually(what string, holds func() bool) {
	p.Helper()
	testutil.Eventually(p.T, patience, 100*time.Microsecond, what, holds)
}

// fence checks that the earlier messages of from delivered nothing to others. It publishes a marker
// event, which must be the next message that each of them receives.
func (p *place) fence(from *peer, others ...*peer) {
	p.Helper()
	fresh := false
	for _, o := range others {
		if o.fence == 0 {
			r := o.nextInternal()
			o.send(`[32,%d,{},%q]`, r, p.uri("fence."+o.name))
			o.fence = num(o.expect(`[33,%d,"*"]`, r)[2])
			fresh = true
		}
	}
	if fresh {
		p.settle()
	}
	for _, o := range others {
		from.send(`[16,%d,{"exclude_me":false},%q]`, from.nextInternal(), p.uri("fence."+o.name))
		o.expect(`[36,%d,"*",{}]`, o.fence)
	}
}

// serve makes s respond to every INVOCATION with its name until the connection closes.
func (p *place) serve(s *peer) {
	done := make(chan struct{})
	p.Cleanup(func() {
		s.conn.Close()
		<-done
	})
	go func() {
		defer close(done)
		for {
			m, err := s.next()
			if err != nil {
				return
			}
			if num(m[0]) != 68 {
				continue
			}
			b, err := encode(s.ser, fmt.Sprintf(`[70,%d,{},[%q]]`, num(m[1]), s.name))
			if err != nil || s.wire.write(b) != nil {
				return
			}
		}
	}()
}

// answeredBy calls the procedure and returns the name of the callee that responded.
func (p *peer) answeredBy(procedure string) string {
	p.t.Helper()
	r := p.call(procedure, `{}`, "")
	m := p.expect(`[50,%d,{},["*"]]`, r)
	name, _ := m[3].([]any)[0].(string)
	return name
}

// undisturbed runs f while two other sessions on the node exchange acknowledged events, and fails
// the test if that exchange breaks.
func (p *place) undisturbed(f func()) {
	p.Helper()
	a := p.joinOn("bystander A", 0)
	b := p.joinOn("bystander B", 0)
	topic := p.uri("bystanders")
	sub := b.subscribe(topic, `{}`)
	stop := make(chan struct{})
	failed := make(chan error, 1)
	go func() {
		for i := 1; ; i++ {
			last := false
			select {
			case <-stop:
				last = true
			default:
			}
			if err := exchange(a, b, topic, sub, i); err != nil || last {
				failed <- err
				return
			}
			testutil.Pace()
		}
	}()
	defer func() {
		close(stop)
		if err := <-failed; err != nil {
			p.Errorf("other sessions were affected: %v", err)
		}
	}()
	f()
}

var errNotMine = errors.New("the event differs from the publication")

// exchange publishes one event and waits for it and its acknowledgement.
func exchange(a, b *peer, topic string, sub uint64, i int) error {
	msg, err := encode(a.ser, fmt.Sprintf(`[16,%d,{"acknowledge":true},%q,[%d]]`, i, topic, i))
	if err != nil {
		return err
	}
	if err := a.wire.write(msg); err != nil {
		return err
	}
	ack, err := a.next()
	if err != nil {
		return err
	}
	if err := matches(ack, `[17,%d,"*"]`, i); err != nil {
		return err
	}
	event, err := b.next()
	if err != nil {
		return err
	}
	if err := matches(event, `[36,%d,%d,{},[%d]]`, sub, num(ack[2]), i); err != nil {
		return errors.Join(errNotMine, err)
	}
	return nil
}
