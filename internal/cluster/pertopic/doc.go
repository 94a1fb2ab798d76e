// Package pertopic stores the latest events of each topic that a history with per_topic matches, on
// two nodes per topic.
//
// # Model
//
// The publisher's node records the event: its worker marks the frame with
// wire.FlagRecordedInHistory and passes it to the cluster loop. No subscription is involved, so a
// history needs neither sessions nor an open realm on the nodes that store it.
//
//	PUBLISH ──▶ Record ──▶ Store ── push, until confirmed ──▶ Store of each replica
//
// Rendezvous hashing of realm and topic selects two home nodes, in different zones (package
// placement). They are the topic's replicas, unless one cannot take or confirm its copy. That node
// is then skipped, and the next one stands in (placement.go). A topic whose history has the option
// disks is called synced.
//
// There is no leader and no quorum. Each node computes the replicas from its own list of peers, and
// the lists differ during every join, stop and partition. The protocol is correct nevertheless,
// because copies can always be merged, a node lets go of events only after others have them, and a
// read queries every node that may have any.
//
// # Invariants
//
// Fault model: nodes may crash, stall, and restart with an old disk or with none. The network may
// partition, and requests may fail or be repeated. Nodes do not lie, a disk keeps what it has
// committed, and a minority of the wall clocks may be wrong. Package roll decides which nodes have
// ended, so its assumptions about refused connections apply too.
//
//  1. Copies of a topic can be merged in any order, and any number of times. Exception: retries
//     that are not yet recognized can displace an event, which reads then report.
//  2. A node deletes its copy because of placement only after both replicas have confirmed it. A
//     replica may still evict what it has confirmed.
//  3. An acknowledged event is on two nodes. Exceptions: no peer was reachable, or a budget has
//     evicted a copy. After the loss of a node, it has one copy until the repair.
//  4. An acknowledged event of a topic with disks=2 is on disks in two zones, until it is
//     displaced, is cleared or expires. A node without a zone counts as a zone of its own.
//  5. A read without a notice lacks no acknowledged event that is within the limits and held by a
//     node on the roll. Exceptions: the evictionTable has overflowed, or the reading node's clock
//     is ahead and the history has max_age. A crashed node holds nothing of a realm that is not
//     durable, so the events that only it had are lost without a notice.
//  6. A cleared event does not return, and a retry is not recorded as a second event. Exceptions:
//     every copy of the clear's record is lost, unreachable or past its retention, the retry is
//     beyond droppedSequenceRetention or maxDroppedSequences, or a budget has evicted the whole
//     topic.
//  7. A lost copy is made again, if some node has capacity for it. Exception: an evicted copy
//     returns only to a node with memory to spare.
//  8. One wrong wall clock does not expire the events of the other nodes. That node may delete its
//     own copies early, and stamps its events with the wrong time while it reaches no peer.
//
// The following sections argue each invariant, and name its checks. The tests are in this package
// and in internal/cluster/integration/store. The functions whose names begin with "check" are in
// the simulator, chaos/sim.
//
// # Merging (1)
//
// An event gets its ordering timestamp once, on the publisher's node, so all copies sort it into
// the same place. A merge is the sorted union of the events, and the maximum of each of the Bounds
// (edit.go). Of two attempts at one x_once publication, the earlier one stays, or the one with the
// lower frame if their timestamps are equal. A copy trims its oldest events only when it is itself
// full, never because another copy has trimmed. So a sender can repeat any failed request, and an
// old disk or a backup is just another copy.
//
// The order matters in one case: retries that are not yet recognized can fill a log, and displace
// an event that would fit. No bounded log can prevent that, so reads detect and report it
// (window.go). A client's repeats of acknowledged publications are marked, so they displace nothing
// until the log has the largest size that any history can have (repeats.go).
//
// Digests cover only the positions of events. If a fault keeps a
// replica from receiving one of two attempts with equal timestamps, no comparison sends it later.
// The copies then have the same events in the same order, but can differ in that event's time and
// publisher session.
//
// Checked by TestCopiesMergeToTheNewestEventsInAnyOrder, TestCopiesWithMarksMergeInAnyOrder,
// TestCopiesKeepTheSameOfTwoSimultaneousAttempts, TestRepeatsCauseNoLossAndNoNotice and
// checkReadsAgree.
//
// # Moving topics (2)
//
// One rule covers publishing, failures and joins. Each backlog entry, request in flight and wait
// for disks counts in its topic's pendingSendCount, and a failed request returns to its backlog. A
// node that is not a replica deletes the topic when that count is zero (forward.go). It first
// brings the placement up to date, which queues the topic for any new replica, so a confirmation
// from a former replica does not suffice.
//
// A receiver that is not a replica in its own view follows the same rule, so the duty to hold the
// events travels with them. Two nodes could still each rely on the other's copy. To prevent that,
// only a replica confirms an offer by its digest (offer.go), and a leaving node neither accepts nor
// deletes topics (leave.go).
//
// Checked by TestBothReplicasGetALogFromNodesThatKnewDifferentPeers,
// TestNodesThatLeaveTogetherHandOverToANewOne and checkHandover.
//
// # Acknowledgements (3, 4)
//
// The publisher's node has the first copy, and holds it by invariant 2. PUBLISHED therefore waits
// for one peer (acks.go), in another zone if one is reachable (zones.go). A response confirms only
// the range of timestamps that its push contained, and only for publications that were queued
// before the push was sent.
//
// Such histories favor availability, so there are exceptions. A node without a reachable peer
// acknowledges alone, in a durable realm after a commit (internal/cluster/storage_acks.go).
// If a peer evicts a pushed event on arrival, PUBLISHED waits for the other
// replica or one further peer, but is sent if they evict it too (declined.go). The response to a
// handover reports no evictions, so it confirms its whole range. If the publisher's own node evicts
// the topic first, PUBLISHED waits until a peer has the mark of that eviction instead
// (pendingAckQueue.canRelease). Each eviction leaves a mark, so invariant 5 still holds.
//
// A synced topic has no exceptions. A node confirms it only after a commit that began after the
// request had arrived, even if it had the events already, because they may have been only in memory
// (synced.go). PUBLISHED waits for two confirmations from different zones, without a time limit
// (synced_acks.go). The copies then stay on disks: handovers are confirmed in the same way, a full
// budget refuses new events instead of evicting (synced_budget.go), and a disk deletes a displaced
// event only after it has the newer ones (stored.go).
//
// Checked by TestEarlierPushDoesNotConfirmALaterEvent, TestRunningCommitConfirmsNothing,
// TestCopyIsDroppedOnlyAfterBothReplicasHaveCommitted, checkAcknowledgement and checkZones.
//
// # Reads (5)
//
// A read could miss an event in three ways. First, the event may be on a node that was not queried.
// Package roll lists all nodes that may have events, and a read is complete only if all of them
// have responded and the list has not changed meanwhile.
//
// In a realm that is not durable, one crashed node need not respond
// (roll.NodeSummary.HasAllEvents). Its memory is gone, so waiting could not bring an event back,
// and a notice could only report a loss. By invariant 3, another node has each acknowledged event,
// or the mark of its eviction. That leaves the events that the crashed node had acknowledged alone
// and not copied since, which are lost silently. Two crashed nodes may have had both copies, so
// reads then have a notice for as long as the roll counts both.
//
// Second, the event may move during the read. Events move towards the home nodes, so the read
// queries those last, and by invariant 2 an event that has left another node has arrived there. A
// node that may have moved the topic elsewhere reports that, and the read restarts (read.go,
// fetch.go).
//
// Third, a budget may have evicted the event. Each eviction leaves a mark in the topic's Bounds, or
// in the evictionTable if nothing remains of the topic. Marks are stored, handed over and merged
// like events, and cause a notice. The table is approximate, and errs towards a needless notice. It
// forgets an unexpired eviction only if there are too many realms and entries for even the coarsest
// filters (evicted.go).
//
// An event that is too large for its history leaves the same mark (RecordOmission), which its
// PUBLISHED waits for. Reads thus report it, and it displaces no event.
//
// The loss of both copies leaves no mark. Package roll reports it to the operator instead.
//
// Checked by TestReadFollowsALogThatMovesBetweenTwoResponses, TestEvictedRoomDoesNotPassForANewOne,
// TestNoPlacementOfRetriesLosesAnEventSilently and checkComplete. checkNotice requires a cause for
// each notice.
//
// # Clears and retries (6)
//
// A union would bring deleted events back, so Clear records a timestamp, below which every merge
// deletes. Two complete reads place that timestamp after all earlier events and before all later
// ones (clear.go). The record is exempt from eviction, within a limit of its own (clearedpool.go).
// It lasts until the cleared events would have expired, or for clearedTopicRetention without
// max_age.
//
// A retry has the key of its original, which identifies it while the original is stored.
// Afterwards, the log remembers the last dropped publication of each publisher sequence, within
// droppedSequenceRetention and maxDroppedSequences (marks.go). It gives that up early only if a
// budget evicts the whole topic.
//
// Checked by TestClearDeletesOnAllNodesAndDisks, TestClearSeparatesEventsWhateverTheClocks,
// TestRetryOfAnEvictedOrExpiredEventIsNotRecorded, checkNoneRemoved and checkTimestamps.
//
// # Repair (7)
//
// A topic is offered to each node that becomes its replica. After the loss of a peer it is offered
// to both replicas, because the peer may have pushed an event to only one. A starting node waits
// for these transfers (start.go), and so does a leaving one. In a full cluster, they use the
// headroom instead of evicting events (headroom.go).
//
// Whatever else damages a copy, the periodic comparison of digests finds it (compare.go). The
// comparison sends evicted events only to a node with memory to spare, or each round would evict
// further ones. copies.go reports the topics that lack a copy. For kleeblatt wait, verify.go
// repairs them at once, and stopcost.go computes what a stop would add to the budgets of the peers.
//
// Checked by TestSecondCopyIsMadeAfterThePublishersNodeCrashes,
// TestRollingRestartKeepsAFullHistory, TestRepairOfEvictedCopiesEvictsNothing, checkCopiesRepaired
// and checkHeldEvents.
//
// # Time (8)
//
// Order and age use different clocks. Pushes, offers and reads advance the receiver's ordering
// clock to the sender's, and so does a publisher's receipt (clock.go). The order thus needs no
// synchronized wall clocks. An event's age counts from wire.HistoryRecord.At, by the median of the
// nodes' wall clocks (provisional.go). An expiry moves none of the Bounds, so a node that is wrong
// about the time deletes events only from its own copy.
//
// Checked by TestOrderDoesNotDependOnWallClocks, TestOneWrongClockExpiresNothing and
// TestIsolatedNodeWithWrongClockErasesNothingAfterPartition.
//
// # Cases that readers see
//
// The checkers excuse only the exceptions of the invariants, and the cases of this and the
// following sections. A new case must fit one of the situations that docs/build/history.md names,
// or add one there.
//
//   - A publisher's node tries a further peer after 250 ms of silence. If it reaches none, it
//     acknowledges alone and copies the event later.
//   - Publishers that publish at about the same time, or on two sides of a partition, can have
//     another order than in live delivery. The end of a partition, a restore and the return of a
//     forgotten node insert events in the middle.
//   - The loss of every copy also loses the record of dropped events, so an old disk or a retry can
//     bring back displaced or cleared ones. While that record is only unreachable, the read has a
//     notice.
//   - If a node is lost after the other replica has evicted older events, reads of those have the
//     notice evicted.
//   - A power cut of all nodes loses the last 2 s of a durable topic that is not synced, without a
//     notice, except for the events that a node has acknowledged alone.
//   - Reads do not wait for the disk of a node that has handed over and stopped. If the other
//     copies are then lost, its events return when it starts again.
//   - Reads lack the events of a node that is not on the roll, and their retries count as new
//     events.
//   - Events with a wrong time can be ordered before older events of other publishers, which the
//     limits then drop later.
//   - A wrong clock can change the order of different publishers' events, but that order is the
//     same on all nodes. For a synced topic, a node that awaits its peers stamps no earlier than
//     its last commit before the start.
//   - Raising per_topic, bytes or max_age brings no event back.
//
// # Past and live events
//
//   - The result of kleeblatt.session.last counts as a delivery. A subscriber does not get the
//     retry of an x_once event from that result for five minutes, and across reconnects only with
//     x_keep.
//   - A delayed event that reaches the subscriber's node during the read becomes part of the past,
//     even if the history has dropped or cleared it meanwhile.
//   - After an incomplete past, an x_once event can follow a later one from the history. So can the
//     retry of an event that a crashed node did not record, after newer events of other topics.
//     With x_keep, the notice out_of_order replaces the event in both cases.
//   - Without x_keep, any event that an outage has delayed can follow a later one from an
//     incomplete past. Live events can be missing while the subscriber's node is partitioned or
//     authorizes its sessions again.
//   - Handlers of one client share a subscription. If a node is unreachable when one of them reads
//     the past, the others can miss that node's last events. With x_keep they get the notice
//     unreachable, and without it they can also get the retries.
//
// # Causes of notices
//
// Package roll lists the absences that cause the notice unreachable. A read also has that notice in
// these cases:
//
//   - A peer is late under slow_link auto or drop, until it has been on time for 10 s. Three
//     outages that are less than 10 s apart also make it late.
//   - The session's own replay is more than 5 s behind.
//   - For kleeblatt.session.last: a lost node has delivered an x_once event without recording it,
//     until the publisher has retried it, and for at most a minute.
//
// A read has the notice evicted in these cases:
//
//   - It reaches events that a budget, or a smaller per_topic or bytes than today's, has dropped,
//     or that were too large. That ends when newer events have displaced them.
//   - A node has dropped events to make space for retries before it could recognize them, or cannot
//     tell a retry from an event that a wrong clock has stamped. That ends at the latest when newer
//     events have filled the topic.
//   - The history lacks the event of after_publication or from_publication.
//   - The evictionTable is full, and a new topic of the same realm and entry passes for an evicted
//     one.
//
// # Budget and repair
//
// A full node picks its largest realm, then that realm's largest entry, and evicts the oldest event
// of the entry's largest topic. Topics below 2 KiB count as equal, and the one that has been idle
// longest goes first. The evictionTable takes up to 1/32 of the budget in addition. It overflows
// beyond about 11,000 realms and entries at the default budget, and 220 at the smallest, and then
// forgets the realm whose last eviction is oldest. Reads omit an expired event at once, but its
// topic can stay in memory for 12 minutes more, or longer while nodes keep joining.
//
// Digests are compared every 10 s, for at most 1,000 topics per second. A replica of a synced topic
// is also skipped if its disk fails, or confirms nothing for 5 s. An evicted event gets another
// copy only if the other replica uses at most half of its limit, and a third node has memory to
// spare.
//
// # Structure
//
// Histories moves the topics, and New connects its parts. Store owns the events and the memory
// budgets. In a durable realm, a ChangeListener writes its changes to disk. The held copies of the
// PostgreSQL relay are stored too, but displace no events (releases.go).
//
// Owner: the cluster loop.
package pertopic
