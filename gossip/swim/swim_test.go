package swim

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/serf/serf"
)

// probe is a node under test, with the events that it has received.
type probe struct {
	*Swim
	t    *testing.T
	name string
	addr string
	mu   sync.Mutex
	all  []Event
}

// start runs a node on the in-memory network. change, if not nil, modifies its configuration.
func start(t *testing.T, m *memNet, name, addr string, seeds []string, change func(*Config)) *probe {
	t.Helper()
	p := &probe{t: t, name: name, addr: addr}
	cfg := Config{
		Name: name, BindAddr: addr, Seeds: seeds, transport: m.listen(addr),
		Tags: Tags{
			Incarnation: Incarnation{Epoch: uint64(time.Now().UnixMilli()), Nonce: 7},
			LinkAddr:    "0.0.0.0:7947",
			Proto:       1,
		},
		OnEvent: p.record,
	}
	if change != nil {
		change(&cfg)
	}

	var err error
	p.Swim, err = New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Shutdown() })
	return p
}

func (p *probe) record(e Event) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = append(p.all, e)
}

func (p *probe) events(kind EventKind) []Event {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.all), func(e Event) bool { return e.Kind != kind })
}

// expectNoEvents checks that the node has recorded no event of a kind. after names the action that
// must not have caused one.
func (p *probe) expectNoEvents(kind EventKind, after string) {
	p.t.Helper()
	if got := p.events(kind); len(got) != 0 {
		p.t.Errorf("after %s, %s got the events %+v, want none", after, p.name, got)
	}
}

// forget clears the recorded events.
func (p *probe) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = nil
}

// sees reports whether the latest event for name shows the given incarnation as alive.
func (p *probe) sees(name string, incarnation Incarnation) bool {
	es := p.events(EvMember)
	for i := len(es) - 1; i >= 0; i-- {
		if es[i].Name == name {
			return es[i].Alive && es[i].Incarnation == incarnation
		}
	}
	return false
}

func (p *probe) incarnation() Incarnation {
	p.Swim.mu.Lock()
	defer p.Swim.mu.Unlock()
	return p.localTags.Incarnation
}

func (p *probe) joined() bool {
	return slices.ContainsFunc(p.events(EvJoined), func(e Event) bool { return !e.Alone })
}

// eventually polls in virtual time until ok returns true.
func eventually(t *testing.T, within time.Duration, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(within); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		if ok() {
			return
		}
	}
	if !ok() {
		t.Fatalf("timed out after %v waiting for: %s", within, what)
	}
}

// pass advances virtual time by d.
func pass(d time.Duration) { <-time.After(d) }

// allSee waits until each of the nodes sees all others.
func allSee(t *testing.T, within time.Duration, ps ...*probe) {
	t.Helper()
	eventually(t, within, "all see each other", func() bool {
		for _, a := range ps {
			for _, b := range ps {
				if a != b && !a.sees(b.name, b.incarnation()) {
					return false
				}
			}
		}
		return true
	})
}

// bubble runs f in virtual time, and then lets the libraries' pending timers expire.
func bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { pass(time.Minute) }) // runs after all other cleanups
		f(t)
	})
}

const (
	addrA = "10.0.0.1:7946"
	addrB = "10.0.0.2:7946"
	addrC = "10.0.0.3:7946"
	addrD = "10.0.0.4:7946"
)

func TestJoin(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		eventually(t, time.Second, "ready at once without seeds", a.joined)

		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA, addrB, addrC}, nil) // skips its own address
		allSee(t, 2*time.Second, a, b, c)
		eventually(t, time.Second, "both report EvJoined", func() bool { return b.joined() && c.joined() })

		es := a.events(EvMember)
		e := es[slices.IndexFunc(es, func(e Event) bool { return e.Name == "b" })]
		if e.Addr != addrB {
			t.Errorf("b is reported at %v, want %v", e.Addr, addrB)
		}
		if e.LinkAddr != "10.0.0.2:7947" {
			t.Errorf("b is reported with the link address %v, want 10.0.0.2:7947", e.LinkAddr)
		}
		if e.Proto != 1 {
			t.Errorf("b is reported with protocol %v, want 1", e.Proto)
		}
		if n := len(c.events(EvJoined)); n != 1 {
			t.Errorf("EvJoined was reported %d times, want 1", n)
		}
	})
}

