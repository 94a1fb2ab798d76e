package cluster

import (
	"testing"

	"kleeblatt/gossip"
	"kleeblatt/gossip/swim"
)

// Membership reports a restarted node a moment before its link is up, which must not raise an alarm
// about its address.
func TestAddressCountsAsTriedAfterRestart(t *testing.T) {
	t.Parallel()
	var p probeState
	var linked gossip.Incarnation
	announce := func(nonce uint64, addr string) {
		p.applyMembershipEvent(&swim.Event{Alive: true, Incarnation: swim.Incarnation{Nonce: nonce}, Addr: addr},
			linked, 0)
	}
	announce(1, "10.0.0.1:7946")
	if !p.addressNeverLinked(linked) {
		t.Error("a new node's address counts as tried")
	}
	linked = gossip.Incarnation{Nonce: 1}
	announce(2, "10.0.0.1:7946")
	if p.addressNeverLinked(linked) {
		t.Error("the address counts as untried after a restart")
	}
	announce(3, "10.0.0.2:7946")
	if !p.addressNeverLinked(linked) {
		t.Error("a changed address counts as tried")
	}
}
