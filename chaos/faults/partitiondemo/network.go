package main

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"

	"kleeblatt/internal/base/portblock"
	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/task"
)

// The first minoritySize nodes form one side of the partition.
const nodeCount, minoritySize = 5, 2

func nodeName(node int) string { return fmt.Sprint("n", node+1) }

// crosses reports whether a path leads from one side to the other.
func crosses(p faultproxy.Path) bool {
	return (p.From < nodeName(minoritySize)) != (p.To < nodeName(minoritySize))
}

// network has the proxies through which the nodes reach each other.
type network struct {
	// The gossip port of each node and of its proxy. The link port is the next one.
	bound, advertised [nodeCount]int

	links, gossip *faultproxy.Network
	datagrams     [nodeCount]net.PacketConn
	forwarding    sync.WaitGroup
	isCut         atomic.Bool
}

func newNetwork() *network {
	return &network{links: faultproxy.New(faultproxy.ReadLinkDialer), gossip: faultproxy.New(nil)}
}

// listen starts all proxies.
func (n *network) listen() error {
	for node := range nodeCount {
		if err := n.addProxies(node); err != nil {
			return err
		}
	}
	for node := range nodeCount {
		n.forwarding.Go(func() { n.forwardDatagrams(node) })
	}
	return nil
}

func (n *network) addProxies(node int) (err error) {
	for _, port := range []*int{&n.bound[node], &n.advertised[node]} {
		*port, err = takeTwoPorts()
		if err != nil {
			return err
		}
	}
	for offset, proxies := range []*faultproxy.Network{n.gossip, n.links} {
		listener, err := net.Listen("tcp", portblock.Address(n.advertised[node]+offset))
		if err != nil {
			return err
		}
		proxies.Add(listener, nodeName(node), portblock.Address(n.bound[node]+offset))
	}
	n.datagrams[node], err = net.ListenPacket("udp", portblock.Address(n.advertised[node]))
	return err
}

// takeTwoPorts returns the first of two consecutive free ports.
func takeTwoPorts() (int, error) {
	for previous := 0; ; {
		port, err := portblock.Take()
		if err != nil || port == previous+1 {
			return previous, err
		}
		previous = port
	}
}

func (n *network) seed() string { return portblock.Address(n.advertised[0]) }

// flags returns the flags that put a node behind its proxies.
func (n *network) flags(node int) []string {
	flags := []string{
		"--name", nodeName(node), "--same-host", "tcp", "--advertise", portblock.Address(n.advertised[node]),
		"--gossip", portblock.Address(n.bound[node]), "--link", portblock.Address(n.bound[node] + 1),
	}
	if node > 0 {
		flags = append(flags, "--join", n.seed())
	}
	return flags
}

// forwardDatagrams sends a node its gossip from the sender's proxy, so that responses also pass
// through a proxy.
func (n *network) forwardDatagrams(to int) {
	target := &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: n.bound[to]}
	for buffer := make([]byte, 64<<10); ; {
		size, source, err := n.datagrams[to].ReadFrom(buffer)
		if err != nil {
			return
		}
		from := slices.Index(n.bound[:], source.(*net.UDPAddr).Port)
		if from < 0 || (n.isCut.Load() && crosses(faultproxy.Path{From: nodeName(from), To: nodeName(to)})) {
			continue
		}
		n.datagrams[from].WriteTo(buffer[:size], target) // gossip tolerates a loss
	}
}

// cut starts the partition. Healing resets the stalled connections, so the proxies deliver nothing
// that they have held back.
func (n *network) cut() (heal func()) {
	n.isCut.Store(true)
	stalls := []func(){n.links.Stall(crosses), n.gossip.Stall(faultproxy.All)}
	return func() {
		for _, lift := range append(stalls, n.links.Refuse(crosses), n.gossip.Refuse(faultproxy.All)) {
			lift()
		}
		n.isCut.Store(false)
	}
}

func (n *network) close() {
	n.links.Close()
	n.gossip.Close()
	task.CloseAll(n.datagrams[:])
	n.forwarding.Wait()
}
