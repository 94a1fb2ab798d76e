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
// # Reconnects
//
// When the client loses its node, it connects to the next URL, and retries with backoff until it is closed. Name several
// nodes, or an address that leads to any of them. The session has a new id then. [Options].Notify reports each step.
//
//   - The client leaves a silent node within 9 s ([Options].SilenceTimeout). If a session ends within 3 s, the pause before
//     the next one grows, up to 10 s.
//   - Subscriptions are restored. After a transient error, such as a restarting authorizer, the client reports [Refused] and
//     retries. Any other error ends the subscription with the notice [Revoked].
//   - Registrations are restored. The client takes them over from its own earlier session, which it proves with a random
//     token. If another client has a procedure, it retries, and reports [Refused] after about 2 s.
//   - Events published in the meantime are lost, unless the subscription is kept.
//   - A call in flight ends with [ErrMayHaveRun], or is repeated if it is [CallOptions].Idempotent.
//   - A publication in flight may be lost, unless it has [PublishOptions].Once.
//   - Testaments of the lost session fire and are not restored.
//
// If a node announces a drain, the client moves before the node leaves. Its procedures stay callable, its subscriptions miss
// no events, and its earlier publications reach subscribers before later ones. Testaments that it has added with
// wamp.session.add_testament move along and do not fire. Nodes of version 0.2 ignore the token, so calls to an anonymous
// client can fail for a moment while it leaves such a node.
//
// Without Notify the client writes [Revoked], [SignedOut] and missing events to the standard package log.
//
// # Kept subscriptions
//
// With [SubscribeOptions].Keep the cluster replays the events that the client has missed. Each event arrives at most once and in
// its publisher's order across all kept subscriptions, and every missing event is covered by a [Gap]. The repository's
// docs/recovery.md states the guarantee and its limits.
//
// A gap reaches [SubscribeOptions].OnGap of each affected subscription, and Notify as the notice [Continued], whose Missing names
// the topics. Gaps also occur without a reconnect, for example after a long partition between nodes; From is empty then. Reload
// your state when [Notice.Complete] is false.
//
// Nobody can know which publications a node accepted just before it crashed, so every crash causes a gap. If all acknowledged
// publications are accounted for, that gap is Complete and is not listed in Missing. Outside of a reconnect it comes as the
// notice [Advisory].
//
// A router without the feature x_resume, such as kleeblatt 0.2, replays nothing. Every reconnect from or to it causes the gap
// not_resumed.
//
// # Publishing with retries
//
// With [PublishOptions].Once the client repeats a publication across reconnects until a node acknowledges it, and the cluster
// drops the duplicates:
//
//	err := c.Publish(ctx, "com.example.orders", &client.PublishOptions{Once: true}, order)
//
// The call waits for the acknowledgement. Publish from several goroutines to have more than one in flight. A router without
// x_resume cannot drop duplicates, so a publication whose outcome is unknown fails with [ErrLost] there.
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
// # Limits
//
//   - While an event handler runs, 1,024 further events wait for it. Then the client stops reading from its node, unless a
//     request waits for its response: then up to 65,536 events or 16 MiB wait.
//   - In a drain, up to 16 MiB of events wait for the old session's last ones.
//   - 4,096 publications with Once, or 16 MiB, may be unacknowledged. Further ones fail with [ErrQueueFull].
//   - The client handles 1,024 calls at a time. Callers get wamp.error.unavailable for more.
//
// The package is a face for internal/client, which does the work, and shows none of its types. It imports internal/auth for
// the ways to log in, and internal/wamp.
package client
