package partition

import (
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
)

// A node behind a firewall that rejects packets may still serve clients, so its peers must not take
// it for crashed. That holds for links with and without TLS.
func TestProcessRejectingFirewallIsNoCrash(t *testing.T) {
	for _, links := range []string{"tls", "tcp"} {
		t.Run(links, func(t *testing.T) {
			c, w := newPair(t)
			a := c.Nodes[0]
			for _, p := range c.Nodes {
				if links == "tcp" {
					p.Flags = []string{p.Flags[0], p.Flags[1], "--insecure"}
				}
				p.Start()
			}
			c.AwaitMesh()

			if err := netns.Within(w.Name(1), netns.Reject); err != nil {
				t.Fatal(err)
			}
			e2e.Eventually(t, "the peer is missed", func() bool {
				return a.Shows("/alarms", `"partition"`) || a.Shows("/alarms", `"node_lost"`)
			})

			if a.Shows("/alarms", `"node_lost"`) {
				t.Error("the node behind the firewall counts as crashed, want a partition")
			}
		})
	}
}
