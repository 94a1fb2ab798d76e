package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

func TestPresence(t *testing.T) {
	file := filepath.Join(t.TempDir(), "k.yaml")
	const config = `resume_grace: 1m
users:
  - {authid: ann, role: member, ticket: pencil}
  - {authid: bob, role: member, ticket: pencil}
roles:
  member:
    - {uri: room., match: prefix, allow: [subscribe, publish]}
`
	testutil.WriteFile(t, file, config)
	url := nodetest.Start(t, "--config", file,
		"--admin", "off", "--gossip", "off", "--listen", "rs://127.0.0.1:0").URLs()[0]

	conns := make(chan net.Conn, 10)
	ann := dial(t, url, &client.Options{Login: client.Ticket("ann", "pencil")})
	bob := dial(t, url, &client.Options{
		Login: client.Ticket("bob", "pencil"), Serializer: client.CBOR, Notify: func(client.Notice) {},
		Connect: func(ctx context.Context) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(url, "rs://"))
			conns <- conn
			return conn, err
		},
	})

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	type status struct {
		Status string `json:"status"`
	}
	join := func(c *client.Client, o *client.PresenceOptions) (*client.Room, chan string) {
		t.Helper()
		got := make(chan string, 10)
		room, err := c.Presence(patient(t), "room.a", o, func(members []client.Member, x client.PresenceChange) {
			got <- fmt.Sprint(len(members), x)
		})
		must(err)
		return room, got
	}

	annsRoom, annSees := join(ann, nil)
	expect(t, annSees, `1 {[{ann [{}]}] [] []}`)

	events := make(chan string, 10)
	_, err := bob.Subscribe(patient(t), "room.a", &client.SubscribeOptions{Keep: true}, func(e *client.Event) {
		events <- e.String()
	})
	must(err)

	bobsRoom, bobSees := join(bob, &client.PresenceOptions{State: status{"here"}})
	expect(t, annSees, `2 {[{bob [{"status":"here"}]}] [] []}`)
	expect(t, bobSees, `2 {[{ann [{}]} {bob [{"status":"here"}]}] [] []}`)

	var state status
	must(annsRoom.Members()[1].State.Decode(&state))
	if state.Status != "here" {
		t.Errorf("ann sees bob's status as %q, want here", state.Status)
	}

	if _, err := bob.Presence(patient(t), "room.a", nil, nil); err == nil {
		t.Error("a second Room of one topic is accepted")
	}
	if _, err := bob.Presence(patient(t), "secret", nil, nil); !hasURI(err, "wamp.error.not_authorized") {
		t.Errorf("joining a forbidden room returned %v, want not_authorized", err)
	}
	if err := bobsRoom.Update(patient(t), "away"); !errors.Is(err, &client.Error{URI: "wamp.error.invalid_argument"}) {
		t.Errorf("an update with a state that is no dictionary returned %v, want invalid_argument", err)
	}

	// After a reconnect, the next change that either sees is the update.
	(<-conns).Close()
	must(bobsRoom.Update(patient(t), status{"back"}))
	expect(t, annSees, `2 {[] [{bob [{"status":"back"}]}] []}`)
	expect(t, bobSees, `2 {[] [{bob [{"status":"back"}]}] []}`)

	must(bobsRoom.Leave(patient(t)))
	expect(t, annSees, `1 {[] [] [{bob [{"status":"back"}]}]}`)
	must(ann.Publish(patient(t), "room.a", nil, "hello"))
	expect(t, events, `["hello"]`)
}
