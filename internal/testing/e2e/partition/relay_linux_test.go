package partition

import (
	"os/exec"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/wamp"
)

// linkedBy returns the kind of p's link to q, followed by the relay node if there is one.
func linkedBy(p *e2e.Node, q *e2e.Node) string {
	s, err := p.Status()
	if err != nil {
		return err.Error()
	}
	for _, m := range s.Members {
		if m.Name == q.Name {
			return strings.TrimSpace(m.Link + " " + m.Via)
		}
	}
	return ""
}

// TestProcessRelay drops the packets between two nodes, in each direction and in both, while a
// third node reaches both. Events arrive in order and once, calls succeed, both nodes stay
// reachable, and the links become direct again afterwards.
func TestProcessRelay(t *testing.T) {
	if _, err := exec.LookPath("nft"); err != nil {
		t.Skip("cuts of pairs need nftables: ", err)
	}
	c, w := e2e.StartNetworkCluster(t)
	a := c.Nodes[0]
	b := c.Nodes[1]
	relay := c.Nodes[2]
	join := func(p *e2e.Node) *client.Client {
		return e2e.Connect(t, client.Config{Serializer: wamp.MsgPack}, p.URL)
	}
	heard := map[*e2e.Node]*e2e.Recorder{
		a: e2e.Record(t, join(a), e2e.TopicOf(b)),
		b: e2e.Record(t, join(b), e2e.TopicOf(a)),
	}
	e2e.Register(t, join(b), "com.there", wamp.Single, b.Name)
	caller := join(a)
	c.AwaitMesh()
	talkers := map[*e2e.Node]*e2e.Publisher{
		a: e2e.StartPublisher(t, join(a), e2e.TopicOf(a), e2e.PublishInterval),
		b: e2e.StartPublisher(t, join(b), e2e.TopicOf(b), e2e.PublishInterval),
	}
	calls := func(what string) {
		t.Helper()
		for range 20 {
			if got, err := e2e.Call(t, caller, "com.there"); err != nil || got != `["`+b.Name+`"]` {
				t.Fatalf("%s: the call returned %s (error %v), want the result of %s", what, got, err, b.Name)
			}
		}
	}
	calls("before")
	there := netns.Rule{From: 0, To: 1}
	back := netns.Rule{From: 1, To: 0}
	for what, rules := range map[string][]netns.Rule{"a to b": {there}, "b to a": {back}, "both": {there, back}} {
		w.AtBridge(func() error { return netns.Drop(rules...) })
		calls(what) // includes the time before the fault is detected
		want := "relay " + relay.Name
		e2e.Eventually(t, what+": the links are relayed", func() bool {
			calls(what)
			return linkedBy(a, b) == want && linkedBy(b, a) == want
		})
		heard[b].Await(b.Name, e2e.TopicOf(a), int(talkers[a].Last.Load())+e2e.SomeEvents)
		heard[a].Await(a.Name, e2e.TopicOf(b), int(talkers[b].Last.Load())+e2e.SomeEvents)
		if a.State(b) != "reachable" || b.State(a) != "reachable" {
			t.Errorf("%s: the nodes see each other as %s and %s", what, a.State(b), b.State(a))
		}
		w.AtBridge(netns.Restore)
		e2e.Eventually(t, what+": the links are direct again", func() bool {
			calls(what)
			return linkedBy(a, b) == "tls" && linkedBy(b, a) == "tls"
		})
	}
	c.AwaitMesh()
	for p, q := range map[*e2e.Node]*e2e.Node{a: b, b: a} {
		last, err := talkers[p].Stop()
		if err != nil {
			t.Error(err)
		}
		heard[q].ExpectComplete(q.Name, e2e.TopicOf(p), 1, last)
	}
}
