//go:build unix

package main

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/ports"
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
	c := connect(t, client.Config{NoReconnect: true, Notify: func(n client.Notice) {
		if n.Kind == client.Lost {
			k.lost <- n.Err
		}
	}}, urls...)
	register(t, c, name, wamp.Single, "known")
	k.events = subscribe(t, c, name)
	for i := range 300 { // gives a joining node some state to fetch
		subscribe(t, c, fmt.Sprint(name, ".", i))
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
func (k *known) knownAt(p *proc) {
	k.t.Helper()
	var first *client.Client
	eventually(k.t, p.name+" takes clients", func() bool {
		c, err := client.Dial(k.t.Context(), client.Config{URLs: []string{p.ws()}})
		first = c
		return err == nil
	})
	defer first.Close()
	if got, err := call(k.t, first, k.name); err != nil || got != `["known"]` {
		k.t.Errorf("the first call at %s: %s, %v", p.name, got, err)
	}
	k.heard++
	publish(k.t, first, k.name, k.heard)
	if got, want := next(k.t, k.events), fmt.Sprintf("[%d]", k.heard); got != want {
		k.t.Errorf("the first event from %s: %s, want %s", p.name, got, want)
	}
}

// takesClients reports whether the client port accepts connections.
func (p *proc) takesClients() bool {
	conn, err := net.Dial("tcp", p.client)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// TestProcessJoinBeforeClients checks that a joining node refuses clients until it has the
// cluster's routing tables, even while its seed is frozen (P24).
func TestProcessJoinBeforeClients(t *testing.T) {
	c := newCluster(t, 2)
	old, joining := c.nodes[0], c.nodes[1]
	old.seeds = nil
	old.start()
	k := becomeKnown(t, "com.known", old.ws())
	old.signal(syscall.SIGSTOP)
	t.Cleanup(func() { old.Cmd.Process.Signal(syscall.SIGCONT) })
	joining.start()
	unready := 0
	eventually(t, "/readyz has reported not ready 100 times", func() bool {
		status, body, err := joining.get("/readyz")
		if err != nil {
			return false // the admin port is not open yet
		}
		if joining.takesClients() || status != http.StatusServiceUnavailable {
			t.Fatalf("the node is ready although its seed is frozen: %d %s", status, body)
		}
		unready++
		return unready == 100
	})
	old.signal(syscall.SIGCONT)
	k.knownAt(joining)
	c.awaitMesh()
}

// TestProcessRestartsInAnyOrder restarts the nodes one at a time, both gracefully and by SIGKILL,
// and then all together with the first node last (P24).
func TestProcessRestartsInAnyOrder(t *testing.T) {
	c := startCluster(t, 3)
	for round, order := range [][]int{{0, 2, 1}, {1, 0, 2}} {
		for i, at := range order {
			p := c.nodes[at]
			stays := c.others(p)[0]
			k := becomeKnown(t, fmt.Sprintf("com.known.r%d.%d", round, i), stays.ws())
			if (round+i)%2 == 0 {
				p.stop()
			} else {
				p.kill()
			}
			p.start()
			k.knownAt(p)
			c.awaitMesh()
		}
	}
	for _, p := range c.nodes {
		p.kill()
	}
	for _, at := range []int{2, 1, 0} {
		c.nodes[at].start()
	}
	c.awaitMesh()
	becomeKnown(t, "com.known", c.nodes[0].ws()).knownAt(c.nodes[2])
}

// another returns an unstarted node that uses the cluster's seeds, but is not in c.nodes.
func (c *cluster) another(name string, more ...string) *proc {
	c.t.Helper()
	return &proc{t: c.t, name: name, client: ports.Address(c.t), gossip: ports.Address(c.t), admin: ports.Address(c.t),
		data: c.t.TempDir(), temp: c.t.TempDir(), seeds: c.nodes[0].seeds, more: append([]string{"--link", ports.Address(c.t)}, more...)}
}

// fails waits for the process to exit with an error. Its last line must be a plain message that
// contains words.
func (p *proc) fails(words ...string) {
	p.t.Helper()
	if !p.ExitsWithin(patience) {
		p.t.Fatalf("%s is still running", p.name)
	}
	lines := strings.Split(strings.TrimSpace(p.log.String()), "\n")
	last := lines[len(lines)-1]
	if code := p.Cmd.ProcessState.ExitCode(); code != exitFailed || !strings.HasPrefix(last, "kleeblatt serve: ") {
		p.t.Errorf("%s exited with %d and the last line %q", p.name, code, last)
	}
	for _, w := range words {
		if !strings.Contains(last, w) {
			p.t.Errorf("%s printed %q, which lacks %q", p.name, last, w)
		}
	}
}

// TestProcessDuplicateNodeName checks that a node with a duplicate name or data directory exits and
// names the remedy, without affecting the clients of the original.
func TestProcessDuplicateNodeName(t *testing.T) {
	c := startCluster(t, 2)
	k := becomeKnown(t, "com.known", c.nodes[1].ws())
	second := c.another(c.nodes[1].name)
	second.start()
	second.fails(c.nodes[1].name, "--name")
	c.awaitMesh()
	k.knownAt(c.nodes[0])
	k.stays()

	third := c.another(c.nodes[0].name)
	third.data = c.nodes[0].data
	third.start()
	third.fails(third.data, "--data")
	third = c.another("other")
	third.data = c.another("").data
	third.start()
	eventually(t, "the third node is reachable", func() bool { return c.nodes[0].state(third) == "reachable" })
	third.stop()
	third.name = "renamed"
	third.start()
	third.fails("other", "--name")
	c.awaitMesh()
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
	c := startCluster(t, 2, key("ours")...)
	k := becomeKnown(t, "com.known", c.nodes[1].ws())
	strangers := []*proc{c.another("other-key", key("theirs")...), c.another("no-key")}
	for _, p := range strangers {
		p.start()
	}
	eventually(t, "both nodes have exited", func() bool {
		for _, p := range strangers {
			if p.takesClients() {
				t.Fatalf("%s accepts clients", p.name)
			}
		}
		return len(runningOf(strangers)) == 0
	})
	for _, p := range strangers {
		p.fails("--cluster-key-file")
	}
	c.awaitMesh()
	k.knownAt(c.nodes[0])
}

// TestProcessPortsTaken checks that the error for a port in use names the address and the flag that
// changes it.
func TestProcessPortsTaken(t *testing.T) {
	c := newCluster(t, 1)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	taken := ln.Addr().String()
	for _, flag := range []string{"--listen", "--gossip", "--admin", "--link"} {
		p := c.another("taken")
		p.seeds = nil
		switch flag {
		case "--listen":
			p.client = taken
		case "--gossip":
			p.gossip = taken
		case "--admin":
			p.admin = taken
		case "--link":
			p.more[1] = taken
		}
		p.start()
		p.fails(taken, flag)
	}
}
