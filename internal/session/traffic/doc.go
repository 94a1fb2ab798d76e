// Package traffic measures the calls, publications and sessions of one worker, and merges the
// measurements of many.
//
//	messages ─▶ Meter ─▶ Report ─▶ Merge (workers) ─▶ link ─▶ Merge (nodes) ─▶ /traffic
//	              └────▶ Series ─▶ /metrics
//
// A Meter tracks the busiest procedures and topics in fixed-size tables (package sketch). The
// worker stores a reference to the entry next to the routing result that it caches for the URI, so
// counting a message needs no lookup, and is exact while the URI stays in the table. Errors and
// long calls add extra weight, so a rare procedure with a problem outlasts healthy ones.
//
// If a procedure has several callees, the caller's worker also counts its calls by callee
// (callees.go). Each procedure stores its latest error (failure.go).
//
// Two things are sampled, and marked as estimates: events per receiving session, because a delivery
// costs too little to pay for a counter, and topics that have no entry while a flood of distinct
// topics keeps replacing the entries.
//
// Counts belong to measurement periods. The owner calls StartPeriodIfDue about once a second, so
// the hot path never compares times. Nothing is merged or sent until an operator requests it.
//
// Owner: a worker. The package has no goroutines, clocks or global randomness.
package traffic
