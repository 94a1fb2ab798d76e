package metaapi_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/auth"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/ops/metaapi"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// fakeExecutor runs functions at once, and records the sessions that its worker is told to end.
type fakeExecutor struct {
	metaapi.Executor
	worker *worker.Worker
	killed []uint64
}

func (e *fakeExecutor) RunLater(f func())                       { f() }
func (e *fakeExecutor) RunOnClusterLoopAfterProposals(f func()) { f() }
func (e *fakeExecutor) Worker() *worker.Worker                  { return e.worker }

func (e *fakeExecutor) Step(in worker.Input) {
	if in.Kind == worker.InKill {
		e.killed = append(e.killed, in.Session)
	}
}

// fakeCluster is a metaapi.Cluster whose requests go straight to the services of other fake
// clusters.
type fakeCluster struct {
	metaapi.Cluster
	service   *metaapi.Service
	executor  fakeExecutor
	tables    *tables.Tables
	directory *tables.Directory
	peers     []peer.Info
	remote    map[string]*fakeCluster // nil: the peer does not respond
	forgotten []string
}

func stubSession(id uint64) string {
	return string(wire.AppendSession(nil, "r", id, &auth.Principal{AuthID: "user", AuthRole: "role"}))
}

// newFakeCluster returns a node that has these sessions and does not replicate them.
func newFakeCluster(t *testing.T, name string, sessions ...uint64) *fakeCluster {
	realms, err := route.NewRealms(route.RealmConfig{Name: "r"})
	if err != nil {
		t.Fatal(err)
	}
	c := &fakeCluster{
		tables:    tables.New(tables.Config{NodeName: name, Key: []byte("key"), Realms: realms}),
		directory: tables.NewDirectory(tables.DirectoryConfig{Realms: realms, DisableReplication: true}),
		remote:    map[string]*fakeCluster{},
	}
	for _, id := range sessions {
		c.directory.Propose(&route.Op{Kind: route.OpSessionOpen, Realm: "r", Session: id, Element: stubSession(id)},
			nil)
	}
	c.executor.worker = worker.NewWorker(session.Config{
		Count:  1,
		Node:   name,
		Realms: realms,
		Rand:   rand.New(rand.NewPCG(1, 2)).Uint64,
	})
	c.service = metaapi.New(metaapi.Config{
		NodeName:              name,
		Realms:                realms,
		SessionsNotReplicated: true,
		Cluster:               c,
		Executors:             []metaapi.Executor{&c.executor},
	})
	return c
}

func (c *fakeCluster) add(p peer.Info, other *fakeCluster) {
	p.Slot = route.NodeSlot(len(c.peers) + 1)
	p.Directory = peer.DirectoryQueried
	c.peers = append(c.peers, p)
	c.remote[p.Name] = other
}

func (c *fakeCluster) Now() int64                    { return 1 }
func (c *fakeCluster) Tables() *tables.Tables        { return c.tables }
func (c *fakeCluster) Directory() *tables.Directory  { return c.directory }
func (c *fakeCluster) HasFailedHandover(string) bool { return false }

func (c *fakeCluster) MissingNodes() (names []string) {
	for _, p := range c.peers {
		if p.Unrouted {
			names = append(names, p.Name)
		}
	}
	return names
}

func (c *fakeCluster) PeerInfos(yield func(peer.Info) bool) { slices.Values(c.peers)(yield) }

func (c *fakeCluster) PeerInfo(name string) (peer.Info, bool) {
	if i := slices.IndexFunc(c.peers, func(p peer.Info) bool { return p.Name == name }); i >= 0 {
		return c.peers[i], true
	}
	return peer.Info{}, false
}

func (c *fakeCluster) DiscardDecisions(_, _ string, done func()) { done() }

func (c *fakeCluster) ForgottenNodes() []string { return nil }

func (c *fakeCluster) DiscardLocalDecisions(_, _, _ string, done func()) { done() }

func (c *fakeCluster) Forget(name string) bool {
	c.forgotten = append(c.forgotten, name)
	return true
}

func (c *fakeCluster) Call(to string, kind wire.RequestKind, body []byte, _ time.Duration, done func([]byte, error)) {
	if other := c.remote[to]; other != nil {
		other.service.Handlers()[kind]("a", body, func(b []byte, ok bool) { done(b, wire.HandlerError(ok)) })
	} else {
		done(nil, wire.ErrNotRouted)
	}
}

func (c *fakeCluster) call(t *testing.T, q route.Query) route.Response {
	t.Helper()
	q.Realm = "r"
	q.Serializer = wamp.JSON
	var responses []route.Response
	c.service.Call(&q, func(r route.Response) { responses = append(responses, r) })
	if len(responses) != 1 {
		t.Fatalf("%d responses, want 1", len(responses))
	}
	return responses[0]
}

func stubReachable(name string) peer.Info {
	return peer.Info{Name: name, State: gossip.Reachable, Alive: true}
}

