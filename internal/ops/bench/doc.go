// Package bench is the load generator behind `kleeblatt bench`.
//
// Each kind of test, or flow ([PubSub], [RPC], [Connect], [Idle]), opens its sessions round-robin
// over the given URLs and sends probe messages until every route works, which takes a moment in a
// cluster. It then warms up, measures, and waits for the messages still in flight:
//
//	         pacer (open loop) or responses (closed loop)
//	                ▼ wake
//	sender: writer goroutine ── stamped messages, many per write ──▶ router
//	                                                                   │
//	receiver: reader goroutine ◀── tracker, histogram ◀────────────────┘
//
// Each message has a stamp with its sender, its sequence number and the time at which it was due.
// So the receiver alone can detect losses, duplicates and reordering. Latency is measured from the
// due time, not from when a delayed generator sent the message, which avoids coordinated omission.
// All sessions run in one process and share one clock.
//
// A receiver's reader goroutine owns its sequence trackers, and a sender's writer goroutine owns
// its sequence number. They share only the send window (the messages in flight) and counters, which
// are atomic. The configuration bounds the memory, regardless of the duration: see [Config.Check].
//
// The generator monitors its own CPU usage and the delays of its timers and goroutines.
// [Report.Bottleneck] explains when the generator, and not the router, was the limit.
//
// BenchmarkPath measures the cost of a message on each kind of port. testdata/baseline.txt holds
// earlier results of all benchmarks of the module, which "make bench" compares with. After an
// intended change, copy bin/bench.txt over it and commit it.
package bench
