//go:build unix

package main

import (
	"fmt"
	"strings"
	"testing"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// These tests cover the features that release 0.3 introduced, between each release that has them and this version.

func TestReleaseSharesTheStore(t *testing.T) { eachReleaseSince(t, "0.3", sharesStore) }

func sharesStore(t *testing.T, r release) {
	c := newCluster(t, 1, "--realm", durableRealm)
	p := c.nodes[0]
	var topics []string
	for i, program := range []func() (string, error){r.program, build, r.program} {
		p.program = program
		p.start()
		c.awaitMesh()
		session := connect(t, client.Config{NoReconnect: true}, p.ws())
		list, err := call(t, session, wamp.ProcedureRetainedList)
		for _, topic := range topics {
			if !strings.Contains(list, topic) {
				t.Errorf("run %d lacks %s: %s, %v", i, topic, list, err)
			}
		}
		topics = append(topics, fmt.Sprint("com.run", i))
		retainFor(t, session, topics[i], 0)
		p.stop()
	}
}

func TestReleaseSharesMembersAndHistories(t *testing.T) {
	eachReleaseSince(t, "0.3", sharesMembersAndHistories)
}

func sharesMembersAndHistories(t *testing.T, r release) {
	w := found(t, r.program, build)
	for _, p := range w.nodes {
		p.more = append(p.more, "--history", client.DefaultRealm+",com.news,per_topic=5")
	}
	w.settle()
	ctx, cancel := contextOf(t)
	defer cancel()
	var rooms []*client.Room
	for _, p := range w.nodes {
		room, err := w.at[p].JoinRoom(ctx, "com.room", client.Payload{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := room.Update(ctx, client.Args(map[string]string{"state": "busy"})); err != nil {
			t.Fatal(err)
		}
		rooms = append(rooms, room)
	}
	eventually(t, "both members see both states", func() bool {
		return strings.Count(fmt.Sprint(rooms[0].Members(), rooms[1].Members()), "busy") == 4
	})

	for _, p := range w.nodes {
		publish(t, w.at[p], "com.news", p.name)
		next(t, w.heard[w.others(p)[0]])
	}
	for _, p := range w.nodes {
		got := make(chan string, 10)
		options := &client.SubscribeOptions{MaxHistoryEvents: 5}
		handler := func(e client.Event) { got <- string(e.Payload.Raw) }
		if _, err := connect(t, client.Config{}, p.ws()).SubscribeWith(ctx, "com.news", options, handler); err != nil {
			t.Fatal(err)
		}
		if a, b := next(t, got), next(t, got); min(a, b) != `["n1"]` || max(a, b) != `["n2"]` {
			t.Errorf("the history at %s is %s, %s", p.name, a, b)
		}
	}
}
