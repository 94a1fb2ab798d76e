package node

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/auth"
	wampclient "kleeblatt/internal/client"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/internal/wamp"
)

const rolesFile = `
unlisted_roles: allow
users:
  - {authid: joe, role: limited, ticket: ticket1}
  - {authid: boss, role: boss, ticket: ticket2}
roles:
  limited:
    - {uri: open.exact, allow: [call, register, publish, subscribe]}
    - {uri: open.prefix., match: prefix, allow: [call, register, publish, subscribe]}
    - {uri: open.prefix.secret, match: prefix, deny: [call, register, publish, subscribe]}
    - {uri: open..wild, match: wildcard, allow: [call, register, publish, subscribe]}
`

// rolesMatrix lists the URIs and patterns that the role "limited" is granted or denied, for every
// action. Single URIs for each kind of rule come first, followed by patterns.
var rolesMatrix = []struct {
	match   wamp.Match
	uri     string
	granted bool
}{
	{wamp.Exact, "open.exact", true},
	{wamp.Exact, "open.exact.more", false},
	{wamp.Exact, "open.prefix.a", true},
	{wamp.Exact, "open.prefix", false},
	{wamp.Exact, "open.prefix.secret", false},
	{wamp.Exact, "open.prefix.secretary", false},
	{wamp.Exact, "open.a.wild", true},
	{wamp.Exact, "open.a.b.wild", false},
	{wamp.Exact, "elsewhere", false},
	{wamp.Prefix, "", false},
	{wamp.Prefix, "open", false},
	{wamp.Prefix, "open.exact", false},
	{wamp.Prefix, "open.prefix.", false},
	{wamp.Prefix, "open.prefix.se", false},
	{wamp.Prefix, "open.prefix.a", true},
	{wamp.Wildcard, "open..wild", true},
	{wamp.Wildcard, "open.exact", true},
	{wamp.Wildcard, "open.prefix.a.", true},
	{wamp.Wildcard, "open.prefix.", false},
	{wamp.Wildcard, "open..", false},
	{wamp.Wildcard, "..", false},
	{wamp.Wildcard, "", false},
}

