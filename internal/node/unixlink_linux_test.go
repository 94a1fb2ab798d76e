//go:build !portable

package node

import (
	"encoding/binary"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/link"
)

// linkedBy returns the kind of n's link to its first peer.
func linkedBy(n *Node) string {
	for _, m := range n.Status().Members {
		return m.Link
	}
	return ""
}

// TestLinkSocketsLeaveNothingBehind checks that link sockets are abstract, so that even a killed
// process leaves no file.
func TestLinkSocketsLeaveNothingBehind(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	nodes := runCluster(t, 2)
	for _, n := range nodes {
		if kind := linkedBy(n); kind != "unix" {
			t.Errorf("%s is linked by %q", n.name, kind)
		}
		if _, name, _ := strings.Cut(n.linkListeners.advertisedSocket, ":"); !strings.HasPrefix(name, "@kleeblatt-") {
			t.Errorf("the socket is %q", name)
		}
	}
	if files, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(files) > 0 {
		t.Errorf("files %v, %v", files, err)
	}
}

// TestLinkSocketOutOfReach checks that nodes fall back to TCP when the peer's socket is
// unreachable, as it is in another network namespace.
func TestLinkSocketOutOfReach(t *testing.T) {
	t.Parallel()
	elsewhere := embedderSettings{rewriteLinkSocket: func(path string) string { return path + "-elsewhere" }}
	a := run(t, elsewhere, "--name", "n1")
	b := run(t, elsewhere, "--name", "n2", "--join", a.GossipAddr())
	settle(t, a, b)
	for _, n := range []*Node{a, b} {
		if kind := linkedBy(n); kind != "tcp" {
			t.Errorf("%s is linked by %q", n.name, kind)
		}
	}
}

// TestLinkSocketNotWanted checks that a node with --same-host tcp links over TCP, regardless of
// which side dials.
func TestLinkSocketNotWanted(t *testing.T) {
	t.Parallel()
	a := run(t, embedderSettings{}, "--name", "n1", "--same-host", "tcp")
	b := run(t, embedderSettings{}, "--name", "n2", "--join", a.GossipAddr())
	c := run(t, embedderSettings{}, "--name", "n0", "--join", a.GossipAddr())
	settle(t, a, b, c)
	for _, n := range []*Node{a, b, c} {
		for _, m := range n.Status().Members {
			want := "tcp"
			if n != a && m.Name != a.name {
				want = "unix"
			}
			if m.Name != n.name && m.Link != want {
				t.Errorf("%s is linked with %s by %q, want %s", n.name, m.Name, m.Link, want)
			}
		}
	}
}

// TestLinkTLSOnOneHost checks that nodes with link certificates still use the Unix socket if they
// have a cluster key.
func TestLinkTLSOnOneHost(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	key := clusterKey(t)
	a := run(t, embedderSettings{}, append(ca.node("n1"), key...)...)
	b := run(t, embedderSettings{}, append(append(ca.node("n2"), key...), "--join", a.GossipAddr())...)
	settle(t, a, b)
	if kind := linkedBy(a); kind != "unix" {
		t.Errorf("linked by %q", kind)
	}
}

func clusterKey(t *testing.T) []string {
	t.Helper()
	file := testutil.TempFile(t, "cluster.key", "0123456789abcdef")
	return []string{"--cluster-key-file", file}
}

// TestLinkTLSOlderNode checks that a node without support for TLS links is rejected with the reason
// when it dials the Unix socket.
func TestLinkTLSOlderNode(t *testing.T) {
	t.Parallel()
	n := run(t, embedderSettings{}, append(newAuthority(t).node("n1"), clusterKey(t)...)...)
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	n.onMembershipEvent(swim.Event{
		Kind:        swim.EvMember,
		Name:        "n0",
		Incarnation: swim.Incarnation{Epoch: 1, Nonce: 1},
		Alive:       true,
		LinkAddr:    "127.0.0.1:1",
	})
	_, path, _ := strings.Cut(n.linkListeners.advertisedSocket, ":")
	c, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	older := link.New(link.Config{Self: "n0", Peer: "n1", Incarnation: link.Incarnation{Epoch: 1, Nonce: 1},
		Nonce: func() uint64 {
			return 1
		}, Dialer: true})
	for _, e := range older.Step(&link.Input{Kind: link.InUp, Conn: 1, Dialed: true}, nil) {
		if e.Kind == link.FxWrite {
			c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(e.Bytes))), e.Bytes...))
		}
	}
	answer, err := io.ReadAll(c)
	if err != nil || len(answer) < 4 {
		t.Fatalf("the older node received %q (error %v), want a frame before the connection closes", answer, err)
	}
	reported := ""
	for _, e := range older.Step(&link.Input{Kind: link.InBytes, Conn: 1, Bytes: answer[4:]}, nil) {
		if e.Kind == link.FxRefused {
			reported = e.Text
		}
	}
	if reported != kindsDiffer {
		t.Errorf("the rejection reason is %q", reported)
	}
}
