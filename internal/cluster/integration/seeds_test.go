package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"kleeblatt/gossip/swim"
	"kleeblatt/internal/auth/revocation"
	"kleeblatt/internal/cluster/revocations"
	"kleeblatt/internal/node/config"
	"kleeblatt/internal/testing/simnode"
	"kleeblatt/internal/testing/simnode/simtest"
)

var (
	ownSeed      = swim.SeedAddr{Addr: "10.0.0.1:7946", State: swim.SeedSelf}
	liveSeed     = swim.SeedAddr{Addr: "10.0.0.2:7946", State: swim.SeedMember, Name: "b"}
	lostSeed     = swim.SeedAddr{Addr: liveSeed.Addr, State: swim.SeedSilent, Name: "b"}
	namelessSeed = swim.SeedAddr{Addr: liveSeed.Addr, State: swim.SeedSilent}
	strangeSeed  = swim.SeedAddr{Addr: "10.0.0.3:7946", State: swim.SeedSilent, Seed: "nodes.example:7946"}
	refusingSeed = swim.SeedAddr{Addr: "10.0.0.4:7946", State: swim.SeedRefusing}
)

// seedWorld reports lookups to its first node. The nodes have a forget_after of 20 s, and the
// default leave_grace of 30 s.
type seedWorld struct {
	*simtest.World
	a *simtest.Node
}

func newSeedWorld(t *testing.T, isDisposable bool, names ...string) seedWorld {
	w := simtest.NewWorld(t, 1)
	w.Configure = func(c *simnode.Config) {
		c.Config = func(c *config.Config) {
			c.Cluster.Disposable = isDisposable
			c.Cluster.ForgetAfter = 20 * time.Second
		}
	}
	w.StartCluster(1, names...)
	w.Advance(5 * time.Second)
	return seedWorld{w, w.Nodes[0]}
}

func seedsOf(addrs ...swim.SeedAddr) swim.SeedLookup { return swim.SeedLookup{Addrs: addrs} }

// lookUp reports the lookups in turn, one every 2 s.
func (w seedWorld) lookUp(d time.Duration, lookups ...swim.SeedLookup) {
	for i := range int(d / (2 * time.Second)) {
		w.a.OnMembership(swim.Event{Kind: swim.EvSeeds, Lookup: &lookups[i%len(lookups)]})
		w.Run()
		w.Advance(2 * time.Second)
	}
}

func (w seedWorld) expectUnconfirmed(want ...string) {
	w.T.Helper()
	got := map[string][]string{}
	w.a.Later(0, func() {
		c := w.a.Cluster()
		c.RecheckUser("realm1", "bob", func(r revocations.Result) { got["recheck"] = r.Unconfirmed })
		c.Revoke(revocation.Key{Kind: revocation.Token, Realm: "realm1", ID: "1"}, func(r revocations.Result) {
			got["revoke"] = r.Unconfirmed
		})
		c.StartRecheck("realm1", "bob", func(_, _ int, unconfirmed []string) { got["stored recheck"] = unconfirmed })
	})
	w.Run()
	for _, call := range []string{"recheck", "revoke", "stored recheck"} {
		if list, hasResult := got[call]; !hasResult || !slices.Equal(list, want) {
			w.T.Errorf("%s: unconfirmed is %q, want %q", call, list, want)
		}
	}
}

func (w seedWorld) forget(name string) (found bool) {
	w.a.Later(0, func() { found = w.a.Cluster().Forget(name) })
	w.Run()
	return found
}

func TestNodeThatIsAloneReportsItsSilentSeeds(t *testing.T) {
	t.Parallel()
	list := seedsOf(ownSeed, strangeSeed, refusingSeed,
		swim.SeedAddr{Addr: "10.0.0.5:7946", State: swim.SeedSilent, IsForgotten: true})
	for name, end := range map[string]func(seedWorld){
		"forget the address": func(w seedWorld) {
			w.forget(strangeSeed.Addr)
			w.lookUp(4*time.Second, list)
		},
		"forget the seed": func(w seedWorld) { w.forget(strangeSeed.Seed) },
		"forget_after":    func(w seedWorld) { w.lookUp(10*time.Second, list) },
		"no such host":    func(w seedWorld) { w.lookUp(2*time.Second, swim.SeedLookup{HasFailed: true}) },
		"a peer responds": func(w seedWorld) { w.a.OnMembership(swim.Event{Kind: swim.EvJoined}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newSeedWorld(t, false, "a")
			w.lookUp(10*time.Second, list)
			w.a.OnMembership(swim.Event{Kind: swim.EvJoined, Alone: true})
			w.lookUp(12*time.Second, list)
			if w.forget(ownSeed.Addr) || w.forget("10.9.9.9:7946") {
				t.Error("forget accepts an address that is no silent seed")
			}
			w.expectUnconfirmed(strangeSeed.Addr)
			end(w)
			w.expectUnconfirmed()
			if awaited := w.a.Cluster().Report().AwaitedSeeds; awaited != nil {
				t.Errorf("the alarm still names %q", awaited)
			}
		})
	}
}

