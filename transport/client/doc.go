// Package client is a WAMP client for Go programs: publish and subscribe, and calls between programs, by way of a
// kleeblatt cluster or any other WAMP router.
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"log"
//
//		"kleeblatt/transport/client"
//	)
//
//	func main() {
//		ctx := context.Background()
//		c, err := client.Dial(ctx, []string{"ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"}, nil)
//		if err != nil {
//			log.Fatal(err)
//		}
//		defer c.Close()
//
//		c.Subscribe(ctx, "com.example.greeting", nil, func(e *client.Event) { fmt.Println("heard", e) })
//		c.Register(ctx, "com.example.add", nil, func(_ context.Context, call *client.Invocation) (any, error) {
//			var a, b int
//			err := call.Decode(&a, &b)
//			return a + b, err
//		})
//
//		result, err := c.Call(ctx, "com.example.add", nil, 2, 3)
//		fmt.Println(result, err)
//	}
//
// The module is called kleeblatt, and no host serves it. So a program of another module has a copy of the source beside
// it, and these lines in its go.mod:
//
//	require kleeblatt v0.0.0
//	replace kleeblatt => ../kleeblatt
//
// Run "go mod tidy" before the first build: it adds the libraries that kleeblatt needs.
//
// # Values
//
// Arguments and results are Go values as encoding/json reads and writes them, structs included, whatever the clients'
// serializers are. [Args] says how to send keyword arguments and bytes.
//
// # When a node goes away
//
// The client goes on at the next URL by itself, and looks for one until it is closed. Name several nodes, or an address
// that leads to any of them. The session has a new id then; everything else stays:
//
//   - Subscriptions and registrations are there again. If a node says that it is about to leave, the client has them at
//     another node first. The cluster may hold a procedure for the lost session a moment longer. The client asks again,
//     and tells of a [Refused] procedure only if that lasts for about 2 s.
//   - Of topics with [SubscribeOptions].Keep each event comes once, and in the order in which its publisher has sent it,
//     also what was published in between. The nodes keep that for a while: 60 s and 1 MiB for each topic.
//     [Notice].Missing names the topics of which events may be missing all the same.
//   - Of other topics the events of that time are lost.
//   - A call under way ends with [ErrMayHaveRun], or is made again if it is [CallOptions].Idempotent.
//   - Publications are never sent twice, so one that is under way may be lost. To lose none, give each an id of your own
//     and repeat [Client.PublishAcknowledged] while it ends with [ErrLost]. Subscribers skip the ids that they have had.
//
// Print all that [Options].Notify gets to see it happen.
//
// # When a handler panics
//
// The program goes on, because one bad message should not end a service:
//
//   - The caller of a procedure gets wamp.error.runtime_error with the text of the panic, and without the stack.
//   - An event counts as handled, and the next one comes.
//
// [Options].Notify gets the notice [Panicked] with the stack, and may end the program if that is better. Without Notify the
// client writes the notice to the standard package log. It does not recover from a panic in Notify itself. Close drops
// this notice like all others that Notify has not had yet.
//
// # Bounds
//
// While a handler of events runs, 1,024 further events wait for it. Then the client reads no more of its node, unless
// somebody waits for an answer: then up to 65,536 events or 16 MiB wait. While the client goes from one node to another,
// 16 MiB of events of its kept topics wait. It remembers the last 65,536 publications of kept topics, and so knows which
// ones have come. It takes 1,024 calls at a time; callers get wamp.error.unavailable for more.
//
// The client leaves a silent node within 9 s ([Options].SilenceTimeout).
//
// The package is a face for internal/client, which does the work, and shows none of its types. It imports internal/auth for
// the ways to log in, and internal/wamp.
package client