// A node runs alone until its seed starts, and then joins it.
func TestLateSeed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		b := start(t, m, "b", addrB, []string{addrA}, nil)

		pass(AloneAfter - time.Second)
		if len(b.events(EvJoined)) != 0 {
			t.Error("reported EvJoined without a peer before AloneAfter")
		}

		eventually(t, 3*time.Second, "the node runs alone", func() bool {
			es := b.events(EvJoined)
			return len(es) == 1 && es[0].Alone
		})

		pass(10 * time.Minute)
		a := start(t, m, "a", addrA, nil, nil)
		allSee(t, 5*time.Second, a, b)
		eventually(t, time.Second, "b joins the late seed", b.joined)
	})
}

// A restarted seed rejoins instead of forming a second cluster (P24).
func TestSeedRestart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)

		old := a.incarnation()
		for _, down := range []time.Duration{10 * time.Millisecond, time.Second, time.Minute, 10 * time.Minute} {
			a.Shutdown()
			pass(down)
			a = start(t, m, "a", addrA, nil, nil)
			allSee(t, 15*time.Second, a, b, c)
		}

		es := b.events(EvMember)
		died := slices.IndexFunc(es, func(e Event) bool { return e.Name == "a" && e.Incarnation == old && !e.Alive })
		born := slices.IndexFunc(es, func(e Event) bool { return e.Name == "a" && e.Incarnation != old && e.Alive })
		if died < 0 {
			t.Error("the old incarnation's death was not reported")
		}
		if born < died {
			t.Errorf("the new incarnation is event %v, want it after the old one's death, event %v", born, died)
		}

		a.expectNoEvents(EvConflict, "its restart")
		b.expectNoEvents(EvConflict, "the seed's restart")
	})
}

// A restarted node gets EvGhost for its earlier incarnation before EvJoined.
func TestGhostIsReportedBeforeJoined(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b)

		old := b.incarnation()
		b.Shutdown()
		pass(50 * time.Millisecond)
		b = start(t, m, "b", addrB, []string{addrA}, nil)
		eventually(t, 3*time.Second, "the node joins", b.joined)

		b.mu.Lock()
		defer b.mu.Unlock()
		ghost := slices.IndexFunc(b.all, func(e Event) bool { return e.Kind == EvGhost && e.Incarnation == old })
		joined := slices.IndexFunc(b.all, func(e Event) bool { return e.Kind == EvJoined })
		if ghost < 0 {
			t.Error("the restarted node got no EvGhost for its earlier incarnation")
		}
		if ghost > joined {
			t.Errorf("EvGhost is event %v, want it before EvJoined, event %v", ghost, joined)
		}
	})
}

// A partition heals even after serf has forgotten the members, with and without seeds.
func TestPartitionHeals(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		quick := func(c *Config) { c.reconnectTimeout = time.Minute }
		a := start(t, m, "a", addrA, nil, quick)
		b := start(t, m, "b", addrB, []string{addrA}, quick)
		c := start(t, m, "c", addrC, []string{addrA}, quick)
		d := start(t, m, "d", addrD, []string{addrC}, quick)
		allSee(t, 3*time.Second, a, b, c, d)

		m.split(addrA, addrB)
		eventually(t, 20*time.Second, "both sides detect the partition", func() bool {
			return !a.sees("c", c.incarnation()) && !b.sees("d", d.incarnation()) && !c.sees("a", a.incarnation()) &&
				!d.sees("b", b.incarnation())
		})

		pass(10 * time.Minute)
		if !a.sees("b", b.incarnation()) {
			t.Error("a lost b on its own side of the partition")
		}
		if !c.sees("d", d.incarnation()) {
			t.Error("c lost d on its own side of the partition")
		}

		m.heal()
		allSee(t, 15*time.Second, a, b, c, d)
	})
}

