//go:build unix

package storage

import (
	"maps"
	"sync"
	"testing"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

// sharedStateConfig lets anonymous clients do what the load does, and ban users.
const sharedStateConfig = `
jwt: {secret: "` + e2e.ArchiveSecret + `", role: app}
anonymous: app
roles:
  app:
    - {uri: "", match: prefix, allow: [publish, subscribe]}
    - {uri: kleeblatt.user.revoke, allow: call}
`

// sharedState is the state that every node stores: retained events and bans.
type sharedState struct {
	t        *testing.T
	retained map[string]string // by topic
	banned   []string          // tokens
}

// change adds, replaces and clears a retained event through a node, and bans a user.
func (s *sharedState) change(p *e2e.Node, c *client.Client) {
	defer c.Close()
	ctx, cancel := e2e.Context(s.t)
	defer cancel()
	cleared := "state.cleared." + p.Name
	for _, topic := range []string{"state." + p.Name, "state.latest", cleared} {
		if err := c.Publish(ctx, topic, &client.PublishOptions{Once: true, Retain: true}, p.Name); err != nil {
			s.t.Fatal(err)
		}
		s.retained[topic] = p.Name
	}
	p.Operate(e2e.Build, "retained", "clear", cleared)
	delete(s.retained, cleared)
	s.banned = append(s.banned, p.BanUser("user-of-"+p.Name))
}

// expect checks that a node serves exactly the retained events, and enforces the bans.
func (s *sharedState) expect(p *e2e.Node, c *client.Client) {
	defer c.Close()
	if n := int(p.Metric("kleeblatt_retained_events", "")); n != len(s.retained) {
		s.t.Errorf("%s has %d retained events, want %d", p.Name, n, len(s.retained))
	}
	var mu sync.Mutex
	got := map[string]string{}
	for topic := range s.retained {
		_, err := c.Subscribe(s.t.Context(), topic, &client.SubscribeOptions{GetRetained: true}, func(e *client.Event) {
			var value string
			e.Decode(&value)
			mu.Lock()
			defer mu.Unlock()
			got[topic] = value
		})
		if err != nil {
			s.t.Fatal(err)
		}
	}
	e2e.Eventually(s.t, p.Name+" sends the retained events", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return maps.Equal(got, s.retained)
	})
	p.ExpectBanned(s.banned)
}
