// Package roll lists the nodes of a cluster, including the absent ones. Every result about all
// nodes takes its absent nodes from this list (absent.go).
//
// Cluster membership cannot provide that list: a starting node is not notified of the members that
// have already failed, and a restarted cluster does not know which disks are missing.
//
// # Content
//
// The roll records two facts about each name. Each has an epoch, and copies merge by taking the
// higher epoch, and then the later state.
//
// A process record specifies whether the node may serve sessions (process.go). Every cluster has
// these records:
//
//	running ──▶ crashed ──▶ bypassed ──▶ stopped ──▶ released ──▶ forgotten
//
// An entry specifies whether the node may hold events of per-topic histories (entry.go). A read is
// complete only if it has queried all such nodes (census.go). Its states are:
//
//	mayHoldEvents ──▶ processEnded ──▶ holdsNoEvents    other nodes decide these (review.go)
//	   └─────────────────────────────▶ handedOver       the node itself decides this
//
// A node raises its own epoch whenever the roll is wrong about it, so a node that was forgotten or
// presumed dead is back on the roll as soon as it receives it. A failed handover leaves an entry of
// its own (stranded.go).
//
// # Exchange
//
// Two nodes exchange their rolls when they connect, and when one of them has changed it or seen a
// peer leave (exchange.go). Reads include a hash of the entries, so they also find the nodes that
// only some peer knows. A node stores the process records in its data directory. The entries of the
// nodes with a disk are in its store, in the same commits as the events.
//
// Ages are encoded instead of times, so the roll does not depend on wall clocks.
//
// # Invariants
//
// Fault model: nodes may crash, stall, and restart with an old disk or with none. The network may
// partition, and delay messages for any time. Nodes do not lie, running nodes have distinct names,
// and wall clocks may be wrong. An address that refuses connections for Config.LeaveGrace is
// assumed to have no running node. So is, for reads that need no disk, one that closes a working
// connection and refuses the next. A firewall that sends TCP resets violates both assumptions.
//
// Waiting for a node that has ended costs a notice or an unconfirmed result. Not waiting for one
// that is running hides its events, or leaves a revoked user connected. In doubt, the roll
// therefore keeps waiting.
//
//  1. Connected nodes reach the same roll, and an old copy does not undo a later change. Exception:
//     an old disk can bring back a name that maxProcessRecords or maxEntries has removed.
//  2. A ready node is on the rolls of the peers that it reaches. Exception: after the join timeout,
//     a node serves clients anyway, and reports that it is not fully ready.
//  3. Silence alone never ends the wait for a node. Exceptions: Config.ForgetAfter ends it once the
//     node's copies are replaced, and ForgetNode ends it on its caller's word.
//  4. A running node that was given up returns to the roll when it reaches a peer, and learns that
//     it was given up. Until then, the others do not report that they lack its events.
//  5. Config.ForgetAfter gives up no node that has the last copy of a replicated event. Exceptions:
//     events that the other nodes have evicted for their budgets, and those that the absent node
//     has accepted alone. Reads report the former as evicted, and lack the latter without a notice.
//  6. Lost nodes that may have had both copies of a topic are reported. Exception: the
//     loss of one node is not reported, even if it had the only copy of an event.
//
// The following sections argue each invariant, and name its checks. The tests are in this package
// and in package pertopic. The functions whose names begin with "check" are in the simulator,
// chaos/sim.
//
// # Convergence (1)
//
// The versions of a record or entry are ordered by epoch, incarnation and state, and a merge takes
// the later one. Within an epoch, the state only advances, so the order of the exchanges does not
// matter. A node repeats an exchange until the peer has confirmed its changes. ForgetNode raises
// the high bits of the epoch, so it also overrides versions that the forgetting node has never
// seen. The exception is a later process of that name, whose entry is lifted above the forgetting
// (forget.go).
//
// The record of a departed node does not expire, and neither does its entry if it had a disk,
// because an old disk may bring back the earlier version at any time. Only maxProcessRecords and
// maxEntries remove them.
//
// Checked by TestRollsMergeInAnyOrder, TestOldDiskDoesNotBringBackANodeThatHasLeft and
// TestForgetOverridesALaterEntryThatAnotherNodeBringsBack.
//
// # Completeness (2)
//
// A starting node waits for PeersAreUpToDate before it serves clients, and the same exchange brings
// it the absent nodes that it has never met. A peer whose entry has yet to arrive counts as a
// holder anyway (countUnlistedPeer). If the join timeout ends that wait, the node reports that it
// is not fully ready. The roll cannot list a node that none of its members has ever heard of;
// package cluster reports silent seeds for that case.
//
// Checked by TestStartingNodeWaitsForTheSameNodesAsItsPeers,
// TestSilentNodeIsMissedEvenByNodesThatNeverMetIt and checkComplete.
//
// # Ending the wait (3)
//
// A silent node may be behind a partition, so each step needs evidence: the node's own
// announcement, refused connections, another node at its address, a call of ForgetNode, or the
// proof of invariant 5. A firewall can refuse connections too, so a crashed node still counts for
// Config.LeaveGrace. Reads skip that time only if they need no disk and a working connection was
// seen to close. Otherwise the entry stays unchanged for that time, so that nodes which start
// meanwhile wait too (endRefusingNodes). A restarted node also skips it for a process that it knows
// only from its data directory, if the saved address refuses connections (MarkSavedPeerEnded). The
// end of a process says nothing about its disk, whose entry stays until the node returns or is
// forgotten. A node without a configured name is the exception, because its replacement has another
// name. If it was lost alone, its entry ends once the view is repaired (releaseDisk). The events
// that it has accepted alone are then missing without a notice, unless it returns.
//
// The roll trusts the callers of ForgetNode, so invariant 5 does not cover them. They are an
// operator, and a disposable node whose seeds no longer list the absent one (package cluster).
//
// Checked by TestCensusOfOnePeer, TestReadBehindARejectingFirewallHasANotice,
// TestNodeThatStartsBehindARejectingFirewallGivesANotice,
// TestCrashedNodeWithAStoreIsMissedUntilItsNameReturns and TestDiskOfAnUnnamedNode.
//
// # Returning (4)
//
// The evidence can be wrong. After each merge, a node therefore compares its own record and entry
// with the truth, and supersedes them if they differ. Peers mark an incarnation as crashed only
// once for each lost connection, so the correction lasts. If the record shows that access may have
// been withdrawn without the node, ForgottenCount rises, and the node authorizes its sessions
// again. Until it returns, the results of revocations and rechecks name a silent node that
// Config.ForgetAfter has given up (ReleasedSilentNodes).
//
// Checked by TestForgottenNodeThatReturnsIsOnTheRollAgain and
// TestRefusingNodeIsDistrustedOnlyIfAccessWasWithdrawn.
//
// # Forgetting (5)
//
// When the set of connected processes changes, a node polls its peers until they have copied their
// topics again (view.go). In such a settled view, every event has two copies, unless a budget has
// evicted one. If exactly one node was lost since then, a survivor has each event that had two.
// Once all remaining nodes have repaired and verified their stores, the absent node's copies are
// therefore replaced. A second loss before that voids the argument, and leaves the decision to an
// operator.
//
// Neither the poll nor the verification waits for evicted copies, because a full cluster could then
// never forget a node. Replicas evict independently, so the absent node may have the last copies of
// many events, especially if its budget is the largest. The survivors keep the marks of their
// evictions, so a read that reaches those events has a notice.
//
// The two sides of a partition cannot both complete that proof. It needs two survivors and a single
// absent node, so the other side would be a single node. The proof belongs to one epoch of the
// record, and any return begins a new one (replaced.go). It cannot cover events that the absent
// node has accepted alone; they are merged if it returns.
//
// Checked by TestNodeThatMayHaveTheLastCopyIsNotForgotten, TestMinorityDoesNotForgetAReplacedNode,
// TestProofCoversOneAbsence and TestNodeIsNotForgottenUntilItsCopiesAreCommitted.
//
// # Losses (6)
//
// A topic that has lost both copies looks like a new one, so no read can detect that. Each
// surviving node instead counts the completed repairs. Two holders that were lost at the same count
// had no repair between them, and are reported unless zones had kept the copies apart (losses.go).
// Only a poll in which every member of the unchanged view reports its repair raises the count.
// A node that knows that its handover has failed records that itself, and reads then have a notice.
//
// Checked by TestLossOfBothCopiesIsReported, TestFailedPollDoesNotCountAsRepair and
// TestOnlyTheOriginalDiskEndsAFailedHandover.
//
// # Causes of the notice unreachable
//
// A read of a history has this notice in the following cases. Package pertopic lists those that do
// not depend on the roll.
//
//   - A node does not respond, until it returns, is replaced or is forgotten. A dead machine looks
//     like one that serves clients beyond a partition.
//   - A node has stopped without a complete handover, or has crashed in a durable realm. That ends
//     in the same ways, but a node with a store is replaced only by one of the same name, and not
//     by one that takes its address. Without a configured name, it is missed only until the repair.
//   - A handover has left events on no peer, until the node returns with them on its disk, or is
//     forgotten.
//   - Two or more nodes without a store have just crashed, or one refuses connections without
//     having closed its link, until Config.LeaveGrace has passed.
//   - This node has never reached any of its peers.
//
// Restarts, upgrades, crashes of processes without a store, and a scale-down whose handover
// completes thus never need ForgetNode. A durable cluster that stops entirely and returns with
// fewer disks needs it for each missing node.
//
// Owner: the cluster loop.
package roll
