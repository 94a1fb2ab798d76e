// Package nats is a minimal NATS client for comparisons with nats-server. It
// implements only the part of the documented client protocol that benchmarks
// and scenarios need: INFO, CONNECT, PING, PONG, SUB, UNSUB, PUB, HPUB, MSG
// and HMSG. jetstream.go adds the few JetStream requests that a benchmark needs.
//
// This package is not a public API, so its names can change in any release.
//
//	bench.Run ──▶ Session ─┐
//	                       ├─▶ conn: batches writes, parses in place ──▶ nats-server
//	scenarios ──▶ Client ──┘
//
// It must generate load as cheaply as kleeblatt's own client, or the comparison
// would measure the load generator. It therefore batches writes, parses
// messages in the read buffer, and does not allocate per message.
//
// Core NATS has no acknowledgements. The server processes a connection in
// order, though, so a PONG confirms every SUB, UNSUB and PUB that preceded its
// PING. Calls are NATS requests with a reply inbox. One goroutine reads from a
// conn, and any goroutine may write to it.
//
// Imports: internal/ops/bench and internal/wamp/codec, for the message types
// that benchmarks use.
package nats
