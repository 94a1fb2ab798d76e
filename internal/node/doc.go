// Package node puts all other packages together into a running node. It is the only package that knows them
// all.
//
//	            clients                                  other nodes
//	               │ transport (one loop per core)             │ links (on the first loop)
//	┌──────────────▼───────────┐   mail    ┌──────────────────▼──────────────────┐
//	│ executor 1…n             │──────────▶│ executor 0                          │
//	│  worker.Worker           │◀──────────│  worker.Worker                      │
//	└──────────────────────────┘           │  cluster: Tables ─▶ gossip ─▶ link …│
//	                                       │           Directory ─▲              │
//	                                       └──────────────────▲──────────────────┘
//	                                        swim (membership) │ mail
//
// Each executor belongs to its loop's goroutine. It turns what transport reports into inputs of pure state
// machines, and carries out their effects. The cluster loop has, besides its worker, what exists once per node:
// the index writer, the directory of sessions, the tables' protocol and the links. It also answers calls of
// the node's own procedures, and tells what becomes of sessions and nodes (directory.go). Executors send each
// other mail through mailboxes, once per turn. Apart from that they share only the realms' index cells,
// which the cluster loop stores and all others load.
//
// Cluster loops ask each other questions (question.go). A question ends with an answer, or fails with the calls
// to its node, or when its time is over. The meta API asks all nodes, or those that have what is asked for,
// for their parts of an answer (meta.go). The answer is complete unless a node is away.
//
// Answers that grow with the tables are made outside the cluster loop, which only says what they are made of
// (clerk.go).
//
// Another protocol than gossip may replicate subscriptions and registrations (replicator.go). The product has
// none, but a program that composes a node itself may pass one to StartWith.
//
// The cluster loop knows which node carries each retained event (retention.go), and which nodes keep each history
// (history.go). It drives the roster of the event store (eventstore.go).
//
// If the direct path to a node is cut, its link leads over a common neighbour (relay.go). The link to that
// neighbour writes its frames, and the neighbour passes them on.
//
// Either all links are plain, or all are TLS with a certificate at each end. If TCP does not get through,
// QUIC carries the links with certificates (linktls.go).
//
// For operators there is a watch. It looks once a second for what they have to know, and at once when a node is
// lost or found (watch.go, silence.go). It writes down what has happened (notable.go). The log says why sessions end and clients do not get in (ends.go). An
// operator of one node finds and ends the sessions of all by questions to their cluster loops (operate.go).
//
// Sessions end with the JSON Web Tokens by which they have joined (jwt.go).
//
// A node shakes hands with others only after the first exchange of membership, and when no other node has its
// name. So a second node of a name ends without being seen (membership.go).
//
// At the end of a turn, deltas of the tables leave ahead of the data that follows them, and then every outbox
// is flushed.
package node
