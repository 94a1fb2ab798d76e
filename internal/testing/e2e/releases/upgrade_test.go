//go:build unix

package releases

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// These tests check routing before, during and after an upgrade.

// town is a cluster with one client per node, each of which is a subscriber and a callee.
type town struct {
	*e2e.Cluster
	at    map[*e2e.Node]*client.Client
	heard map[*e2e.Node]chan string
	sent  int

	epochs map[string]uint64 // by node, at the last check
}

// found returns a cluster that has not been started yet, a node for each program.
func found(t *testing.T, programs ...func() (string, error)) *town {
	t.Helper()
	w := &town{
		Cluster: e2e.NewCluster(t, len(programs)),
		at:      map[*e2e.Node]*client.Client{},
		heard:   map[*e2e.Node]chan string{},
		epochs:  map[string]uint64{},
	}
	for i, p := range w.Nodes {
		p.Program = programs[i]
	}
	return w
}

// settle starts the nodes and their clients.
func (tw *town) settle() {
	tw.T.Helper()
	for _, p := range tw.Nodes {
		p.Start()
	}
	tw.AwaitMesh()
	tw.connectClients()
}

func (tw *town) connectClients() {
	t := tw.T
	t.Helper()
	for i, p := range tw.Nodes {
		c := e2e.Connect(t, client.Config{Serializer: []wamp.Serializer{wamp.JSON, wamp.MsgPack, wamp.CBOR}[i%3]},
			p.WS())
		tw.at[p], tw.heard[p] = c, e2e.Subscribe(t, c, "com.news")
		e2e.Register(t, c, "com.at."+p.Name, wamp.Single, p.Name)
		e2e.Register(t, c, "com.any", wamp.RoundRobin, p.Name)
	}
	tw.awaitRoutes()
	tw.retain()
}

// retain publishes the event that hasKept expects.
func (tw *town) retain() {
	t := tw.T
	t.Helper()
	ctx, cancel := e2e.Context(t)
	defer cancel()
	keep := &client.PublishOptions{Acknowledge: true, RawOptions: json.RawMessage(`{"acknowledge":true,"retain":true}`)}
	if _, err := tw.at[tw.Nodes[0]].Publish(ctx, "com.kept", client.Args("kept"), keep); err != nil {
		t.Fatal(err)
	}
}

// awaitRoutes waits until the clients have reconnected and all nodes route to them.
func (tw *town) awaitRoutes() {
	tw.T.Helper()
	for _, p := range tw.Nodes {
		e2e.Eventually(tw.T, "all clients are known at "+p.Name, func() bool {
			for _, q := range tw.Nodes {
				if got, err := e2e.Call(tw.T, tw.at[p], "com.at."+q.Name); err != nil || got != `["`+q.Name+`"]` {
					return false
				}
			}
			return tw.meta(p, "wamp.registration.count_callees", tw.id(p, "registration", "com.any")) ==
				fmt.Sprint("[", len(tw.Nodes), "]") &&
				tw.meta(p, "wamp.subscription.count_subscribers", tw.id(p, "subscription", "com.news")) ==
					fmt.Sprint("[", len(tw.Nodes), "]")
		})
	}
	tw.AwaitMesh()
}

// meta calls a meta procedure through p, and returns the result, or "" on an error.
func (tw *town) meta(p *e2e.Node, procedure string, args ...any) string {
	got, err := e2e.Call(tw.T, tw.at[p], procedure, args...)
	if err != nil {
		return ""
	}
	return got
}

// id returns the id that p has for a subscription or registration.
func (tw *town) id(p *e2e.Node, kind, uri string) (id uint64) {
	fmt.Sscanf(tw.meta(p, "wamp."+kind+".lookup", uri), "[%d]", &id)
	return id
}

