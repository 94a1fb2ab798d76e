package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

const replicaRoles = `
roles:
  backend: [{uri: "", match: prefix, allow: [call, register]}]
  member: {rules: [{uri: app., match: prefix, allow: call}], authorizer: {procedure: backend.authorize}}
`

// replica is a site of a cluster, with the program's own client.
type replica struct {
	*site
	own *client.Client
}

func startReplicaOfSite(t *testing.T, join ...string) replica {
	cfg := siteConfig(replicaRoles)
	cfg.Gossip = "127.0.0.1:0"
	cfg.Join = join

	s := &site{t: t, node: start(t, cfg)}
	s.server = httptest.NewServer(s.node.Handler(func(*http.Request) (Identity, error) { return ann, nil }))
	t.Cleanup(s.server.Close)
	return replica{s, s.backend()}
}

// register returns when all replicas know the registration.
func (r replica) register(procedure string, o client.RegisterOptions, h client.Handler) *client.Registration {
	r.t.Helper()
	o.Custom = &client.Custom{wamp.OptionBarrier: patience.Milliseconds()}
	registration, err := r.own.Register(contextOf(r.t), procedure, &o, h)
	if err != nil {
		r.t.Fatalf("register %s: %v", procedure, err)
	}
	return registration
}

func returning(name string) client.Handler {
	return func(context.Context, *client.Invocation) (any, error) { return name, nil }
}

// expectResults makes calls one after the other, and counts their results and error URIs.
func expectResults(t *testing.T, c *client.Client, procedure string, want map[string]int) {
	t.Helper()
	got := map[string]int{}
	for _, n := range want {
		for range n {
			var outcome string
			result, err := c.Call(contextOf(t), procedure, nil)
			if refusal, ok := errors.AsType[*client.Error](err); ok {
				outcome = refusal.URI
			} else if err := errors.Join(err, result.Decode(&outcome)); err != nil {
				t.Fatalf("call %s: %v", procedure, err)
			}
			got[outcome]++
		}
	}

	if !maps.Equal(got, want) {
		t.Errorf("the calls of %s got %v, want %v", procedure, got, want)
	}
}

func TestPagePrefersItsOwnReplica(t *testing.T) {
	far := startReplicaOfSite(t)
	near := startReplicaOfSite(t, far.node.GossipAddr())
	page := near.mustDial(client.Options{})
	roundRobin := client.RegisterOptions{Invoke: client.RoundRobin}

	share := func(procedure string, o client.RegisterOptions, nearHandler client.Handler) *client.Registration {
		far.register(procedure, o, returning("far"))
		return near.register(procedure, o, nearHandler)
	}

	t.Run("roundrobin and random", func(t *testing.T) {
		share("app.roundrobin", roundRobin, returning("near"))
		share("app.random", client.RegisterOptions{Invoke: client.Random}, returning("near"))

		expectResults(t, page, "app.roundrobin", map[string]int{"near": 20})
		expectResults(t, page, "app.random", map[string]int{"near": 20})
	})

	t.Run("other calls keep their rotation", func(t *testing.T) {
		share("app.mixed", roundRobin, returning("near"))

		got := map[string]int{}
		for range 4 {
			expectResults(t, page, "app.mixed", map[string]int{"near": 1})
			result, _ := near.own.Call(contextOf(t), "app.mixed", nil)
			got[result.String()]++
		}

		if want := map[string]int{`["near"]`: 2, `["far"]`: 2}; !maps.Equal(got, want) {
			t.Errorf("between the page's calls, those of the backend got %v, want %v", got, want)
		}
	})

	t.Run("first", func(t *testing.T) {
		share("app.first", client.RegisterOptions{Invoke: client.First}, returning("near"))

		expectResults(t, page, "app.first", map[string]int{"far": 4})
	})

	t.Run("a key", func(t *testing.T) {
		share("app.key", roundRobin, returning("near"))

		for key := range 20 {
			o := &client.CallOptions{Key: fmt.Sprint(key)}
			got, _ := page.Call(contextOf(t), "app.key", o)
			want, err := far.own.Call(contextOf(t), "app.key", o)
			if err != nil || got.String() != want.String() {
				t.Errorf("the page's call with the key %d ran in %v, want its owner %v (%v)", key, got, want, err)
			}
		}
	})

	t.Run("Rotate", func(t *testing.T) {
		share("app.rotate", client.RegisterOptions{Invoke: client.RoundRobin, Rotate: true}, returning("near"))

		expectResults(t, page, "app.rotate", map[string]int{"near": 5, "far": 5})
	})

	t.Run("the callees of one process keep their rotation", func(t *testing.T) {
		near.register("app.alone", roundRobin, returning("one"))
		replica{near.site, near.backend()}.register("app.alone", roundRobin, returning("two"))

		expectResults(t, page, "app.alone", map[string]int{"one": 10, "two": 10})
	})

	t.Run("a busy callee", func(t *testing.T) {
		began := make(chan struct{})
		block := func(ctx context.Context, _ *client.Invocation) (any, error) {
			close(began)
			<-ctx.Done()
			return nil, nil
		}
		share("app.busy", client.RegisterOptions{Invoke: client.RoundRobin, Concurrency: 1}, block)

		go page.Call(t.Context(), "app.busy", nil)
		<-began

		expectResults(t, page, "app.busy", map[string]int{"far": 4})
	})

	t.Run("a failing callee", func(t *testing.T) {
		share("app.failing", roundRobin, func(context.Context, *client.Invocation) (any, error) {
			return nil, client.NewError(wamp.ErrRuntime)
		})

		expectResults(t, page, "app.failing", map[string]int{wamp.ErrRuntime: 5, "far": 1})
	})

	t.Run("a drained callee", func(t *testing.T) {
		if err := share("app.drained", roundRobin, returning("near")).Drain(contextOf(t)); err != nil {
			t.Fatalf("drain the registration: %v", err)
		}

		expectResults(t, page, "app.drained", map[string]int{"far": 4})
	})

	t.Run("the authorizer", func(t *testing.T) {
		deciding := func(allow bool) client.Handler {
			return client.Authorizer(func(context.Context, client.Access) (client.Decision, error) {
				return client.Decision{Allow: allow}, nil
			})
		}
		far.register("backend.authorize", roundRobin, deciding(false))
		near.register("backend.authorize", roundRobin, deciding(true))
		near.register("guarded.name", roundRobin, returning("near"))

		expectResults(t, page, "guarded.name", map[string]int{"near": 10})
	})
}

