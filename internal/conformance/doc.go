// Package conformance holds the black-box suite. It asks every row of running nodes over real sockets: once
// with all sessions on one node and, if a row involves two sessions, once more with them on different nodes
// of a cluster. It has no product code.
//
//	test ──RawSocket, WebSocket; JSON, MessagePack, CBOR──▶ node ◀──link──▶ node ◀── test
//
// A test is named after the rows that it shows: PUB_04 in a name is the row PUB-04. testdata/rows.txt says in
// a sentence what each row asks, and testdata/rules.txt has the other rules that comments cite.
// docs/reference/conformance.md shows both, with the results. TestEveryRowHasATest compares the names of the
// tests with the rows.
//
// Messages are written and expected as JSON text, whatever serializer a session speaks. The sessions of a
// test speak different ones over different transports, so payloads are always carried from one serializer
// into another. Libraries that the router does not contain make and read the bytes.
//
// Tests share two clusters, a single node and three nodes, which belong to TestMain. A test runs on both at
// the same time, and no other test runs meanwhile. So it may wait until all tables are equal, and count what
// they hold. Tests that start nodes of their own come last, side by side. A test owns its sessions and the
// goroutines that play a callee for it.
package conformance
