// Package null is a minimal router that only forwards messages. It is the baseline for kleeblatt's
// throughput.
//
// This package is not a public API, so its names can change in any release.
//
// It forwards publications to subscribers, calls to callees and results to callers, on one thread.
// It has no realms, roles, patterns, cancellation, limits on calls or clustering, and no option
// except acknowledge. It supports only MessagePack over WebSocket, and trusts its clients.
//
//	epoll ─▶ read ─▶ frames (RFC 6455) ─▶ hub: find the receivers ─▶ arena, spans per session ─▶ one writev per session and iteration
//
// It shares two optimizations with a real router: an event is encoded once for all subscribers, and
// a session's output from one loop iteration is written in one system call.
//
//	bin/kleeblatt-chaos null --listen ws://127.0.0.1:18080/ws &
//	bin/kleeblatt bench pubsub --url ws://127.0.0.1:18080/ws --subscribers 100 --in-flight 64 --pid $!
//
// The hub holds the sessions, topics, procedures and the arena, and is a state machine without
// sockets. The loop is one goroutine on its own thread, and owns the hub and the file descriptors.
// It needs Linux. Input that is not a known message closes the connection.
//
// The package imports no other package of this module, so its speed does not depend on the code
// that it is compared with.
package null