func TestPageIsToldItsCallLimit(t *testing.T) {
	const member = "anonymous: off\nroles: {member: []}\n"
	for settings, want := range map[string]int{
		member:                            128,
		member + "limits: {calls: 16384}": 16384,
		member + "limits: {calls: 5}":     5,
		member + "realms: {realm1: {limits: {calls: 300}}}":                  300,
		"anonymous: off\nroles: {member: {rules: [], limits: {calls: 400}}}": 400,
	} {
		s := &site{t: t, node: start(t, free(Config{YAML: settings}))}
		s.server = httptest.NewServer(s.node.Handler(func(*http.Request) (Identity, error) { return ann, nil }))
		t.Cleanup(s.server.Close)

		welcome := exchange(s.handshake(), hello)

		if !strings.Contains(welcome, fmt.Sprintf(`"calls":%d,`, want)) {
			t.Errorf("with %q, HELLO got %q, want a limit of %d calls", settings, welcome, want)
		}
	}
}

func TestOnePageCannotTakeEveryHandler(t *testing.T) {
	const limit = 128
	r := startReplicaOfSite(t)
	var running atomic.Int32
	r.register("app.name", client.RegisterOptions{}, returning("near"))
	r.register("app.slow", client.RegisterOptions{}, func(ctx context.Context, _ *client.Invocation) (any, error) {
		running.Add(1)
		<-ctx.Done()
		return nil, nil
	})

	page := r.mustDial(client.Options{})
	inProcess := r.mustDial(client.Options{Connect: r.node.DialAs(ann)})
	for range limit {
		go page.Call(t.Context(), "app.slow", nil)
		go inProcess.Call(t.Context(), "app.slow", nil)
	}
	testutil.Eventually(t, patience, time.Millisecond, "all calls are running",
		func() bool { return running.Load() == 2*limit })

	expectResults(t, page, "app.name", map[string]int{wamp.ErrUnavailable: 1})
	expectResults(t, inProcess, "app.name", map[string]int{"near": 1})
	expectResults(t, r.mustDial(client.Options{}), "app.name", map[string]int{"near": 1})

	if err := r.node.Reload(siteConfig(replicaRoles + "  guest: []")); err != nil {
		t.Fatalf("reload: %v", err)
	}
	expectResults(t, page, "app.name", map[string]int{wamp.ErrUnavailable: 1})
}

func TestAuthorizerGetsExactClaims(t *testing.T) {
	r := startReplicaOfSite(t)
	claims := make(chan map[string]any, 1)
	r.register("backend.authorize", client.RegisterOptions{},
		client.Authorizer(func(_ context.Context, a client.Access) (client.Decision, error) {
			claims <- a.Claims
			return client.Decision{Allow: true}, nil
		}))
	want := map[string]any{
		"shop": int64(1234567890123456789), "debt": int64(-1<<53 - 1), "hash": uint64(1<<64 - 1),
		"age": 42.0, "share": 0.5, "teams": []any{map[string]any{"id": int64(1<<53 + 1)}},
	}
	user := r.mustDial(client.Options{Connect: r.node.DialAs(Identity{AuthID: "ann", Role: "member", Claims: want})})

	if _, err := user.Subscribe(contextOf(t), "news", nil, func(*client.Event) {}); err != nil {
		t.Fatalf("subscribe: %v", err)
	}

	if got := <-claims; !reflect.DeepEqual(got, want) {
		t.Errorf("the authorizer got the claims %#v, want %#v", got, want)
	}
}
