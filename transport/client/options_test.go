package client_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

// dialUsers starts a node and connects the users ann and bob, who are staff, and eve, who is a
// guest.
func dialUsers(t *testing.T) (ann, bob, eve *client.Client) {
	file := filepath.Join(t.TempDir(), "k.yaml")
	text := `users: [{authid: ann, role: staff, ticket: secret}, {authid: bob, role: staff, ticket: secret}, {authid: eve, role: guest, ticket: secret}]
unlisted_roles: allow`
	testutil.WriteFile(t, file, text)
	url := nodetest.Start(t, "--config", file,
		"--admin", "off", "--gossip", "off", "--listen", "ws://127.0.0.1:0/ws").URLs()[0]

	as := func(name string, s client.Serializer) *client.Client {
		return dial(t, url, &client.Options{Login: client.Ticket(name, "secret"), Serializer: s})
	}
	return as("ann", client.JSON), as("bob", client.MsgPack), as("eve", client.CBOR)
}

func subscribe(t *testing.T, c *client.Client, topic string, o *client.SubscribeOptions) (next func() *client.Event) {
	t.Helper()
	events := make(chan *client.Event, 64)
	if _, err := c.Subscribe(patient(t), topic, o, func(e *client.Event) { events <- e }); err != nil {
		t.Fatal(err)
	}

	return func() *client.Event {
		t.Helper()
		select {
		case e := <-events:
			return e
		case <-patient(t).Done():
			t.Fatalf("no event arrived on %s", topic)
			return nil
		}
	}
}

func TestIdentityAndCustomOptionsReachTheReceiver(t *testing.T) {
	ann, bob, eve := dialUsers(t)
	custom := client.Custom{
		"x_trace": "a\"\n",
		"x_hops":  []any{1.0, nil},
		"x_key":   []byte{0, 255},
		"x_more":  map[string]any{"a": true},
	}
	own := &client.Custom{"x_barrier": 500, "x_team": "blue"}

	for _, test := range []struct {
		sender, receiver *client.Client
		name, role       string
	}{{ann, bob, "ann", "staff"}, {bob, eve, "bob", "staff"}, {eve, ann, "eve", "guest"}} {
		uri := "com.test." + test.name
		calls := make(chan *client.Invocation, 1)
		_, err := test.receiver.Register(patient(t), uri, &client.RegisterOptions{DiscloseCaller: true, Custom: own},
			func(_ context.Context, inv *client.Invocation) (any, error) {
				calls <- inv
				return nil, nil
			})
		if err != nil {
			t.Fatal(err)
		}

		if _, err := test.sender.Call(patient(t), uri, &client.CallOptions{Custom: &custom}); err != nil {
			t.Fatal(err)
		}

		inv := <-calls
		if inv.Caller != test.sender.Session() {
			t.Errorf("the call by %s names the session %d, want %d", test.name, inv.Caller, test.sender.Session())
		}
		if inv.CallerAuthID != test.name {
			t.Errorf("the call names the user %q, want %q", inv.CallerAuthID, test.name)
		}
		if inv.CallerAuthRole != test.role {
			t.Errorf("the call by %s names the role %q, want %q", test.name, inv.CallerAuthRole, test.role)
		}
		if diff := cmp.Diff(custom, inv.Custom); diff != "" {
			t.Errorf("the call by %s has other custom options (-want +got):\n%s", test.name, diff)
		}

		next := subscribe(t, test.receiver, uri, &client.SubscribeOptions{Custom: own})
		for _, o := range []*client.PublishOptions{{Disclose: true, Once: true, Custom: &custom}, nil} {
			if _, err := test.sender.PublishAcknowledged(patient(t), uri, o); err != nil {
				t.Fatal(err)
			}
		}

		disclosed := next()
		if disclosed.Publisher != test.sender.Session() {
			t.Errorf("the event by %s names the session %d, want %d",
				test.name, disclosed.Publisher, test.sender.Session())
		}
		if disclosed.PublisherAuthID != test.name {
			t.Errorf("the event names the user %q, want %q", disclosed.PublisherAuthID, test.name)
		}
		if disclosed.PublisherAuthRole != test.role {
			t.Errorf("the event by %s names the role %q, want %q", test.name, disclosed.PublisherAuthRole, test.role)
		}
		if diff := cmp.Diff(custom, disclosed.Custom); diff != "" {
			t.Errorf("the event by %s has other custom options (-want +got):\n%s", test.name, diff)
		}

		plain := next()
		if plain.PublisherAuthID != "" {
			t.Errorf("the plain event by %s names the user %q, want none", test.name, plain.PublisherAuthID)
		}
		if plain.PublisherAuthRole != "" {
			t.Errorf("the plain event by %s names the role %q, want none", test.name, plain.PublisherAuthRole)
		}
		if plain.Custom != nil {
			t.Errorf("the plain event by %s has the custom options %v, want none", test.name, plain.Custom)
		}
	}
}

