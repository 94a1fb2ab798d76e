// Floor is the lower bound for the application workload of chaos/bench/compare. It makes the reads
// and writes that kleeblatt's clients and guarantees need, on one thread, and almost nothing else.
// It checks no token and no input, so it listens only on loopback.
//
//	kleeblatt-floor ADDRESS INDEX OTHER-ADDRESSES
//
// A client opens a WebSocket, whose masks must be zero. Each message is a command, and a POST has
// one per line:
//
//	L anything        a step of the login
//	S topic           subscribe, and receive the topic's stored events
//	P topic payload   publish
//	K topic payload   publish, and store the event on every node
//	H                 ping, and start the heartbeats
//
// The response to a command is ".", except that a ping is returned. An event is the command that
// has published it. In a cluster, the response to a subscription waits for all peers, and that to a
// publication for one. No peer is notified when a client leaves.
//
// It needs Linux.
package main
