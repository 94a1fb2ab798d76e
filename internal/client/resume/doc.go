// Package resume is the client side of resumable delivery, as pure state machines. The Go client
// (internal/client) and the simulator both run them. They use no goroutines, locks, clocks, I/O or
// randomness; the caller serializes all calls.
//
// # Subscriber
//
// A [Subscriber] tracks the kept subscriptions of one client across its sessions. The caller
// reports every input and then carries out the actions that [Subscriber.NextAction] returns, in
// order:
//
//	input                          actions
//	StartSession (WELCOME)         SubscribePositions, Subscribe for each kept subscription
//	OnSubscribed (the last one)    CallResume with the position and the events seen since
//	AcceptEvent, OnPositionEvent   ReportGap
//	OnResumed (RESULT)             Started for each subscription, Recovered
//
// When a client switches to another node while its old session is still open, that session keeps
// delivering until CallResume. From then on [Session.AcceptEvent] rejects its events, because the
// new session replays them.
//
// [Session.ResumeUnsupported] is true if the router does not announce x_resume or denies the
// protocol's URIs. Kept subscriptions are then ordinary subscriptions: the position is dropped,
// every reconnect reports a gap, and the caller hands over between overlapping sessions as it does
// for ordinary subscriptions.
//
// The HTTP bridge serves each session of a client on a different node. It passes a [Checkpoint]
// from one to the next, and starts each session with [Subscriber.Continue].
//
// # Publisher
//
// A [Publisher] is the queue of a client's x_once publications. It numbers them, stores them until
// they are acknowledged, and resends them in order in the next session. The first one carries the
// latest receipt (the x_receipt token of a PUBLISHED).
//
// It also remembers the latest acknowledged publications, because they may have reached only nodes
// that the next session's node cannot reach. [Publisher.CheckUnconfirmed] asks that node, and
// [Publisher.OnUnconfirmed] queues them again under their old numbers, so that nodes that have them
// drop the duplicates.
//
// A busy publisher may have forgotten some of them, and must not overtake those during a short
// partition. [Publisher.RemainingStay] keeps it on its node, where it can go on publishing. That is
// an estimate, and the connection can break, so [Publisher.MustAwaitEarlierNode] also holds the
// publications back in a new session.
//
// # Search
//
// A [Search] is the schedule of the dials with which a client leaves a node in a minority.
//
// # Members
//
// [Members] is a client's list of the members of a topic. It turns the list that follows each
// reconnect into differences.
package resume