// works checks every feature that crosses nodes, for each pair of nodes.
func (tw *town) works(when string) {
	tw.T.Helper()
	ctx, cancel := e2e.Context(tw.T)
	defer cancel()
	for _, p := range tw.Nodes {
		tw.sent++
		news := fmt.Sprintf("%d from %s", tw.sent, p.Name)
		if _, err := tw.at[p].Publish(ctx, "com.news", client.Args(news),
			&client.PublishOptions{Acknowledge: true, IncludeMe: true}); err != nil {
			tw.T.Errorf("%s: %s cannot publish: %v", when, p.Name, err)
		}
		for _, q := range tw.Nodes {
			if got := e2e.NextEvent(tw.T, tw.heard[q]); got != `["`+news+`"]` {
				tw.T.Errorf("%s: %s received %s, want %q", when, q.Name, got, news)
			}
		}
		if seen := e2e.ResultsByCallee(tw.T, tw.at[p], "com.any", 2*len(tw.Nodes)); len(seen) != len(tw.Nodes) {
			tw.T.Errorf("%s: only the callees %v responded to %s", when, seen, p.Name)
		}
		for _, q := range tw.Others(p) {
			if _, err := tw.at[p].Register(ctx, "com.at."+q.Name, nil, nil); !client.HasURI(err,
				wamp.ErrProcedureAlreadyExists) {
				tw.T.Errorf("%s: registering the procedure of %s again at %s: %v", when, q.Name, p.Name, err)
			}
		}
		tw.hasKept(p)
		for _, uri := range [][2]string{{"registration", "com.any"}, {"subscription", "com.news"}} {
			if a, b := tw.id(p, uri[0], uri[1]), tw.id(tw.Nodes[0], uri[0], uri[1]); a != b || a == 0 {
				tw.T.Errorf("%s: on %s the %s has id %d, but on %s %d", when, p.Name, uri[0], a, tw.Nodes[0].Name, b)
			}
		}
	}
	tw.testaments(when)
	tw.complained(when)
}

// hasKept waits until a subscriber on p receives the retained event.
func (tw *town) hasKept(p *e2e.Node) {
	tw.T.Helper()
	e2e.Eventually(tw.T, "the retained event is at "+p.Name, func() bool {
		c := e2e.JoinRaw(tw.T, p.Client, e2e.Protocol{WebSocket: true, Serializer: wamp.JSON}, 0)
		defer c.Conn.Close()
		c.Send([]byte(`[32,1,{"get_retained":true},"com.kept"]`))
		c.Expect(wamp.Subscribed)
		c.Conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		m, err := c.Next()
		return err == nil && m.Type == wamp.Event
	})
}

// testaments checks that a testament on any node reaches the subscribers on all nodes.
func (tw *town) testaments(when string) {
	tw.T.Helper()
	for _, p := range tw.Nodes {
		successor := e2e.Connect(tw.T, client.Config{NoReconnect: true}, p.WS())
		tw.sent++
		last := fmt.Sprintf("%d, the last of %s", tw.sent, p.Name)
		if _, err := e2e.Call(tw.T, successor, "wamp.session.add_testament", "com.news", []any{last},
			map[string]any{}); err != nil {
			tw.T.Errorf("%s: a testament at %s: %v", when, p.Name, err)
			continue
		}
		successor.Close()
		for _, q := range tw.Nodes {
			if got := e2e.NextEvent(tw.T, tw.heard[q]); got != `["`+last+`"]` {
				tw.T.Errorf("%s: %s received %s, want %q", when, q.Name, got, last)
			}
		}
	}
}

// complained fails the test if a node has counted unreadable data or a problem with a peer.
func (tw *town) complained(when string) {
	tw.T.Helper()
	for _, p := range tw.Nodes {
		for _, m := range [][2]string{
			{"kleeblatt_dropped_total", "frame_unreadable"},
			{"kleeblatt_gossip_alarms_total", ""}, {"kleeblatt_link_refused_total", ""},
			{"kleeblatt_name_conflicts_total", ""}, {"kleeblatt_dropped_total", "table_entry_unknown"},
		} {
			if n := p.Metric(m[0], m[1]); n != 0 {
				tw.T.Errorf("%s: %s counts %v of %s %s", when, p.Name, n, m[0], m[1])
			}
		}
		e2e.Eventually(tw.T, p.Name+" understands the answers to its probes", func() bool {
			return p.Metric("kleeblatt_swim_probes_answered_total", "") > 0
		})
	}
}

