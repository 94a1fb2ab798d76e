// Package client is a WAMP client for Go. It provides publish/subscribe and remote procedure calls
// through a kleeblatt cluster or any other WAMP router, and reconnects automatically.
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
//		c.Subscribe(ctx, "com.example.greeting", nil, func(e *client.Event) { fmt.Println("received", e) })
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
// The module path is kleeblatt, which the go command cannot download by name. To use the package
// from another module, point go.mod at a copy of the source:
//
//	require kleeblatt v0.0.0
//	replace kleeblatt => ../kleeblatt
//
// Then run "go mod tidy" to add kleeblatt's dependencies.
//
// # Values
//
// Arguments and results are Go values, including structs. They are converted by the rules of
// [encoding/json], regardless of the serializer. See [Args] for keyword arguments and binary
// values.
//
// # Reconnects
//
// When the client loses its node, it connects to the next URL, and retries with backoff until it is
// closed. Pass [Dial] several nodes, or the address of a load balancer. Each reconnect starts a
// session with a new ID, and [Options.Notify] reports each step. When a node shuts down gracefully,
// the client prefers the earliest usable URL instead.
//
//   - The client abandons an unresponsive node within 9 s ([Options.SilenceTimeout]). If a session
//     ends within 3 s, the delay before the next attempt grows, up to 10 s.
//   - Subscriptions are restored. After a transient error, such as a restarting authorizer, the
//     client reports [Refused] and retries. Any other error ends the subscription with a [Revoked]
//     notice.
//   - Registrations are restored. The client takes them over from its previous session, and proves
//     ownership with a random token. If another client holds a procedure, the client retries and
//     reports [Refused] after about 2 s.
//   - Events published in the meantime are replayed, or reported as a gap.
//   - A call in flight fails with [ErrMayHaveRun], or is retried if [CallOptions.Idempotent] is
//     set.
//   - A publication in flight is retried, without duplicates.
//   - The testaments of the lost session are published. The client adds them again, and repeats
//     its last retained publication on their topics.
//   - A request that made the router end the session fails, and is never sent again.
//   - If the new session has another authid, the client reports [UserChanged]. Requests from before
//     fail with [ErrUserChanged], rooms end, and kept subscriptions report a gap.
//
// When a node announces a drain, the client moves to another node before the first one shuts down.
// Its procedures stay callable, its subscriptions miss no events, and its publications stay in
// order. Testaments added with wamp.session.add_testament move to the new session without being
// published. If the old session ends first, the client reports [Lost] and [Connected] as after a
// lost connection.
//
// When its node is cut off from most of the cluster, the client moves to a node that reaches more, if
// one accepts it, and reports [Lost] and [Connected]. Until the partition ends, the old connection
// keeps serving the client's procedures, and takes the calls that find no callee on the new node.
//
// If Notify is nil, the client writes [Revoked], [UserChanged] and [SignedOut] notices and reports
// of missing events to the standard [log] package.
//
// # Kept subscriptions
//
// Unless [SubscribeOptions.NoKeep] is set, the cluster replays the events that the client missed.
// Each event arrives at most once and in its publisher's order across all kept subscriptions, and
// every missing event is covered by a [Gap]. See docs/build/recovery.md in the repository for the
// guarantee and its limits.
//
// A gap is delivered to [SubscribeOptions.OnGap] of each affected subscription. It is also
// delivered to Notify as a [Continued] notice, whose Missing field lists the topics. Gaps can occur
// without a reconnect, for example after a long partition between nodes, in which case From is
// empty. Reload your application's state when [Notice.Complete] returns false.
//
// Every node crash causes a gap, because the cluster cannot know which publications the node
// accepted just before it crashed. If all acknowledged publications are accounted for, the gap is
// marked Complete and its topics are not listed in Missing. Outside a reconnect, such a gap is
// reported as an [Advisory] notice.
//
// A router without the x_resume feature replays nothing. Every reconnect to
// such a router causes a gap with the reason not_resumed.
//
// # Publishing
//
// [Client.Publish] returns when a node has accepted the event. The client retries it across
// reconnects, and the cluster drops the duplicates. Each publication takes a round trip, so a fast
// loop sets [PublishOptions.NoWait]:
//
//	for _, row := range rows {
//		err := c.Publish(ctx, "com.example.rows", &client.PublishOptions{NoWait: true}, row)
//		...
//	}
//	err := c.Flush(ctx)
//
// [Client.Flush] waits for the acknowledgments, and returns the first failure. [Client.Close] does
// so too. A program that exits without either usually loses the last events of a long loop.
//
// A router without x_resume cannot drop duplicates. With such a router, a publication whose outcome
// is unknown fails with [ErrLost].
//
// # Streams and the outbox
//
// [Client.Stream] calls a procedure that was registered with [RegisterOptions.Resumable]. Its
// handler starts at most once, and the caller receives each item once and in order, across
// reconnects and node failures. See docs/build/streams.md in the repository.
//
// The subpackage outbox stores calls on disk until a callee has returned a result for them. See
// docs/build/outbox.md.
//
// # State that follows a database
//
// [Sync] keeps a value equal to a database: it subscribes, loads the value, and applies the topic's
// events or loads again. The guide is docs/build/sync.md.
//
// # Panics in handlers
//
// The client recovers from a panic in a handler, so that one bad message cannot take down a
// service:
//
//   - The caller of a procedure receives wamp.error.runtime_error with a fixed text. The panic
//     is logged.
//   - An event is treated as handled, and delivery continues with the next one.
//   - A panic in a token function or in [Options.Connect] fails that attempt to connect or to
//     renew.
//
// runtime.Goexit counts as a panic.
//
// [Options.Notify] receives a [Panicked] notice with the stack trace, and may choose to exit the
// program. If Notify is nil, the notice goes to the standard log package. The client does not
// recover from a panic in Notify itself, unless it is connected to an embedded node, which logs
// all of these panics and raises an alarm. Close discards all undelivered notices, including this
// one.
//
// # Limits
//
//   - Events, presence changes and progressive results are queued for their handlers. The client
//     stops reading from its node at 1,024 of them or 16 MiB. While it has a pending request or a
//     registration, it reads up to 128 MiB ([Options.MaxQueuedBytes]).
//   - While that queue is full, Publish returns when the event is sent, and Flush reports a
//     failure. If no handler takes a message for 9 s, other requests fail with [ErrMayHaveRun]
//     until one does. If a handler was waiting for such a request, its next ones fail sooner while
//     the queue stays full. If the node does not read either, the client reconnects.
//   - Up to 16 MiB of publications may be unacknowledged, of which each counts 64 bytes more than
//     its size. Those made while the queue of received messages is full may take another 128 MiB.
//     Further ones fail with [ErrQueueFull]. With NoOnce they wait instead, unless they come from
//     a hook or their context is done.
//   - The client remembers up to 16,384 or 4 MiB of the publications that were acknowledged in the
//     last 3 minutes. It repeats those that its next node may lack because of a partition. If it
//     has forgotten some of those, it leaves a node that is cut off only after 30 s.
//   - With NoOnce and NoWait, up to 16 MiB of publications are queued for hooks and for contexts
//     that are done while the node does not read. Further ones fail with [ErrNotSent], except that
//     those with a canceled context wait.
//   - During a drain, up to 16 MiB of events are queued while the old session delivers its last
//     ones.
//   - The client handles up to 1,024 calls concurrently. Further callers receive
//     wamp.error.unavailable. The runs of resumable procedures do not count towards this limit.
//
// # Implementation
//
// This package wraps internal/client and exposes none of its types. It also imports internal/auth,
// for the authentication methods, and internal/wamp. It converts plain types with goccy/go-json
// (json.go).
package client
