package gossip_test

import (
	"fmt"

	"kleeblatt/crdt"
	"kleeblatt/gossip"
)

// A node changes its OR-Set twice in one loop iteration. Both changes apply locally at once, and
// are sent to its peer as one delta.
func Example() {
	m := gossip.New(gossip.Config{
		Name: "north", Incarnation: crdt.Incarnation{Epoch: 1, Nonce: 7},
		Rand: func() uint64 { return 4 }, // the caller's seeded source
	})
	m.Step(&gossip.Input{
		Kind:        gossip.InLink,
		Name:        "south",
		Incarnation: crdt.Incarnation{Epoch: 1, Nonce: 9},
		Up:          true,
	}, nil)

	var out []gossip.Effect
	out = m.Step(&gossip.Input{Kind: gossip.InPropose, Add: true, Element: "com.example.a", Token: 1}, out)
	out = m.Step(&gossip.Input{Kind: gossip.InPropose, Add: true, Element: "com.example.b", Token: 2}, out)
	out = m.Flush(0, out)

	for _, e := range out {
		switch e.Kind {
		case gossip.FxApplied:
			fmt.Println("applied", e.Token)
		case gossip.FxControl:
			fmt.Println("to", e.Name+":", gossip.Describe(e.Bytes))
		}
	}

	// Output:
	// applied 1
	// applied 2
	// to south: delta north@1.7 0..2
}
