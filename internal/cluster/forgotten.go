package cluster

import (
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// addressBook is the part of the SWIM adapter that remembers the addresses of absent nodes. An
// Advertiser may implement it.
type addressBook interface {
	Forget(name string) (wasKnown bool)
	MarkReachable(name string)
	Forgotten() []byte
	MergeForgotten(encoded []byte) (removed []string)
}

// forgottenAddresses makes all nodes stop contacting the nodes that were forgotten.
type forgottenAddresses struct {
	*environment
	peers *peerTable

	book addressBook // nil unless the Advertiser implements it
}

// forget stops contacting a lost node, and reports whether its address was known.
func (a *forgottenAddresses) forget(name string) bool {
	a.stopDialing(name)
	book := a.book
	return book != nil && book.Forget(name)
}

func (a *forgottenAddresses) stopDialing(name string) {
	if p := a.peers.get(name); p != nil && !p.isAlive {
		p.link.StopDialing()
	}
}

// shareWith sends the forgotten nodes to a peer that has become reachable, because it may have
// missed the command.
func (a *forgottenAddresses) shareWith(to string) {
	book := a.book
	if book == nil {
		return
	}

	book.MarkReachable(to)
	if list := book.Forgotten(); list != nil {
		a.peers.call(to, wire.RequestForgetAddresses, list, peer.RequestTimeout, func([]byte, error) {})
	}
}

func (a *forgottenAddresses) serve(_ string, body []byte, respond func([]byte, bool)) {
	book := a.book
	if book != nil {
		for _, name := range book.MergeForgotten(body) {
			a.log.Info("a node was forgotten while this one was absent, so its address is no longer contacted",
				"node", name)
			a.stopDialing(name)
		}
	}
	respond(nil, book != nil)
}
