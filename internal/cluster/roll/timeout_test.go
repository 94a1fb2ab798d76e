package roll

import (
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip"
	"kleeblatt/internal/cluster/peer"
	"kleeblatt/internal/route/wire"
)

// repairingPeers is a Host whose peers report that they are still copying their topics.
type repairingPeers struct {
	*node
	requestsFail bool
}

func (p *repairingPeers) Call(_ string, kind wire.RequestKind, _ []byte, _ time.Duration, done func([]byte, error)) {
	switch {
	case kind != wire.RequestHistoryRepairStatus:
	case p.requestsFail:
		done(nil, wire.ErrRequestTimeout)
	default:
		done(viewReport{}.encode(), nil)
	}
}

func (p *repairingPeers) advance(d time.Duration) {
	for range d / time.Second {
		p.now += int64(time.Second)
		p.PeersChanged()
		p.Tick()
	}
}

func TestFailedPollDoesNotCountAsRepair(t *testing.T) {
	for _, pollFails := range []bool{false, true} {
		h := &repairingPeers{node: newNode("a")}
		h.Roll.host = h
		for _, name := range []string{"b", "c"} {
			h.peers = append(h.peers,
				peer.Info{Name: name, Incarnation: gossip.Incarnation{Epoch: 1}, State: gossip.Reachable})
			h.ServeExchange(newNode(name).appendWhole(nil))
		}
		h.advance(time.Second)

		h.peers = h.peers[:1] // c is lost, and b never finishes the repair
		h.advance(12 * time.Second)
		h.requestsFail = pollFails
		h.advance(2 * time.Second)
		h.requestsFail = false
		h.advance(2 * time.Second)

		h.peers = nil // b is lost too
		h.advance(time.Second)
		h.ForgetNode("b")
		h.ForgetNode("c")
		h.advance(time.Second)
		if got, want := h.NodesLostTogether(), []string{"b", "c"}; !slices.Equal(got, want) {
			t.Errorf("pollFails=%v: NodesLostTogether() = %q, want %q", pollFails, got, want)
		}
	}
}
