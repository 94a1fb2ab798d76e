// Package node wires the other packages into a running node: startup, the executors, reload and
// drain. Features belong in the packages that it connects.
//
//	            clients                                  other nodes
//	               │ transport (one loop per CPU)              │ links (main connections)
//	┌──────────────▼───────────┐ mailboxes ┌──────────────────▼──────────────────┐
//	│ executor 1…n             │──────────▶│ executor 0                          │
//	│  worker.Worker           │◀──────────│  worker.Worker                      │
//	└──────────────────────────┘           │  cluster.Cluster ─▶ mesh.Mesh       │
//	                                       │  metaapi.Service                    │
//	                                       └──────────────────▲──────────────────┘
//	                                     swim, admin port, telemetry.Monitor
//
// An executor (executor.go) belongs to one event loop, on whichever goroutine that runs. It
// converts transport events into inputs for its worker, and executes the worker's effects. Executor
// 0 also runs the cluster loop (clusterloop.go). Executors exchange batches through mailboxes once
// per iteration (mailbox.go). Apart from the mailboxes, they share only two things: the realms'
// immutable snapshots, which the cluster loop stores and the workers load, and the links whose
// detached lanes they serve (uplink.go, downlink.go).
//
//	node.go      Start, Serve, Close          wiring.go   component configurations
//	assemble.go  a node on given loops        ports.go    client ports; web.go: HTTP; links.go: the link port
//	reload.go    realms, users and roles      jwt.go      issuers and token expiry; plugins.go; keys.go: cluster keys
//	drain.go     graceful shutdown            admin.go    the admin port; sample.go: input for internal/ops/telemetry
//
// A setting that reaches a worker or a realm passes through wiring.go, or through reload.go if it
// can change at run time.
//
// # Memory copies
//
// The publisher's node copies an EVENT for its own clients twice, and a forward frame for N other
// nodes 2 + 3N times:
//
//   - Into the worker's buffer, once per EVENT or frame, because the payload gets a new header.
//   - An EVENT into the loop's buffer, once per framing format. It waits there until the iteration
//     ends.
//   - A frame into the batch for another loop, once for all nodes and once per other worker,
//     because the worker reuses its buffer before the iteration ends.
//   - Into the link's window, once per node, because the link may have to retransmit it.
//   - From the window into a write batch, once per node, because the lanes are interleaved.
//   - That batch into the loop's buffer, once per node, so that one system call writes all output
//     for a socket.
//
// One more copy is needed for data that a socket does not accept immediately
// (transport/outbox_backlog.go), and for all TLS and QUIC traffic.
//
// Owner: Start's caller, until Close.
package node
