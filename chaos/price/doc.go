// Package price counts the instructions that nodes execute for a message: a figure that repeats within 60 instructions on a busy machine, where a
// clock tells nothing below a quarter. It is behind `kleeblatt-chaos price`, and a part of CI holds the figures against a committed file.
//
//	client ── a batch ──▶ node under valgrind's callgrind ── the batch's answers ──▶ client
//	            ▲                                                             │
//	            └───────────── the next batch, when all have come ◀───────────┘
//
// What a node does with a batch depends on the batch alone: a node reads it in one go, handles it in one turn and writes once to each client.
// So the same batches cost the same. Only the node's periodic work grows with the time that a busy machine needs for them.
// Instructions are those of the node's own process. The kernel's work,
// and what memory costs that is not in the processor's cache, is not among them.
//
// Owner: [Run] starts the nodes and ends them, by their process ids. It needs Linux and valgrind.
//
// Imports: chaos/systems starts nodes, internal/client is the other end.
package price
