package link

import (
	"testing"
	"time"
)

func TestLinkNeedsOneEndThatKnowsTheOther(t *testing.T) {
	incarnationA := testConfig("a", "b").Incarnation
	incarnationB := testConfig("b", "a").Incarnation
	other := Incarnation{Epoch: 1, Nonce: 1}

	for _, test := range []struct {
		name                     string
		expectedByA, expectedByB Incarnation
		wantsLink                bool
	}{
		{"b has restarted", other, incarnationA, true},
		{"a has restarted", incarnationB, other, true},
		{"b expects nothing, like an old release", other, Incarnation{}, true},
		{"different clusters", other, other, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newSim()
			s.fail = t.Fatalf
			a, b := s.addPair(testConfig("a", "b"), testConfig("b", "a"))
			reports := 0
			a.onEffect = func(e *Effect) {
				if e.Kind == FxForeign {
					reports++
				}
			}

			a.input(Input{Kind: InMember, Alive: true, Incarnation: test.expectedByA})
			b.input(Input{Kind: InMember, Alive: true, Incarnation: test.expectedByB})
			a.feed(0, 20, false)
			s.run(int64(10 * time.Second))
			if (b.delivered == 1) != test.wantsLink {
				t.Fatalf("%d of 1 frames were delivered; want a link: %v", b.delivered, test.wantsLink)
			}
			if (reports == 0) != test.wantsLink {
				t.Fatalf("another cluster was reported %d times; want a link without reports: %v",
					reports, test.wantsLink)
			}

			b.input(Input{Kind: InMember, Alive: true, Incarnation: incarnationA})
			s.run(int64(2 * time.Second))
			if b.delivered != 1 {
				t.Error("the nodes do not link after SWIM has reported one of them")
			}
		})
	}
}
