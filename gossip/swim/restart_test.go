package swim

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"
)

// silentDNS responds to no query for a host.
type silentDNS struct{ fakeDNS }

func (*silentDNS) LookupNetIP(ctx context.Context, _, _ string) ([]netip.Addr, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSilentDNSDoesNotHideSavedPeers(t *testing.T) {
	var seeds []string
	for i := range maxSeedFileLines {
		seeds = append(seeds, fmt.Sprintf("n%d.example:7946", i))
	}

	for _, aloneAfter := range []time.Duration{AloneAfter, time.Second} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			start(t, m, "a", addrA, nil, nil)

			b := start(t, m, "b", addrB, seeds, func(c *Config) {
				c.Known = []string{addrA}
				c.AloneAfter = aloneAfter
				c.dnsResolver = &silentDNS{}
			})

			eventually(t, 5*time.Second, "b joins through its saved peer", b.joined)
			if b.events(EvJoined)[0].Alone {
				t.Errorf("b has run alone with an AloneAfter of %v", aloneAfter)
			}
		})
	}
}

func TestLastNodeRemembersItsClusterUnlessItsAddressesAreDeleted(t *testing.T) {
	for _, isDeleted := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			var diskA, diskB disk
			a := start(t, m, "a", addrA, nil, diskA.in)
			b := start(t, m, "b", addrB, []string{addrA}, diskB.in)
			for _, p := range []*probe{a, b} {
				pass(3 * time.Second)
				p.Leave()
				p.Shutdown()
			}
			if isDeleted {
				diskB.known = nil
			}

			start(t, m, "b", addrB, nil, diskB.in)
			a = start(t, m, "a", addrA, nil, diskA.in)
			pass(time.Second)

			if a.joined() == isDeleted {
				t.Errorf("with b's addresses deleted=%v, a has joined=%v, want %v", isDeleted, a.joined(), !isDeleted)
			}
		})
	}
}

func TestLeaveDoesNotApplyToTheNextProcess(t *testing.T) {
	for range 5 {
		playHistory(t, "cluster 3 star; start 1 2 3; settle; stop 1 2; wait 1; start 1 2; settle; "+
			"wait 12; partition 2; wait 15")
	}
}

func (p *probe) hasSeenALeave() bool {
	return slices.ContainsFunc(p.events(EvMember), func(e Event) bool { return e.Left })
}

func TestMissedLeaveIsLearnedFromAPeer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		nodes := threesome(t, m, 1)
		m.split(nodes[0].addr)
		nodes[2].Leave()
		nodes[2].Shutdown()
		pass(time.Minute)

		nodes[0].MergeForgotten(nodes[1].Forgotten())

		eventually(t, time.Second, "n1 reports the graceful shutdown", nodes[0].hasSeenALeave)
	})
}

func TestLeaveOfAnOlderReleaseCounts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		nodes := threesome(t, newMemNet(), 1)
		old := nodes[2].Swim
		old.mu.Lock()
		old.localTags.announcesDeparture = false
		old.mu.Unlock()
		signalChannel(old.announceSignal)
		pass(2 * time.Second)

		old.serf.Leave()
		old.serf.RemoveFailedNode("n3")

		eventually(t, time.Second, "n1 reports the graceful shutdown", nodes[0].hasSeenALeave)
	})
}