// A crash is detected within a few seconds, and a graceful leave immediately.
func TestFailureAndLeave(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)

		b.Shutdown()
		eventually(t, 5*time.Second, "a and c see the crash", func() bool {
			return !a.sees("b", b.incarnation()) && !c.sees("b", b.incarnation())
		})

		a.forget()
		if err := c.Leave(); err != nil {
			t.Fatal(err)
		}
		c.Shutdown()
		eventually(t, time.Second, "a sees the leave", func() bool {
			es := a.events(EvMember)
			return len(es) == 1 && es[0].Name == "c" && !es[0].Alive && es[0].Left
		})
	})
}

// serf reads a leaving member in an exchange of member lists as one that joins, and then ignores
// its leave intent as outdated.
func TestLeaveDuringAnExchangeOfMemberLists(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b)
		pass(10 * time.Second)

		m.dropNewsTo(addrA)
		left := make(chan error)
		go func() { left <- b.Leave() }()
		pass(time.Millisecond)
		if _, err := a.serf.Memberlist().Join([]string{addrB}); err != nil {
			t.Fatal(err)
		}

		m.dropNewsTo("")
		if err := <-left; err != nil {
			t.Fatal(err)
		}
		b.Shutdown()

		eventually(t, time.Second, "a sees a graceful leave", func() bool {
			es := a.events(EvMember)
			return es[len(es)-1].Left
		})
	})
}

func TestKeys(t *testing.T) {
	right := DeriveKey([]byte("the right one"))
	wrong := DeriveKey([]byte("another"))

	for _, c := range []struct{ of, joiner []byte }{{right, wrong}, {right, nil}, {nil, right}} {
		t.Run(fmt.Sprintf("%v,%v", c.of != nil, c.joiner != nil), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMemNet()
				a := start(t, m, "a", addrA, nil, func(cfg *Config) { cfg.Key = c.of })
				b := start(t, m, "b", addrB, []string{addrA}, func(cfg *Config) { cfg.Key = c.joiner })

				eventually(t, 5*time.Second, "the join is refused", func() bool { return len(b.events(EvRefused)) > 0 })
				pass(5 * time.Second)

				a.expectNoEvents(EvMember, "a join attempt with another key")
				b.expectNoEvents(EvMember, "a join attempt with another key")
				if b.joined() {
					t.Error("the node has joined a cluster with another key")
				}
			})
		})
	}

	bubble(t, func(t *testing.T) {
		m := newMemNet()
		withKey := func(cfg *Config) { cfg.Key = right }
		a := start(t, m, "a", addrA, nil, withKey)
		b := start(t, m, "b", addrB, []string{addrA}, withKey)
		allSee(t, 2*time.Second, a, b)
	})
}

// A node must not serve alone if a seed has another key. A remembered address may belong to another
// cluster by now.
func TestKeysAndAlone(t *testing.T) {
	for what, c := range map[string]struct {
		seeds, known []string
		serves       bool
	}{
		"a seed refuses":                {seeds: []string{addrA, addrD}, known: []string{addrC, addrA}},
		"all remembered refuse":         {known: []string{addrA}, serves: true},
		"one remembered refuses":        {known: []string{addrA, addrC}, serves: true},
		"one refuses, a seed is silent": {seeds: []string{addrD}, known: []string{addrA}, serves: true},
		"one refuses, a seed has no address": {
			seeds:  []string{"gone.example:7946"},
			known:  []string{addrA},
			serves: true,
		},
		"nobody refuses": {seeds: []string{addrD}, known: []string{addrC}, serves: true},
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMemNet()
				silence(m, []string{addrC, addrD})
				start(t, m, "a", addrA, nil, func(cfg *Config) { cfg.Key = DeriveKey([]byte("another")) })

				b := start(t, m, "b", addrB, c.seeds, func(cfg *Config) {
					cfg.Known = c.known
					cfg.dnsResolver = &fakeDNS{}
				})
				eventually(t, AloneAfter+2*maxInitialRetryInterval, "the node runs alone", func() bool {
					return len(b.events(EvJoined)) > 0
				})

				e := b.events(EvJoined)[0]
				if !e.Alone {
					t.Errorf("the node reported %+v, want it to be alone", e)
				}
				if c.serves && e.Text != "" {
					t.Errorf("the node reported the problem %q, want it to serve alone", e.Text)
				}
				if !c.serves && !strings.Contains(e.Text, "--cluster-key-file") {
					t.Errorf("the node reported %q, want a problem that names --cluster-key-file", e.Text)
				}
			})
		})
	}
}

