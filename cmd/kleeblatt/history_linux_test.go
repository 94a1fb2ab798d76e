package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/transport/client"
)

// TestHistoriesInDeployments checks which operations need "kleeblatt forget", and that none loses an acknowledged message.
func TestHistoriesInDeployments(t *testing.T) {
	needProcesses(t)
	t.Parallel()
	ephemeral := kubernetes(t, "kubernetes.yaml")
	durable := kubernetes(t, "kubernetes-durable.yaml")
	unit := systemd(t)
	durableUnit := unit
	durableUnit.config += "realms: {realm1: {durable: yes, retain_for: 30d}}\n"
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
		{"crashes/systemd", unit, (*chatSite).crash},
		{"scale-down/kubernetes", ephemeral, (*chatSite).scaleDown},
		{"scale-down/durable", durable, (*chatSite).scaleDown},
		{"full stop/durable", durable, (*chatSite).returnWithAllDisks},
		{"full stop/systemd", durableUnit, (*chatSite).returnWithAllDisks},
		{"fewer disks/durable", durable, (*chatSite).returnWithFewerDisks},
		{"power cut/durable", durable, (*chatSite).losePowerAndADisk},
	} {
		t.Run(scene.name, func(t *testing.T) {
			t.Parallel()
			s := &chatSite{site: startSite(t, scene.deployment)}
			s.awaitMesh()
			s.chat()
			scene.play(s)
		})
	}
}

func (s *chatSite) restartEach() {
	s.roll(func(p *proc) *proc { return p })
}

func (s *chatSite) replaceEachDisk() {
	s.roll(func(p *proc) *proc {
		s.loseDisk(p)
		return p
	})
}

func (s *chatSite) replaceEachNode() {
	s.roll(func(*proc) *proc { return s.add() })
}

// roll stops each node and starts its successor. As a supervisor does, it waits only until that is ready.
func (s *chatSite) roll(successor func(*proc) *proc) {
	for _, p := range runningOf(s.nodes) {
		s.stop(p)
		s.publish()
		s.start(successor(p))
	}
	s.chat()
	s.awaitNoAdviceToForget()
}

// crash kills two nodes that are restarted in place, and then two that never return.
func (s *chatSite) crash() {
	for _, p := range s.nodes[:2] {
		s.awaitTwoCopies()
		p.kill()
		s.start(p)
		s.chat()
	}
	s.awaitNoAdviceToForget()
	for _, p := range s.nodes[:2] {
		s.awaitTwoCopies()
		p.kill()
		s.chat()
	}
	s.start(s.add())
	s.chat()
}

// scaleDown removes the last node twice, and restarts the rest each time.
func (s *chatSite) scaleDown() {
	s.stop(s.nodes[2])
	s.chat()
	s.restartEach()
	s.stop(s.nodes[1])
	s.chat()
	s.stop(s.nodes[0])
	if !s.volumes {
		s.published = 0
	}
	s.start(s.nodes[0])
	s.chat()
	s.awaitNoAdviceToForget()
}

func (s *chatSite) returnWithAllDisks() {
	s.stop(s.nodes...)
	s.start(s.nodes...)
	s.chat()
	s.awaitNoAdviceToForget()
}

// returnWithFewerDisks shuts the cluster down. The lost node may have completed its handover before its peers began theirs.
func (s *chatSite) returnWithFewerDisks() {
	s.stop(s.nodes...)
	s.start(s.nodes[:2]...)
	c := s.dial(s.nodes[0])
	eventually(s.t, "complete reads or an alarm", func() bool { return s.advisesToForget(s.nodes[0], s.nodes[2].name) || s.read(c) == siteRooms })
	c.Close()
	if s.advisesToForget(s.nodes[0], s.nodes[2].name) {
		s.forget(s.nodes[2])
	}
	s.chat()
}

func (s *chatSite) losePowerAndADisk() {
	s.awaitTwoCopies()
	for _, p := range s.nodes {
		eventually(s.t, p.name+" has committed", func() bool { return p.metric("kleeblatt_store_lag_seconds", "") == 0 })
	}
	for _, p := range s.nodes {
		p.kill()
	}
	rest := s.nodes[:2]
	s.start(rest...)
	s.forget(s.nodes[2])
	s.chat()
	s.stop(rest...) // the disks remember the command
	s.start(rest...)
	s.chat()
}

