package roll

import (
	"time"

	"github.com/tinylib/msgp/msgp"

	"kleeblatt/gossip"
	"kleeblatt/internal/base/machine"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// exchangeTimeout rarely takes effect, because a request fails as soon as its link does.
const exchangeTimeout = time.Minute

// peerContact is the roll's state for one peer.
type peerContact struct {
	incarnation gossip.Incarnation
	isConnected bool
	canExchange bool // the peer is reachable
	// This node has recorded the end of this incarnation in its entry, and in its process record.
	exitRecorded, crashRecorded bool

	isJoining    bool // the peer is a cluster member that has not been reached yet
	joiningSince int64

	hasRestarted    bool // this incarnation has replaced another, and has not been routed to yet
	wasReportedDead bool // SWIM has declared this incarnation dead

	confirmedLocalChangeCount uint64 // the Roll.localChangeCount that the peer has confirmed
	exchange                  peer.Retrier
}

// PeersAreUpToDate reports whether every reachable peer has the changes that this node has made.
func (r *Roll) PeersAreUpToDate() bool { return r.peersAreUpToDate && !r.needsRefresh }

// ExchangeWithAllPeers makes PeersAreUpToDate wait for a new exchange with every reachable peer,
// and for the corrections that it causes.
func (r *Roll) ExchangeWithAllPeers() {
	r.localChangeCount++
	r.needsRefresh = true
}

// ServeExchange merges a peer's roll, and returns this node's.
func (r *Roll) ServeExchange(body []byte) (response []byte, ok bool) {
	if !r.mergeWhole(body) {
		return nil, false
	}
	return r.appendWhole(nil), true
}

// appendWhole encodes the entries and the process records, each as a MessagePack string.
func (r *Roll) appendWhole(dst []byte) []byte {
	return msgp.AppendStringFromBytes(msgp.AppendStringFromBytes(dst, r.AppendEncoded(nil)), r.EncodeProcesses())
}

func (r *Roll) mergeWhole(encoded []byte) bool {
	reader := wire.Reader{Unread: encoded}
	entries := reader.ReadText()
	processes := reader.ReadText()
	// The process records come first, because applyForgetting needs them for the new entries.
	return !reader.HasFailed && r.mergeProcesses(processes, false) && r.Merge(entries)
}

// peerLacksChanges reports whether the roll has to be sent to a peer.
func (r *Roll) peerLacksChanges(c *peerContact) bool {
	return c.canExchange && c.confirmedLocalChangeCount != r.localChangeCount
}

func (r *Roll) sendChangesToPeers() {
	for p := range r.host.PeerInfos {
		c := r.peerContacts[p.Name]
		if c != nil && r.peerLacksChanges(c) && c.exchange.IsDue(r.host.Now()) {
			r.exchangeWithPeer(p.Name, c)
		}
	}
}

func (r *Roll) exchangeWithPeer(name string, c *peerContact) {
	// Changes that are made while the request is in flight, including corrections of its response,
	// need another exchange.
	sentVersion := r.localChangeCount
	body := r.appendWhole(nil)
	c.exchange.Call(r.host, name, wire.RequestRoll, body, exchangeTimeout, func(response []byte, err error) bool {
		r.needsRefresh = true
		if err != nil || !r.mergeWhole(response) {
			return false
		}
		c.confirmedLocalChangeCount = sentVersion
		return true
	})
}

// nextExchangeAt returns when sendChangesToPeers has a roll to send, or 0.
func (r *Roll) nextExchangeAt() (at int64) {
	if r.peersAreUpToDate {
		return 0
	}

	for _, c := range r.peerContacts {
		if r.peerLacksChanges(c) && !c.exchange.IsInFlight() {
			at = machine.EarlierDeadline(at, max(c.exchange.DueAt(), r.host.Now()))
		}
	}
	return at
}
