package link

import (
	"slices"
	"testing"
)

func TestForgottenNoticePrecedesLaterDataOnce(t *testing.T) {
	for name, test := range map[string]struct {
		outage  func(s *sim, restartPeer func())
		notices int
	}{
		"connected":      {func(*sim, func()) {}, 1},
		"notice is lost": {func(s *sim, _ func()) { cutAll(s) }, 1},
		"lossy reset": {func(s *sim, _ func()) {
			s.hole = true
			cutAll(s)
			s.run(40e9)
			s.hole = false
			s.run(20e9)
		}, 1},
		"peer restarts": {func(s *sim, restartPeer func()) {
			cutAll(s)
			restartPeer()
			s.run(5e9)
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSim()
			s.fail = t.Fatalf
			a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
			a.input(Input{Kind: InMember, Alive: true})
			b.input(Input{Kind: InMember, Alive: true})
			s.run(1e9)

			var got []EffectKind
			b.onEffect = func(e *Effect) {
				if e.Kind == FxForgotten || e.Kind == FxData {
					got = append(got, e.Kind)
				}
			}

			a.input(Input{Kind: InForgotten})
			test.outage(s, func() { b.restart(Incarnation{Epoch: 100, Nonce: 9}) })
			a.input(Input{Kind: InData, Bytes: []byte("x")})
			s.run(5e9)

			// Another reconnect must not repeat the notice.
			cutAll(s)
			s.run(5e9)

			want := append(slices.Repeat([]EffectKind{FxForgotten}, test.notices), FxData)
			if !slices.Equal(got, want) {
				t.Errorf("got the effects %v, want %v", got, want)
			}
		})
	}
}