// A cluster can rotate its key in steps without losing a member. Afterwards the old key is
// rejected.
func TestSetKeys(t *testing.T) {
	past := DeriveKey([]byte("the old one"))
	next := DeriveKey([]byte("the new one"))

	bubble(t, func(t *testing.T) {
		m := newMemNet()
		withKey := func(key []byte) func(*Config) { return func(cfg *Config) { cfg.Key = key } }
		a := start(t, m, "a", addrA, nil, withKey(past))
		b := start(t, m, "b", addrB, []string{addrA}, withKey(past))
		allSee(t, 2*time.Second, a, b)

		for _, step := range [][][]byte{{past, next}, {next, past}, {next}} {
			for _, n := range []*probe{a, b} {
				if err := n.SetKeys(step[0], step[1:]); err != nil {
					t.Fatal(err)
				}
				pass(20 * time.Second)
			}
		}

		lost := func(e Event) bool { return !e.Alive }
		if slices.ContainsFunc(append(a.events(EvMember), b.events(EvMember)...), lost) {
			t.Error("a member was lost during the rotation")
		}

		c := start(t, m, "c", addrC, []string{addrA}, withKey(past))
		eventually(t, 5*time.Second, "the old key is refused", func() bool { return len(c.events(EvRefused)) > 0 })
		allSee(t, 2*time.Second, a, b, start(t, m, "d", addrD, []string{addrA}, withKey(next)))
	})
}

// A newcomer with a duplicate name yields regardless of its clock, without affecting the other
// nodes.
func TestNameConflict(t *testing.T) {
	for name, epoch := range map[string]uint64{"younger": 1 << 50, "older by its clock": 5} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m := newMemNet()
				a := start(t, m, "a", addrA, nil, nil)
				b := start(t, m, "b", addrB, []string{addrA}, nil)
				c := start(t, m, "c", addrC, []string{addrA}, nil)
				allSee(t, 2*time.Second, a, b, c)
				pass(2 * time.Second) // lets the gossip about b's join spread
				a.forget()
				c.forget()

				b2 := start(t, m, "b", addrD, []string{addrA}, func(cfg *Config) {
					cfg.Tags.Incarnation = Incarnation{Epoch: epoch, Nonce: 1}
				})
				eventually(t, 5*time.Second, "the newcomer has to yield", func() bool {
					es := b2.events(EvConflict)
					return len(es) == 1 && es[0].Yield && es[0].Addr == addrB && es[0].Text != ""
				})
				if b2.joined() {
					t.Error("the newcomer joined before it yielded")
				}

				if err := b2.Leave(); err != nil {
					t.Errorf("the newcomer failed to leave after it yielded: %v", err)
				}
				b2.Shutdown()
				pass(30 * time.Second)

				a.expectNoEvents(EvMember, "a conflict between other nodes")
				c.expectNoEvents(EvMember, "a conflict between other nodes")
				if !c.sees0("b", b.incarnation()) {
					t.Error("c has lost the original node after the conflict")
				}

				conflicts := b.events(EvConflict)
				if len(conflicts) > 1 {
					t.Errorf("the original node got the conflicts %+v, want at most one", conflicts)
				}
				if len(conflicts) == 1 && conflicts[0].Yield {
					t.Errorf("the original node had to yield its name: %+v", conflicts[0])
				}
				if len(b.events(EvGhost)) != 0 {
					t.Error("the original node got EvGhost, which would raise its epoch and end its calls")
				}
			})
		})
	}
}

// sees0 is like sees, but reads the node's member table instead of its events.
func (p *probe) sees0(name string, incarnation Incarnation) bool {
	p.Swim.mu.Lock()
	defer p.Swim.mu.Unlock()
	m := p.members[name]
	return m != nil && m.isAlive && m.tags.Incarnation == incarnation
}

