//go:build unix

package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	// talkEvery is the publishing interval, which is long enough for a busy machine.
	talkEvery = 2 * time.Millisecond
	// someTalk is the number of new events that proves that events are flowing.
	someTalk = 50
)

// TestProcessSurviveKills kills and restarts each of three nodes, starting with the seed, which has
// no seeds of its own. The survivors lose only the calls to the killed node, and it rejoins
// automatically.
func TestProcessSurviveKills(t *testing.T) {
	c := newCluster(t, 3)
	c.nodes[0].seeds = nil
	for _, p := range c.nodes[1:] {
		p.seeds = p.seeds[:1]
	}
	for _, p := range c.nodes {
		p.start()
	}
	c.awaitMesh()
	for i, victim := range c.nodes {
		begun := time.Now()
		g := gather(t, c, victim)
		gathered := time.Now()
		g.killed(i == 0)
		killed := time.Now()
		g.back()
		t.Logf("%s: setup took %v, failover %v, rejoining %v", victim.name, gathered.Sub(begun), killed.Sub(gathered), time.Since(killed))
		g.leave()
	}
}

// gathering is the set of clients on all nodes while one node is killed and restarted.
type gathering struct {
	t         *testing.T
	c         *cluster
	victim    *proc
	clients   map[*proc]*client.Client // each reconnects only to its own node
	listeners map[*proc]*listener      // by node
	talkers   map[*proc]*talker        // by node
	hang      hanging                  // its callee is on the victim and does not reconnect
	epoch     uint64                   // of the victim's previous incarnation
}

func chat(p *proc) string { return "com.chat." + p.name }

// gather connects a client to each node, and waits until all of them receive each other's events.
func gather(t *testing.T, c *cluster, victim *proc) *gathering {
	t.Helper()
	g := &gathering{t: t, c: c, victim: victim, clients: map[*proc]*client.Client{}, listeners: map[*proc]*listener{},
		talkers: map[*proc]*talker{}}
	var topics []string
	for _, p := range c.nodes {
		topics = append(topics, chat(p))
	}
	for i, p := range c.nodes {
		cfg := client.Config{Serializer: []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[i%3]}
		g.clients[p] = connect(t, cfg, []string{p.ws(), p.rs()}[i%2])
		g.listeners[p] = listen(t, g.clients[p], topics...)
		register(t, g.clients[p], "com.shared", wamp.RoundRobin, p.name)
	}
	g.hang = hang(t, connect(t, client.Config{NoReconnect: true}, victim.ws()), "com.hang")
	c.awaitMesh()
	for _, p := range c.nodes {
		g.talkers[p] = talk(t, g.clients[p], chat(p), talkEvery)
	}
	g.hearMore(c.nodes, c.nodes)
	s, err := victim.cluster()
	if err != nil {
		t.Fatal(err)
	}
	g.epoch = s.Epoch
	return g
}

// hearMore waits until each listener has received new events from each talker.
func (g *gathering) hearMore(listeners, talkers []*proc) {
	g.t.Helper()
	for _, p := range listeners {
		for _, q := range talkers {
			if p != q { // publishers do not receive their own events
				g.listeners[p].await(p.name, chat(q), int(g.talkers[q].last.Load())+someTalk)
			}
		}
	}
}

// killed kills the victim while calls to it are pending, and checks the survivors. If untilHidden
// is set, it also waits until membership has detected the failure.
func (g *gathering) killed(untilHidden bool) {
	g.t.Helper()
	survivors := g.c.others(g.victim)
	var calls []*client.PendingCall
	for _, p := range survivors {
		calls = append(calls, g.hang.call(g.t, g.clients[p]))
	}
	g.victim.kill()
	canceled(g.t, time.Now(), calls...)
	for _, p := range survivors {
		if seen := answers(g.t, g.clients[p], "com.shared", 6); seen[g.victim.name] > 0 || len(seen) != 2 {
			g.t.Errorf("after killing %s, calls from %s reached %v", g.victim.name, p.name, seen)
		}
	}
	g.hearMore(survivors, survivors)
	if untilHidden {
		for _, p := range survivors {
			eventually(g.t, g.victim.name+" is hidden", func() bool { return p.state(g.victim) == "hidden" })
		}
		g.c.awaitMesh()
	}
}

// back restarts the victim. Its reconnecting client must return, and its other sessions must be
// gone.
func (g *gathering) back() {
	g.t.Helper()
	g.victim.start()
	g.c.awaitMesh()
	g.hearMore(g.c.nodes, g.c.nodes)
	g.c.awaitMesh() // includes the entries that its client has restored
	for _, p := range g.c.nodes {
		if seen := answers(g.t, g.clients[p], "com.shared", 6); len(seen) != 3 {
			g.t.Errorf("after restarting %s, calls from %s reached %v", g.victim.name, p.name, seen)
		}
		if _, err := call(g.t, g.clients[p], g.hang.procedure); !client.HasURI(err, wamp.ErrNoSuchProcedure) {
			g.t.Errorf("calling a callee of the previous incarnation of %s from %s: %v", g.victim.name, p.name, err)
		}
		g.checkParts(p)
	}
}

