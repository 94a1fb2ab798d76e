// Package tail records the logins, refusals, publications and calls of a cluster while an operator
// watches them.
//
//	worker ─▶ Taps ─▶ section ─┐
//	worker ─▶ Taps ─▶ section ─┼─▶ a node's report ─▶ Merger ─▶ Line
//	ports  ─▶ Taps ─▶ section ─┘
//
// The viewer's node sends a [Request] to all nodes every [PollInterval]. The request installs a tap
// on each worker or renews its lease, and takes the tap's records. A viewer that disappears
// therefore needs no cleanup, and a new node needs no setup.
//
// Nothing is sent twice and nothing waits. A tap that has used its allowance skips records until
// the next poll, and a lost report leaves a gap in the numbers of its sections. The [Merger] turns
// both into notices.
//
// The publisher's worker knows only which workers and nodes it has sent a publication to. Each of
// those records a [Delivery], and the Merger adds them up. The sum is exact only if all of them
// have reported.
//
// The package is pure, and none of its types is safe for concurrent use.
package tail