func TestDisposableNodeForgetsOnlyUnlistedNodes(t *testing.T) {
	t.Parallel()
	unlisted := seedsOf(ownSeed)
	rarely := func(l swim.SeedLookup) []swim.SeedLookup {
		return append(slices.Repeat([]swim.SeedLookup{unlisted}, 9), l)
	}
	for name, c := range map[string]struct {
		lookups []swim.SeedLookup
		// whether b is forgotten if a has seen its address in the list, and if it has not
		withAddr, withoutAddr bool
	}{
		"unlisted":           {[]swim.SeedLookup{unlisted}, true, true},
		"a refusing address": {[]swim.SeedLookup{seedsOf(ownSeed, refusingSeed)}, true, true},
		"a replica restarts in place": {
			[]swim.SeedLookup{seedsOf(ownSeed, refusingSeed), seedsOf(ownSeed, swim.SeedAddr{Addr: refusingSeed.Addr})},
			true, true,
		},
		"a replica comes and goes":    {rarely(seedsOf(ownSeed, strangeSeed)), true, false},
		"listed":                      {[]swim.SeedLookup{seedsOf(ownSeed, namelessSeed)}, false, false},
		"rarely listed":               {rarely(seedsOf(ownSeed, lostSeed)), false, false},
		"a silent address":            {[]swim.SeedLookup{seedsOf(ownSeed, strangeSeed)}, false, false},
		"some lookups fail":           {rarely(swim.SeedLookup{Addrs: unlisted.Addrs, HasFailed: true}), false, false},
		"some lookups omit this node": {rarely(seedsOf()), false, false},
	} {
		for knowsAddr, isForgotten := range map[bool]bool{true: c.withAddr, false: c.withoutAddr} {
			t.Run(fmt.Sprint(name, " ", knowsAddr), func(t *testing.T) {
				w := newSeedWorld(t, true, "a", "b", "c") // forget_after would need three
				if knowsAddr {
					w.lookUp(40*time.Second, seedsOf(ownSeed, liveSeed))
				}
				w.SetPartitioned(w.Nodes[1], true)
				w.lookUp(28*time.Second, c.lookups...)
				if len(w.a.Cluster().MissingNodes()) == 0 {
					t.Error("b was forgotten before leave_grace")
				}
				w.lookUp(40*time.Second, c.lookups...)
				if missing := w.a.Cluster().MissingNodes(); (len(missing) == 0) != isForgotten {
					t.Errorf("the missing nodes are %q", missing)
				}
			})
		}
	}
}

func TestForgottenNodeThatIsListedAgainIsUnconfirmed(t *testing.T) {
	t.Parallel()
	w := newSeedWorld(t, true, "a", "b")
	w.SetPartitioned(w.Nodes[1], true)
	w.lookUp(time.Minute, seedsOf(ownSeed, lostSeed))
	w.expectUnconfirmed("b")
	w.lookUp(34*time.Second, seedsOf(ownSeed))
	w.expectUnconfirmed()
	w.lookUp(time.Minute, seedsOf(ownSeed, swim.SeedAddr{Addr: lostSeed.Addr, IsForgotten: true}))
	w.expectUnconfirmed(lostSeed.Addr)
	w.lookUp(time.Minute, swim.SeedLookup{HasFailed: true})
	w.expectUnconfirmed(lostSeed.Addr)
}

func TestForgettingASeedForgetsItsNode(t *testing.T) {
	t.Parallel()
	for _, isDisposable := range []bool{false, true} {
		w := newSeedWorld(t, isDisposable, "a", "b")
		w.SetPartitioned(w.Nodes[1], true)
		w.a.OnMembership(swim.Event{Kind: swim.EvJoined, Alone: true})
		w.lookUp(10*time.Second, seedsOf(ownSeed, lostSeed))
		w.expectUnconfirmed("b")
		w.forget(lostSeed.Addr)
		w.lookUp(2*time.Second, seedsOf(ownSeed, namelessSeed))
		w.expectUnconfirmed()
	}
}

func TestDeployOfDisposableNodesLeavesNothingUnconfirmed(t *testing.T) {
	t.Parallel()
	w := newSeedWorld(t, true, "a")
	w.lookUp(2*time.Second, seedsOf(ownSeed, namelessSeed))
	w.expectUnconfirmed(liveSeed.Addr)

	b := w.Start("b", 1)
	e := swim.Event{
		Kind:        swim.EvMember,
		Name:        "b",
		Incarnation: b.Incarnation(),
		Alive:       true,
		Addr:        liveSeed.Addr,
		LinkAddr:    "b",
		Traits:      b.Tags().Traits,
	}
	w.a.OnMembership(e)
	w.SetMember(b, w.a, true)
	w.Run()
	w.Advance(time.Second)
	w.expectUnconfirmed() // before the next lookup

	b.Drain()
	b.Retire()
	w.Advance(5 * time.Second)
	w.Kill(b)
	e.Alive = false
	e.Left = true
	w.a.OnMembership(e)
	w.lookUp(time.Minute, seedsOf(ownSeed, namelessSeed))
	w.expectUnconfirmed() // DNS lags behind
	w.lookUp(time.Minute, seedsOf(ownSeed, namelessSeed))
	w.expectUnconfirmed(liveSeed.Addr)
}