// A crashed node that restarts at another address causes no name conflict. It regains its name once
// the others have declared the old process dead.
func TestGhostElsewhere(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)

		b.Shutdown()
		b = start(t, m, "b", addrD, []string{addrA}, nil)
		allSee(t, 15*time.Second, a, b, c)

		if es := b.events(EvConflict); len(es) != 0 {
			t.Errorf("conflict with its own previous incarnation: %+v", es)
		}
	})
}

// When two nodes with the same name meet after a partition, the younger one yields.
func TestNameConflictAfterPartition(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		m.split(addrA, addrB)
		a := start(t, m, "a", addrA, nil, nil)
		x1 := start(t, m, "x", addrB, []string{addrA}, nil)
		pass(time.Second)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		x2 := start(t, m, "x", addrD, []string{addrC}, nil)
		allSee(t, 3*time.Second, a, x1)
		allSee(t, 3*time.Second, c, x2)
		pass(AloneAfter + 5*time.Second)

		m.heal()
		// Other nodes ignore the second address, so the two meet only when one of them syncs its
		// state with a node of the other side.
		eventually(t, 3*time.Minute, "the younger node yields", func() bool {
			return slices.ContainsFunc(x2.events(EvConflict), func(e Event) bool { return e.Yield })
		})
		if slices.ContainsFunc(x1.events(EvConflict), func(e Event) bool { return e.Yield }) {
			t.Error("the older node yielded")
		}

		x2.Shutdown()
		allSee(t, 40*time.Second, a, x1, c)
	})
}

func TestSetTags(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b)
		pass(2 * time.Second)
		a.forget()

		old := b.incarnation()
		restarted := Incarnation{Epoch: b.incarnation().Epoch + 1000, Nonce: 99}
		b.SetTags(Tags{Incarnation: restarted, LinkAddr: "10.9.9.9:1", Proto: 2})
		allSee(t, 2*time.Second, a, b)

		es := a.events(EvMember)
		if len(es) != 2 {
			t.Fatalf("a new incarnation caused the events %+v, want 2", es)
		}
		if es[0].Alive {
			t.Errorf("the first event is %+v, want a death", es[0])
		}
		if es[0].Incarnation != old {
			t.Errorf("the first event has the incarnation %v, want the old %v", es[0].Incarnation, old)
		}
		if es[1].LinkAddr != "10.9.9.9:1" {
			t.Errorf("the new incarnation has the link address %v, want 10.9.9.9:1", es[1].LinkAddr)
		}
		if es[1].Proto != 2 {
			t.Errorf("the new incarnation has protocol %v, want 2", es[1].Proto)
		}

		pass(30 * time.Second)
		b.expectNoEvents(EvGhost, "changing its own incarnation")
		b.expectNoEvents(EvConflict, "changing its own incarnation")
	})
}

func TestDigest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, func(c *Config) {
			c.Digest = func() []byte { return make([]byte, DigestMax) }
			c.Key = DeriveKey([]byte("k"))
		})
		b := start(t, m, "b", addrB, []string{addrA}, func(c *Config) {
			c.Digest = func() []byte { return make([]byte, DigestMax+1) } // too long: none is sent
			c.Key = DeriveKey([]byte("k"))
		})

		eventually(t, 5*time.Second, "digests come with probes", func() bool {
			return len(b.events(EvProbe)) > 1 && len(a.events(EvProbe)) > 1
		})

		got := b.events(EvProbe)[0]
		if got.Name != "a" {
			t.Errorf("the probe event names %q, want a", got.Name)
		}
		if len(got.Digest) != DigestMax {
			t.Errorf("the probe event has a digest of %v bytes, want %v", len(got.Digest), DigestMax)
		}
		if got.Incarnation != a.incarnation() {
			t.Errorf("the probe event has the incarnation %v, want %v", got.Incarnation, a.incarnation())
		}
		if got.RTT != 2*memDelay {
			t.Errorf("the probe event has a round trip of %v, want %v", got.RTT, 2*memDelay)
		}

		if e := a.events(EvProbe)[0]; len(e.Digest) != 0 {
			t.Errorf("received a digest of %d bytes, want none", len(e.Digest))
		}
	})
}

