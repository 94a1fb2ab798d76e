package link

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"kleeblatt/internal/testing/testutil"
)

// narrowMesh returns linked nodes, of which a and b have a path that drops packets above mtu.
func narrowMesh(t *testing.T, mtu int, change func(_, _ string, c *Config), names ...string) (w *mesh, a, b *meshNode) {
	w = newMesh(change, names...)
	w.fail = t.Fatalf
	w.meet()
	w.run(int64(5 * time.Second))
	w.mtu = map[[2]string]int{{"a", "b"}: mtu, {"b", "a"}: mtu}
	return w, w.node("a"), w.node("b")
}

// countEffects counts the effects of n's link to a peer by kind.
func countEffects(n *meshNode, peer string) map[EffectKind]int {
	counts := map[EffectKind]int{}
	n.on = func(name string, e *Effect) {
		if name == peer {
			counts[e.Kind]++
		}
	}
	return counts
}

func TestLinkThatCarriesNothingTimesOut(t *testing.T) {
	for _, dialers := range []string{"a", "b", "ab"} {
		t.Run("dialed by "+dialers, func(t *testing.T) {
			w, a, b := narrowMesh(t, 400, func(self, _ string, c *Config) {
				c.Dialer = dialers == "ab" || dialers == self
			}, "a", "b")
			effects := []map[EffectKind]int{countEffects(a, "b"), countEffects(b, "a")}

			a.publish("b", 0, 2000)
			w.run(int64(6 * time.Second))
			for _, n := range effects {
				if n[FxCallsFail] == 0 {
					t.Error("the calls have not failed after 6 s without progress")
				}
				if n[FxStalled] == 0 {
					t.Error("the stall was not reported after 6 s without progress")
				}
			}

			w.run(int64(20 * time.Second))
			for _, n := range effects {
				if n[FxSuspect] != 1 {
					t.Errorf("%d outages were reported in 26 s, want 1", n[FxSuspect])
				}
				if n[FxLost] != 0 {
					t.Errorf("%d losses were reported before the timeout, want none", n[FxLost])
				}
				if n[FxDial] > 30 {
					t.Errorf("a node dialed %d times in 26 s, want at most 30", n[FxDial])
				}
			}

			w.run(int64(15 * time.Second))
			if got := w.links(); got != "a>b up b>a up " {
				t.Errorf("the links are %q after the timeout, want both up", got)
			}
			if n := a.m["b"].Stats().Lost; n != 1 {
				t.Errorf("%d frames count as lost after the timeout, want 1", n)
			}
		})
	}
}

// The peer's lossy reset brings the link up, but must not start the local timeout again.
func TestResetOfThePeerDoesNotProlongAStalledLink(t *testing.T) {
	w, a, _ := narrowMesh(t, 400, func(self, _ string, c *Config) {
		if self == "b" {
			c.DownAfter = 10 * time.Second
		}
	}, "a", "b")

	a.publish("b", 0, 2000)
	w.run(int64(40 * time.Second))
	if lost := a.m["b"].Stats().Lost; lost != 1 {
		t.Errorf("%d frames were discarded, want 1", lost)
	}
}

func TestTrafficResumesWithSmallerSegments(t *testing.T) {
	for _, mtu := range []int{1450, 1280, 1000, 576} {
		for _, sender := range []string{"a", "b"} {
			t.Run(fmt.Sprint(mtu, sender), func(t *testing.T) {
				w, from, to := narrowMesh(t, mtu, nil, "a", "b")
				if sender == "b" {
					from, to = to, from
				}

				from.number(to.name, 0, 2000, mtu >= 1280)
				from.publish(to.name, 0, 20)
				w.run(int64(7 * time.Second))
				if got := to.got[from.name][1]; got != 2 {
					t.Errorf("%d frames have arrived over the narrow path, want 2", got)
				}
				if got := w.links(); got != "a>b up b>a up " {
					t.Errorf("the links are %q on the narrow path, want both up", got)
				}
				if failed := from.calls + to.calls; mtu >= 1280 && failed != 0 {
					t.Errorf("calls have failed %d times, want no failure with an MTU of at least 1280", failed)
				}
			})
		}
	}
}

func TestRelayReplacesAPathThatCarriesNothing(t *testing.T) {
	w, a, b := narrowMesh(t, 400, nil, "a", "b", "c")
	a.publish("b", 0, 2000)
	w.run(int64(8 * time.Second))
	if b.got["a"][1] != 1 {
		t.Fatalf("the frame has not arrived: %s", w.links())
	}

	effects := countEffects(a, "b")
	for range 60 {
		a.publish("b", 0, 2000)
		w.run(int64(time.Second))
	}
	if n := b.got["a"][1]; n != 61 {
		t.Errorf("%d frames have arrived through the relay, want 61", n)
	}
	if n := effects[FxSuspect]; n != 0 {
		t.Errorf("the relayed peer was suspected %d times, want never", n)
	}

	w.mtu = nil
	w.run(int64(15 * time.Second))
	if a.m["b"].Relayed() {
		t.Errorf("the link is still relayed after the direct path was repaired: %s", w.links())
	}
}

