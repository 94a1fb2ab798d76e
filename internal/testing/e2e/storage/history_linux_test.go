package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// TestHistoriesInDeployments checks which operations need "kleeblatt forget", and that none loses
// an acknowledged message.
func TestHistoriesInDeployments(t *testing.T) {
	e2e.NeedProcesses(t)
	t.Parallel()
	ephemeral := kubernetes(t, "kubernetes.yaml")
	durable := kubernetes(t, "kubernetes-durable.yaml")
	unit := systemd(t)
	unitInMemory := unit
	unitInMemory.config += "realms: {realm1: {durable: no}}\n"
	for _, scene := range []struct {
		name string
		deployment
		play func(*chatSite)
	}{
		{"rolling restart/kubernetes", ephemeral, (*chatSite).restartEach},
		{"rolling restart/durable", durable, (*chatSite).restartEach},
		{"rolling restart/systemd", unit, (*chatSite).restartEach},
		{"lost disks/durable", durable, (*chatSite).replaceEachDisk},
		{"new names/kubernetes", ephemeral, (*chatSite).replaceEachNode},
		{"new names/durable", durable, (*chatSite).replaceEachNode},
		{"crashes/kubernetes", ephemeral, (*chatSite).crash},
		{"crashes/systemd in memory", unitInMemory, (*chatSite).crash},
		{"scale-down/kubernetes", ephemeral, (*chatSite).scaleDown},
		{"scale-down/durable", durable, (*chatSite).scaleDown},
		{"full stop/durable", durable, (*chatSite).returnWithAllDisks},
		{"full stop/systemd", unit, (*chatSite).returnWithAllDisks},
		{"fewer disks/durable", durable, (*chatSite).returnWithFewerDisks},
		{"power cut/durable", durable, (*chatSite).losePowerAndADisk},
	} {
		t.Run(scene.name, func(t *testing.T) {
			t.Parallel()
			s := &chatSite{site: startSite(t, scene.deployment)}
			s.AwaitMesh()
			s.chat()
			scene.play(s)
		})
	}
}

func (s *chatSite) restartEach() {
	s.roll(func(p *e2e.Node) *e2e.Node { return p })
}

func (s *chatSite) replaceEachDisk() {
	s.roll(func(p *e2e.Node) *e2e.Node {
		s.loseDisk(p)
		return p
	})
}

func (s *chatSite) replaceEachNode() {
	s.roll(func(*e2e.Node) *e2e.Node { return s.add() })
}

// roll stops each node and starts its successor. As a supervisor does, it waits only until that is
// ready.
func (s *chatSite) roll(successor func(*e2e.Node) *e2e.Node) {
	for _, p := range e2e.Running(s.Nodes) {
		s.stop(p)
		s.publish()
		s.start(successor(p))
	}
	s.chat()
	s.awaitNoAdviceToForget()
}

// crash kills two nodes that are restarted in place, and then two that never return.
func (s *chatSite) crash() {
	for _, p := range s.Nodes[:2] {
		s.awaitTwoCopies()
		p.Kill()
		s.start(p)
		s.chat()
	}
	s.awaitNoAdviceToForget()
	for _, p := range s.Nodes[:2] {
		s.awaitTwoCopies()
		p.Kill()
		s.chat()
	}
	s.start(s.add())
	s.chat()
}

// scaleDown removes the last node twice, and restarts the rest each time.
func (s *chatSite) scaleDown() {
	s.stop(s.Nodes[2])
	s.chat()
	s.restartEach()
	s.stop(s.Nodes[1])
	s.chat()
	s.stop(s.Nodes[0])
	if !s.volumes {
		s.published = 0
	}
	s.start(s.Nodes[0])
	s.chat()
	s.awaitNoAdviceToForget()
}

func (s *chatSite) returnWithAllDisks() {
	s.stop(s.Nodes...)
	s.start(s.Nodes...)
	s.chat()
	s.awaitNoAdviceToForget()
}

// returnWithFewerDisks shuts the cluster down. The lost node may have completed its handover before
// its peers began theirs.
func (s *chatSite) returnWithFewerDisks() {
	s.stop(s.Nodes...)
	s.start(s.Nodes[:2]...)
	c := s.dial(s.Nodes[0])
	e2e.Eventually(s.T, "complete reads or an alarm", func() bool {
		return s.advisesToForget(s.Nodes[0], s.Nodes[2].Name) || s.read(c) == siteRooms
	})
	c.Close()
	if s.advisesToForget(s.Nodes[0], s.Nodes[2].Name) {
		s.forget(s.Nodes[2])
	}
	s.chat()
}

func (s *chatSite) losePowerAndADisk() {
	s.awaitTwoCopies()
	for _, p := range s.Nodes {
		e2e.Eventually(s.T, p.Name+" has committed", func() bool {
			return p.Metric("kleeblatt_store_lag_seconds", "") == 0
		})
	}
	for _, p := range s.Nodes {
		p.Kill()
	}
	rest := s.Nodes[:2]
	s.start(rest...)
	s.forget(s.Nodes[2])
	s.chat()
	s.stop(rest...) // the disks remember the command
	s.start(rest...)
	s.chat()
}

