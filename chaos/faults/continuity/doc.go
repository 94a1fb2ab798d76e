// Package continuity tests real node processes under faults, with one of two workloads. That of
// "kleeblatt-chaos continue" checks the delivery guarantee of kept subscriptions with the shipped
// Go, JavaScript and Python clients, as described here. That of "kleeblatt-chaos partition" has
// clients without recovery, in package plain, and its own mix of scenes (plain.go).
//
//	seed ─▶ plan: scenes of faults ─▶ signals, packet filters, delays, gates
//	                                        │
//	client processes ──────────────── gates ──▶ nodes, each in a network namespace
//	       │ records: what the applications saw
//	       ▼
//	    ledger ─▶ violations ─▶ report
//
// A run is a sequence of scenes (plan.go). Each scene injects its faults (faults.go), lifts them,
// and lasts until the clients have caught up (run.go), so every notice and every loss belongs to
// one scene.
//
// The applications (goclient.go, clients.mjs, clients.py) publish numbered events, subscribe to
// overlapping patterns, and make numbered calls. They know nothing of the faults. They run in child
// processes (process.go), so that they can be suspended, and reach the nodes through TCP proxies
// that can reset or stall their connections (gate.go).
//
// The ledger reads only the applications' records (record.go) and what each scene promises. It
// finds duplicates and reorderings as they arrive (ledger.go), and matches missing events with gap
// notices afterwards (audit.go). It also checks the calls (ledger_calls.go). It has no clock and no
// lock.
//
// The crowd is a separate measurement on a cluster of its own: how soon thousands of clients of a
// killed node are back, and what that costs the other nodes (crowd.go).
//
// # Rules
//
// A rolling restart may cause no gap notice. After a kill, join, move or delay, or a partition or
// client outage of up to 24 s, no client may report complete: false, and no acknowledged event may
// be missing. Longer outages, suspended nodes and overlapping faults may lose events, but must
// announce that. In addition:
//
//   - Without once, the order is checked for each session of a publisher, and across a drain.
//   - A notice must arrive in the same scene and after the publication, although unreachable may
//     come earlier in the same outage. It must name only nodes that the publisher used. A gap
//     within one publisher session needs its notice within 3 s of the next event.
//   - Calls may fail during a fault, but never run twice or return another call's result.
//   - No once publication fails. Within 45 s, events and calls flow between all clients again.
//
// Imports: transport/client, internal/testing/systems for the nodes, and chaos/faults/netlab for
// their network.
package continuity
