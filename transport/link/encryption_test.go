package link

import "testing"

func TestNodeThatEncryptsRefusesPlainText(t *testing.T) {
	for _, encrypting := range []string{"a", "b"} {
		w := newMesh(func(self, _ string, c *Config) { c.Encrypts = self == encrypting }, "a", "b")
		w.fail = t.Fatalf
		w.isPlain = func(_, _ string) bool { return true }
		w.meet()
		w.run(3e9)

		w.node("a").publish("b", 0, 100)
		w.run(3e9)

		for _, n := range w.nodes {
			if peer := n.peers()[0]; n.m[peer].State() == Up {
				t.Errorf("%s encrypts, but %s has a link over a plain connection: %s", encrypting, n.name, w.links())
			}
		}

		w.isPlain = nil
		w.run(30e9)
		w.allUp(t, 0)
	}
}
