package swim

import (
	"testing"
	"time"
)

// A node without seeds rejoins quickly after its crash or leave was detected, because that wakes
// the idle rejoin loops of its peers. They may also learn of it from a single packet, while it
// knows no member yet.
func TestRejoinWithoutSeeds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)

		for quiet := 16 * time.Second; quiet <= 40*time.Second; quiet += 4 * time.Second {
			pass(quiet) // varies the phase within the idle retry interval
			old := a.incarnation()
			if quiet%(8*time.Second) == 0 {
				a.Leave()
			}
			a.Shutdown()
			eventually(t, 6*time.Second, "the end is seen", func() bool {
				return !b.sees("a", old) && !c.sees("a", old)
			})

			a = start(t, m, "a", addrA, nil, nil)
			allSee(t, 4*time.Second, a, b, c)
		}
	})
}

// A node leaves gracefully and rejoins through a member that has only seen the leave. Its later
// crash must be reported as a failure, not as another leave.
func TestRejoinAfterGracefulLeave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b)

		b.Leave()
		b.Shutdown()
		pass(time.Second)

		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, c)
		a.Shutdown()
		eventually(t, 10*time.Second, "c sees the end of a", func() bool { return !c.sees("a", a.incarnation()) })

		b = start(t, m, "b", addrB, []string{addrC}, nil)
		allSee(t, 2*time.Second, b, c)
		pass(5 * time.Second)

		c.forget()
		b.Shutdown()
		eventually(t, 10*time.Second, "c sees the crash", func() bool { return len(c.events(EvMember)) > 0 })

		e := c.events(EvMember)[0]
		if e.Alive {
			t.Errorf("the crashed member was reported as alive: %+v", e)
		}
		if e.Left {
			t.Errorf("the crash was reported as a graceful leave: %+v", e)
		}
	})
}

func awaitFormerPeers(c *Config) { c.AwaitsFormerPeers = true }

// A node that restarts without seeds reports that it has joined only when it knows its cluster
// again, even if another starting node reaches it first.
func TestNodeWithoutSeedsWaitsForFormerPeers(t *testing.T) {
	for _, hasNewcomer := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			a := start(t, m, "a", addrA, nil, nil)
			b := start(t, m, "b", addrB, []string{addrA}, nil)
			allSee(t, 2*time.Second, a, b)

			old := a.incarnation()
			a.Shutdown()
			eventually(t, 10*time.Second, "b sees the crash", func() bool { return !b.sees("a", old) })
			pass(5 * time.Second)

			a = start(t, m, "a", addrA, nil, awaitFormerPeers)
			if hasNewcomer {
				start(t, m, "c", addrC, []string{addrA}, nil)
			}

			eventually(t, formerPeersWait, "a joins", a.joined)
			if !a.sees("b", b.incarnation()) {
				t.Errorf("with newcomer=%v, a has joined before it knew b", hasNewcomer)
			}
		})
	}
}

func TestOnlyNodeWaitsForFormerPeersOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		var saved []string
		wasSaved := false
		configure := func(c *Config) {
			c.AwaitsFormerPeers = true
			c.Known = saved
			c.KnownWasSaved = wasSaved
			c.Keep = func(known []string) {
				saved = known
				wasSaved = true
			}
		}

		a := start(t, m, "a", addrA, nil, configure)
		pass(formerPeersWait - time.Millisecond)
		if a.joined() {
			t.Fatal("the first run has not waited")
		}
		pass(2 * time.Millisecond)
		if joined := a.events(EvJoined); len(joined) != 1 || joined[0].Alone {
			t.Fatalf("after the wait, got the events %+v, want one of a complete cluster", joined)
		}

		pass(2 * minAddrSaveInterval)
		a.Shutdown()
		a = start(t, m, "a", addrA, nil, configure)
		pass(time.Millisecond)
		if !a.joined() {
			t.Error("the second run waits, although it knows that it had no peers")
		}
	})
}