// A direct handshake is faster than a relayed one. Between distant nodes, it must not keep
// replacing the only path that works.
func TestStalledDirectPathDoesNotDisplaceTheRelay(t *testing.T) {
	for seed := range uint64(testutil.Workload(300, 30)) {
		random := rand.New(rand.NewPCG(seed, 1))
		delay := int64(10+random.IntN(140)) * int64(time.Millisecond)
		w := newMesh(nil, "a", "b", "c")
		w.fail = t.Fatalf
		w.latency = func() int64 { return delay - random.Int64N(delay/2) }
		w.meet()
		w.run(int64(5*time.Second) + random.Int64N(int64(time.Second)))

		a := w.node("a")
		b := w.node("b")
		w.mtu = map[[2]string]int{{"a", "b"}: 400, {"b", "a"}: 400}
		a.publish("b", 0, 2000)
		b.publish("a", 0, 2000)
		w.run(int64(9 * time.Second)) // a second to notice the silence, and eight to find a path

		if b.got["a"][1] != 1 {
			t.Errorf("seed %d: with a delay of %v, the frame has not arrived: %s",
				seed, time.Duration(delay), w.links())
		}
	}
}

// Relay items are in no window, so the link that carries them passes each handshake without a
// trial.
func TestRelayingLinkUsesSmallerSegments(t *testing.T) {
	w, a, _ := narrowMesh(t, 1450, nil, "a", "b", "c")
	w.cut("a", "c", true)
	w.cut("c", "a", true)

	a.publish("c", 0, 2000)
	w.run(int64(15 * time.Second))
	if w.node("c").got["a"][1] != 1 {
		t.Errorf("the frame has not arrived: %s", w.links())
	}
}

func TestPartitionCausesNoSmallSegments(t *testing.T) {
	s, a, b, _ := slowPair(t, 0)

	s.hole = true
	a.feed(0, 2000, false)
	s.run(int64(5 * time.Second))

	for _, n := range []*simNode{a, b} {
		if limit := n.m.SegmentLimit(); limit != 0 {
			t.Errorf("%s limits its segments to %d bytes in a partition, want no limit", n.name, limit)
		}
	}
}

func TestWorkingPathPassesItsTrial(t *testing.T) {
	preparations := map[string]func(s *sim, a, b *simNode){
		"idle": func(*sim, *simNode, *simNode) {},
		"stopped lane": func(s *sim, a, b *simNode) {
			b.input(Input{Kind: InCredit})
			s.run(int64(time.Second))
			a.feed(0, 2000, false)
		},
		"slow path": func(s *sim, a, _ *simNode) {
			s.bytesPerSecond = 20e3
			a.feed(0, 200<<10, false)
		},
		"distant call": func(s *sim, a, _ *simNode) {
			s.latency = func() int64 { return int64(45 * time.Millisecond) }
			a.feed(0, 2000, true)
		},
	}
	for name, prepare := range preparations {
		t.Run(name, func(t *testing.T) {
			s, a, b, suspicions := slowPair(t, 0)
			prepare(s, a, b)
			cutAll(s)
			s.run(int64(time.Second))
			expectState(t, "a second after its connection broke", Up, a, b)

			s.run(int64(8 * time.Second))
			if *suspicions != 2 {
				t.Errorf("the broken connection caused %d suspicions, want one at each end", *suspicions)
			}
			if limit := max(a.m.SegmentLimit(), b.m.SegmentLimit()); limit != 0 {
				t.Errorf("segments are limited to %d bytes on a working path, want no limit", limit)
			}
			if n := a.m.Stats().Cancelled; n != 0 {
				t.Errorf("%d calls have failed on a working path, want none", n)
			}
		})
	}
}

// Both ends look for a relay after a connection has broken. If the slower handshake replaced the
// faster one, the trial would start again.
func TestRelayedDialLeavesRelayedTrialAlone(t *testing.T) {
	for lag := time.Duration(0); lag < time.Second; lag += 25 * time.Millisecond {
		w := newMesh(nil, "a", "b", "c")
		w.fail = t.Fatalf
		w.latency = func() int64 { return int64(100 * time.Millisecond) }
		w.meet()
		w.run(int64(5 * time.Second))

		a := w.node("a")
		b := w.node("b")
		effects := countEffects(a, "b")
		broken := a.m["b"].conns.current.id
		w.cut("a", "b", true)
		w.cut("b", "a", true)
		a.publish("b", 0, 2000)
		b.publish("a", 0, 2000)

		b.feed("a", Input{Kind: InDown, Conn: broken})
		w.run(int64(lag))
		a.feed("b", Input{Kind: InDown, Conn: broken})
		w.run(int64(5 * time.Second))

		if b.got["a"][1] != 1 {
			t.Errorf("with a lag of %v, the frame has not arrived: %s", lag, w.links())
		}
		if n := effects[FxTrial]; n > 1 {
			t.Errorf("with a lag of %v, %d connections went on trial, want at most 1", lag, n)
		}
	}
}