func TestEligibleAndExclude(t *testing.T) {
	ann, bob, eve := dialUsers(t)
	var noRows []string
	cases := []struct {
		eligible, exclude *client.Receivers
		want              string
	}{
		{nil, &client.Receivers{}, "ann bob eve"},
		{nil, client.ByUser(noRows...), "ann bob eve"},
		{client.BySession(bob.Session()), nil, "bob"},
		{client.ByUser("ann", "eve"), nil, "ann eve"},
		{client.ByRole("staff"), nil, "ann bob"},
		{client.ByUser("ann", "eve").ByRole("staff"), nil, "ann"},
		{nil, client.BySession(bob.Session()), "ann eve"},
		{nil, client.ByUser("ann").ByRole("guest"), "bob"},
		{client.ByRole("staff"), client.ByUser("bob"), "ann"},
		{client.ByUser(noRows...).ByRole("staff"), nil, ""},
		{client.ByUser("ann").ByRole(noRows...), nil, ""},
		{client.ByRole("staff").BySession(), nil, ""},
		{&client.Receivers{}, nil, ""},
	}

	names := []string{"ann", "bob", "eve"}
	var streams []func() *client.Event
	for _, c := range []*client.Client{ann, bob, eve} {
		streams = append(streams, subscribe(t, c, "com.test.to", nil))
	}

	for i, c := range cases {
		// the second one ends the case
		for _, o := range []client.PublishOptions{{Eligible: c.eligible, Exclude: c.exclude}, {Disclose: true}} {
			o.IncludeMe = true
			if err := bob.Publish(patient(t), "com.test.to", &o); err != nil {
				t.Fatal(err)
			}
		}

		var got []string
		for k, next := range streams {
			for next().Publisher == 0 {
				got = append(got, names[k])
			}
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("case %d reached %v, want %s", i, got, c.want)
		}
	}
}

func TestInvalidOptionsFailWithoutEndingTheSession(t *testing.T) {
	c := dial(t, urls[0], nil)
	session := c.Session()

	for want, o := range map[string]client.PublishOptions{
		"must start with x_":  {Custom: &client.Custom{"acknowledge": true}},
		"use the option Once": {Custom: &client.Custom{"x_once": 1}},
		"as JSON":             {Custom: &client.Custom{"x_f": func() {}}},
		"8 KiB":               {Custom: &client.Custom{"x_long": strings.Repeat("a", 8<<10)}},
		"x_retain_required":   {Custom: &client.Custom{"x_retain_required": "yes"}},
		"not a session ID":    {Exclude: client.BySession(0)},
		"the limit is 65536":  {Eligible: client.ByUser(make([]string, 1<<16+1)...)},
	} {
		if err := c.Publish(patient(t), "com.test", &o); !mentions(err, want) {
			t.Errorf("publishing with an invalid option returned %v, want an error with %q", err, want)
		}
	}

	bad := &client.Custom{"trace": 1}
	if _, err := c.Call(patient(t), "wamp.session.count", &client.CallOptions{Custom: bad}); err == nil {
		t.Error("Call accepted a custom option without x_, want an error")
	}
	if _, err := c.Subscribe(patient(t), "com.test", &client.SubscribeOptions{Custom: bad}, nil); err == nil {
		t.Error("Subscribe accepted a custom option without x_, want an error")
	}
	if _, err := c.Register(patient(t), "com.test", &client.RegisterOptions{Custom: bad}, nil); err == nil {
		t.Error("Register accepted a custom option without x_, want an error")
	}

	if _, err := c.Call(patient(t), "wamp.session.count", nil); err != nil {
		t.Errorf("a valid call after the invalid requests failed: %v", err)
	}
	if c.Session() != session {
		t.Error("the client has a new session after the invalid requests, want the first one to survive")
	}
}
