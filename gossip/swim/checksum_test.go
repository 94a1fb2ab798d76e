package swim

import (
	"testing"
	"time"
)

// A node that misses the gossip about a new member learns of it within seconds, without waiting for
// the periodic full state sync.
func TestMissedGossipIsRepaired(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	bubble(t, func(t *testing.T) {
		f := launch(t, newMemNet(), 1, 33)
		pass(5 * time.Second) // lets the initial gossip die down

		who := f.fleetNodes[20]
		f.net.dropNewsTo(who.addr)
		f.add(2, 1)
		newest := f.fleetNodes[33]
		others := append(append([]*fleetNode{newest}, f.fleetNodes[:20]...), f.fleetNodes[21:33]...)
		f.await(5*time.Second, "the others see the newcomer", func() bool {
			a, _ := unseen(others)
			return a == nil
		})

		pass(time.Second) // gossip about the newcomer has ended
		f.net.dropNewsTo("")
		t.Logf("seen by all after %v more",
			f.await(6*time.Second, "the one that missed the news sees the newcomer", func() bool {
				return who.sees(newest.name, newest.begun, newest.addr)
			}))
		f.ledgers()
	})
}
