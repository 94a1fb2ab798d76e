// Package price counts the instructions that a node executes per message. On a
// busy machine the count is reproducible to within 60 instructions, whereas a
// timing cannot resolve differences below 25 %. The package implements
// `kleeblatt-chaos price`, and CI compares its results with a committed
// baseline.
//
// This package is not a public API, so its names can change in any release.
//
//	client ── a batch ──▶ node under valgrind's callgrind ── the batch's replies ──▶ client
//	            ▲                                                             │
//	            └──────────── the next batch, after all replies ◀─────────────┘
//
// The count is stable because a node reads a batch at once, handles it in one
// loop iteration and writes once to each client. Equal batches therefore cost
// the same. Only the node's periodic work grows when a busy machine takes
// longer. The count covers the node's own process. It excludes the kernel's
// work and the cost of CPU cache misses.
//
// [Run] starts the nodes, and stops them by PID. It needs Linux and valgrind.
//
// Imports: internal/testing/systems to start nodes, and internal/client for the clients.
package price
