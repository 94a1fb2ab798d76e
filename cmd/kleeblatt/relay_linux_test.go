package main

import (
	"os/exec"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/wamp"
)

// linkedBy returns the kind of p's link to q, followed by the relay node if there is one.
func (p *proc) linkedBy(q *proc) string {
	s, err := p.cluster()
	if err != nil {
		return err.Error()
	}
	for _, m := range s.Members {
		if m.Name == q.name {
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
	c, w := startCutCluster(t)
	a, b, relay := c.nodes[0], c.nodes[1], c.nodes[2]
	join := func(p *proc) *client.Client {
		return connect(t, client.Config{Serializer: wamp.MsgPack}, p.url)
	}
	heard := map[*proc]*listener{a: listen(t, join(a), chat(b)), b: listen(t, join(b), chat(a))}
	register(t, join(b), "com.there", wamp.Single, b.name)
	caller := join(a)
	c.awaitMesh()
	talkers := map[*proc]*talker{a: talk(t, join(a), chat(a), talkEvery), b: talk(t, join(b), chat(b), talkEvery)}
	calls := func(what string) {
		t.Helper()
		for range 20 {
			if got, err := call(t, caller, "com.there"); err != nil || got != `["`+b.name+`"]` {
				t.Fatalf("%s: %s, %v", what, got, err)
			}
		}
	}
	calls("before")
	there, back := netns.Rule{From: 0, To: 1}, netns.Rule{From: 1, To: 0}
	for what, rules := range map[string][]netns.Rule{"a to b": {there}, "b to a": {back}, "both": {there, back}} {
		w.atBridge(func() error { return netns.Drop(rules...) })
		calls(what) // includes the time before the fault is detected
		want := "relay " + relay.name
		eventually(t, what+": the links are relayed", func() bool {
			calls(what)
			return a.linkedBy(b) == want && b.linkedBy(a) == want
		})
		heard[b].await(b.name, chat(a), int(talkers[a].last.Load())+someTalk)
		heard[a].await(a.name, chat(b), int(talkers[b].last.Load())+someTalk)
		if a.state(b) != "reachable" || b.state(a) != "reachable" {
			t.Errorf("%s: the nodes see each other as %s and %s", what, a.state(b), b.state(a))
		}
		w.atBridge(netns.Restore)
		eventually(t, what+": the links are direct again", func() bool {
			calls(what)
			return a.linkedBy(b) == "tcp" && b.linkedBy(a) == "tcp"
		})
	}
	c.awaitMesh()
	for p, q := range map[*proc]*proc{a: b, b: a} {
		last, err := talkers[p].stop()
		if err != nil {
			t.Error(err)
		}
		heard[q].complete(q.name, chat(p), 1, last)
	}
}
