// Package revocation holds the revoked users and tokens of all realms.
//
// A [Set] maps a realm, a kind and an id to two times: when it was revoked, and when every token
// that this covers has expired. Entries with the same key merge by taking the later of each time,
// so nodes converge in any order. Nothing is ever undone, and an entry is dropped only after it has
// expired, so there are no tombstones. Realms are keyed by name, so an entry does not depend on its
// realm being open on a node.
//
// A revocation lasts for the lifetime of a token, twice the leeway and 10 minutes, with the longest
// values among the realm's issuers. A user's revocation covers the tokens whose iat is not later
// than the clock of the node that takes the call. Because the issuer's clock may be ahead, it also
// covers the tokens of the user's sessions on the confirming nodes, and all older ones.
//
// A cluster cannot know the revocations that it has lost, but it knows since when it has all of
// them. That time is its [Horizon]. A login is refused if the iat of its token precedes the
// horizon, and a role of its realm may revoke. Open sessions are not affected.
//
// The set also carries the rechecks that no caller waits for (recheck.go). They have limits of
// their own, and are stored for 30 minutes, only in memory. A node that was separated for more than
// 10 minutes while rechecks were stored may therefore recheck all of its sessions.
//
// The owner of a Set publishes immutable [Snapshot]s, which workers read without locks. [Set.All],
// [AppendEntry], [ParseEntries] and [Set.Merge] are enough to transfer or store a set. Package
// replica keeps the sets of a cluster equal.
//
// All times are wall clock milliseconds since 1970. The package has no clocks, goroutines or locks,
// and imports only package reserve from this module.
package revocation
