package integration

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/testing/simnode/simtest"
)

// proofTime is enough to notice a silent node and to replace its copies.
const proofTime = 10 * time.Second

func (w *world) expectReason(n *simtest.Node, want string) {
	w.T.Helper()
	if got := w.reasonNotToStop(n); !strings.Contains(got, want) || (want == "" && got != "") {
		w.T.Fatalf("on %s, the reason not to stop is %q, want %q", n.Name(), got, want)
	}
}

// lose silences the oldest node for proofTime.
func (w *world) lose() *simtest.Node {
	n := w.live[0]
	w.silence(n)
	w.Advance(proofTime)
	return n
}

func TestLaterFaultsDoNotCancelForgetting(t *testing.T) {
	for name, fault := range map[string]func(*world){
		"a rolling restart": func(w *world) {
			for _, n := range slices.Clone(w.live) {
				w.stop(n)
				w.start(n.Name())
			}
		},
		"a power cut": func(w *world) {
			nodes := slices.Clone(w.live)
			for _, n := range nodes {
				w.kill(n)
			}
			for _, n := range nodes {
				w.start(n.Name())
			}
		},
		"another loss": func(w *world) { w.lose() },
	} {
		t.Run(name, func(t *testing.T) {
			w := newForgettingWorld(t, true, "a", "b", "c")
			w.lose()
			w.start("d")
			w.Advance(proofTime)
			fault(w)
			w.Advance(proofTime)
			w.expectReason(w.live[0], "node a is absent, and will be forgotten within")
			w.Advance(forgetAfter - proofTime)
			w.expectReason(w.live[0], "")
			w.expectGreetings(false)
		})
	}
}

func TestProofCoversOneAbsence(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	a := w.lose()
	w.heal(a)
	w.Advance(proofTime)
	w.silence(a)
	w.kill(w.live[0])
	w.start("b")
	w.Advance(3 * forgetAfter)
	w.expectGreetings(true)
}

// The replaced node may have returned to the one that is lost next.
func TestMinorityDoesNotForgetAReplacedNode(t *testing.T) {
	w := newForgettingWorld(t, false, "a", "b", "c")
	w.lose()
	w.lose()
	w.Advance(3 * forgetAfter)
	expect(t, w.live[0].Cluster().MissingNodes(), "a", "b")
	w.expectReason(w.live[0], "kleeblatt forget b")
	w.forget(w.live[0], "b")
	w.Advance(proofTime)
	w.expectGreetings(false)
}

func TestNodeIsNotForgottenUntilItsCopiesAreCommitted(t *testing.T) {
	w := newForgettingWorld(t, true, "a", "b", "c")
	w.disks["b"].Err = errors.New("no space left on device")
	w.lose()
	w.Advance(2 * forgetAfter)
	w.expectReason(w.live[1], "will be forgotten once node b has verified its copies")
	w.disks["b"].Err = nil
	w.Advance(forgetAfter)
	w.expectGreetings(false)
}
