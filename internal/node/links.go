package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"kleeblatt/internal/base/errno"
	"kleeblatt/internal/cluster"
	"kleeblatt/internal/cluster/mesh"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/route/wire"
	"kleeblatt/transport"
)

// linkListeners holds the addresses and certificates with which a node accepts its peers'
// connections.
type linkListeners struct {
	advertisedAddr   string // the link address that the node advertises to its peers
	advertisedSocket string // the Unix socket that the node advertises for links, or "" if it has none
	unixDir          string // the socket's directory, which is removed at exit
	acceptsQUIC      bool
	certificates     mesh.Certificates
}

func (l *linkListeners) close() {
	if l.unixDir != "" {
		os.RemoveAll(l.unixDir)
	}
}

// linkEncryption returns how the node encrypts its links, which is fixed at startup.
func (n *Node) linkEncryption() mesh.Encryption {
	switch {
	case n.cfg.LinkTLS != nil:
		return mesh.ConfiguredCertificates
	case len(n.cfg.ClusterKey) > 0:
		return mesh.DerivedCertificates
	}
	return mesh.NoEncryption
}

// linkCertificatesOf returns the certificate and the CAs that cfg provides for the node's kind of
// encryption, or nil.
func (n *Node) linkCertificatesOf(cfg *config.Config) *tls.Config {
	keys := clusterKeysOf(cfg)
	switch encryption := n.linkEncryption(); {
	case encryption == mesh.ConfiguredCertificates:
		return cfg.LinkTLS
	case encryption == mesh.DerivedCertificates && keys != nil:
		seed, accepted := keys.linkCASeeds()
		return mesh.DeriveCertificates(n.name, seed, accepted)
	}
	return nil
}

// linkTLSConfig returns the TLS configuration of the links, or nil if links are not encrypted.
func (n *Node) linkTLSConfig() *tls.Config {
	certificates := n.linkCertificatesOf(&n.cfg)
	if certificates == nil {
		return nil
	}

	n.linkListeners.certificates.Set(certificates)
	return n.linkListeners.certificates.TLSConfig(func(r mesh.RejectedConnection) {
		n.executors[0].RunLater(func() { n.cluster.Mesh().Rejected(r) })
	})
}

// updateLinkCertificates applies the link certificate and CAs of cfg.
func (n *Node) updateLinkCertificates(cfg *config.Config) {
	certificates := n.linkCertificatesOf(cfg)
	if certificates != nil && n.linkListeners.certificates.Set(certificates) {
		n.clusterExecutor.runAndWait(func() { n.cluster.Mesh().SetCAs(certificates.RootCAs) })
	}
}

// awaitLinkAuthentication waits until no link depends on a withdrawn key or CA, or the node has
// closed.
func (n *Node) awaitLinkAuthentication() {
	for {
		var pending atomic.Bool
		n.clusterExecutor.runAndWait(func() { pending.Store(n.cluster.Mesh().Reauthenticating()) })
		if !pending.Load() {
			return
		}
		n.system.Sleep(recheckPollInterval)
	}
}

func (n *Node) listenForLinks() error {
	if n.cfg.Link == "" {
		return nil
	}

	scheme := ""
	if n.cfg.LinkTLS != nil {
		scheme = mesh.TLSScheme
	}
	bound, err := n.server.ListenLink(scheme + n.cfg.Link)
	if err != nil {
		return fmt.Errorf("%w: %s, or choose another with --link", err, errno.ListenRemedy(err))
	}

	addr := n.cfg.AdvertisedLink(bound.String())
	if n.embedderSettings.rewriteLinkAddr != nil {
		addr = n.embedderSettings.rewriteLinkAddr(addr)
	}

	n.linkListeners.advertisedAddr = scheme + addr
	n.linkListeners.acceptsQUIC = n.cfg.LinkTLS != nil && n.listenQUIC(bound)
	n.linkListeners.advertisedSocket = n.listenUnix()
	return nil
}

// listenQUIC starts to accept links over QUIC on the UDP port with the same number as the TCP link
// port, and reports whether it succeeded. If the UDP port is not available, links use TCP only.
func (n *Node) listenQUIC(bound net.Addr) bool {
	_, port, _ := net.SplitHostPort(bound.String())
	reservedUDPAddrs := []string{n.cfg.Gossip} // gossip and the QUIC client listeners bind their UDP ports later
	for _, l := range n.cfg.Listen {
		if l.Scheme == "quic" {
			reservedUDPAddrs = append(reservedUDPAddrs, l.Addr)
		}
	}

	var err error
	for _, addr := range reservedUDPAddrs {
		if _, p, _ := net.SplitHostPort(addr); p == port {
			err = fmt.Errorf("it is used by %s", addr)
		}
	}

	if err == nil {
		_, err = n.server.ListenLink("quic://" + bound.String())
	}
	if err != nil {
		n.log.Info("links use TLS over TCP only: the UDP port for QUIC is not available", "port", port, "err", err)
	}
	return err == nil
}

