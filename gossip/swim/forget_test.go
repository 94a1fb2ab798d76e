package swim

import (
	"slices"
	"testing"
	"time"
)

// forgetting is a cluster of a, b and c, in which c has crashed. No node has c's address as a seed.
type forgetting struct {
	t     *testing.T
	net   *memNet
	disks map[string]*disk
	a, b  *probe
}

func newForgetting(t *testing.T) *forgetting {
	f := &forgetting{t: t, net: newMemNet(), disks: map[string]*disk{"a": {}, "b": {}}}
	f.a = f.start("a", addrA)
	f.b = f.start("b", addrB, addrA)
	c := start(t, f.net, "c", addrC, []string{addrA}, nil)
	allSee(t, 5*time.Second, f.a, f.b, c)
	pass(5 * time.Second)

	f.crash(c)
	return f
}

func (f *forgetting) start(name, addr string, seeds ...string) *probe {
	return start(f.t, f.net, name, addr, seeds, f.disks[name].in)
}

func (f *forgetting) crash(p *probe) {
	p.Shutdown()
	eventually(f.t, time.Minute, "the crash is detected", func() bool {
		return !f.a.sees(p.name, p.incarnation()) && !f.b.sees(p.name, p.incarnation())
	})
}

func (f *forgetting) restartAll() {
	f.a.Shutdown()
	f.b.Shutdown()
	pass(time.Second)

	f.a = f.start("a", addrA)
	f.b = f.start("b", addrB)
	allSee(f.t, 15*time.Second, f.a, f.b)
}

func (f *forgetting) forgetEverywhere() {
	if !f.a.Forget("c") {
		f.t.Error("a did not know the address of c when it was to forget it")
	}
	if !f.b.Forget("c") {
		f.t.Error("b did not know the address of c when it was to forget it")
	}
}

func (f *forgetting) join(name, addr string) *probe {
	p := start(f.t, f.net, name, addr, []string{addrA}, nil)
	allSee(f.t, time.Minute, f.a, f.b, p)
	pass(10 * time.Second)
	return p
}

// A node without seeds at the address of a crashed member is found, unless that member was
// forgotten or replaced.
func TestAddressOfALostMember(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}

	for name, c := range map[string]struct {
		then        func(f *forgetting)
		isContacted bool
	}{
		"timeout": {func(*forgetting) { pass(30 * time.Minute) }, true},
		"restart": {(*forgetting).restartAll, true},
		"forget":  {(*forgetting).forgetEverywhere, false},
		"forget and restart": {func(f *forgetting) {
			f.forgetEverywhere()
			f.restartAll()
		}, false},
		"restart and forget": {func(f *forgetting) {
			f.restartAll()
			f.forgetEverywhere()
		}, false},
		"forget another": {func(f *forgetting) {
			f.a.Forget("x")
			f.b.Forget("a")
		}, true},
		"forget while gossip still goes there": {func(f *forgetting) {
			f.forgetEverywhere()
			go func() {
				pass(time.Second)
				f.a.SetTags(Tags{Incarnation: f.a.incarnation(), LinkAddr: "0.0.0.0:1", Proto: 1})
			}()
		}, false},
		"forget while b is absent": {func(f *forgetting) {
			f.a.Forget("c")
			f.restartAll()
			f.b.MergeForgotten(f.a.Forgotten())
		}, false},
		"forget while b is absent and has no names": {func(f *forgetting) {
			f.a.Forget("c")
			f.b.Shutdown()
			f.disks["b"].details = nil
			f.restartAll()
			f.b.MergeForgotten(f.a.Forgotten())
		}, false},
		"forget a seed": {func(f *forgetting) {
			f.forgetEverywhere()
			f.b.Shutdown()
			f.b = f.start("b", addrB, addrC)
		}, true},
		"forget, return and crash": {func(f *forgetting) {
			f.forgetEverywhere()
			f.crash(f.join("c", addrC))
		}, true},
		"a tombstone from before the return": {func(f *forgetting) {
			other := start(f.t, f.net, "x", "10.0.0.9:7946", nil, nil)
			other.Forget("c")
			f.crash(f.join("c", addrC))
			f.restartAll()
			f.a.MergeForgotten(other.Forgotten())
			f.b.MergeForgotten(other.Forgotten())
		}, true},
		"replaced by name": {func(f *forgetting) { f.join("c", addrD) }, false},
		"replaced by name after a restart": {func(f *forgetting) {
			f.restartAll()
			f.join("c", addrD)
		}, false},
		"replaced by address, which then leaves": {func(f *forgetting) {
			d := f.join("d", addrC)
			d.Leave()
			f.crash(d)
		}, false},
		"replaced by address, and forgotten": {func(f *forgetting) {
			d := f.join("d", addrC)
			f.a.Forget("c")
			f.b.Forget("c")
			f.crash(d)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newForgetting(t)
				c.then(f)
				pass(100 * time.Millisecond)

				outsider := start(t, f.net, "stranger", addrC, nil, nil)
				pass(40 * time.Second)

				if found := len(outsider.events(EvMember)) > 0; found != c.isContacted {
					t.Errorf("the node at the lost member's address has contacted=%v, want %v", found, c.isContacted)
				}
				for name, d := range f.disks {
					if slices.Contains(d.read(), addrC) != c.isContacted {
						t.Errorf("%v has saved %v, want %v included=%v", name, d.read(), addrC, c.isContacted)
					}
				}
			})
		})
	}
}

// A member that was forgotten during a partition joins again when that heals.
func TestForgottenMemberReturnsFromAPartition(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newForgetting(t)
		c := f.join("c", addrC)

		f.net.split(addrC)
		pass(15 * time.Second)
		f.forgetEverywhere()

		f.net.heal()
		allSee(t, 15*time.Second, f.a, f.b, c)
	})
}

func FuzzForgottenMembers(f *testing.F) {
	f.Add(
		[]byte(
			`[{"name":"c","addr":"10.0.0.3:7946","age_ms":5,"forgotten":1},{"name":"d","addr":"10.0.0.4:7946","responded":-9}]`,
		),
	)

	f.Fuzz(func(t *testing.T, input []byte) {
		n := &Swim{tombstones: map[string]tombstone{}, savedAddrs: parseSavedAddrs([]string{addrC, addrD})}

		n.loadDetails(input)
		n.MergeForgotten(input)
		n.Forgotten()
		n.encodeDetails(n.knownAddrs())

		if len(n.tombstones) > maxTombstones {
			t.Errorf("the node keeps %v tombstones, want at most %v", len(n.tombstones), maxTombstones)
		}
	})
}
