package node

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// startDrain begins to shut n down. The channel is closed when the node has stopped.
func startDrain(t *testing.T, n *Node) <-chan struct{} {
	go func() {
		n.Drain()
		n.Close()
	}()
	eventually(t, "the node reports its drain", func() bool { return !n.Status().Ready })
	return n.closed
}

// invoke makes a call, and returns a function that finishes it.
func invoke(caller, callee *client, procedure string) (finish func()) {
	caller.sendMessage(wamp.Call, caller.next(), codec.Dict{}, procedure)
	id := callee.expect(wamp.Invocation).Request
	return func() {
		callee.send(codec.AppendYield(nil, ser, id, false, number(1, 0)))
		caller.expect(wamp.Result)
	}
}

// invokeOnEachWorker is like invoke, with a new caller on each worker.
func invokeOnEachWorker(t *testing.T, n *Node, callee *client, procedure string) (callers []*client, finish func()) {
	var finishes []func()
	for _, h := range n.executors {
		countCalls := func() (calls int) {
			h.runAndWait(func() { calls = int(h.worker.Stats().CallsPending) })
			return calls
		}

		before := countCalls()
		eventually(t, "a new caller has joined the worker", func() bool {
			caller := join(t, n)
			callers = append(callers, caller)
			finishes = append(finishes, invoke(caller, callee, procedure))
			return countCalls() > before
		})
	}

	return callers, func() {
		for _, finishCall := range finishes {
			finishCall()
		}
	}
}

// awaitNextLoneStage waits until all workers have entered the drain's next stage. Each needs a call
// in flight that no earlier stage waits for.
func awaitNextLoneStage(t *testing.T, n *Node) {
	t.Helper()
	awaitsCalls := func(w *worker.Worker) bool { return !w.HasFinishedLoneStage() }
	eventually(t, "each worker waits for its calls", func() bool { return n.holdsForAllWorkers(awaitsCalls) })
}

func TestLoneDrainServesUntilCallsEnd(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--workers", "2", "--drain-timeout", "1h")
	settle(t, n)
	callee, reader, helper := join(t, n), join(t, n), join(t, n)
	callee.register("t.slow", nil)
	helper.register("t.quick", nil)
	helper.serve(0)

	// The read of a stream never ends, and must not delay the drain.
	reader.register(wamp.RunPrefix+"t.stream.name", nil)
	invoke(reader, reader, wamp.RunPrefix+"t.stream.name")
	early, finishFirst := invokeOnEachWorker(t, n, callee, "t.slow")

	stopped := startDrain(t, n)
	awaitNextLoneStage(t, n)
	late, finishSecond := invokeOnEachWorker(t, n, callee, "t.slow")
	finishFirst()
	awaitNextLoneStage(t, n)

	if m := early[0].call("t.quick", 1); string(m.URI) != wamp.ErrUnavailable {
		t.Errorf("a new call got %v %s, want a refusal", m.Type, m.URI)
	}
	if m := join(t, n).call("t.quick", 1); !strings.Contains(string(m.Pass.Raw), wamp.CauseShuttingDown) {
		t.Errorf("a new session's call got %v %s, want a refusal with its cause", m.Type, m.URI)
	}
	if m := callee.call("t.quick", 1); m.Type != wamp.Result {
		t.Errorf("the call of a running handler failed with %s", m.URI)
	}
	if !n.servesClients() {
		t.Error("the client port's health check fails although the port is open")
	}

	finishSecond()
	for _, c := range []*client{callee, early[0], late[0]} {
		c.expect(wamp.Goodbye)
	}
	<-stopped
}

func TestLoneDrainAcceptsCallsAgainWhenPeerJoins(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--workers", "1", "--drain-timeout", patience.String())
	settle(t, n)
	callee, caller := join(t, n), join(t, n)
	callee.register("t.slow", nil)
	isRefused := func() bool { return string(caller.call("t.missing", 1).URI) == wamp.ErrUnavailable }

	// A call that starts after the signal keeps the drain in the stage that refuses calls.
	finishFirst := invoke(caller, callee, "t.slow")
	stopped := startDrain(t, n)
	awaitNextLoneStage(t, n)
	finishSecond := invoke(caller, callee, "t.slow")
	finishFirst()
	eventually(t, "new calls are refused", isRefused)

	runNext(t, []*Node{n})

	eventually(t, "a caller that waits for a result may call again", func() bool { return !isRefused() })
	finishSecond()
	caller.conn.Close()
	callee.conn.Close()
	<-stopped
}

