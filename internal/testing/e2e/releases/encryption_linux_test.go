package releases

import (
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// TestReleaseUpgradeKeepsLinksEncrypted upgrades three machines with a cluster key, and rolls them
// back. While a node restarts, the other two lose no event, and the network never shows plain text.
func TestReleaseUpgradeKeepsLinksEncrypted(t *testing.T) {
	t.Parallel()
	last := e2e.LastRelease.Program
	c, w := e2e.StartNetworkCluster(t, last, last, last)

	replace := func(p *e2e.Node, program func() (string, error)) (isPlain bool) {
		t.Helper()
		from := c.Others(p)[0]
		to := c.Others(p)[1]
		config := client.Config{Serializer: wamp.MsgPack, NoReconnect: true}
		topic := e2e.TopicOf(from)
		recorder := e2e.Record(t, e2e.Connect(t, config, to.URL), topic)
		c.AwaitMesh()
		publisher := e2e.StartPublisher(t, e2e.Connect(t, config, from.URL), topic, e2e.PublishInterval)

		p.Stop()
		p.Program = program
		p.Start()
		c.AwaitMesh()

		// Now the events cross two links, of which one leads to the restarted node.
		capture := w.Capture()
		restarted := e2e.Record(t, e2e.Connect(t, config, p.URL), topic)
		restarted.Await(p.Name, topic, int(publisher.Last.Load())+e2e.SomeEvents)
		count, err := publisher.Stop()
		if err != nil {
			t.Fatal(err)
		}

		recorder.ExpectComplete(to.Name, topic, 1, count)
		restarted.ExpectComplete(p.Name, topic, 0, count)
		return capture.Shows(topic)
	}

	for i, p := range c.Nodes {
		if replace(p, e2e.Build) {
			t.Errorf("with %d nodes upgraded, the network shows the topic, want it encrypted", i+1)
		}
	}
	for i, p := range c.Nodes {
		if replace(p, last) {
			t.Errorf("with %d nodes rolled back, the network shows the topic, want it encrypted", i+1)
		}
	}
}
