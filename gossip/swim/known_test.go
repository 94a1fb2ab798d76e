package swim

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// disk holds the state that a node persists across restarts.
type disk struct {
	mu      sync.Mutex
	known   []string
	details []byte
	writes  int
}

func (d *disk) keep(known []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.known = known
	d.writes++
}

func (d *disk) read() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.known
}

func (d *disk) in(c *Config) {
	c.Known = d.read()
	c.KnownWasSaved = c.Known != nil
	c.Keep = d.keep
	c.Details = d.details
	c.KeepDetails = func(details []byte) { d.details = details }
}

// TestF5RestartWithoutSeeds checks that a restarted node rejoins through its saved addresses when
// it has no seeds or only dead ones.
func TestF5RestartWithoutSeeds(t *testing.T) {
	for _, seeds := range [][]string{nil, {addrD}} {
		bubble(t, func(t *testing.T) {
			m := newMemNet()
			d := &disk{}
			a := start(t, m, "a", addrA, nil, nil)
			b := start(t, m, "b", addrB, []string{addrA}, nil)
			c := start(t, m, "c", addrC, []string{addrA}, d.in)
			allSee(t, 5*time.Second, a, b, c)
			eventually(t, 3*time.Second, "the addresses are saved", func() bool {
				return slices.Equal(d.read(), []string{addrA, addrB})
			})

			c.Shutdown()
			a.Shutdown() // the original seed never returns
			eventually(t, time.Minute, "b declares both dead", func() bool {
				return !b.sees("a", a.incarnation()) && !b.sees("c", c.incarnation())
			})
			b.forget()

			again := start(t, m, "c", addrC, seeds, d.in)
			if es := again.events(EvJoined); len(es) != 0 {
				t.Fatalf("reported a join before any peer could respond: %+v", es)
			}
			eventually(t, 5*time.Second, "the restarted node rejoins", func() bool {
				return again.joined() && again.sees("b", b.incarnation()) && b.sees("c", again.incarnation())
			})

			if known := d.read(); !slices.Contains(known, addrA) {
				t.Errorf("the dead member's address was dropped: %v", known)
			}

			writes := d.writes
			pass(testutil.Workload(10*time.Minute, 2*time.Minute))
			if d.writes != writes {
				t.Errorf("saved %d times although nothing changed", d.writes-writes)
			}
		})
	}
}

// TestRunsAloneWhenKnownMembersAreGone checks that a node runs alone after AloneAfter if no saved
// address responds, and keeps retrying. It drops the address of a member that leaves gracefully.
func TestRunsAloneWhenKnownMembersAreGone(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	bubble(t, func(t *testing.T) {
		m := newMemNet()
		d := &disk{known: []string{addrB, addrA, "nonsense", addrC}}

		begin := time.Now()
		a := start(t, m, "a", addrA, nil, d.in) // skips its own address
		eventually(t, 20*time.Second, "the node runs alone", func() bool { return len(a.events(EvJoined)) > 0 })
		if e := a.events(EvJoined)[0]; !e.Alone {
			t.Fatalf("the node reported %+v, want it to run alone", e)
		}
		if waited := time.Since(begin); waited < AloneAfter {
			t.Fatalf("the node runs alone after %v, want at least %v", waited, AloneAfter)
		}

		pass(time.Hour)
		b := start(t, m, "b", addrB, nil, nil)
		eventually(t, 10*time.Second, "the node finds its late peer", func() bool {
			return a.joined() && a.sees("b", b.incarnation())
		})

		b.Leave()
		eventually(t, 10*time.Second, "the address of b is dropped", func() bool {
			return !slices.Contains(d.read(), addrB)
		})
		if known := d.read(); !slices.Equal(known, []string{addrC}) && !slices.Equal(known, []string{addrA, addrC}) {
			t.Errorf("after b left, the node saved %v, want %v and at most its own address", known, addrC)
		}
	})
}

// In a scale-down, the remaining nodes may restart right after a member has left. They must not
// wait for it then.
func TestAddressIsDroppedAsSoonAsItsMemberHasLeft(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		d := &disk{}
		a := start(t, m, "a", addrA, nil, d.in)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		pass(10 * time.Second)

		start(t, m, "c", addrC, []string{addrA}, nil) // saving its address starts a pause
		for !slices.Contains(d.read(), addrC) {
			pass(time.Millisecond)
		}

		go b.Leave()
		for range 60_000 {
			if slices.ContainsFunc(a.events(EvMember), func(e Event) bool { return e.Left }) {
				break
			}
			pass(time.Millisecond)
		}
		a.Shutdown()

		if known := d.read(); !slices.Equal(known, []string{addrC}) {
			t.Errorf("saved %v, want only the address of c", known)
		}
	})
}

// On a busy machine, a node can find all members before the goroutine that saves their addresses
// has started.
func TestSavesMembersFoundBeforeSaverStarts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		saved := &disk{}
		peer := &member{addr: parseSavedAddrs([]string{addrB})[0].addr, isAlive: true}
		n := &Swim{cfg: Config{Keep: saved.keep}, saveAddrsSignal: make(chan struct{}, 1)}
		n.members = map[string]*member{"b": peer}
		n.ctx, n.cancel = context.WithCancel(context.Background())
		defer n.cancel()
		signalChannel(n.saveAddrsSignal)

		go n.saveMemberAddrsLoop()
		synctest.Wait()
		if known := saved.read(); !slices.Equal(known, []string{addrB}) {
			t.Errorf("saved %v, want the address of b", known)
		}
	})
}

// TestKnownBounded checks that live members take priority when the addresses exceed KnownMax.
func TestKnownBounded(t *testing.T) {
	n := &Swim{members: map[string]*member{}, savedAddrs: parseSavedAddrs(slices.Repeat([]string{addrD}, 2*KnownMax))}
	for i := range 2 * KnownMax {
		m := &member{addr: parseSavedAddrs([]string{addrA})[0].addr, isAlive: i%2 == 0}
		m.addr = parseSavedAddrs([]string{m.addr.Addr().String() + ":" + portOf(i)})[0].addr
		n.members[portOf(i)] = m
	}

	known := n.knownAddrs()
	if len(known) != KnownMax {
		t.Fatalf("the node knows %v addresses, want the limit of %v", len(known), KnownMax)
	}
	if len(n.savedAddrs) != KnownMax {
		t.Fatalf("the node has %v saved addresses, want the limit of %v", len(n.savedAddrs), KnownMax)
	}

	for _, k := range known {
		if m := n.members[k[len("10.0.0.1:"):]]; !m.isAlive {
			t.Errorf("%s is saved, but is not alive", k)
		}
	}
}

func portOf(i int) string {
	return string([]byte{'1', '0' + byte(i/100), '0' + byte(i/10%10), '0' + byte(i%10)})
}
