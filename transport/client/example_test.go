package client_test

import (
	"context"
	"errors"
	"fmt"

	"kleeblatt/transport/client"
)

// The examples talk with a node of their own at these URLs. Yours may be
// []string{"ws://127.0.0.1:8080/ws"}.
var urls []string

func Example() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	// Register a procedure.
	_, err = c.Register(ctx, "com.example.add", nil, func(_ context.Context, call *client.Invocation) (any, error) {
		var a, b int
		err := call.Decode(&a, &b)
		return a + b, err
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	// Call.
	result, err := c.Call(ctx, "com.example.add", nil, 2, 3)
	fmt.Println(result, err)

	// Subscribe.
	heard := make(chan bool)
	_, err = c.Subscribe(ctx, "com.example.greeting", nil, func(e *client.Event) {
		fmt.Println(e.Topic, e)
		heard <- true
	})
	if err != nil {
		fmt.Println(err)
		return
	}

	// Publish. By default, a client does not receive its own events.
	err = c.Publish(ctx, "com.example.greeting", &client.PublishOptions{IncludeMe: true},
		"hello", client.Keywords{"from": "Ann"})
	if err != nil {
		fmt.Println(err)
		return
	}
	<-heard
	// Output:
	// [5] <nil>
	// com.example.greeting ["hello"] {"from":"Ann"}
}

// Structs are encoded and decoded as with encoding/json.
func ExampleValues_Decode() {
	type order struct {
		Item  string `json:"item"`
		Count int    `json:"count"`
	}
	sent := client.Args(order{"leaf", 4}, []byte{0xca, 0xfe}, client.Keywords{"urgent": true})

	var o order
	var image []byte
	fmt.Println(sent.Decode(&o, &image), o, image)

	var options struct{ Urgent bool }
	fmt.Println(sent.DecodeKeywords(&options), options)
	// Output:
	// <nil> {leaf 4} [202 254]
	// <nil> {true}
}

// A callee returns an application error, and the caller identifies it.
func ExampleError() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	c.Register(ctx, "com.example.pay", nil, func(context.Context, *client.Invocation) (any, error) {
		return nil, client.NewError("com.example.error.no_money", "there are 3 left", 3)
	})

	_, err = c.Call(ctx, "com.example.pay", nil, 100)
	var refused *client.Error
	var left int
	if errors.As(err, &refused) && refused.URI == "com.example.error.no_money" {
		fmt.Println(refused.Decode(new(string), &left), left)
	}
	fmt.Println(err)

	_, err = c.Call(ctx, "com.example.pya", nil, 100)
	fmt.Println(errors.Is(err, &client.Error{URI: "wamp.error.no_such_procedure"}))
	// Output:
	// <nil> 3
	// com.example.error.no_money: there are 3 left
	// true
}

// A long-running call reports its progress, and stops if the caller cancels it.
func ExampleInvocation_Progress() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, &client.Options{Serializer: client.MsgPack})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	c.Register(ctx, "com.example.count", nil, func(ctx context.Context, call *client.Invocation) (any, error) {
		for i := range 3 {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			call.Progress(i)
		}
		return "done", nil
	})

	result, err := c.Call(ctx, "com.example.count", &client.CallOptions{
		Progress: func(v client.Values) { fmt.Println(v) },
	})
	fmt.Println(result, err)
	// Output:
	// [0]
	// [1]
	// [2]
	// ["done"] <nil>
}

// Missed events are replayed after a node fails or restarts. This example handles the case in which
// that is not possible.
func ExampleSubscribeOptions() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, &client.Options{
		Notify: func(n client.Notice) {
			if n.Kind == client.Continued && !n.Complete() {
				fmt.Println("events may be missing, so reload the count:", n)
			}
		},
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	sales := 0
	_, err = c.Subscribe(ctx, "com.example.sale", nil, func(*client.Event) { sales++ })
	fmt.Println(err)
	// Output:
	// <nil>
}

func ExampleFunc() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	type bid struct {
		Cents int `json:"cents"`
	}
	placeBid := func(_ context.Context, _ *client.Invocation, b bid) (string, error) {
		if b.Cents < 100 {
			return "", client.NewError("com.example.error.too_low", "bid at least 100 cents")
		}
		return "accepted", nil
	}
	if _, err := c.Register(ctx, "com.example.bid", nil, client.Func(placeBid)); err != nil {
		fmt.Println(err)
		return
	}

	fmt.Println(c.Call(ctx, "com.example.bid", nil, bid{Cents: 500}))
	_, err = c.Call(ctx, "com.example.bid", nil, bid{Cents: 5})
	fmt.Println(err)
	// Output:
	// ["accepted"] <nil>
	// com.example.error.too_low: bid at least 100 cents
}

// The node calls this procedure for a role with "authorizer: {procedure: com.example.authorize}".
func ExampleAuthorizer() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	// Users may subscribe to their own inbox. Decision{} denies a request.
	decide := func(_ context.Context, a client.Access) (client.Decision, error) {
		isOwnInbox := a.Match == client.Exact && a.URI == "com.example.inbox."+client.URIComponent(a.AuthID)
		return client.Decision{Allow: a.Action == "subscribe" && isOwnInbox}, nil
	}
	shared := &client.RegisterOptions{Invoke: client.RoundRobin}
	_, err = c.Register(ctx, "com.example.authorize", shared, client.Authorizer(decide))
	fmt.Println(err)
	// Output: <nil>
}

// Several processes can register this procedure. Calls with the same key go to the same one.
func ExampleRegisterOptions() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	isDisclosed := func(_ context.Context, call *client.Invocation) (any, error) {
		return call.CallerAuthID != "", nil
	}
	registration, err := c.Register(ctx, "com.example.disclosed", &client.RegisterOptions{
		Invoke:         client.RoundRobin,
		Concurrency:    10,          // further calls go to another process, or fail
		Shard:          "replica-1", // a process that restarts with this name gets the same keys
		DiscloseCaller: true,        // fills in call.CallerAuthID
	}, isDisclosed)
	if err != nil {
		fmt.Println(err)
		return
	}

	fmt.Println(c.Call(ctx, "com.example.disclosed", &client.CallOptions{Key: "ann"}))
	fmt.Println(registration.Drain(ctx))
	// Output:
	// [true] <nil>
	// <nil>
}

func ExampleReceivers() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	// The event reaches the subscribers with the role staff, except for joe.
	err = c.Publish(ctx, "com.example.notices", &client.PublishOptions{
		Eligible: client.ByRole("staff"),
		Exclude:  client.ByUser("joe"),
	}, "The shop closes at noon")
	fmt.Println(err)
	// Output: <nil>
}

func ExampleClient_Presence() {
	ctx := context.Background()
	c, err := client.Dial(ctx, urls, nil)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer c.Close()

	type profile struct {
		Status string `json:"status"`
	}
	statuses := make(chan string, 1)
	onChange := func(_ []client.Member, change client.PresenceChange) {
		for _, member := range change.Joined {
			var p profile
			if member.State.Decode(&p) == nil {
				statuses <- p.Status
			}
		}
	}
	room, err := c.Presence(ctx, "com.example.lobby", &client.PresenceOptions{State: profile{"online"}}, onChange)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println("a member has joined and is", <-statuses)

	fmt.Println(room.Update(ctx, profile{"away"}))
	fmt.Println(room.Leave(ctx))
	// Output:
	// a member has joined and is online
	// <nil>
	// <nil>
}
