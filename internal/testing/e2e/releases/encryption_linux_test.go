package releases

import (
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/wamp"
)

// TestReleaseUpgradeEncryptsLinks upgrades three machines with a cluster key, and rolls them back.
// While a node restarts, the other two lose no event. The network shows plain text, and an alarm
// reports that, only while a node runs the last release.
func TestReleaseUpgradeEncryptsLinks(t *testing.T) {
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
	awaitAlarm := func(p *e2e.Node, want bool) {
		t.Helper()
		e2e.Eventually(t, "the alarm follows the links", func() bool {
			return p.Shows("/alarms", "link_unencrypted") == want
		})
	}

	for i, p := range c.Nodes {
		isMixed := i < len(c.Nodes)-1
		if isPlain := replace(p, e2e.Build); isPlain != isMixed {
			t.Errorf("with %d nodes upgraded, the network shows the topic: %v, want %v", i+1, isPlain, isMixed)
		}
		awaitAlarm(c.Nodes[0], isMixed)
	}

	for i, p := range c.Nodes {
		if !replace(p, last) {
			t.Errorf("with %d nodes rolled back, the capture lacks the topic, want it in plain text", i+1)
		}
		if i == 0 {
			awaitAlarm(c.Nodes[2], true)
		}
	}
}
