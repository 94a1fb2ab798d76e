package cluster

import (
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/router/wire"
)

// addressBook is the part of the SWIM adapter that remembers the addresses of absent nodes. An Advertiser may implement it.
type addressBook interface {
	Forget(name string) (wasKnown bool)
	MarkReachable(name string)
	Forgotten() []byte
	MergeForgotten(encoded []byte) (removed []string)
}

// forgetAddress stops contacting a lost node, and reports whether its address was known.
func (c *Cluster) forgetAddress(name string) bool {
	c.stopDialing(name)
	book := c.membership.addressBook
	return book != nil && book.Forget(name)
}

func (c *Cluster) stopDialing(name string) {
	if m := c.Member(name); m != nil && !m.isAlive {
		m.link.StopDialing()
	}
}

// shareForgottenNodes sends the forgotten nodes to a peer that has become reachable, because it may have missed the command.
func (c *Cluster) shareForgottenNodes(to string) {
	book := c.membership.addressBook
	if book == nil {
		return
	}
	book.MarkReachable(to)
	if list := book.Forgotten(); list != nil {
		c.Call(to, wire.RequestForgetAddresses, list, peer.RequestTimeout, func([]byte, error) {})
	}
}

func (c *Cluster) serveForgetAddresses(_ string, body []byte, respond func([]byte, bool)) {
	book := c.membership.addressBook
	if book != nil {
		for _, name := range book.MergeForgotten(body) {
			c.log.Info("a node was forgotten while this one was absent, so its address is no longer contacted", "node", name)
			c.stopDialing(name)
		}
	}
	respond(nil, book != nil)
}
