// Package simtest runs clusters of production nodes in a test, without sockets or goroutines. The
// test drives all event loops on one virtual clock, so a run is deterministic and minutes of
// virtual time take milliseconds.
//
// This package is not a public API, so its names can change in any release.
//
// A World holds the nodes and the network between them. Membership is not simulated: the test
// reports it with World.SetMember. A Client is a WAMP session on one of the loops.
//
// Owner: the test's goroutine. Because this package imports internal/node, tests that use it have
// to be in an external test package. Imports: internal/testing/simnode and the packages whose state
// it shows.
package simtest
