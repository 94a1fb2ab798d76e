// Package clientcheck checks what the clients of one random run have shown to their applications.
//
// A [Checker] reads the commands, replies and events of the adapter protocol, in the order in which
// the runner has seen them. That order is its only clock: a command that follows a reply was issued
// after the reply, whatever the delays of the processes. It also learns of the faults, and of the
// connections on which each publication was sent. It knows nothing about positions, replays or the
// clients' internals.
//
// Besides the rules, it counts [Outcomes]: what the faults have cost each kind of participant,
// whether or not a rule allows it. Package deployment compares them with those of a release.
//
// The checks rely on these conventions of the runner:
//
//   - The first argument of a publication is a number that is unique in the run and increases.
//   - The database of a sync is the list of those numbers on its topic.
//   - A stream has the arguments [number, count]. Its items are 0 to count-1, and its result is
//     count.
//   - The value of an outbox record is a unique number.
//   - A connect command has the field "user". It may have "kind" for the outcomes, and has
//     "backend" if the client publishes over HTTP, one event at a time.
//   - A call returns its first argument. A register command has "unretried" if no caller retries.
//   - A subscribe command with the field "twin" belongs to a client whose line has no faults.
//   - One client relays to a topic, and nothing else is published to that topic.
//
// # Rules
//
// The rules are those of docs/build/recovery.md. An ordinary handler is one with keep: false.
//
// A handler gets no event twice or out of order, counting past and live events together. A client's
// kept handlers share one order. Exceptions:
//
//   - A retained event has no order with other topics and handlers. Across a lost connection or an
//     outage, its order needs once and keep, and ends with a notice. A correction may repeat one.
//   - Across a publisher's connections, the order needs once and keep.
//   - A backend's event has no order if it has failed, or was in flight when a fault took effect,
//     or during a partition in which no side kept a majority.
//   - A handler with more than 1,024 publishers can get an event twice if it was retried before its
//     acknowledgement.
//   - For an ordinary handler, the rule restarts after a lost connection or a node's outage, and
//     for a retried event after a planned move.
//
// An acknowledged event that follows the confirmation or a past event arrives, or a later notice
// does. Ordinary handlers miss nothing in a planned move. Exceptions:
//
//   - For an ordinary handler, the rule starts with its first event of each topic, unless it has
//     x_barrier. It restarts after an outage, or when the client has noticed a lost connection.
//   - An event that was in transit at SUBSCRIBED does not start it. If another subscriber has just
//     left, it starts only when the first event has arrived.
//   - An ordinary handler shares the subscription of its client's kept handlers of the topic, and
//     thus their evictions in a change of session.
//
// A kept handler also gets each event that a twin without keep gets, whatever its notices.
// Exceptions:
//
//   - The notice is out_of_order or no_start, or evicted after a change of session.
//   - The event was not acknowledged, and a node has had an outage.
//
// Under both rules, a handler with get_retained skips the values that are older than its own.
//
// When flush or close succeeds, the earlier publications that were reported as sent have been
// acknowledged, so they must arrive too. No handler gets an event after close. Each publication or
// call of a handler ends, and only a call may fail.
//
// The bytes for a further subscription do not grow with a client's subscriptions.
//
// Every command succeeds. Exceptions: it is canceled, its client closes, a publication without once
// is lost, a stream finds no callee, a second join is refused (clause 9.6), or an outage hits a call
// or a backend's publication.
//
// In the end, every handler gets new events, and members, retained values, syncs, streams and
// outboxes are up to date. A user who has lost a connection may stay listed after leaving. Ordinary
// handlers of retained events always use x_barrier.
//
// After unsubscribing and closing, the proxy sees no subscription and no connection.
//
// # Outages
//
// A client that reads a topic with last during an outage gets an incomplete past. All its kept
// handlers of that topic may then get unreachable, and out_of_order for a late or retried once
// event. An ordinary handler can get a late event after a newer one of that past.
package clientcheck
