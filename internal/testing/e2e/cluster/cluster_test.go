//go:build unix

package cluster

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// TestProcesses checks that three nodes act as one router: events and calls cross nodes, transports
// and serializers, and the command-line tools work with the cluster.
func TestProcesses(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	sub := e2e.Connect(t, client.Config{Serializer: wamp.CBOR}, n1.WS())
	callee := e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, n2.RS())
	other := e2e.Connect(t, client.Config{}, n3.WS())
	events := e2e.Subscribe(t, sub, "com.x")
	e2e.Register(t, callee, "com.p", wamp.Single, "n2")
	c.AwaitMesh()

	e2e.Publish(t, other, "com.x", 1, "ü", []int{2})
	if got := e2e.NextEvent(t, events); got != `[1,"ü",[2]]` {
		t.Errorf(`the subscriber on n1 received %s from n3, want [1,"ü",[2]]`, got)
	}
	if got, err := e2e.Call(t, other, "com.p"); err != nil || got != `["n2"]` {
		t.Errorf(`calling from n3 returned %s (error %v), want ["n2"]`, got, err)
	}
	ctx, cancel := e2e.Context(t)
	defer cancel()
	if _, err := sub.Register(ctx, "com.p", nil, nil); !client.HasURI(err, wamp.ErrProcedureAlreadyExists) {
		t.Errorf("registering the procedure again on another node: %v", err)
	}
	if out, _ := e2e.Output(t, "call", "--url", n1.WS(), "com.p"); out != `{"args":["n2"],"kwargs":{}}` {
		t.Errorf(`the call command printed %s, want the result "n2" as JSON`, out)
	}
	if out, _ := e2e.Output(t, "status", "--admin", n1.Admin); strings.Count(out, "reachable") != 2 {
		t.Errorf("status should list 2 reachable peers, but printed\n%s", out)
	}
}

// TestProcessOrder checks that a session's events reach another node in order and exactly once
// (P8).
func TestProcessOrder(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	sub := e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, c.Nodes[0].RS())
	pub := e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, c.Nodes[1].RS())
	events := e2e.Subscribe(t, sub, "com.order")
	c.AwaitMesh()
	const n = 10_000
	ctx, cancel := e2e.Context(t)
	defer cancel()
	failed := make(chan error, 1)
	go func() {
		defer close(failed)
		for i := range n {
			if _, err := pub.Publish(ctx, "com.order", client.Args(i), nil); err != nil {
				failed <- err
				return
			}
		}
	}()
	for i := range n {
		if got := e2e.NextEvent(t, events); got != fmt.Sprintf("[%d]", i) {
			t.Fatalf("got event %s, want [%d]", got, i)
		}
	}
	if err := <-failed; err != nil {
		t.Error(err)
	}
}

// TestProcessGoodbye checks that on SIGTERM every session gets GOODBYE before its connection
// closes, and that the process exits cleanly (CLS-02, P33).
func TestProcessGoodbye(t *testing.T) {
	c := e2e.StartCluster(t, 1)
	const sessions = 30
	ends := make(chan error, sessions)
	for i := range sessions {
		cfg := client.Config{NoReconnect: true, Notify: func(n client.Notice) {
			if n.Kind == client.Lost {
				ends <- n.Err
			}
		}}
		e2e.Connect(t, cfg, []string{c.Nodes[0].WS(), c.Nodes[0].RS()}[i%2])
	}
	c.Nodes[0].Stop()
	for range sessions {
		if err := <-ends; err == nil ||
			err.Error() != (&client.GoodbyeError{Reason: wamp.CloseSystemShutdown}).Error() {
			t.Errorf("a session ended with %v", err)
		}
	}
}

