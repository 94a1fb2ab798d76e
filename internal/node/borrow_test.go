package node

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// hookFunc adapts a function to hook.Hook.
type hookFunc func(m *hook.Message) hook.Verdict

func (f hookFunc) Evaluate(m *hook.Message) hook.Verdict { return f(m) }

// Loops borrow each other while the load is light, and stop during bursts or while they have
// plugins. The race detector checks that each worker still has one owner at a time.
func TestWorkersKeepOrderWhileLoopsAreBorrowed(t *testing.T) {
	t.Parallel()
	const workers = 4

	t.Run("plain", func(t *testing.T) {
		nodes := runCluster(t, 2, "--workers", fmt.Sprint(workers))
		exchangeAmongWorkers(t, nodes, func(n *Node) *client { return join(t, n) }, func(int) {})
	})

	t.Run("TLS", func(t *testing.T) {
		dir := t.TempDir()
		roots := x509.NewCertPool()
		roots.AddCert(selfSigned(t, dir, "server").Leaf)

		ca := newAuthority(t)
		var nodes []*Node
		for _, name := range []string{"n1", "n2"} {
			nodes = append(nodes, runNext(t, nodes, append(ca.node(name), "--workers", fmt.Sprint(workers),
				"--listen", "rss://127.0.0.1:0",
				"--cert", filepath.Join(dir, "server.pem"), "--key", filepath.Join(dir, "server.key"))...))
		}
		settle(t, nodes...)

		joinOverTLS := func(n *Node) *client {
			c := dialTLS(t, strings.Trim(strings.TrimPrefix(n.URLs()[1], "rss://"), "/"), &tls.Config{RootCAs: roots})
			c.send(codec.AppendHello(nil, ser, "realm1", &codec.HelloDetails{Roles: allRoles}))
			c.expect(wamp.Welcome)
			return c.client
		}
		exchangeAmongWorkers(t, nodes, joinOverTLS, func(int) {})
	})

	t.Run("plugins come and go", func(t *testing.T) {
		plugin := fmt.Sprintf("plugins: [{file: %q, settings: com.no}]", testutil.TempFile(t, "actor.wasm", "actor"))
		configs := []string{plugin, "plugins: []"}
		file := configFile(t, configs[1])
		first := run(t, stage(t, new(atomic.Int64)), "--name", "n1", "--workers", fmt.Sprint(workers), "--config", file)
		nodes := []*Node{first, runNext(t, []*Node{first})}
		settle(t, nodes...)

		exchangeAmongWorkers(t, nodes, func(n *Node) *client { return join(t, n) }, func(round int) {
			if err := reload(t, first, file, configs[round%2]); err != nil {
				t.Error(err)
			}
		})
	})

	t.Run("hook", func(t *testing.T) {
		newHook := func() hook.Hook {
			calls := 0 // unsynchronized, because each worker has its own
			return hookFunc(func(*hook.Message) hook.Verdict {
				calls++
				return hook.Verdict{}
			})
		}
		first := run(t, embedderSettings{newEmbedderHook: newHook}, "--name", "n1", "--workers", fmt.Sprint(workers))
		nodes := []*Node{first, runNext(t, []*Node{first})}
		settle(t, nodes...)

		exchangeAmongWorkers(t, nodes, func(n *Node) *client { return join(t, n) }, func(int) {})
	})
}

// exchangeAmongWorkers sends calls and events between clients on all workers of the nodes. Each
// round has single requests and a burst, and runs the function meanwhile beside them.
func exchangeAmongWorkers(t *testing.T, nodes []*Node, join func(*Node) *client, meanwhile func(round int)) {
	const singles, burst, groups = 20, 500, 3
	rounds := testutil.Workload(30, 10)

	var callers []*client
	var received []<-chan error
	for i := range groups {
		uri := fmt.Sprint("t.group.", i)
		callers = append(callers, join(nodes[i%len(nodes)]))

		for _, n := range nodes {
			subscriber := join(n)
			subscriber.subscribe(uri, wamp.Exact)
			received = append(received, collect(subscriber, 1, uint64(rounds*(singles+burst)), nil))

			callee := join(n)
			callee.register(uri, &codec.RegisterOptions{Invoke: wamp.RoundRobin})
			callee.serve(0)
		}
	}
	settle(t, nodes...)

	for round := range rounds {
		var work sync.WaitGroup
		first := uint64(round*(singles+burst) + 1)

		for i, c := range callers {
			work.Go(func() {
				uri := fmt.Sprint("t.group.", i)
				for n := first; n < first+singles; n++ {
					c.publish(uri, n)
					if m := c.call(uri, n); m.Type != wamp.Result || numberOf(m) != n {
						t.Errorf("call %d got %v %s", n, m.Type, m.URI)
					}
				}
				c.flood(uri, first+singles, first+singles+burst-1, 0)
			})
		}
		meanwhile(round)
		work.Wait()
	}

	for _, done := range received {
		await(t, "a subscriber", done)
	}
}

// A publication that follows a subscription waits for the cluster loop's response. If that loop
// borrowed the client's loop to deliver the response, it would run the hook too.
func TestBlockedHookDoesNotStallAnotherWorker(t *testing.T) {
	t.Parallel()
	entered := make(chan struct{})
	proceed := make(chan struct{})
	newHook := func() hook.Hook {
		return hookFunc(func(m *hook.Message) hook.Verdict {
			if string(m.URI) == "t.block" {
				entered <- struct{}{}
				<-proceed
			}
			return hook.Verdict{}
		})
	}

	n := run(t, embedderSettings{newEmbedderHook: newHook}, "--workers", "2")
	t.Cleanup(func() { close(proceed) })
	onFirstWorker := join(t, n)
	onSecondWorker := join(t, n)

	for i := range uint64(100) {
		c := onSecondWorker
		c.queue(codec.AppendSubscribe(nil, ser, c.next(), fmt.Sprint("t.topic.", i), wamp.Exact))
		c.send(codec.AppendPublish(nil, ser, c.next(), acknowledged, "t.block", number(i, 0)))
		<-entered

		onFirstWorker.publish("t.other", i)

		proceed <- struct{}{}
		c.expect(wamp.Subscribed)
		c.expect(wamp.Published)
	}
}