// becomes stops or kills the node, and restarts it with another binary and the same data directory.
func (tw *town) becomes(p *e2e.Node, program func() (string, error), crash bool) {
	tw.T.Helper()
	if crash {
		p.Kill()
	} else {
		p.Stop()
	}
	p.Program = program
	p.Start()
	tw.AwaitMesh()
	tw.awaitRoutes()
}

// metricTypes returns the TYPE lines of a node's metrics.
func metricTypes(p *e2e.Node) []string {
	p.T.Helper()
	_, body, err := p.Get("/metrics")
	types := regexp.MustCompile(`(?m)^# TYPE kleeblatt_.*$`).FindAllString(string(body), -1)
	if len(types) == 0 {
		p.T.Fatalf("%s has no metrics: %v", p.Name, err)
	}
	return types
}

// checkEpochs checks that each node has kept its name, and that its epoch has not gone back.
func (tw *town) checkEpochs(when string) {
	tw.T.Helper()
	for _, p := range tw.Nodes {
		s, err := p.Status()
		if err != nil || s.Node != p.Name || s.Epoch < tw.epochs[p.Name] {
			tw.T.Errorf("%s: %s is %s, of epoch %d after %d: %v", when, p.Name, s.Node, s.Epoch, tw.epochs[p.Name], err)
		}
		tw.epochs[p.Name] = s.Epoch
	}
}

// TestReleaseDataDirectoriesOpen stops a cluster of each release, and starts this version on its
// data directories.
func TestReleaseDataDirectoriesOpen(t *testing.T) {
	e2e.EachReleaseSince(t, "0.1", func(t *testing.T, r e2e.Release) {
		w := found(t, r.Program, r.Program, r.Program)
		upgradeFrom(w.Cluster, r, "directories", &w.epochs, func() { w.checkEpochs("before the upgrade") })

		w.connectClients()
		w.works("after the upgrade")
		w.checkEpochs("after the upgrade")
	})
}

// TestReleaseUpgrade upgrades a cluster of the last release node by node, and rolls it back.
// Clients miss nothing, and the metrics keep their names and types.
func TestReleaseUpgrade(t *testing.T) {
	t.Parallel()
	r := e2e.LastRelease
	w := found(t, r.Program, r.Program, r.Program)
	w.settle()
	w.checkEpochs("before the upgrade")
	w.works("before the upgrade")
	before := metricTypes(w.Nodes[0])

	for i, p := range w.Nodes {
		w.becomes(p, e2e.Build, i == 1)
		when := fmt.Sprint(i+1, " upgraded")
		w.works(when)
		w.checkEpochs(when)
	}

	after := metricTypes(w.Nodes[0])
	if lost := slices.DeleteFunc(before, func(line string) bool {
		return slices.Contains(after, line)
	}); len(lost) > 0 {
		t.Errorf("metrics of release %s are missing: %q", r.Version, lost)
	}

	back := slices.Clone(w.Nodes)
	slices.Reverse(back)
	for i, p := range back {
		w.becomes(p, r.Program, i == 1)
		when := fmt.Sprint(i+1, " on the way back")
		w.works(when)
		w.checkEpochs(when)
	}
}

// TestReleaseLink checks that an interrupted link between two versions resumes without loss,
// regardless of which node was unavailable.
func TestReleaseLink(t *testing.T) {
	t.Parallel()
	w := found(t, e2e.LastRelease.Program, e2e.Build)
	w.settle()
	for _, p := range w.Nodes {
		other := w.Others(p)[0]
		p.Signal(syscall.SIGSTOP)
		const n = 20
		for i := range n {
			e2e.Publish(t, w.at[other], "com.news", i)
		}
		// A node that has just stalled tolerates a longer silence. Membership may report the
		// failure first, so "suspect" can be skipped.
		e2e.Eventually(t, p.Name+" is away", func() bool {
			return slices.Contains([]string{"suspect", "hidden"}, other.State(p))
		})
		p.Signal(syscall.SIGCONT)
		for i := range n {
			if got := e2e.NextEvent(t, w.heard[p]); got != fmt.Sprint("[", i, "]") {
				t.Fatalf("%s received %s, want [%d]", p.Name, got, i)
			}
		}
		w.AwaitMesh()
		w.works("after " + p.Name + " was away")
	}
}
