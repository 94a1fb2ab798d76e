// Package patterns plays application code that is right on one node, and checks that it is right in
// a cluster too.
//
// Each pattern awaits a response and then acts through another node, or sends two requests without
// waiting. A [Deployment] plays it for every pair of its addresses. One node is behind a slow link,
// so a response that does not wait for that node makes the pattern fail.
//
// The libraries run in the adapters of the client suite (docs/internals/client-suite.md), so each
// pattern is written once. The HTTP bridge plays those that need no session.
//
// A node may respond without waiting when the machine is starved. A failed round is therefore
// repeated, but only if a node reports a wait that has reached its limit, or a peer that is far.
package patterns
