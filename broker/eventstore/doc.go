// Package eventstore implements resumable delivery: a subscriber gets each event at most once and
// in its publisher's order, across reconnects, and a gap notice for any events that are missing.
// docs/build/recovery.md states the guarantee.
//
// This package is not a public API, so its names can change in any release.
//
// This package stores the replay buffers, in memory (log.go, page.go, budget.go, borrow.go).
// Package history stores the configured event histories. A log reuses the memory of evicted records
// (records.go, records_blocks.go), so code that reads a record must copy what it needs later.
//
// # Model
//
// Every worker is a source: it numbers its publications, and stores those of kept subscriptions in
// replay buffers (log.go). Two other nodes hold replicas (replicate.go, window.go, large.go), in
// other zones if possible (replicas.go). A Reader tracks how far one session has read each source.
// For each source, the Reader is either live and gets the frames as they arrive, or it has a cursor
// and fetches pages (batches of buffered events) until it reaches the source's head (its latest
// number). Subscribing, resuming and recovering lost frames all use this one operation. A cursor
// holds the live events that arrive meanwhile (backlog.go), so that a reader needs the replay
// buffers only for events that an ordinary subscription would miss. In a planned move, there are
// none (overlap.go).
//
//	            source worker                            subscriber's worker
//	PUBLISH ──▶ log ──── live frames, heads, pages ────▶ feed ──▶ Reader ──▶ EVENT, position, gaps
//	             │  ◀─── fetch (cursors) ─────────────── │
//	             ▼ batches                               │ query and fetch, while the source is down
//	           copies on two replicas ◀──────────────────┘
//
// # Invariants
//
// Fault model: nodes may crash and stall, and lose their buffers when they restart. The network may
// partition, and a link may drop frames if it announces that. Nodes do not lie, running nodes have
// distinct names, and wall clocks may be wrong. Invariant 3 needs two further assumptions:
//
//   - The monotonic clocks of two nodes run at about the same rate for statusLease.
//   - A node that closes its connection and refuses a new one has crashed.
//
// Each invariant is followed by its exceptions, the reason why it holds, and the checks that guard
// it. A name in quotes is a rule of the simulator (chaos/sim), which judges only what clients have
// received.
//
// 1. A reader passes each number of a source once, in ascending order.
//
// A reader with a cursor delivers no live frames, and a live reader has no fetch, so only the two
// transitions need an argument. A page travels in the source's own link lane, and therefore arrives
// after every frame up to its head and before all later ones. A reader becomes live only if it has
// read to that head and no later frame has arrived (applyFetchResponse). In the other direction,
// any code that drops a numbered frame must announce that before the next frame arrives, through
// Node.Resets or msgLiveEventsDropped. Every live reader then gets a cursor at the last number that
// did arrive (interruptLiveDelivery). Readers apply that change lazily, but always before they use
// their cursors (changes.go). A page from a backlog ends at the last frame that has arrived, and a
// backlog is discarded when frames are lost.
//
// Checks: "no duplicates", "no reorderings", TestSourceResumesBeforeAllReadersHaveACursor.
//
// 2. A reader passes a missing event only after a gap notice.
//
// Exceptions: a reader gets neither events nor a notice from a source that it does not know, and
// some events are not replayed. "Losses without a notice" below has the cases.
//
// Numbers are not consecutive, so a reader cannot see a hole by itself. The log has to state it. An
// event is missing because it was evicted, or because the source did not keep the subscription at
// the time. A buffer remembers the highest number that it has evicted, and a kept subscription the
// number from which it is kept (keeps.go). A page reports both if they are above the cursor
// (appendLostEvents), and the reader sends the notice before the page's events (skipLostEvents). A
// replica gets the evictions before the records that follow them, and rejects a batch that would
// leave a hole (replicate.go, window.go). It cannot know whether the source had heard of a
// subscription, so a cursor that the source has never confirmed ends in the notice no_start. To
// make that rare, a starting node fetches the subscriptions of disconnected clients before it
// serves (listing.go). A subscription does not wait for a node that is still loading its tables,
// because that node applies the subscription before it serves (late.go).
//
// Checks: "no unannounced losses", TestLogAgainstAList,
// TestReplicaLearnsOfLossesDespiteALostReport. The rule "gap notices have a cause" prevents the
// cheap way out, a notice for every doubt.
//
// 3. The notice crashed means that the reader has had every event that the source acknowledged.
//
// Exception: a firewall that resets a node's links and refuses new ones looks like a crash. The
// events that the node acknowledges afterwards arrive, or are reported, only if it returns.
//
// When a source is gone, its readers continue from the longest replica (recover.go). Each replica
// is a prefix of the log, so the longest has whatever any of them has confirmed. It remains to show
// that the reader has asked the right nodes:
//
//   - A source acknowledges an event only after a confirmation from a replica that is in every
//     replica set that a peer may still consider current (replicas.go).
//   - A set stops being current when each peer has confirmed a newer one, or that peer's lease has
//     ended. A peer that sees the source end during its lease is a witness, so the set that it
//     knows was current (witness.go).
//   - Every member of that set has responded to a query that was sent after the end. An earlier
//     response could precede the last acknowledgement.
//   - Events that were acknowledged by former replicas, or without one, are below Status.Debt, and
//     the longest replica reaches that number.
//   - A starting node acknowledges nothing while its initial status, which names no replicas, may be
//     current. If that is the status which the witness knows, no replica is needed.
//
// If any of these is unknown, the notice is unreachable.
//
// Checks: "PUBLISHED has the promised copies", "no unannounced losses", TestStalledNodeIsNoWitness,
// TestSurveyBeforeLastAcknowledgementIsNotFinal, TestNodeDiesBeforeNewReplicasCatchUp.
//
//  4. The events of a publisher sequence reach a reader once and in order, even from several
//     sources.
//
// Exceptions: the invariant holds for maxSequencesPerReader sequences, and across a reconnect
// within the exceptions of invariant 5. Subscriptions that are not kept get each event once, but
// possibly late (repeats.go, values.go).
//
// A reader remembers the highest number that it has delivered of each sequence, and delivers
// nothing at or below it (sequences.go). That alone would drop an event that a later one has
// overtaken. So each publication names the sources that its publisher used before (once.go), and
// waits until the reader has read those that far (predecessors.go). If the wait times out, the
// reader records the range that it has skipped, and the notice out_of_order replaces any event in
// it. Floors apply the same rule to events that a subscription got from a history (floors.go).
// Readers share equal states, but never change a shared one (sequences_table.go). An event that is
// in order is examined once for all live readers (admit_live.go), and a publisher's consecutive
// events update them together (admit_run.go).
//
// The wait rarely times out, because a publisher repeats its acknowledged publications if its new
// node cannot reach the former one, or has only just reached it again (unconfirmed.go). A publisher
// that changes nodes within one side of a partition repeats nothing. Instead, the readers of the
// other side wait for rejoinTime after the first link has returned, and for up to
// unreachableSourceTimeout if that link fails again.
//
// A repeat does not depend on that memory of sequences: a reader that may have forgotten some
// discards a copy if its cursors have passed the other one (repeats_copies.go). Nor does a repeat
// reach a subscription that has started after its original, unless the subscriber has asked for the
// past (repeats_start.go, position_starts.go).
//
// Checks: "no acknowledged event is discarded", "clients leave a minority",
// "no repeat precedes its subscription", TestRepeatsOfManyPublishersReachNoCollectorTwice,
// "no duplicates", "no reorderings", "live events join the past", TestPublisherMovesTwice,
// TestSharedSequencesAgainstAListPerViewer, TestBatchesDoNotChangeKeptDelivery.
//
//  5. A client's last position, and the ids of the events that it has received since, restore its
//     reader on any node.
//
// Exceptions: a compact position holds only maxSequencesInCompactPosition sequences, and the reader
// recalls the others as far as the replay buffers of reachable nodes have them (recall.go). A retry
// in a missing sequence can arrive twice or out of order.
//
// A position holds the cursors, the sequences and the floors (position.go). It travels on the same
// connection as the events, so it is never ahead of what the client has, and the reported ids
// (ids.go) cover the distance by which it is behind. Gap notices travel with a position, so a
// broken connection loses both or neither. A position lists a subscription before SUBSCRIBED, and a
// source before its first event (cover.go). It omits an early subscription, which the next node
// therefore starts anew (early.go). The next node can therefore read any source that the
// position lacks from its beginning, without repeating an event. A position outlasts the last
// subscription, so that a later one starts after its events (unsubscribed.go), and gets none of
// their retries (exposure.go).
//
// A client may get only the part of a position that has changed (position_base.go). Those parts
// travel in order too, and the signature covers the whole, so a wrong combination is refused. The
// next position is due after at most maxBytesBetweenPositions of events, including those that the
// session does not get, so a replay buffer above that size still has the events after the last one.
//
// Checks: Store.CheckPositions, TestConnectionDropsBetweenEventsOfOnePublication,
// TestSkippedRangeStaysSkippedAfterResume, TestPositionInPartsEqualsTheWholeOne,
// TestWithheldEventsDoNotEvictThePosition.
//
//  6. The replay buffers of a node exceed its budget only while a worker is returning borrowed
//     memory.
//
// borrow.go has the argument. Checks: TestWorkersShareTheReplayBudget,
// TestIdleBorrowerReturnsMemoryInSteps.
//
// 7. A resume delivers the missed events in the order of their publication, and before newer ones.
//
// Exceptions: events within about one round trip of each other may be swapped. The order ends at
// the limits of merge_wait.go, and does not cover an unreachable source's later events. The order
// of a publisher sequence takes precedence.
//
// Each record has a time on its node's monotonic clock. A page carries the ages of its records and
// a reading of that clock, which lies between the request and the response. That bounds the offset
// between the two clocks, with an error of at most half the round trip (peerclock.go). A resuming
// reader holds its pages, and delivers the earliest event once no awaited source can have an
// earlier one (merge.go). The merge only chooses which cursor advances next, so invariants 1 to 5
// depend on no time. Replicas know a record's age only in milliseconds, and without
// its transit.
//
// Checks: "a replay has the order of publication", TestMergeIgnoresWallClocks,
// TestHeldPageIsOutdated.
//
// # Losses without a notice
//
// The checkers excuse only the cases of this and the following sections. A new case must fit one of
// the situations that docs/build/recovery.md names, or add one there.
//
//   - A node dies before it has had contact with any survivor.
//   - A node is still running after it was forgotten, or after a firewall has rejected it for over
//     30 s. Later subscriptions get neither its events nor a notice until it returns.
//   - A firewall resets a node's links and refuses new ones (invariant 3).
//   - Two running nodes have the same name. Their peers declare one of them dead.
//   - Meta events are only delivered live. So are the testaments of a lost node that no survivor
//     publishes (internal/cluster/testaments.go).
//   - A volatile publication has a number but no record (wire.FlagVolatile). A reader gets it in
//     its source's order while it is live for that source or in a planned move, and otherwise
//     passes it silently.
//
// # Duplicates and order
//
//   - Without x_once, a publisher's events keep their order across its reconnect only if its node
//     shuts down gracefully and the subscriber stays connected.
//   - A testament can arrive twice, with the same publication id, if its copies are over 5 minutes
//     apart or a worker has to recognize too many (broker/testament_copies.go). The
//     same holds if the subscriber reconnects between the copies, and one is from the session's own
//     node, or it has had over 2,048 testaments.
//   - Retained events, and the events of subscriptions that are not kept, may overtake replayed
//     ones.
//   - A reader that stays connected gets delayed events in each publisher's order only.
//   - A replay may swap events that are a further 1 ms and one transit apart if a source has
//     stopped (invariant 7).
//   - Without x_barrier, the first events may have been published just before the subscription.
//     Beside a silent source, they can be older if no page has moved the start yet (silent.go).
//   - A subscription that is not kept drops retries only within its session, also if it becomes
//     kept later. It skips a late retained event after a newer retained one, and with x_newest any
//     late event after a newer one.
//   - Such a subscription misses a retry if the first attempt preceded it, and a later event from
//     the same session of the publisher has reached its node. The retry then counts as a duplicate.
//     The same applies if a partition has kept the subscription from the node of the first
//     attempt, or if a link's window has overflowed and lost that attempt.
//   - If such a subscription has asked for the past, it gets the repeats of events from the second in
//     which its session began. kleeblatt's own clients get all those of a history with per_topic.
//   - A repeat appears younger by its time in transit, and a subscription about a second older after
//     each change of node. A position has only the earliest start and the latest few, which count
//     only on a node that has met its issuer.
//   - A reader that has forgotten a sequence can get both copies of a repeated event if it has
//     resumed between them, and the publisher's last event on its former node is beyond the position.
//     The same applies if it has had the repeat on another worker.
//
// # Acknowledgements without a copy
//
// A node that has lost contact with all peers acknowledges publications without a copy, after about
// 3.5 s on a LAN. If its links keep failing too soon to copy anything, it does so within 10 s,
// until one link has been stable for 5 s. A single failure of each link has the same effect if a
// publication has already waited for 2 s. So has a recent stall of the node or of a peer, after
// which links wait longer for a silent peer (transport/link/stall.go). A path that begins to drop
// large packets adds the time until its link fails (transport/link/trial.go).
//
// # Further gap notices
//
//   - Every crash causes a notice, because the peers cannot know what the node accepted last.
//     Faults that overlap can cause any notice.
//   - A crash causes evicted for a large event whose parts no replica has received yet. The source
//     has not acknowledged that event (large.go), so its retry still arrives. Exception: later
//     events of its publisher have arrived from the replica, because the crash was not confirmed or
//     a budget is below the largest frame (large_retries.go).
//   - Peers confirm a crash when the node's address refuses a connection. If a node of another
//     cluster takes the address first, the notice is unreachable instead of crashed.
//   - With two nodes, the events of a stopped node remain only on its peer. If that peer crashes
//     later, a subscriber that has been absent since before the stop gets unreachable.
//   - A restart of the whole cluster causes unreachable, and evicted for a subscriber that misses
//     events before it has subscribed again. A node without peers avoids evicted if it has a data
//     directory. It still reports unreachable, because a backend may have failed to publish during
//     the outage.
//   - A replay starts at the last position, which is up to 10 s old, or 28 s with 100 or more
//     x_once publishers. Nodes stop buffering an absent client's topics after three times
//     resume_grace, and no sooner than 3 s after the grace period.
//   - A position that predates the subscription causes no_start, and so does a relay from
//     PostgreSQL by a node outside the cluster (package strangers).
//   - An early subscription gets no_start if its session ends, and in place of an event without a
//     number that would have to wait for its turn.
//   - A publisher that changes nodes causes out_of_order if its earlier source is not replayed
//     within 2 s (invariant 4), and it has not repeated the missing events. That wait also delays the
//     other publishers of the new source. There are three such cases. The publisher cannot repeat, as
//     over HTTP, or the events are beyond its memory. The new node has never known the former one,
//     which it cannot tell from a restart of the whole cluster. Or the new node did have the events,
//     but the subscriber was behind, and a fault then kept it from them.
//   - If a node dies just after a subscription has begun, the retry of an earlier x_once event can
//     cause out_of_order.
//
// # Terms
//
//	early     a subscription that gets events while it waits for the sources' confirmations
//	head      a source's latest number, which it sends periodically to advance live readers when there are no events
//	sealed    a source that has shut down gracefully, so that its head is final
//	linger    the period for which a subscription is still kept after its last subscriber has left
//	witness   a peer that was in contact with a node until it ended, and so has its final status
//
// # Owners
//
// The cluster loop owns the node's Roster. Each worker owns a Store, and is its Host. They share
// only the immutable View. Both are state machines: they use no goroutines, locks, clocks, logging
// or randomness.
package eventstore
