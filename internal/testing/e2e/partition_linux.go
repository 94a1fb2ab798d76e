package e2e

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

const (
	// partitionProbes is the length of a partition, in membership probes that succeed on the larger
	// side. They take longer than failure detection, and less than the time for which links keep
	// unsent frames.
	partitionProbes = 6
	probesMetric    = "kleeblatt_swim_probes_answered_total"
	// healsIn is the deadline for all routes to work again after a partition.
	healsIn = 10 * time.Second
)

// CheckPartition isolates one of three nodes, and checks routing during and after the partition.
// programs optionally selects their binaries.
func CheckPartition(t *testing.T, programs ...func() (string, error)) {
	c, w := StartNetworkCluster(t, programs...)
	alone := c.Nodes[0]
	second := c.Nodes[1]
	third := c.Nodes[2]
	var lost atomic.Int64
	join := func(p *Node) *client.Client {
		return Connect(t, client.Config{Serializer: wamp.MsgPack, Notify: func(n client.Notice) {
			if n.Kind == client.Lost {
				lost.Add(1)
			}
		}}, p.URL)
	}
	var topics []string
	for _, p := range c.Nodes {
		topics = append(topics, TopicOf(p))
	}
	at := map[*Node]*client.Client{}
	received := map[*Node]*Recorder{}
	publishers := map[*Node]*Publisher{}
	for _, p := range c.Nodes {
		at[p] = join(p)
		received[p] = Record(t, join(p), topics...)
		Register(t, at[p], "com.shared", wamp.RoundRobin, p.Name)
	}
	hang := Hang(t, at[alone], "com.hang")
	c.AwaitMesh()
	for _, p := range c.Nodes {
		publishers[p] = StartPublisher(t, at[p], TopicOf(p), PublishInterval)
	}
	received[third].Await(third.Name, TopicOf(alone), SomeEvents)
	calls := []*client.PendingCall{hang.Call(t, at[second]), hang.Call(t, at[third])}

	w.SetPort(0, "down")
	since := time.Now()
	probes := second.Metric(probesMetric, "")
	ExpectCanceled(t, since, calls...)
	sides := map[*Node][]*Node{alone: {alone}, second: {second, third}, third: {second, third}}
	for p, side := range sides {
		if seen := reached(t, at[p], "com.shared"); len(seen) != len(side) || seen[p.Name] == 0 {
			t.Errorf("during the partition, calls from %s reached %v", p.Name, seen)
		}
	}
	fresh := map[*Node]chan string{}
	for _, p := range c.Nodes {
		fresh[p] = Subscribe(t, at[p], "com.new."+p.Name)
		Register(t, at[p], "com.new."+p.Name, wamp.Single, p.Name)
		own := join(p)
		Publish(t, own, "com.new."+p.Name, 1)
		if got := NextEvent(t, fresh[p]); got != "[1]" {
			t.Errorf("during the partition, a new subscriber on %s received %s, want [1]", p.Name, got)
		}
		if got, err := Call(t, own, "com.new."+p.Name); err != nil || got != `["`+p.Name+`"]` {
			t.Errorf("during the partition, at %s: %s, %v", p.Name, got, err)
		}
	}
	for _, p := range []*Node{alone, second} {
		Register(t, at[p], "com.contested", wamp.Single, p.Name)
	}
	for p := range sides {
		for _, q := range c.Others(p) {
			if p == alone || q == alone {
				Eventually(t, q.Name+" is hidden from "+p.Name, func() bool { return p.State(q) == "hidden" })
			}
		}
	}
	published := map[*Node]int{}
	for p, publisher := range publishers {
		published[p] = int(publisher.Last.Load())
	}
	for p, side := range sides { // these events are buffered for the hidden nodes
		for _, q := range side {
			received[q].Await(q.Name, TopicOf(p), published[p]+SomeEvents)
		}
	}
	Eventually(t, "the larger side keeps probing", func() bool {
		return second.Metric(probesMetric, "") >= probes+partitionProbes
	})
	t.Logf("the partition lasted %v", time.Since(since))

	w.SetPort(0, "up")
	healed := time.Now()
	c.AwaitMesh()
	t.Logf("the nodes had a full mesh and equal tables %v after the partition healed", time.Since(healed))
	for _, p := range c.Nodes {
		if seen := ResultsByCallee(t, at[p], "com.shared", 6); len(seen) != 3 {
			t.Errorf("after the partition, calls from %s reached %v", p.Name, seen)
		}
		for _, q := range c.Others(p) {
			Publish(t, at[p], "com.new."+q.Name, 2)
			if got := NextEvent(t, fresh[q]); got != "[2]" {
				t.Errorf("from %s to %s: %s", p.Name, q.Name, got)
			}
			if got, err := Call(t, at[p], "com.new."+q.Name); err != nil || got != `["`+q.Name+`"]` {
				t.Errorf("from %s to %s: %s, %v", p.Name, q.Name, got, err)
			}
		}
	}
	Eventually(t, "the conflicting registrations have one owner", func() bool {
		for _, p := range c.Nodes {
			if got, err := Call(t, at[p], "com.contested"); err != nil || got != `["`+alone.Name+`"]` {
				return false
			}
		}
		return true
	})
	if took := time.Since(healed); took > healsIn {
		t.Errorf("all routes worked again %v after the partition healed, want at most %v", took, healsIn)
	}
	for _, p := range c.Nodes {
		last, err := publishers[p].Stop()
		if err != nil {
			t.Error(err)
		}
		for _, q := range c.Nodes {
			received[q].ExpectComplete(q.Name, TopicOf(p), 1, last)
		}
	}
	if n := lost.Load(); n > 0 {
		t.Errorf("%d sessions have ended", n)
	}
}

// reached calls the procedure until six calls in a row succeed, and returns their count by callee.
// After a partition, some calls fail before routing adapts.
func reached(t *testing.T, c *client.Client, procedure string) (seen map[string]int) {
	t.Helper()
	Eventually(t, procedure+" answers", func() bool {
		seen = map[string]int{}
		for range 6 {
			got, err := Call(t, c, procedure)
			if err != nil {
				return false
			}
			seen[strings.Trim(got, `["]`)]++
		}
		return true
	})
	return seen
}
