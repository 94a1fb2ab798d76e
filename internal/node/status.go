package node

import (
	"encoding/hex"
	"net"

	"kleeblatt/gossip"
	"kleeblatt/transport"
)

// URLs are where clients reach this node, once it is ready.
func (n *Node) URLs() []string {
	var out []string
	addrs := n.server.Addrs()
	for i, l := range n.cfg.Listen {
		if i < len(addrs) {
			out = append(out, clientURL(l, addrs[i]))
		}
	}
	return out
}

// Dial connects a client within the process, which speaks RawSocket. To the node it is like one that comes by a
// Unix socket.
func (n *Node) Dial() (net.Conn, error) { return n.server.PipeFor(transport.Client{}) }

// Ready reports whether the node serves clients. why is the reason if it does not, or a caveat.
func (n *Node) Ready() (ready bool, why string) {
	r := n.ready.Load()
	return r.Ready, r.Caveat()
}

// AdminAddr is the address for operators, "" if there is none.
func (n *Node) AdminAddr() string {
	if n.adminPort == nil {
		return ""
	}
	return n.adminPort.Addr()
}

// GossipAddr is the address that others join by.
func (n *Node) GossipAddr() string {
	if n.swim == nil {
		return ""
	}
	return n.swim.Addr()
}

// Digest is equal on two nodes exactly when they route by equal tables.
func (n *Node) Digest() (digest string) {
	n.home.wait(func() {
		root := n.cluster.Gossip().DigestRoot()
		digest = hex.EncodeToString(root[:])
	})
	return digest
}

// Reachable returns the number of peers that the node routes to over a working link.
func (n *Node) Reachable() (count int) {
	n.home.wait(func() {
		for p := range n.cluster.Peers {
			if p.State == gossip.Reachable {
				count++
			}
		}
	})
	return count
}

// WaitTurn waits for another iteration of the cluster loop.
func (n *Node) WaitTurn() { n.home.wait(func() {}) }
