package link

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// pathIsPlain reports whether a hop of the current path from n to a peer lacks encryption.
func (m *mesh) pathIsPlain(n *meshNode, peer string) bool {
	c := n.m[peer].conns.current
	if c == nil {
		return false
	}
	if !c.isRelayed {
		return m.conns[c.id].isPlain
	}

	relay := n.d.Via(c.id)
	return relay != "" && (m.pathIsPlain(n, relay) || m.pathIsPlain(m.node(relay), peer))
}

// In a cluster of nodes with and without encryption, two nodes that encrypt never exchange frames
// in plain text, even through a relay or if they dial without encryption. Nothing is lost.
func TestNodesThatEncryptRefusePlainText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		names := []string{"a", "b", "c", "d"}
		older := rapid.SliceOfN(rapid.SampledFrom(names), 0, 2).Draw(t, "nodes without encryption")
		bothEncrypt := func(a, b string) bool { return !slices.Contains(older, a) && !slices.Contains(older, b) }

		w := newMesh(func(self, _ string, c *Config) { c.Encrypts = !slices.Contains(older, self) }, names...)
		w.fail = t.Fatalf
		random := seeded(rapid.Uint64().Draw(t, "seed"))
		isMisinformed := true
		w.isPlain = func(from, to string) bool { return !bothEncrypt(from, to) || (isMisinformed && random()%3 == 0) }

		for _, n := range w.nodes {
			n.on = func(peer string, e *Effect) {
				if e.Kind == FxRefused {
					t.Fatalf("%s reports a refusal by %s: %s", n.name, peer, e.Text)
				}

				sendsFrames := e.Kind == FxWrite && e.Bytes[1] == kindBatch
				if !sendsFrames || !w.pathIsPlain(n, peer) {
					return
				}
				if bothEncrypt(n.name, peer) {
					t.Fatalf("%s sends frames to %s in plain text: %s", n.name, peer, w.links())
				}
				if n.m[peer].cfg.Encrypts && !n.m[peer].Plain() {
					t.Fatalf("%s reports its plain link to %s as encrypted: %s", n.name, peer, w.links())
				}
			}
		}
		w.meet()
		w.run(3e9)

		for range rapid.IntRange(1, 8).Draw(t, "partitions") {
			pair := rapid.Permutation(names).Draw(t, "pair")
			w.cutBoth(pair[0], pair[1], true)
			w.node(pair[0]).publish(pair[1], 0, 100)
			w.run(rapid.Int64Range(1, 2e9).Draw(t, "for"))

			if rapid.Bool().Draw(t, "heals") {
				clear(w.cuts)
			}
		}

		clear(w.cuts)
		isMisinformed = false
		w.run(30e9)

		w.allUp(t, 0)
		for _, n := range w.nodes {
			for _, p := range n.peers() {
				if got := w.node(p).got[n.name]; *n.sent[p] != *got {
					t.Fatalf("%s sent %v frames per lane to %s, but %v arrived", n.name, *n.sent[p], p, *got)
				}
			}
		}
	})
}

func TestRelayThatEncryptsIsPreferred(t *testing.T) {
	w := newMesh(func(self, _ string, c *Config) { c.Encrypts = self != "c" }, "a", "b", "c", "d")
	w.fail = t.Fatalf
	w.isPlain = func(from, to string) bool { return from == "c" || to == "c" }
	w.meet()
	w.run(2e9)

	w.cutBoth("a", "b", true)
	w.run(3e9)

	w.allUp(t, 2)
	a := w.node("a")
	if relay := a.d.Via(a.m["b"].conns.current.id); relay != "d" {
		t.Errorf("the link from a to b is relayed by %q, want d", relay)
	}
	if a.m["b"].Plain() {
		t.Error("the link through d counts as plain, want it encrypted")
	}
}
