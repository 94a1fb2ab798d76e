package swim

import (
	"testing"
	"time"

	"github.com/hashicorp/serf/serf"
)

// Gossip about an earlier incarnation of a live member is ignored. An older incarnation that the
// member itself announces is reported.
func TestGossipAboutOlderIncarnation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b)
		pass(5 * time.Second)
		a.forget()

		older := b.localTags
		older.Incarnation.Epoch -= 1000
		older.initialIncarnation = older.Incarnation
		a.handleMemberEvent(serf.EventMemberUpdate, &serf.Member{
			Name: "b",
			Addr: b.advertisedAddr.Addr().AsSlice(),
			Port: b.advertisedAddr.Port(),
			Tags: older.encode(),
		})
		pass(5 * time.Second)

		if es := a.events(EvMember); len(es) != 0 {
			t.Errorf("gossip about an older incarnation caused the events %+v, want none", es)
		}

		b.SetTags(Tags{Incarnation: older.Incarnation, LinkAddr: "10.9.9.9:1"})
		allSee(t, 5*time.Second, a, b)
	})
}

// The twin that stays can have a lower epoch than the one that its peers have known.
func TestOlderIncarnationIsAcceptedWithoutUDP(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newNetWithoutUDP()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 5*time.Second, a, b)
		b.Shutdown()
		pass(time.Minute)

		older := start(t, m, "b", addrC, []string{addrA}, func(c *Config) { c.Tags.Incarnation.Epoch = 1 })

		allSee(t, 10*time.Second, a, older)
	})
}
