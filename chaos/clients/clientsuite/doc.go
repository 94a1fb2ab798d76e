// Package clientsuite checks a client library against docs/internals/client-spec.md.
//
// A scenario is a short script. The runner plays it by sending commands to an adapter, which is a
// process that wraps the library. Each client of a scenario reaches the nodes through a proxy of
// its own, which records the WAMP messages and injects faults. Peers are bare WAMP sessions of the
// runner, which act as the client's counterpart.
//
//	scenario ─▶ player ─▶ adapter ─▶ client ─▶ proxy ─▶ node ◀─ peer
//	              ▲          │                   │               │
//	              └──────────┴─── transcript ────┴───────────────┘
//
// Everything that happens is appended to the scenario's transcript, and every expectation is a
// query on it. Scenarios run concurrently, each in its own realm. docs/internals/client-suite.md
// describes the adapter protocol, and README.md the scenario language.
//
// # Random runs
//
// The files whose names start with "random" replace the scenario with a seeded generator. In each
// run, an application uses the clients, and a line injects the faults of each client. Package
// clientcheck evaluates the transcript. Package deployment plays the same seeds on failing machines.
//
// The pages subscribe, cancel and unsubscribe all the time. The seed selects the features: kept and
// ordinary handlers, patterns, last, retained events, once, presence, sync, streams, the outbox,
// short tokens, an authorizer, page reloads, a twin without keep, handlers that publish or call,
// and an importer that sends without waiting and closes at once.
//
// The first run of every other stage with the default limits has a feed (random_feed.go). Its sizes,
// rates and numbers of subscriptions range over orders of magnitude.
//
// A fault is a cut or a planned move, followed by up to three traps. A trap waits for a message,
// such as the result of resume. It then cuts the connection before or after that message, or delays
// it and lets the application act.
//
// Twelve consecutive seeds share a stage, which is a cluster of three nodes with one scene of node
// faults. Some clusters have delayed links or reload their configuration. The scenes may cause
// these gap notices:
//
//   - Healthy nodes, and a rolling restart: none.
//   - A killed node: crashed. Subscriptions that are confirmed after the fault began may also get
//     no_start, and unreachable before the result of last.
//   - A stopped process for 1 to 4 s, or a partition for 2 to 8 s: the same, without crashed. A
//     partition separates two nodes, or cuts one off in one or both directions, so that its
//     clients move.
//   - Replay buffers of 2 KiB: evicted.
package clientsuite
