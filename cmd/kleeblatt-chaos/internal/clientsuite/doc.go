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
// The files whose names start with "random" replace the scenario with a seeded generator. A batch
// of runs shares a stage, which is a cluster with one scene of node faults. In each run, an
// application uses the clients, and a line injects the faults of each client. Package clientcheck
// evaluates the transcript.
package clientsuite