func TestSessionCountIsIncompleteWithoutEveryPeer(t *testing.T) {
	for _, c := range []struct {
		name       string
		peer       peer.Info
		responds   bool
		want       string
		incomplete bool
	}{
		{"responding", stubReachable("b"), true, "[3]", false},
		{"unresponsive", stubReachable("b"), false, "[1]", true},
		{"partitioned", peer.Info{Name: "b", State: gossip.Hidden, Unrouted: true}, false, "[1]", true},
		{"shut down", peer.Info{Name: "b", State: gossip.Tombstoned}, false, "[1]", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newFakeCluster(t, "a", 1)
			a.add(c.peer, nil)
			if c.responds {
				a.remote["b"] = newFakeCluster(t, "b", 2, 3)
			}
			r := a.call(t, route.Query{Kind: route.QuerySessionCount})
			if got := string(r.Payload.Raw); got != c.want || r.Incomplete != c.incomplete {
				t.Errorf("result = %s, incomplete = %v; want %s, %v", got, r.Incomplete, c.want, c.incomplete)
			}
		})
	}
}

func TestKillDistinguishesUnknownSessionFromUnresponsiveNode(t *testing.T) {
	for _, c := range []struct {
		name         string
		session      uint64
		unresponsive bool
		err          string
		onA, onB     []uint64
	}{
		{name: "local", session: 1, onA: []uint64{1}},
		{name: "remote", session: 2, onB: []uint64{2}},
		{name: "unknown", session: 9, err: wamp.ErrNoSuchSession},
		{name: "local, peer unresponsive", session: 1, unresponsive: true, onA: []uint64{1}},
		{name: "remote, peer unresponsive", session: 2, unresponsive: true, err: wamp.ErrUnavailable},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := newFakeCluster(t, "a", 1)
			b := newFakeCluster(t, "b", 2)
			a.add(stubReachable("b"), b)
			if c.unresponsive {
				a.remote["b"] = nil
			}
			if r := a.call(t, route.Query{Kind: route.QueryKillSession, Session: c.session}); r.Err != c.err ||
				(r.Err != "" && r.Text == "") {
				t.Errorf("error = %q (%q), want %q", r.Err, r.Text, c.err)
			}
			if !slices.Equal(a.executor.killed, c.onA) || !slices.Equal(b.executor.killed, c.onB) {
				t.Errorf("killed %v and %v, want %v and %v", a.executor.killed, b.executor.killed, c.onA, c.onB)
			}
		})
	}
}

func TestKillAllEndsEverySessionButTheCallers(t *testing.T) {
	var sessions []uint64
	for id := uint64(1); id <= 600; id++ { // more than two batches
		sessions = append(sessions, id)
	}
	a := newFakeCluster(t, "a", sessions...)
	b := newFakeCluster(t, "b", 1000)
	a.add(stubReachable("b"), b)
	r := a.call(t, route.Query{Kind: route.QueryKillAll, Caller: 1})
	if got := string(r.Payload.Raw); got != "[600]" || r.Incomplete {
		t.Errorf("result = %s, incomplete = %v; want [600], false", got, r.Incomplete)
	}
	if !slices.Equal(a.executor.killed, sessions[1:]) || !slices.Equal(b.executor.killed, []uint64{1000}) {
		t.Errorf("killed %v and %v", a.executor.killed, b.executor.killed)
	}
}

func TestForgetReachesAllNodesUnlessTargetIsRunning(t *testing.T) {
	for target, err := range map[string]string{"lost": "", "a": wamp.ErrInvalidArgument, "b": wamp.ErrInvalidArgument} {
		a := newFakeCluster(t, "a")
		b := newFakeCluster(t, "b")
		a.add(stubReachable("b"), b)
		a.add(peer.Info{Name: "lost", State: gossip.Gone, Unrouted: true}, nil)
		var want []string
		if err == "" {
			want = []string{target}
		}
		r := a.call(t, route.Query{Kind: route.QueryForgetNode, Name: target})
		if r.Err != err || !slices.Equal(a.forgotten, want) || !slices.Equal(b.forgotten, want) {
			t.Errorf("%s: error = %q, forgotten = %v and %v; want %q, %v",
				target, r.Err, a.forgotten, b.forgotten, err, want)
		}
	}
}

func TestOperatorErrorsNameUnresponsiveNodes(t *testing.T) {
	a := newFakeCluster(t, "a")
	a.add(stubReachable("b"), newFakeCluster(t, "b"))
	var findErr, endErr error
	query := func() {
		a.service.FindSessions(admin.SessionQuery{Most: 10}, func(_ []admin.Session, err error) { findErr = err })
		a.service.EndSession(9, "", func(err error) { endErr = err })
	}
	query()
	if findErr != nil || endErr == nil || endErr.Error() != "session 9 does not exist" {
		t.Errorf("all nodes respond: errors = %v; %v", findErr, endErr)
	}
	a.add(stubReachable("c"), nil)
	query()
	for _, err := range []error{findErr, endErr} {
		if err == nil || !strings.Contains(err.Error(), "no response from c") {
			t.Errorf("c does not respond: error = %v", err)
		}
	}
}
