// Package conformance is the black-box test suite. It checks each row of the conformance table
// against running nodes, over real sockets: once with all sessions on one node and, if the row
// involves two sessions, again with them on different nodes of a cluster. It has no product code.
//
//	test ──RawSocket, WebSocket; JSON, MessagePack, CBOR──▶ node ◀──link──▶ node ◀── test
//
// A test is named after the rows that it covers: PUB_04 in a name means the row PUB-04.
// testdata/rows.txt states each row's requirement, and testdata/rules.txt has the other rules that
// comments cite. conformance.md shows both, with the results. TestEveryRowHasATest compares the
// names of the tests with the rows.
//
// Messages are written and expected as JSON text, regardless of a session's serializer. The
// sessions of a test use different serializers and transports, so payloads are always transcoded.
// The tests encode and decode them with libraries that the router does not use.
//
// With the flag -sidecar, each session connects through a sidecar of its node. sidecar_test.go
// lists the intended differences, whose tests are then skipped.
//
// TestMain owns two shared clusters: a single node, and three nodes. A test runs on both at the
// same time, and no other test runs meanwhile, so it may wait until all routing tables are equal
// and count their entries. Tests that start their own nodes run last, in parallel. A test owns its
// sessions and the goroutines that act as its callees.
package conformance
