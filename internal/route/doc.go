// Package route defines the state and the messages that a node's workers and its routing tables
// share, so that neither package imports the other. It contains no session handling and no
// replication.
//
//	         ── Op, Query ──────────────────────────────▶
//	worker   ◀───────────────────────────── Response ──    tables (cluster loop)
//	         ── Load ──▶ Realm.Cell: *Snapshot ◀── Store ──
//
// # Contents
//
//   - Realm, RealmConfig and the immutable Snapshot of a realm's routing table (realm.go).
//   - Realms, the set of a node's realms (realms.go), including those created on demand
//     (template.go).
//   - Role and SessionLimits (role.go), and the Policy that a reload replaces (policy.go).
//   - Adding and removing realms, and the realms that only peers serve (reload.go).
//   - Op, a change that a worker proposes to the tables (op.go).
//   - Query and Response, a call of a meta procedure and its result (query.go, query_encoding.go).
//   - The node-wide memory budgets (budget.go, cost.go), and the names of the limits for metrics
//     (limit.go).
//
// # Adding a per-realm rule
//
// Add a field to RealmConfig, or to RoleConfig or SessionLimits if roles can differ. Package config
// parses the setting, and package node copies it here. Enforce it in package worker if it concerns
// a session's messages, or in package tables if it concerns replicated state. Both have the *Realm
// at hand. RealmConfig is fixed while the realm is served, so add the field to
// sameNonReloadableOptions. A rule that must change on reload belongs in RoleConfig or in the state
// that Policy replaces.
//
// # Concurrency
//
// The package uses no goroutines, locks, clocks, logging or randomness. Shared state is either an
// atomic counter or an immutable value behind an atomic pointer, so any goroutine may call a method
// of Realms, Realm, Role or Budget unless its comment restricts that.
package route
