package node_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"

	"kleeblatt/gossip/node"
	"kleeblatt/transport/client"
)

// This example runs a router and a service in one program. Other programs connect at n.URLs().
func Example() {
	ctx := context.Background()
	n, err := node.Start(ctx, node.Config{Listen: []string{"ws://127.0.0.1:0/ws"}, Gossip: "off", Admin: "off"})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()

	service, err := client.Dial(ctx, nil, &client.Options{Connect: n.Dial}) // without a socket
	if err != nil {
		fmt.Println(err)
		return
	}
	defer service.Close()

	service.Register(ctx, "com.example.upper", nil, func(_ context.Context, call *client.Invocation) (any, error) {
		var text string
		err := call.Decode(&text)
		return strings.ToUpper(text), err
	})

	other, err := client.Dial(ctx, n.URLs(), nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer other.Close()

	fmt.Println(other.Call(ctx, "com.example.upper", nil, "leaf"))
	// Output: ["LEAF"] <nil>
}

// Pages connect to the program's own HTTP server, and log in with its own cookie.
func ExampleNode_Handler() {
	ctx := context.Background()
	const settings = "{listen: off, gossip: off, admin: off, roles: {member: [{uri: news, allow: subscribe}]}}"
	n, err := node.Start(ctx, node.Config{YAML: settings})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()

	usersByCookie := map[string]string{"login=secret": "ann"} // the program's database
	identify := func(r *http.Request) (node.Identity, error) {
		user, found := usersByCookie[r.Header.Get("Cookie")]
		if !found {
			return node.Identity{}, errors.New("not logged in")
		}
		return node.Identity{AuthID: user, Role: "member"}, nil
	}
	server := httptest.NewServer(n.Handler(identify))
	defer server.Close()

	page, err := client.Dial(ctx, []string{server.URL},
		&client.Options{Header: http.Header{"Cookie": {"login=secret"}}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer page.Close()

	fmt.Println(page.AuthID())
	// Output: ann
}

// The program's own client has a role, and needs no credentials.
func ExampleNode_DialAs() {
	ctx := context.Background()
	const settings = "{listen: off, gossip: off, admin: off, roles: {backend: [{uri: news, allow: publish}]}}"
	n, err := node.Start(ctx, node.Config{YAML: settings})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()

	self := node.Identity{AuthID: "app.backend", Role: "backend"}
	backend, err := client.Dial(ctx, nil, &client.Options{Connect: n.DialAs(self)})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer backend.Close()

	_, err = backend.PublishAcknowledged(ctx, "news", nil, "hello")
	fmt.Println(backend.AuthID(), err)
	// Output: app.backend <nil>
}

// Two nodes in one program form a cluster, as they would on two machines.
func ExampleNode_GossipAddr() {
	ctx := context.Background()
	cfg := node.Config{Listen: []string{"ws://127.0.0.1:0/ws"}, Gossip: "127.0.0.1:0", Admin: "off"}
	first, err := node.Start(ctx, cfg)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer first.Close()

	cfg.Join = []string{first.GossipAddr()}
	second, err := node.Start(ctx, cfg)
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Println(second.Ready(), second.Drain(ctx))
	// Output: <nil> <nil>
}

// This example validates publications with a hook. A rejected publisher receives the error and its
// reason.
func ExampleConfig_hook() {
	ctx := context.Background()
	n, err := node.Start(ctx, node.Config{
		Listen: []string{"ws://127.0.0.1:0/ws"}, Gossip: "off", Admin: "off",
		Hook: func(m *node.Message) node.Verdict {
			var degrees float64
			if m.Kind == node.Publish && string(m.URI) == "com.example.temperature" && m.Decode(&degrees) != nil {
				return node.Verdict{
					Action: node.Refuse,
					Error:  "com.example.error.no_number",
					Text:   "a temperature is a number",
				}
			}
			return node.Verdict{}
		},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()

	c, err := client.Dial(ctx, n.URLs(), nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	for _, value := range []any{"warm", 21.5} {
		_, err := c.PublishAcknowledged(ctx, "com.example.temperature", nil, value)
		fmt.Println(err)
	}

	// Output:
	// com.example.error.no_number: a temperature is a number
	// <nil>
}

// YAML accepts every configuration key. Start reports all configuration errors together.
func ExampleConfig() {
	_, err := node.Start(context.Background(), node.Config{
		Listen: []string{"ws://0.0.0.0:8080/ws"},
		YAML: `
users:
  - {authid: joe, role: app, ticket: {env: TICKET_OF_JOE}}
limits:
  outbox: 8 apples
`,
	})
	fmt.Println(err)
	// Output:
	// 2 problems:
	//   YAML:3: ticket: the environment has no variable TICKET_OF_JOE, or it is empty
	//   YAML:5: limits.outbox: "8 apples" is not a size: write a whole number of bytes, or one with KiB, MiB or GiB
}
