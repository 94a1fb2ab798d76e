package node

import (
	"testing"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
)

// Membership reports a restarted node a moment before its link is up. That is no reason to doubt its address.
func TestAddressIsNotDoubtedAfterARestart(t *testing.T) {
	t.Parallel()
	var p peer
	announce := func(nonce uint64, addr string) {
		p.reach.member(&swim.Event{Alive: true, Life: swim.Life{Nonce: nonce}, Addr: addr}, p.life, 0)
	}
	if announce(1, "10.0.0.1:7946"); !p.addressUntried() {
		t.Error("a new node's address counts as tried")
	}
	p.life = gossip.Life{Nonce: 1}
	if announce(2, "10.0.0.1:7946"); p.addressUntried() {
		t.Error("the address is doubted after a restart")
	}
	if announce(3, "10.0.0.2:7946"); !p.addressUntried() {
		t.Error("a changed address counts as tried")
	}
}
