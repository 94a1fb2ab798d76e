package gossip

import (
	"flag"
	"testing"

	"kleeblatt/crdt"
)

// A fixed seed makes the property tests reproducible. Run go test -rapid.seed=N to try other
// histories.
func init() { flag.Set("rapid.seed", "20261124") }

// A rejected incarnation is notified again at every digest comparison, because the first notice may
// have been lost.
func TestRejectionOfTombstonedIncarnationIsRepeated(t *testing.T) {
	m := New(Config{Name: "b", Incarnation: Incarnation{Epoch: 1, Nonce: 8}, Rand: func() uint64 { return 7 }})
	step := func(in Input) (reported bool) {
		in.Now = 1
		for _, e := range m.Step(&in, nil) {
			if e.Kind != FxControl || e.Name != "a" {
				continue
			}

			f, err := parseFrame(e.Bytes)
			if err != nil || f.kind != kindSetSummaries {
				continue
			}
			if first := f.setSummaries[0]; first.Owner == "a" &&
				first.Incarnation == (Incarnation{Epoch: 2, Nonce: 900}) {
				reported = true
			}
		}
		return reported
	}

	step(Input{Kind: InMember, Name: "a", Incarnation: Incarnation{Epoch: 2, Nonce: 900}, Alive: true})
	if !step(Input{Kind: InLink, Name: "a", Incarnation: Incarnation{Epoch: 2, Nonce: 3}, Up: true}) {
		t.Fatal("the older incarnation was not notified of the newer one")
	}

	digest := appendDigest(nil, crdt.Hash{1})
	for range 2 {
		if !step(Input{Kind: InControl, Name: "a", Bytes: digest}) {
			t.Fatal("the notice was not repeated")
		}
	}

	step(Input{Kind: InLink, Name: "a", Incarnation: Incarnation{Epoch: 3, Nonce: 1}, Up: true})
	if step(Input{Kind: InControl, Name: "a", Bytes: digest}) {
		t.Fatal("the notice was repeated after the peer had raised its epoch")
	}
}
