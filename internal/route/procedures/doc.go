// Package procedures holds the index of registrations, which the cluster loop builds and the
// workers read. It owns no state, and calls only internal/wamp.
//
// An [Index] is immutable, and finds the [Registration] that matches a procedure. That selects a
// [Callee] by its invocation policy. The only atomic variable is a registration's round-robin
// counter, which the workers of a node share.
package procedures