// The newest head arrives quickly, and frequent announcements are coalesced.
func TestHeads(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)
		b := start(t, m, "b", addrB, []string{addrA}, nil)
		c := start(t, m, "c", addrC, []string{addrA}, nil)
		allSee(t, 2*time.Second, a, b, c)

		const last = 5000
		for v := range uint64(last) {
			a.Announce(v + 1)
			if v%5 == 0 {
				pass(time.Millisecond)
			}
		}

		for _, p := range []*probe{b, c} {
			eventually(t, 2*time.Second, "the newest head", func() bool {
				es := p.events(EvHead)
				return len(es) > 0 && es[len(es)-1].Version == last
			})

			es := p.events(EvHead)
			if len(es) > 10 {
				t.Errorf("%v received %v heads, want at most 10", p.name, len(es))
			}
			if es[0].Name != "a" {
				t.Errorf("%v received a head of %q, want one of a", p.name, es[0].Name)
			}
			if es[0].Incarnation != a.incarnation() {
				t.Errorf("%v received a head of the incarnation %v, want %v",
					p.name, es[0].Incarnation, a.incarnation())
			}
		}

		if len(a.events(EvHead)) != 0 {
			t.Error("the announcer received its own heads")
		}
	})
}

// A node without peers does not queue heads, because its queue would grow without bound. A later
// peer gets the state from the link.
func TestHeadsOfALoneNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := start(t, newMemNet(), "a", addrA, nil, nil)
		for v := range uint64(50) {
			a.Announce(v + 1)
			pass(time.Second)
		}

		if n := a.serf.Stats()["event_queue"]; n != "0" {
			t.Errorf("%s heads are queued, want 0", n)
		}
	})
}

// Each node in turn leaves gracefully and rejoins, at the same or another address.
func TestRollingRestart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		seeds := []string{addrA, addrB, addrC}
		nodes := make([]*probe, 3)
		for i, name := range []string{"a", "b", "c"} {
			nodes[i] = start(t, m, name, seeds[i], seeds, nil)
		}
		allSee(t, 5*time.Second, nodes...)

		for round := range 6 {
			i := round % 3
			p := nodes[i]
			if err := p.Leave(); err != nil {
				t.Fatal(err)
			}
			p.Shutdown()
			pass([]time.Duration{time.Millisecond, 3 * time.Second}[round%2])

			addr := p.addr
			if round >= 3 {
				addr = fmt.Sprintf("10.0.1.%d:7946", round)
			}
			seeds[i] = addr // simulates a DNS update
			nodes[i] = start(t, m, p.name, addr, seeds, nil)

			allSee(t, 20*time.Second, nodes...)
			if es := nodes[i].events(EvConflict); len(es) != 0 {
				t.Errorf("restart %v caused the name conflicts %+v, want none", round, es)
			}
		}
	})
}

// Nodes that start together find each other, and agree on a failure, within seconds.
func TestManyNodesStartTogether(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		const count = 12
		seeds := []string{"10.1.0.0:7946", "10.1.0.1:7946"}
		var nodes []*probe
		for i := range count {
			nodes = append(nodes, start(t, m, fmt.Sprintf("n%d", i), fmt.Sprintf("10.1.0.%d:7946", i), seeds, nil))
		}
		allSee(t, 10*time.Second, nodes...)

		last := nodes[count-1]
		last.Shutdown()
		eventually(t, 10*time.Second, "all see the crash", func() bool {
			return !slices.ContainsFunc(nodes[:count-1], func(p *probe) bool {
				return p.sees(last.name, last.incarnation())
			})
		})
	})
}

// A serf node of another program is not accepted as a member.
func TestForeignSerfClusterIsRejected(t *testing.T) {
	bubble(t, func(t *testing.T) {
		m := newMemNet()
		a := start(t, m, "a", addrA, nil, nil)

		sc := serf.DefaultConfig()
		sc.NodeName = "stranger"
		sc.Logger = newLibraryLog(nil).stdLogger
		sc.MemberlistConfig.Logger = sc.Logger
		sc.MemberlistConfig.Transport = m.listen(addrB)
		sc.MemberlistConfig.Label = memberlistLabel
		s, err := serf.Create(sc)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Shutdown()

		s.Join([]string{addrA}, false)
		pass(30 * time.Second)

		a.expectNoEvents(EvMember, "another program's join attempt")
	})
}
