package telemetry

import (
	"net/netip"
	"time"

	"kleeblatt/transport"
)

const tenth = int64(100 * time.Millisecond)

// Client is what the log needs to know about a connection after it has closed. There is one for each connection, so it is
// small.
type Client struct {
	address [16]byte // zero for a Unix socket or an unknown address
	port    uint16
	quiet   bool   // see transport.Client
	since   uint32 // in tenths of a second on the loops' clock
}

// NewClient takes an address, whose port may be missing behind a proxy.
func NewClient(address string, quiet bool, now int64) Client {
	a, err := netip.ParseAddrPort(address)
	if err != nil {
		ip, _ := netip.ParseAddr(address)
		a = netip.AddrPortFrom(ip, 0)
	}
	return Client{address: a.Addr().As16(), port: a.Port(), quiet: quiet, since: uint32(now / tenth)}
}

// IP returns the client's address, which is unspecified if it has none.
func (c *Client) IP() netip.Addr { return netip.AddrFrom16(c.address).Unmap() }

func (c *Client) key() uint64 {
	key, _ := transport.AddressKey(c.IP())
	return key
}

func (c *Client) String() string {
	switch ip := c.IP(); {
	case ip.IsUnspecified():
		return "unix"
	case c.port == 0:
		return ip.String()
	default:
		return netip.AddrPortFrom(ip, c.port).String()
	}
}