// forget checks that all reads are incomplete and that every node names the command, and then runs
// it.
func (s *chatSite) forget(lost *e2e.Node) {
	s.T.Helper()
	s.AwaitMesh()
	for _, p := range e2e.Running(s.Nodes) {
		e2e.Eventually(s.T, p.Name+" advises to forget "+lost.Name, func() bool {
			return s.advisesToForget(p, lost.Name)
		})
		c := s.dial(p)
		if complete := s.read(c); complete != 0 {
			s.T.Fatalf("%d rooms are complete on %s without the disk of %s", complete, p.Name, lost.Name)
		}
		c.Close()
	}
	s.Nodes[0].Forget(lost)
	s.awaitNoAdviceToForget()
}

// siteRooms is large enough that every pair of three nodes replicates some rooms.
const siteRooms = 24

// chatSite is a site in which each room has the messages 0 to published-1.
type chatSite struct {
	*site
	published int
}

func (s *chatSite) dial(p *e2e.Node) *client.Client {
	s.T.Helper()
	ctx, cancel := e2e.Context(s.T)
	defer cancel()
	c, err := client.Dial(ctx, []string{p.WS()},
		&client.Options{Login: client.Scram("app", sitePassword), Wait: true, Notify: func(client.Notice) {}})
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { c.Close() })
	return c
}

// publish adds a message to each room.
func (s *chatSite) publish() {
	s.T.Helper()
	nodes := e2e.Running(s.Nodes)
	c := s.dial(nodes[s.published%len(nodes)])
	defer c.Close()
	ctx, cancel := e2e.Context(s.T)
	defer cancel()
	for room := range siteRooms {
		if err := c.Publish(ctx, fmt.Sprint("room.", room), &client.PublishOptions{Once: true}, s.published); err !=
			nil {
			s.T.Fatal(err)
		}
	}
	s.published++
}

// chat publishes, and waits until every node returns all rooms without a notice.
func (s *chatSite) chat() {
	s.T.Helper()
	s.publish()
	for _, p := range e2e.Running(s.Nodes) {
		c := s.dial(p)
		e2e.Eventually(s.T, "complete reads on "+p.Name, func() bool { return s.read(c) == siteRooms })
		c.Close()
	}
}

// read opens every room, and returns how many had no notice. Those must have all messages, once and
// in order.
func (s *chatSite) read(c *client.Client) (complete int) {
	s.T.Helper()
	ctx, cancel := e2e.Context(s.T)
	defer cancel()
	subscribe := func(topic string, options *client.SubscribeOptions, handler func(*client.Event)) *client.Subscription {
		subscription, err := c.Subscribe(ctx, topic, options, handler)
		if err != nil {
			s.T.Fatalf("cannot subscribe to %s: %v", topic, err)
		}
		return subscription
	}
	var messages [siteRooms][]int
	var notices [siteRooms]bool
	for room := range siteRooms {
		options := &client.SubscribeOptions{Last: 50, NoKeep: true, OnGap: client.GapFunc(func(client.Gap) {
			notices[room] = true
		})}
		defer subscribe(fmt.Sprint("room.", room), options, func(e *client.Event) {
			n := -1
			e.Decode(&n)
			messages[room] = append(messages[room], n)
		}).Unsubscribe(ctx)
	}
	handled := make(chan string, 1) // handlers run in order, so this event follows the replayed ones
	defer subscribe("marker", &client.SubscribeOptions{NoKeep: true}, func(*client.Event) {
		handled <- ""
	}).Unsubscribe(ctx)
	if err := c.Publish(ctx, "marker", &client.PublishOptions{
		IncludeMe: true,
		Eligible:  client.BySession(c.Session()),
	}); err != nil {
		s.T.Fatal(err)
	}
	e2e.NextEvent(s.T, handled)
	var want []int
	for n := range s.published {
		want = append(want, n)
	}
	for room, got := range messages {
		if notices[room] {
			continue
		}
		if !slices.Equal(got, want) {
			s.T.Fatalf("room %d on %s has %v without a notice, want %v", room, c.URL(), got, want)
		}
		complete++
	}
	return complete
}

// awaitTwoCopies waits until the cluster has repaired the previous loss, because it survives only
// one at a time.
func (s *chatSite) awaitTwoCopies() {
	s.T.Helper()
	s.AwaitMesh()
	e2e.Eventually(s.T, "two copies of each room", func() bool {
		copies := 0.0
		for _, p := range e2e.Running(s.Nodes) {
			copies += p.Metric("kleeblatt_history_topics", "")
		}
		return copies == 2*siteRooms
	})
}

// advisesToForget reports whether an alarm has the command for a node, or for any node if name is
// empty.
func (s *chatSite) advisesToForget(p *e2e.Node, name string) bool {
	s.T.Helper()
	status, err := p.Status()
	if err != nil {
		s.T.Fatal(err)
	}
	return strings.Contains(fmt.Sprint(status.Alarms), "kleeblatt forget "+name)
}

func (s *chatSite) awaitNoAdviceToForget() {
	s.T.Helper()
	for _, p := range e2e.Running(s.Nodes) {
		e2e.Eventually(s.T, "no advice to forget a node on "+p.Name, func() bool { return !s.advisesToForget(p, "") })
	}
}