// TestProcessKilled kills a node. Its clients fail over automatically, calls go to the remaining
// callees, and the node rejoins when it restarts under the same name.
func TestProcessKilled(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n3 := c.Nodes[2]
	notices := make(chan client.Notice, 100)
	moved := e2e.Connect(t, client.Config{Notify: func(n client.Notice) { notices <- n }}, n1.WS(), n2.WS())
	events := e2e.Subscribe(t, moved, "com.x")
	e2e.Register(t, moved, "com.p", wamp.RoundRobin, "moved")
	stays := e2e.Connect(t, client.Config{}, n3.WS())
	e2e.Register(t, stays, "com.p", wamp.RoundRobin, "stays")
	c.AwaitMesh()

	n1.Kill()
	for n := range notices {
		if n.Kind == client.Registered && n.URL == n2.WS() {
			break
		}
	}
	e2e.Eventually(t, "n1 is hidden", func() bool {
		s, err := n3.Status()
		for _, m := range s.Members {
			if err == nil && m.Name == "n1" && m.State == "reachable" {
				return false
			}
		}
		return err == nil
	})
	c.AwaitMesh()
	e2e.Publish(t, stays, "com.x", "after")
	if got := e2e.NextEvent(t, events); got != `["after"]` {
		t.Errorf(`after n1 was killed, the subscriber received %s, want ["after"]`, got)
	}
	// Until the call grace ends, a call may still be routed to the dead callee. It then fails
	// instead of hanging.
	seen := map[string]bool{}
	e2e.Eventually(t, "calls reach both remaining callees", func() bool {
		got, err := e2e.Call(t, stays, "com.p")
		switch {
		case client.HasURI(err, wamp.ErrCanceled):
			clear(seen)
		case err != nil:
			t.Error(err)
		default:
			seen[got] = true
		}
		return len(seen) == 2
	})

	n1.Start()
	c.AwaitMesh()
	back := e2e.Connect(t, client.Config{}, n1.WS())
	e2e.Publish(t, back, "com.x", "back")
	if got := e2e.NextEvent(t, events); got != `["back"]` {
		t.Errorf(`after n1 restarted, the subscriber received %s, want ["back"]`, got)
	}
	if got, err := e2e.Call(t, back, "com.p"); err != nil {
		t.Errorf("calling from the restarted node returned %q and error %v, want a result", got, err)
	}
}

// TestProcessCalleeKilled checks that a call in flight fails promptly when the callee's node is
// killed (LEV-04).
func TestProcessCalleeKilled(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	callee := e2e.Connect(t, client.Config{NoReconnect: true}, c.Nodes[0].WS())
	caller := e2e.Connect(t, client.Config{}, c.Nodes[1].WS())
	called := make(chan struct{})
	ctx, cancel := e2e.Context(t)
	defer cancel()
	if _, err := callee.Register(ctx, "com.hang", nil,
		func(ctx context.Context, _ *client.Invocation) (client.Payload, error) {
			close(called)
			<-ctx.Done()
			return client.Payload{}, ctx.Err()
		}); err != nil {
		t.Fatal(err)
	}
	c.AwaitMesh()
	pending, err := caller.StartCall(ctx, "com.hang", client.Payload{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	<-called
	c.Nodes[0].Kill()
	if _, err := pending.Next(ctx); !client.HasURI(err, wamp.ErrCanceled) {
		t.Errorf("the call ended with %v", err)
	}
}

// TestProcessStopped checks that a node that is suspended, and resumed within the link's window,
// receives everything that was published meanwhile.
func TestProcessStopped(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	sub := e2e.Connect(t, client.Config{}, n1.WS())
	pub := e2e.Connect(t, client.Config{}, n2.WS())
	events := e2e.Subscribe(t, sub, "com.x")
	c.AwaitMesh()
	n1.Signal(syscall.SIGSTOP)
	const n = 50
	for i := range n {
		e2e.Publish(t, pub, "com.x", i)
	}
	e2e.Eventually(t, "n1 is suspect", func() bool {
		s, err := n2.Status()
		return err == nil && len(s.Members) == 1 && s.Members[0].State != "reachable"
	})
	n1.Signal(syscall.SIGCONT)
	for i := range n {
		if got := e2e.NextEvent(t, events); got != fmt.Sprintf("[%d]", i) {
			t.Fatalf("got event %s, want [%d]", got, i)
		}
	}
	c.AwaitMesh()
}
