package continuity

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"

	"kleeblatt/internal/testing/faultproxy"
)

// gates are TCP proxies between the clients and the nodes, one for each node. They can block single
// clients.
//
//	client 17 ── ws://GATE/ws?client=17&node=n2 ──▶ gate 2 ──▶ node 2
type gates struct {
	*faultproxy.Network
	addresses []net.Addr // by node
}

// openGates listens on loopback ports. A gate refuses clients until route has named its node.
func openGates(nodes int) (*gates, error) {
	g := &gates{Network: faultproxy.New(readClient)}
	for node := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			g.Close()
			return nil, err
		}
		g.Add(l, fmt.Sprint("n", node), "")
		g.addresses = append(g.addresses, l.Addr())
	}
	return g, nil
}

// readClient returns the number of the client from the first line of its request.
func readClient(r io.Reader) (string, error) {
	var client int
	_, err := fmt.Fscanf(bufio.NewReader(r), "GET /ws?client=%d&", &client)
	return strconv.Itoa(client), err
}

func (g *gates) route(node int, nodeURL string) error {
	u, err := url.Parse(nodeURL)
	if err == nil {
		g.Route(fmt.Sprint("n", node), u.Host)
	}
	return err
}

// url returns the URL at which a client reaches a node through its gate.
func (g *gates) url(client, node int) string {
	return fmt.Sprintf("ws://%s/ws?client=%d&node=n%d", g.addresses[node], client, node)
}

// block separates clients from every node, or from the nodes that they are connected to.
func (g *gates) block(clients []int, everyNode, stall bool) (unblock func()) {
	connected := g.Connected()
	selects := g.paths(clients, func(p faultproxy.Path, _, _ int) bool {
		return everyNode || slices.Contains(connected, p)
	})
	if stall {
		return g.Stall(selects)
	}
	return g.Refuse(selects)
}

// confine lets each client reach only its home node.
func (g *gates) confine(clients []int, home func(client int) int) (unblock func()) {
	return g.Refuse(g.paths(clients, func(_ faultproxy.Path, client, node int) bool { return node != home(client) }))
}

// paths selects both directions of the paths from clients to nodes that pass a filter.
func (g *gates) paths(clients []int, filter func(p faultproxy.Path, client, node int) bool) func(faultproxy.Path) bool {
	selected := map[faultproxy.Path]bool{}
	for _, client := range clients {
		for node := range g.addresses {
			p := faultproxy.Path{From: strconv.Itoa(client), To: fmt.Sprint("n", node)}
			selected[p] = filter(p, client, node)
		}
	}
	return func(p faultproxy.Path) bool { return selected[p] || selected[faultproxy.Path{From: p.To, To: p.From}] }
}
