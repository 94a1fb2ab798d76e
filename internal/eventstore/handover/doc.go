// Package handover passes on what absent nodes have left behind: their retained events, and the testaments of their
// sessions. A joining node asks its peers for those, one after the other, and serves clients once all have responded. So
// restarts in quick succession lose nothing.
//
// The items are split into shares. A peer first sends a checksum of each share, and the joining node then fetches only
// those that differ from what it has.
//
// Owner: the cluster loop. It is a state machine without clocks or goroutines.
package handover
