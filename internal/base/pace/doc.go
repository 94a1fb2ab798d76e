// Package pace decides whether a client reads its backlog at a minimum rate.
//
// A client starts with some credit, which is a time. The credit shrinks as time passes, and grows
// by one second for each second's worth of bytes that the client reads. The client lags while its
// credit is negative. Credit can be saved, because a TCP window may reopen in steps of a megabyte.
//
// The first credit is one second, or the time for 2 MiB at the minimum rate if that is less, and a
// client can save two seconds. A live feed can therefore wait briefly for a slow subscriber. One
// below the minimum rate is never paused for a slower subscriber, unless limits.outbox was lowered.
//
// Publishers wait for a lagging client only in a transfer: their last quarter of limits.outbox has
// gone to one topic, apart from topics without subscribers, and they have answered no call
// meanwhile. If the topic has several subscribers, the events must also have filled half of an
// outbox within [MaxBurstTime].
//
// A transfer stops waiting for a client that seems stalled. A client without credit has one more
// second to accept 32 KiB. It may then stall for 3 s at a time, or up to 6 s after steady reading.
// If the network is faster than the program, the node sees it read only in steps, of about 500 KB
// on loopback.
//
// The package is pure, so the event loops and the simulator use the same [Meter].
package pace
