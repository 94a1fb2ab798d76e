package node

import (
	"encoding/hex"
	"net"

	"kleeblatt/gossip"
	"kleeblatt/internal/ops/telemetry"
	"kleeblatt/transport"
)

// URLs returns the URLs of the client listeners, once the node is ready.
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

// Dial opens an in-process RawSocket connection. The node treats the client like one on a Unix
// socket.
func (n *Node) Dial() (net.Conn, error) {
	n.hasOwnClients.Store(true)
	return n.server.PipeFor(transport.Client{Login: inProcessLogin{}})
}

// Ready reports whether the node serves clients. The returned reason explains why the node is not
// ready or, for a ready node, may describe a limitation of its service.
func (n *Node) Ready() (ready bool, reason string) {
	r := n.reportedReadiness()
	return r.Ready, r.Caveat()
}

// reportedReadiness returns the readiness that probes and operators see. The client ports open only
// after the cluster loop has decided to serve.
func (n *Node) reportedReadiness() telemetry.Readiness {
	r := *n.readiness.Load()
	if r.Ready && !isClosed(n.portsOpened) {
		return telemetry.Readiness{Reason: "opening the client ports"}
	}
	return r
}

// AdminAddr returns the address of the admin port, or "" if there is none.
func (n *Node) AdminAddr() string {
	if n.adminPort == nil {
		return ""
	}
	return n.adminPort.Addr()
}

// GossipAddr returns the address that other nodes join, or "" if clustering is disabled.
func (n *Node) GossipAddr() string {
	if n.swim == nil {
		return ""
	}
	return n.swim.Addr()
}

// Digest returns the digest of the routing table in hexadecimal. Two nodes have the same digest
// exactly when their tables are equal.
func (n *Node) Digest() (digest string) {
	n.clusterExecutor.runAndWait(func() {
		root := n.cluster.Gossip().DigestRoot()
		digest = hex.EncodeToString(root[:])
	})
	return digest
}

// Reachable returns the number of peers that the node routes to over a working link.
func (n *Node) Reachable() (count int) {
	n.clusterExecutor.runAndWait(func() {
		for p := range n.cluster.PeerInfos {
			if p.State == gossip.Reachable {
				count++
			}
		}
	})
	return count
}

// WaitForIteration blocks until the cluster loop has handled the entries that are already in its
// mailbox.
func (n *Node) WaitForIteration() { n.clusterExecutor.runAndWait(func() {}) }
