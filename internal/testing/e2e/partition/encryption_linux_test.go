package partition

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/platform"
	"kleeblatt/internal/wamp"
)

func isEncrypted(from, to *e2e.Node) bool {
	s, _ := from.Status()
	return slices.ContainsFunc(s.Members, func(m admin.Member) bool { return m.Name == to.Name && m.Encrypted })
}

// With only a cluster key, the network shows no topic and no payload of a link, a detached lane or
// a relayed link.
func TestProcessLinksAreEncrypted(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("cuts of pairs need nftables: ", err)
	}
	c, w := e2e.NewNetworkCluster(t)
	capture := w.Capture()
	for _, p := range c.Nodes {
		p.Flags = append(p.Flags, "--workers", "2", "--lane-connections", "always")
		p.Start()
	}
	a, b, relay := c.Nodes[0], c.Nodes[1], c.Nodes[2]

	const topic, secret = "com.salaries", "ann earns 4200"
	join := func(p *e2e.Node) *client.Client {
		return e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, p.URL)
	}
	publishers := []*client.Client{join(a), join(a)} // one on each worker
	events := e2e.Subscribe(t, join(b), topic)
	c.AwaitMesh()

	exchange := func() {
		t.Helper()
		for _, publisher := range publishers {
			e2e.Publish(t, publisher, topic, secret)
			if got := e2e.NextEvent(t, events); !strings.Contains(got, secret) {
				t.Fatalf("got the event %s, want %q", got, secret)
			}
		}
	}
	expectNoPlainText := func(path string) {
		t.Helper()
		before := capture.Size()
		exchange()
		e2e.Eventually(t, "packets are recorded", func() bool { return capture.Size() > before })

		if capture.Shows(topic) || capture.Shows(secret) {
			t.Errorf("%s: the network shows the topic or the payload", path)
		}
		if !isEncrypted(a, b) {
			t.Errorf("%s: the status does not show the link as encrypted", path)
		}
	}

	e2e.Eventually(t, "a lane is detached", func() bool {
		exchange()
		return !platform.HasLinuxCode || a.Metric("kleeblatt_link_lane_connections", b.Name) > 0
	})
	expectNoPlainText("direct")

	w.AtBridge(func() error { return netns.Drop(netns.Rule{From: 0, To: 1}, netns.Rule{From: 1, To: 0}) })
	e2e.Eventually(t, "the link is relayed", func() bool { return linkedBy(a, b) == "relay "+relay.Name })
	expectNoPlainText("relayed")
}
