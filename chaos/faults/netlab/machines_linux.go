package netlab

import (
	"context"
	"fmt"
	"net"

	"kleeblatt/internal/testing/child"
	"kleeblatt/internal/testing/netns"
)

// BridgeAddress returns the address from which this process reaches the nodes.
func (n *Network) BridgeAddress() string { return netns.Host(253) }

// AddAddress gives this process's namespace its further address number i, from 0 to 49. A
// connection to that address also comes from it, so a server can tell its local clients apart.
func (n *Network) AddAddress(i int) (string, error) {
	address := netns.Host(200 + i)
	return address, netns.IP("address add " + address + "/32 dev bridge")
}

// Command returns a command line that runs a program in node i's namespace, under the same PID.
func (n *Network) Command(i int, command ...string) []string {
	return append([]string{"ip", "netns", "exec", namespaces.Name(i)}, command...)
}

// Dial opens a TCP connection from node i's namespace, which also reaches its loopback addresses.
func (n *Network) Dial(ctx context.Context, i int, address string) (conn net.Conn, err error) {
	err = netns.Within(namespaces.Name(i), func() error {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// Unplug silences node i's machine for its peers and its clients.
func (n *Network) Unplug(i int) error { return netns.IP("link set " + netns.Port(i) + " down") }

// Plug reverses [Network.Unplug].
func (n *Network) Plug(i int) error { return netns.IP("link set " + netns.Port(i) + " up") }

// Narrow limits the traffic that node i receives from the other namespaces. The clients in this
// process's namespace get a line of their own, so call it before they connect.
func (n *Network) Narrow(i, bytesPerSecond int) error {
	if err := namespaces.Bypass(i); err != nil {
		return err
	}

	return child.Tool("tc", "qdisc", "add", "dev", netns.Port(i), "root", "tbf",
		"rate", fmt.Sprint(bytesPerSecond, "bps"), "burst", "96kb", "latency", "200ms")
}
