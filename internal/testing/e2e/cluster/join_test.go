//go:build unix

package cluster

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
)

// known is a session whose subscription and registration every other node must learn before it
// accepts clients.
type known struct {
	t      *testing.T
	name   string // of the topic and the procedure
	events chan string
	heard  int
	lost   chan error // receives the error that ended the session
}

func becomeKnown(t *testing.T, name string, urls ...string) *known {
	t.Helper()
	k := &known{t: t, name: name, lost: make(chan error, 1)}
	c := e2e.Connect(t, client.Config{NoReconnect: true, Notify: func(n client.Notice) {
		if n.Kind == client.Lost {
			k.lost <- n.Err
		}
	}}, urls...)
	e2e.Register(t, c, name, wamp.Single, "known")
	k.events = e2e.Subscribe(t, c, name)
	for i := range 300 { // gives a joining node some state to fetch
		e2e.Subscribe(t, c, fmt.Sprint(name, ".", i))
	}
	return k
}

// stays checks that the session has not ended.
func (k *known) stays() {
	k.t.Helper()
	select {
	case err := <-k.lost:
		k.t.Errorf("the session has ended: %v", err)
	default:
	}
}

// knownAt waits until p accepts clients, and immediately calls and publishes through it.
func (k *known) knownAt(p *e2e.Node) {
	k.t.Helper()
	var first *client.Client
	e2e.Eventually(k.t, p.Name+" takes clients", func() bool {
		c, err := client.Dial(k.t.Context(), client.Config{URLs: []string{p.WS()}})
		first = c
		return err == nil
	})
	defer first.Close()
	if got, err := e2e.Call(k.t, first, k.name); err != nil || got != `["known"]` {
		k.t.Errorf("the first call at %s: %s, %v", p.Name, got, err)
	}
	k.heard++
	e2e.Publish(k.t, first, k.name, k.heard)
	if got, want := e2e.NextEvent(k.t, k.events), fmt.Sprintf("[%d]", k.heard); got != want {
		k.t.Errorf("the first event from %s: %s, want %s", p.Name, got, want)
	}
}

// TestProcessJoinBeforeClients checks that a joining node refuses clients until it has the
// cluster's routing tables, even while its seed is frozen (P24).
func TestProcessJoinBeforeClients(t *testing.T) {
	c := e2e.NewCluster(t, 2)
	old := c.Nodes[0]
	joining := c.Nodes[1]
	old.Seeds = nil
	old.Start()
	k := becomeKnown(t, "com.known", old.WS())
	old.Signal(syscall.SIGSTOP)
	t.Cleanup(func() { old.Cmd.Process.Signal(syscall.SIGCONT) })
	joining.Start()
	unready := 0
	e2e.Eventually(t, "/readyz has reported not ready 100 times", func() bool {
		status, body, err := joining.Get("/readyz")
		if err != nil {
			return false // the admin port is not open yet
		}
		if joining.AcceptsClients() || status != http.StatusServiceUnavailable {
			t.Fatalf("the node is ready although its seed is frozen: %d %s", status, body)
		}
		unready++
		return unready == 100
	})
	old.Signal(syscall.SIGCONT)
	k.knownAt(joining)
	c.AwaitMesh()
}

// TestProcessRestartsInAnyOrder restarts the nodes one at a time, both gracefully and by SIGKILL,
// and then all together with the first node last (P24).
func TestProcessRestartsInAnyOrder(t *testing.T) {
	c := e2e.StartCluster(t, 3)
	for round, order := range [][]int{{0, 2, 1}, {1, 0, 2}} {
		for i, at := range order {
			p := c.Nodes[at]
			stays := c.Others(p)[0]
			k := becomeKnown(t, fmt.Sprintf("com.known.r%d.%d", round, i), stays.WS())
			if (round+i)%2 == 0 {
				p.Stop()
			} else {
				p.Kill()
			}
			p.Start()
			k.knownAt(p)
			c.AwaitMesh()
		}
	}
	for _, p := range c.Nodes {
		p.Kill()
	}
	for _, at := range []int{2, 1, 0} {
		c.Nodes[at].Start()
	}
	c.AwaitMesh()
	k := becomeKnown(t, "com.known", c.Nodes[0].WS())
	c.AwaitMesh() // a node that has already joined learns of the subscription only after SUBSCRIBED
	k.knownAt(c.Nodes[2])
}

// TestProcessDuplicateNodeName checks that a node with a duplicate name or data directory exits and
// names the remedy, without affecting the clients of the original.
func TestProcessDuplicateNodeName(t *testing.T) {
	c := e2e.StartCluster(t, 2)
	k := becomeKnown(t, "com.known", c.Nodes[1].WS())
	second := c.ExtraNode(c.Nodes[1].Name)
	second.Start()
	second.AwaitFailure(c.Nodes[1].Name, "--name")
	c.AwaitMesh()
	k.knownAt(c.Nodes[0])
	k.stays()

	third := c.ExtraNode(c.Nodes[0].Name)
	third.Data = c.Nodes[0].Data
	third.Start()
	third.AwaitFailure(third.Data, "--data")
	third = c.ExtraNode("other")
	third.Data = c.ExtraNode("").Data
	third.Start()
	e2e.Eventually(t, "the third node is reachable", func() bool { return c.Nodes[0].State(third) == "reachable" })
	third.Stop()
	third.Name = "renamed"
	third.Start()
	third.AwaitFailure("other", "--name")
	c.AwaitMesh()
}

// TestProcessOtherClusterKey checks that a node with a wrong or missing cluster key does not join,
// accepts no clients, and exits with the reason.
func TestProcessOtherClusterKey(t *testing.T) {
	dir := t.TempDir()
	key := func(name string) []string {
		file := filepath.Join(dir, name)
		testutil.WriteFile(t, file, "the cluster key of the test, "+name)
		return []string{"--cluster-key-file", file}
	}
	c := e2e.StartCluster(t, 2, key("ours")...)
	k := becomeKnown(t, "com.known", c.Nodes[1].WS())
	outsiders := []*e2e.Node{c.ExtraNode("other-key", key("theirs")...), c.ExtraNode("no-key")}
	for _, p := range outsiders {
		p.Start()
	}
	e2e.Eventually(t, "both nodes have exited", func() bool {
		for _, p := range outsiders {
			if p.AcceptsClients() {
				t.Fatalf("%s accepts clients", p.Name)
			}
		}
		return len(e2e.Running(outsiders)) == 0
	})
	for _, p := range outsiders {
		p.AwaitFailure("--cluster-key-file")
	}
	c.AwaitMesh()
	k.knownAt(c.Nodes[0])
}

// TestProcessPortsTaken checks that the error for a port in use names the address and the flag that
// changes it.
func TestProcessPortsTaken(t *testing.T) {
	c := e2e.NewCluster(t, 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	taken := ln.Addr().String()
	for _, flag := range []string{"--listen", "--gossip", "--admin", "--link"} {
		p := c.ExtraNode("taken")
		p.Seeds = nil
		switch flag {
		case "--listen":
			p.Client = taken
		case "--gossip":
			p.Gossip = taken
		case "--admin":
			p.Admin = taken
		case "--link":
			p.Flags[1] = taken
		}
		p.Start()
		p.AwaitFailure(taken, flag)
	}
}
