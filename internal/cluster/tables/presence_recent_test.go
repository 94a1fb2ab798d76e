package tables

import (
	"slices"
	"testing"
	"time"
)

// peerWithRecentUsers has three users who left 20, 10 and 0 seconds ago.
func peerWithRecentUsers(t testing.TB) []byte {
	peer := newPresenceFixture(t)
	for id, name := range []string{"ann", "bob", "cy"} {
		peer.wait(10 * time.Second)
		peer.join(name, uint64(id+1))
		peer.leave(name, uint64(id+1))
	}
	return peer.d.AppendRecentUsers(nil, peer.now)
}

func TestInheritedUsersGoOfflineOnTime(t *testing.T) {
	c := newPresenceFixture(t)
	c.join("bob", 7)
	c.join("dee", 8)
	c.leave("dee", 8)
	c.wait(5 * time.Second)
	c.expect("+bob +dee")
	if !c.d.MergeRecentUsers(peerWithRecentUsers(t), c.now) ||
		!slices.Equal(c.list(), []string{"ann", "bob", "cy", "dee"}) {
		t.Fatalf("merging the peer's recent users should succeed and list ann, bob, cy and dee, but lists %q", c.list())
	}
	c.expect("+cy +ann")
	for _, want := range []string{"", "-ann", "", "", "-dee", "-cy", ""} {
		c.wait(5*time.Second + time.Millisecond)
		c.expect(want)
	}
}

func FuzzMergeRecentUsers(f *testing.F) {
	f.Add(peerWithRecentUsers(f))
	f.Fuzz(func(t *testing.T, response []byte) {
		c := newPresenceFixture(t)
		c.d.MergeRecentUsers(response, c.now)
		c.wait(maxAway + time.Second)
		if users := c.list(); len(users) > 0 {
			t.Errorf("%q are online after the grace", users)
		}
	})
}