// runBesideCrashedPeer returns a node that drains like a node of a cluster, although its clients
// have no other node.
func runBesideCrashedPeer(t *testing.T, args ...string) *Node {
	t.Helper()
	nodes := runCluster(t, 2, args...)
	nodes[1].Close()
	return nodes[0]
}

func TestDrainFailsHealthCheck(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *Node{
		"with drain_delay": func(t *testing.T) *Node {
			return run(t, embedderSettings{}, "--drain-delay", "1ms")
		},
		"with a crashed peer": func(t *testing.T) *Node { return runBesideCrashedPeer(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := start(t)
			if err := n.WaitReady(patience); err != nil {
				t.Fatalf("start the node: %v", err)
			}
			c := join(t, n)
			c.register("t.slow", nil)
			invoke(c, c, "t.slow")

			startDrain(t, n)

			if n.servesClients() {
				t.Error("the client port's health check passes during the drain")
			}
			c.conn.Close()
		})
	}
}

func TestDrainKeepsThePortOpenAfterAPassedHealthCheck(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{})
	settle(t, n)
	address := n.server.Addrs()[0].String()
	began := time.Now()
	if !n.passesHealthCheck() {
		t.Fatal("the health check of a ready node fails")
	}

	stopped := startDrain(t, n)
	eventually(t, "the port closes", func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err != nil
	})

	if open := time.Since(began); open < checkedRequestTime {
		t.Errorf("the port closed %v after the check, want at least %v", open, checkedRequestTime)
	}
	<-stopped
}

// Status 502 would leave the outcome open, so that a backend could not repeat the request.
func TestDrainInAClusterGivesEachPostAnOutcome(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 2, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	url := "http://" + nodes[0].server.Addrs()[1].String() + "/publish"

	var backends sync.WaitGroup
	var published atomic.Int64
	for range 24 {
		backends.Go(func() {
			web := http.Client{Transport: &http.Transport{}}
			defer web.CloseIdleConnections()
			for status := http.StatusOK; status == http.StatusOK; published.Add(1) {
				response, err := web.Post(url, "application/json", strings.NewReader(`{"topic":"t.news"}`))
				if err != nil { // the port has closed before the first request
					return
				}
				text, _ := io.ReadAll(response.Body)
				response.Body.Close()

				status = response.StatusCode
				if status != http.StatusOK && status != http.StatusServiceUnavailable {
					t.Errorf("a publication got %d %s, want 200 or 503", status, text)
				}
			}
		})
	}
	eventually(t, "the backends publish", func() bool { return published.Load() > 500 })

	<-startDrain(t, nodes[0])
	backends.Wait()
}

func TestLoneDrainDeliversAcknowledgedEvents(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, "--workers", "4", "--drain-timeout", patience.String())
	settle(t, n)
	publisher := join(t, n)
	subscribers := []*client{join(t, n), join(t, n), join(t, n)}
	for _, c := range subscribers {
		c.sendMessage(wamp.Subscribe, c.next(), codec.Dict{}, "t.news")
		c.expect(wamp.Subscribed)
	}

	acknowledged := 0
	for ; ; acknowledged++ {
		if acknowledged == 10 {
			go n.Drain()
		}
		publisher.sendMessage(wamp.Publish, publisher.next(), codec.Dict{{Key: "acknowledge", Value: true}}, "t.news")
		if m, err := publisher.read(); err != nil || m.Type != wamp.Published {
			break
		}
	}

	for _, c := range subscribers {
		for range acknowledged {
			c.expect(wamp.Event)
		}
		c.expect(wamp.Goodbye)
	}
}