// checkParts checks that p has one table per node, and that the victim's is from its new
// incarnation.
func (g *gathering) checkParts(p *proc) {
	g.t.Helper()
	s, err := p.cluster()
	if err != nil {
		g.t.Fatal(err)
	}
	owners := map[string]int{}
	for _, part := range s.Parts {
		owners[part.Owner]++
		if part.Owner == g.victim.name && part.Epoch <= g.epoch {
			g.t.Errorf("%s still has %s's table of the old epoch %d", p.name, part.Owner, part.Epoch)
		}
	}
	for _, q := range g.c.nodes {
		if owners[q.name] != 1 {
			g.t.Errorf("%s holds %d tables of %s", p.name, owners[q.name], q.name)
		}
	}
}

// leave stops the talkers. It checks that no event was duplicated, and that none was lost between
// the survivors.
func (g *gathering) leave() {
	g.t.Helper()
	for _, q := range g.c.nodes {
		last, err := g.talkers[q].stop()
		if err != nil && q != g.victim {
			g.t.Error(err)
		}
		for _, p := range g.c.nodes {
			switch {
			case p == q:
			case p == g.victim || q == g.victim:
				g.listeners[p].await(p.name, chat(q), last)
				g.listeners[p].growing(p.name, chat(q))
			default:
				g.listeners[p].complete(p.name, chat(q), 1, last)
			}
		}
	}
	for _, cl := range g.clients {
		cl.Close()
	}
}

// TestProcessSurviveStall freezes a node for three seconds. Calls to it fail promptly, and
// publishers are not blocked for longer than the stall. When it resumes, it receives everything
// that was published meanwhile.
func TestProcessSurviveStall(t *testing.T) {
	c := startCluster(t, 3)
	first, stalled, third := c.nodes[0], c.nodes[1], c.nodes[2]
	at, heard := map[*proc]*client.Client{}, map[*proc]*listener{}
	for _, p := range c.nodes {
		at[p] = connect(t, client.Config{Serializer: wamp.MsgPack}, p.rs())
		heard[p] = listen(t, at[p], "com.small", "com.bulk")
		register(t, at[p], "com.shared", wamp.RoundRobin, p.name)
	}
	hang := hang(t, at[stalled], "com.hang")
	c.awaitMesh()
	small, bulk := connect(t, client.Config{}, first.ws()), connect(t, client.Config{Serializer: wamp.CBOR}, third.ws())
	calls := []*client.PendingCall{hang.call(t, at[first]), hang.call(t, at[third])}

	stalled.signal(syscall.SIGSTOP)
	since := time.Now()
	t.Cleanup(func() { stalled.Cmd.Process.Signal(syscall.SIGCONT) })
	talk := talk(t, small, "com.small", talkEvery)
	published := publishBulk(t, bulk, "com.bulk")
	canceled(t, since, calls...)
	for _, p := range []*proc{first, third} {
		if seen := answers(t, at[p], "com.shared", 6); seen[stalled.name] > 0 || len(seen) != 2 {
			t.Errorf("while %s is frozen, calls from %s reached %v", stalled.name, p.name, seen)
		}
	}
	heard[first].await(first.name, "com.bulk", bulkEvents)
	const stall = 3 * time.Second
	heard[third].await(third.name, "com.small", int(stall/talkEvery))
	if err := <-published; err != nil {
		t.Error(err)
	}

	stalled.signal(syscall.SIGCONT)
	c.awaitMesh()
	last, err := talk.stop()
	if err != nil {
		t.Error(err)
	}
	for _, p := range c.nodes {
		heard[p].complete(p.name, "com.small", 1, last)
		heard[p].complete(p.name, "com.bulk", 1, bulkEvents)
	}
	if seen := answers(t, at[first], "com.shared", 6); len(seen) != 3 {
		t.Errorf("after the stall, calls reached %v", seen)
	}
}

// bulkEvents of bulkBytes each are twice the backlog at which a lane pauses its publishers, but fit
// in its window.
const (
	bulkEvents = 250
	bulkBytes  = 64 << 10
)

func publishBulk(t *testing.T, c *client.Client, topic string) <-chan error {
	done := make(chan error, 1)
	filler := strings.Repeat("x", bulkBytes)
	go func() {
		for i := range bulkEvents {
			if _, err := c.Publish(t.Context(), topic, client.Args(i+1, filler), nil); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}()
	return done
}

// TestProcessSurviveMany checks that a session's events reach every node in order and exactly once,
// and are sent to each node only once (P8).
func TestProcessSurviveMany(t *testing.T) {
	c := startCluster(t, 3)
	const events = 100_000
	from := c.nodes[0]
	heard := map[*proc]*listener{}
	for i, p := range c.others(from) {
		heard[p] = listen(t, connect(t, client.Config{Serializer: wamp.MsgPack}, []string{p.rs(), p.ws()}[i]), "com.many")
	}
	pub := connect(t, client.Config{Serializer: wamp.MsgPack}, from.rs())
	c.awaitMesh()
	before := map[*proc]float64{}
	for p := range heard {
		before[p] = from.metric("kleeblatt_relay_out_total", p.name)
	}
	ctx, cancel := contextOf(t)
	defer cancel()
	for n := range events {
		if _, err := pub.Publish(ctx, "com.many", client.Args(n+1), nil); err != nil {
			t.Fatal(err)
		}
	}
	for p, l := range heard {
		l.complete(p.name, "com.many", 1, events)
		if sent := from.metric("kleeblatt_relay_out_total", p.name) - before[p]; sent != events {
			t.Errorf("%v frames for %s, want %d", sent, p.name, events)
		}
	}
}
