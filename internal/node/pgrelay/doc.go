// Package pgrelay publishes the events, and makes the rechecks and revocations, that an application
// has committed to its PostgreSQL database (the setting postgres). docs/reference/postgres.md has
// the guarantee.
//
//	kleeblatt.publish ──▶ events ──▶ batch ──▶ publisher ──▶ PUBLISH with x_once
//	                                 ▲   │
//	                                 held ◀┘ a copy for the users with a pending recheck
//	kleeblatt.recheck ──▶ rechecks ──────────▶ rechecker ──▶ CALL kleeblatt.user.recheck
//	kleeblatt.revoke_token ──▶ revocations ──▶ revoker ────▶ CALL kleeblatt.token.revoke
//
// All state is in the database, and schema.sql has the rules that change it. Every node polls
// (poller.go), and the holder of a lease does the work. The lease only avoids double work: a batch
// is stored with its x_once numbers, so a successor or a second holder repeats the same
// publications, which the router recognizes. Each statement is a transaction of its own
// (database.go), so a frozen node holds no lock, and a connection pooler may be in between.
//
// Nodes can share a database without being peers. A new holder therefore publishes only after
// package strangers has checked the earlier ones, and every node applies the revocations without a
// lease (revoker.go). The holder also waits for those, because the nodes lose them when all
// restart.
//
// The holder has two in-process sessions (session.go), so that backpressure on events
// (publisher.go) delays no recheck (rechecker.go). They are subject to their role's rules and
// limits. The router has three options only for them, which broker/publish_relay.go
// implements.
//
// The relay does not use NOTIFY, which would serialize the application's commits. It does not parse
// payloads, so that a bad one cannot block the queue.
//
// # The lease
//
//   - A node with more reachable peers than the holder takes the lease at once. Any other waits
//     until the holder stops, or has not renewed it for 3 s.
//   - After a cluster has held the lease, a node without peers waits for 30 s, unless it was part
//     of that cluster.
//   - The database refuses a cluster whose identity differs from that of the first cluster that
//     used it.
//   - A node that takes the lease first applies all earlier revocations, oldest first, except those
//     that the cluster refuses. Otherwise a revocation holds back no events.
//
// Every node that served clients while a stranger held the lease authorizes its sessions again,
// even without the setting postgres. Restarting some or all nodes does not cause that, even if they
// return under new names.
//
// # Held events
//
// An event waits only for the rechecks that were already committed when the relay read it. Rechecks
// that are committed together share the authorizer's capacity, and those that hang do not delay
// later rechecks of other users. A history stores a held event at the position of its first
// delivery, with the list of users whose rechecks were pending. That list counts towards the node's
// budget, but not towards the history's option bytes.
//
// While a dump or a long query runs, PostgreSQL cannot vacuum deleted rows. The queries normally
// skip these dead rows, but have to scan those that are newer than an open transaction that has
// written something.
//
// # Versions
//
// The schema is a stored format, and kleeblatt.schema_version returns its version. Applications run
// it in their migrations, and nodes never change it.
// A later version must convert the tables in place, and keep the functions that earlier nodes call
// (protocol.go).
//
// The file has no percent sign, question mark or colon before a name, because migration tools take
// those for placeholders.
package pgrelay
