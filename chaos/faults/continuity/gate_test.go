package continuity

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/url"
	"testing"

	"kleeblatt/internal/testing/task"
)

// echo starts a fake node that echoes its input, and returns its URL.
func echo(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go task.Serve(l, func(c net.Conn) {
		io.Copy(c, c)
		c.Close()
	})
	return "ws://" + l.Addr().String() + "/ws"
}

// visitor is a client behind a gate.
type visitor struct {
	net.Conn
	lines *bufio.Reader
}

func visit(t *testing.T, raw string) *visitor {
	t.Helper()
	u, err := url.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	c, err := net.Dial("tcp", u.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	v := &visitor{c, bufio.NewReader(c)}
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\n", u.RequestURI())
	return v
}

// readsLine reports whether another line arrives.
func (v *visitor) readsLine() bool {
	_, err := v.lines.ReadString('\n')
	return err == nil
}

// testGates opens gates in front of two nodes.
func testGates(t *testing.T) *gates {
	g, err := openGates(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Close)
	for node := range 2 {
		if err := g.route(node, echo(t)); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func TestGateDisconnectsOneClient(t *testing.T) {
	for _, everyNode := range []bool{false, true} {
		g := testGates(t)
		a := visit(t, g.url(1, 0))
		b := visit(t, g.url(23, 0))
		if !a.readsLine() || !b.readsLine() {
			t.Fatal("the node is not reached")
		}
		unblock := g.block([]int{1}, everyNode, false)
		if a.readsLine() || visit(t, g.url(1, 0)).readsLine() {
			t.Error("a disconnected client reaches its node")
		}
		if visit(t, g.url(1, 1)).readsLine() == everyNode {
			t.Errorf("with everyNode = %t, the client's access to another node is wrong", everyNode)
		}
		fmt.Fprintln(b, "hello")
		if !b.readsLine() {
			t.Error("the other client has lost its connection, too")
		}
		unblock()
		if !visit(t, g.url(1, 0)).readsLine() {
			t.Error("the client does not reach the node after the block")
		}
	}
}

func TestGateBlackHoleDelaysData(t *testing.T) {
	g := testGates(t)
	a := visit(t, g.url(1, 0))
	b := visit(t, g.url(23, 0))
	if !a.readsLine() || !b.readsLine() {
		t.Fatal("the node is not reached")
	}
	unblock := g.block([]int{1}, false, true)
	fmt.Fprintln(a, "hello")
	heard := make(chan bool, 1)
	go func() { heard <- a.readsLine() }()
	for range 100 { // time for a's line to come back if the gate lets it through
		fmt.Fprintln(b, "hello")
		if !b.readsLine() {
			t.Fatal("the other client has lost its connection")
		}
	}
	if len(heard) > 0 {
		t.Fatal("data or a close passes the black hole")
	}
	unblock()
	if !<-heard {
		t.Error("the stalled data does not arrive after the block")
	}
}