func joinAs(t *testing.T, n *Node, authID, ticket string) *wampclient.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	p := &auth.Credentials{Method: auth.MethodTicket, AuthID: authID, Secret: auth.Secret(ticket)}
	c, err := wampclient.Dial(ctx,
		wampclient.Config{URLs: n.URLs(), Serializer: wamp.MsgPack, Credentials: p, NoReconnect: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// TestRoles checks across two nodes that a role may do only what its rules allow, and that a role
// without rules may do everything (AZN-01 to AZN-03).
func TestRoles(t *testing.T) {
	t.Parallel()
	file := configFile(t, rolesFile)
	nodes := runCluster(t, 2, "--config", file)
	joe := joinAs(t, nodes[0], "joe", "ticket1")
	boss := joinAs(t, nodes[1], "boss", "ticket2")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	nothing := wampclient.Payload{}
	answer := func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) { return nothing, nil }
	acknowledged := &wampclient.PublishOptions{Acknowledge: true}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	// On the other node, the unrestricted boss registers the procedures and subscribes to all
	// topics.
	heard := make(chan string, 100)
	_, err := boss.Subscribe(ctx, "", wamp.Prefix, func(e wampclient.Event) {
		if !strings.HasPrefix(e.Topic, "wamp.") && !strings.HasPrefix(e.Topic, "kleeblatt.") { // meta events
			heard <- e.Topic
		}
	})
	must(err)
	for _, c := range rolesMatrix {
		if c.match == wamp.Exact {
			_, err := boss.Register(ctx, c.uri, &wampclient.RegisterOptions{Invoke: wamp.RoundRobin}, answer)
			must(err)
		}
	}
	settle(t, nodes...)

	denied := map[auth.Action]uint64{}
	check := func(a auth.Action, m wamp.Match, uri string, granted bool, err error) {
		t.Helper()
		if !granted {
			denied[a]++
		}
		if (granted && err != nil) || (!granted && !wampclient.HasURI(err, wamp.ErrNotAuthorized)) {
			t.Errorf("%s %v %q returned %v, want granted=%v, with not_authorized for a denial",
				auth.ActionNames[a], m, uri, err, granted)
		}
	}
	got := make(chan string, 100)
	var published []string
	for _, c := range rolesMatrix {
		_, err := joe.Subscribe(ctx, c.uri, c.match, func(e wampclient.Event) { got <- e.Topic })
		check(auth.Subscribe, c.match, c.uri, c.granted, err)
		r, err := joe.Register(ctx, c.uri, &wampclient.RegisterOptions{Match: c.match, Invoke: wamp.RoundRobin}, answer)
		check(auth.Register, c.match, c.uri, c.granted, err)
		if err == nil {
			must(r.Unregister(ctx))
		}
		if c.match != wamp.Exact {
			continue
		}
		_, err = joe.Call(ctx, c.uri, nothing, nil)
		check(auth.Call, c.match, c.uri, c.granted, err)
		if _, err := joe.Publish(ctx, c.uri, nothing, nil); err != nil { // without acknowledge, a denial is silent
			t.Errorf("publish %q: %v", c.uri, err)
		}
		_, err = joe.Publish(ctx, c.uri, nothing, acknowledged)
		check(auth.Publish, c.match, c.uri, c.granted, err)
		if c.granted {
			published = append(published, c.uri, c.uri)
		} else {
			denied[auth.Publish]++
		}
	}
	_, err = joe.Publish(ctx, "open.prefix.end", nothing, nil)
	must(err)
	if all := until(t, ctx, heard, "open.prefix.end"); !slices.Equal(all, published) {
		t.Errorf("published %q, want %q", all, published)
	}

	// A pattern subscription does not deliver topics that joe may not subscribe to directly.
	settle(t, nodes...)
	for _, c := range rolesMatrix {
		if c.match == wamp.Exact {
			_, err := boss.Publish(ctx, c.uri, nothing, acknowledged)
			must(err)
		}
	}
	_, err = boss.Publish(ctx, "open.end.wild", nothing, acknowledged)
	must(err)
	seen := until(t, ctx, got, "open.end.wild")
	for _, c := range rolesMatrix {
		if c.match == wamp.Exact && slices.Contains(seen, c.uri) != c.granted {
			t.Errorf("joe received %q: %v, want the opposite", c.uri, !c.granted)
		}
	}

	// A role without rules may also call meta procedures, but joe's role may not.
	_, err = boss.Call(ctx, "wamp.session.count", nothing, nil)
	must(err)
	_, err = joe.Call(ctx, "wamp.session.count", nothing, nil)
	check(auth.Call, wamp.Exact, "wamp.session.count", false, err)

	for a, want := range denied {
		got := scrape.Sum(nodes[0].Metrics(), `kleeblatt_not_authorized_total{action="`+auth.ActionNames[a]+`"}`)
		if uint64(got) != want {
			t.Errorf("counted %d, want %d for %s", got, want, auth.ActionNames[a])
		}
	}
}

// until returns the values received before last.
func until(t *testing.T, ctx context.Context, from <-chan string, last string) (all []string) {
	t.Helper()
	for {
		select {
		case x := <-from:
			if x == last {
				return all
			}
			all = append(all, x)
		case <-ctx.Done():
			t.Fatalf("did not receive %q, only %q", last, all)
		}
	}
}

// TestOversizedByTheBridge checks that a request above the role's message limit gets status 413,
// without failing other requests that share its credentials and session.
func TestOversizedByTheBridge(t *testing.T) {
	t.Parallel()
	text := "unlisted_roles: allow\nanonymous: anonymous\nusers: [{authid: boss, role: admin, ticket: ticket1}]\nroles: {anonymous: {limits: {message: 1KiB}}}\n"
	file := configFile(t, text)
	n := run(t, embedderSettings{}, "--config", file, "--listen", "ws://127.0.0.1:0/ws", "--bridge", "realm1")
	if err := n.WaitReady(patience); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	called := make(chan bool, 1)
	answer := make(chan bool)
	_, err := joinAs(t, n, "boss", "ticket1").Register(ctx, "com.slow", nil,
		func(context.Context, *wampclient.Invocation) (wampclient.Payload, error) {
			called <- true
			<-answer
			return wampclient.Payload{}, nil
		})
	if err != nil {
		t.Fatal(err)
	}
	post := func(path, body string) int {
		a, err := http.Post("http://"+n.server.Addrs()[1].String()+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Error(err)
			return 0
		}
		a.Body.Close()
		return a.StatusCode
	}
	neighbour := make(chan int)
	go func() { neighbour <- post("/call", `{"procedure":"com.slow"}`) }()
	<-called
	if status := post("/publish", `{"topic":"a.b","args":["`+strings.Repeat("x", 3000)+`"]}`); status !=
		http.StatusRequestEntityTooLarge {
		t.Errorf("an oversized request got status %d, want 413", status)
	}
	close(answer)
	if status := <-neighbour; status != http.StatusOK {
		t.Errorf("the call of another client ended in status %d", status)
	}
}