// usesUnixLinks reports whether the node uses Unix sockets for links to peers on the same host.
// These sockets do not use TLS, so a node that is configured with link certificates uses them only
// if it also has a cluster key to authenticate the peer.
func (n *Node) usesUnixLinks() bool {
	authenticated := n.cfg.LinkTLS == nil || len(n.cfg.ClusterKey) > 0
	return n.cfg.SameHost != config.SameHostTCP && !n.embedderSettings.disableUnixLinks && authenticated
}

// listenUnix accepts links on a Unix socket as well, and returns the socket to advertise. It
// returns "" if there is none, in which case links use the network.
func (n *Node) listenUnix() string {
	if runtime.GOOS == "windows" || !n.usesUnixLinks() {
		return ""
	}

	path, dir, err := mesh.NewSocketPath()
	n.linkListeners.unixDir = dir
	if err == nil {
		_, err = n.server.ListenLink("unix://" + path)
	}
	if err != nil {
		n.log.Debug("no Unix socket for links", "err", err)
		return ""
	}

	if n.embedderSettings.rewriteLinkSocket != nil {
		path = n.embedderSettings.rewriteLinkSocket(path)
	}
	return mesh.AdvertisedSocket(path)
}

const (
	// minWorkersForDedicatedLoop is the minimum number of workers at which a node with peers
	// reserves event loop 0 for the cluster loop, and assigns new clients only to the other loops.
	minWorkersForDedicatedLoop = 8
	// maxLaneConnections limits the number of connections for detached lanes in each direction. The
	// node uses a smaller limit if the process may open only few files. Lanes beyond the limit stay
	// on their link's main connection.
	maxLaneConnections = 1024
)

// detachesLanes reports whether this node can give a link's lanes connections of their own
// (detached lanes).
func (n *Node) detachesLanes() bool {
	_, movable := n.executors[0].loop.(transport.Mover)
	return movable && len(n.executors) > 1 && n.cfg.LaneConnections != config.LanesOff
}

// setUpLaneHosts sets clusterOutput.receivingExecutor for each executor except executor 0. That
// field is the executor that receives the output for the peers. If lanes can be detached,
// setUpLaneHosts also gives each of these executors a mesh.LaneHost to serve its detached lanes. It
// returns the mesh's configuration for detached lanes.
func (n *Node) setUpLaneHosts() (c mesh.DetachConfig) {
	for i, h := range n.executors[1:] {
		h.clusterOutput.receivingExecutor = n.clusterExecutor
		if !n.detachesLanes() {
			continue
		}
		if owner := wire.LaneOwnerWorker(i + 1); owner != i+1 {
			h.clusterOutput.receivingExecutor = n.executors[owner]
		}

		h.laneHost = mesh.NewLaneHost(h.loop, h)
		h.laneInput.dispatcher = cluster.Dispatcher{Realms: n.realms, WorkerCount: len(n.executors)}
		h.laneInput.receivedByWorker = make([]*frameBatch, len(n.executors))
		c.Hosts = append(c.Hosts, h.laneHost)
	}

	c.MaxConns = maxLaneConnections
	if n.server != nil && n.server.Room() > 0 {
		c.MaxConns = min(c.MaxConns, n.server.Room()/32)
	}
	if n.cfg.LaneConnections == config.LanesAuto {
		c.MinFramesPerSecond = mesh.BusyFramesPerSecond
	}
	return c
}

// dedicateFirstLoopToCluster stops assigning new clients to event loop 0 while the node has peers,
// so that the cluster loop has that CPU. It does so only on a node with at least
// minWorkersForDedicatedLoop workers.
func (n *Node) dedicateFirstLoopToCluster() {
	if n.server != nil && len(n.executors) >= minWorkersForDedicatedLoop && n.cfg.LaneConnections != config.LanesOff {
		n.server.ReserveFirstLoop(peer.AnyMatches(n.cluster, peer.Info.Routed))
	}
}

// distantLinkRoundTrip is the round-trip time from which a link counts as one between regions.
const distantLinkRoundTrip = 20 * time.Millisecond