// forget checks that all reads are incomplete and that every node names the command, and then runs it.
func (s *chatSite) forget(lost *proc) {
	s.t.Helper()
	s.awaitMesh()
	for _, p := range runningOf(s.nodes) {
		eventually(s.t, p.name+" advises to forget "+lost.name, func() bool { return s.advisesToForget(p, lost.name) })
		c := s.dial(p)
		if complete := s.read(c); complete != 0 {
			s.t.Fatalf("%d rooms are complete on %s without the disk of %s", complete, p.name, lost.name)
		}
		c.Close()
	}
	binary, _ := build()
	dir := s.nodes[0].temp
	if _, err := execute("", "env", "XDG_RUNTIME_DIR="+dir, "TMPDIR="+dir, binary, "forget", lost.name); err != nil {
		s.t.Fatal(err)
	}
	s.awaitNoAdviceToForget()
}

// siteRooms is large enough that every pair of three nodes replicates some rooms.
const siteRooms = 24

// chatSite is a site in which each room has the messages 0 to published-1.
type chatSite struct {
	*site
	published int
}

func (s *chatSite) dial(p *proc) *client.Client {
	s.t.Helper()
	ctx, cancel := contextOf(s.t)
	defer cancel()
	c, err := client.Dial(ctx, []string{p.ws()}, &client.Options{Login: client.Scram("app", sitePassword), Wait: true, Notify: func(client.Notice) {}})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

// publish adds a message to each room.
func (s *chatSite) publish() {
	s.t.Helper()
	nodes := runningOf(s.nodes)
	c := s.dial(nodes[s.published%len(nodes)])
	defer c.Close()
	ctx, cancel := contextOf(s.t)
	defer cancel()
	for room := range siteRooms {
		if err := c.Publish(ctx, fmt.Sprint("room.", room), &client.PublishOptions{Once: true}, s.published); err != nil {
			s.t.Fatal(err)
		}
	}
	s.published++
}

// chat publishes, and waits until every node returns all rooms without a notice.
func (s *chatSite) chat() {
	s.t.Helper()
	s.publish()
	for _, p := range runningOf(s.nodes) {
		c := s.dial(p)
		eventually(s.t, "complete reads on "+p.name, func() bool { return s.read(c) == siteRooms })
		c.Close()
	}
}

// read opens every room, and returns how many had no notice. Those must have all messages, once and in order.
func (s *chatSite) read(c *client.Client) (complete int) {
	s.t.Helper()
	ctx, cancel := contextOf(s.t)
	defer cancel()
	subscribe := func(topic string, options *client.SubscribeOptions, handler func(*client.Event)) *client.Subscription {
		subscription, err := c.Subscribe(ctx, topic, options, handler)
		if err != nil {
			s.t.Fatalf("%s: %v", topic, err)
		}
		return subscription
	}
	var messages [siteRooms][]int
	var notices [siteRooms]bool
	for room := range siteRooms {
		options := &client.SubscribeOptions{Last: 50, OnGap: client.GapFunc(func(client.Gap) { notices[room] = true })}
		defer subscribe(fmt.Sprint("room.", room), options, func(e *client.Event) {
			n := -1
			e.Decode(&n)
			messages[room] = append(messages[room], n)
		}).Unsubscribe(ctx)
	}
	handled := make(chan string, 1) // handlers run in order, so this event follows the replayed ones
	defer subscribe("marker", nil, func(*client.Event) { handled <- "" }).Unsubscribe(ctx)
	if err := c.Publish(ctx, "marker", &client.PublishOptions{IncludeMe: true, Eligible: &client.Receivers{Sessions: []uint64{c.Session()}}}); err != nil {
		s.t.Fatal(err)
	}
	next(s.t, handled)
	var want []int
	for n := range s.published {
		want = append(want, n)
	}
	for room, got := range messages {
		if notices[room] {
			continue
		}
		if !slices.Equal(got, want) {
			s.t.Fatalf("room %d on %s has %v without a notice, want %v", room, c.URL(), got, want)
		}
		complete++
	}
	return complete
}

// awaitTwoCopies waits until the cluster has repaired the previous loss, because it survives only one at a time.
func (s *chatSite) awaitTwoCopies() {
	s.t.Helper()
	s.awaitMesh()
	eventually(s.t, "two copies of each room", func() bool {
		copies := 0.0
		for _, p := range runningOf(s.nodes) {
			copies += p.metric("kleeblatt_history_topics", "")
		}
		return copies == 2*siteRooms
	})
}

// advisesToForget reports whether an alarm has the command for a node, or for any node if name is empty.
func (s *chatSite) advisesToForget(p *proc, name string) bool {
	s.t.Helper()
	status, err := p.cluster()
	if err != nil {
		s.t.Fatal(err)
	}
	return strings.Contains(fmt.Sprint(status.Alarms), "kleeblatt forget "+name)
}

func (s *chatSite) awaitNoAdviceToForget() {
	s.t.Helper()
	for _, p := range runningOf(s.nodes) {
		eventually(s.t, "no advice to forget a node on "+p.name, func() bool { return !s.advisesToForget(p, "") })
	}
}
