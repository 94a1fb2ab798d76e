// Package rooms generates the load of many clients in small rooms, at a fixed rate.
//
// Each client subscribes to a topic of its own and to its room's topic, and publishes to the two in
// turn. Publishers receive their own events, so two publications cause seven deliveries. The
// members of a room are spread over all nodes.
//
// Two further clients are bystanders. One calls the other, and can also broadcast to all members.
//
// The clients use WebSocket, and speak WAMP, the protocol of NATS, or that of a small Bun server
// (protocol.go). One goroutine sends on schedule and polls all sockets, because a goroutine for
// each client would cost more than the router. Latency is measured from the scheduled time of a
// message. It requires Linux.
package rooms
