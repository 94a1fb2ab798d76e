// Package outbox delivers stored records to a procedure at least once. It is the part of
// transport/client/outbox that does not depend on the storage, which it reaches through [Store].
// docs/build/outbox.md describes the behavior.
//
//	Send ──▶ stored ──▶ in flight ──▶ delivered ──▶ deleted
//	                     ▲  │  │
//	                     │  │  └────▶ rejected ── Retry ──▶ due ──▶ in flight
//	                     │  ▼
//	                    failed
//
// A record that has not been sent since the Box was opened takes no memory: a cursor in the Store
// marks the first one. A record's rejection and its first failure are stored, so after a restart it
// does not count as new.
//
// One mutex guards the Box and its Store. Concurrent calls of Send share a commit (commit.go). One
// goroutine chooses the records to send and deletes the delivered ones in batches (sender.go,
// outcomes.go), and each call in flight has a goroutine.
package outbox
