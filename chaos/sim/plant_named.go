package sim

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

// namedTest is a Go test that detects a mutant.
type namedTest struct {
	folder string // the test's package, relative to the module's root
	name   string // the test function
}

// killingTestsByMutant holds the mutants that need a rarer situation than a few random runs
// produce, or that make a run hang, keyed by mutant.bugDescription. A mutation test runs the named
// test for them, instead of the simulator.
var killingTestsByMutant = map[string]namedTest{
	"causality: a sync request overtakes its table change": {
		"internal/cluster/integration", "TestConfirmationDoesNotOvertakeItsTableChanges",
	},
	"a leave during a partition is not applied when it heals": {
		"internal/cluster/integration", "TestRoomHealsAfterPartition",
	},
	"a peer that fails while its connection is replaced is not suspected": {
		"transport/link", "TestPeerThatFailsWhileItsConnectionIsReplacedIsSuspected",
	},
	"a retransmitted status makes a witness": {
		"internal/store/eventstore", "TestOldStatusMakesNoWitness",
	},
	"a flapping source repeats the batch in flight": {
		"internal/store/eventstore", "TestFlappingSourceCausesOneBatchAtATime",
	},
	"a subscription does not wait for a busy source": {
		"internal/store/integration", "TestSubscribeWaitsForABusySource",
	},
	"calls from a lost node keep running": {
		"internal/router/worker", "TestOneSidedLossEndsCallsOnBothSidesLEV04",
	},
	"a drain leaves retained events without an owner behind": {
		"internal/cluster/integration", "TestRetainedEventsWithoutAnOwnerOutliveTheirNode",
	},
	"links never look for a relay": {
		"transport/link", "TestCallsSurviveIfARelayIsFoundInTime",
	},
	"a snapshot rolls a set back to an older version": {"gossip", "TestSnapshotIsOvertaken"},
	"retained events of gone nodes get no new owner": {
		"internal/router/tables", "TestRetainedEventsConverge",
	},
	"a value that is retained during a subscribe is missed": {
		"internal/cluster/integration", "TestValueRetainedWhileSubscribingArrives",
	},
	"values: a correction goes back while the table lags": {
		"internal/router/worker", "TestSubscriberEndsWithTheRetainedValue",
	},
	"values: a kept follower skips another publisher's event": {
		"internal/cluster/integration", "TestKeptFollowerGetsAConcurrentValue",
	},
	"values: a later page hides what was published after SUBSCRIBED": {
		"internal/router/worker", "TestLaterPageHidesOnlyEarlierEvents",
	},
	"values: a worker does not observe the versions of events": {
		"internal/router/worker", "TestResponseToAnEventHasAHigherVersion",
	},
	"values: the loser of a tie waits for the table": {
		"internal/router/worker", "TestSubscriberEndsWithTheRetainedValue",
	},
	"values: the winner against a local publication is not replicated": {
		"internal/router/tables", "TestOvertakenPublicationReplicatesTheWinner",
	},
	"values: a position omits the value that has lost": {
		"internal/cluster/integration", "TestResumedSubscriberEndsWithTheRetainedValue",
	},
	"values: a resume reverses the seen values": {
		"internal/cluster/integration", "TestResumedSubscriberEndsWithTheRetainedValue",
	},
	"a retained event comes again as a live one": {
		"internal/router/worker", "TestP15_LiveCopyOfReplayedEventIsDropped",
	},
	"a node is ready before it has the revocations": {
		"internal/store/integration", "TestJoiningNodeHasRevocationsBeforeItIsReady",
	},
	"a publisher's previous node is not awaited": {
		"internal/store/integration", "TestPublisherMovesTwice",
	},
	"the debt of a crashed node is ignored": {
		"internal/store/integration", "TestNodeDiesBeforeNewReplicasCatchUp",
	},
	"a stalled node vouches for a crashed one": {
		"internal/store/integration", "TestStalledNodeIsNoWitness",
	},
	"a refused connection proves a crash": {
		"internal/store/integration", "TestRejectingFirewallIsAPartition",
	},
	"events for a node behind a firewall vanish": {
		"internal/cluster/integration", "TestOutageBehindRejectingFirewall",
	},
	"unnamed predecessors are not awaited": {
		"internal/store/integration", "TestReplayWaitsForUnnamedPredecessors",
	},
	"the wait for a running replay times out": {
		"internal/store/integration", "TestReplayOfAPredecessorHasNoTimeout",
	},
	"an orderly shutdown is reported as a gap": {
		"internal/store/integration", "TestPositionFollowsALateConfirmation",
	},
	"on_partition lists a returning node after its on_up": {
		"internal/cluster/integration", "TestPartitionListsNoNodeThatIsUp",
	},
	"skipping a source without events is reported as a gap": {
		"internal/store/integration", "TestSkippingAQuietSourceCausesNoGap",
	},
	"a late confirmation undoes a reset": {
		"internal/store/eventstore", "TestLateConfirmationDoesNotUndoAReset",
	},
	"the first reader starts at a stale number": {
		"internal/store/integration", "TestFirstReaderNeedsANewConfirmation",
	},
	"a returning client starts behind its events": {
		"internal/store/integration", "TestReturningClientMayBeAheadOfItsNewNode",
	},
	"events between two slices are lost": {
		"internal/store/eventstore", "TestSliceOfAPageIsOutdated",
	},
	"a batch follows an unconfirmed loss report": {
		"internal/store/eventstore", "TestReplicaLearnsOfLossesDespiteALostReport",
	},
	"an early read is not repeated": {
		"internal/store/integration", "TestEarlyReadIsRepeatedIfItLacksAnEvent",
	},
	"a failed poll counts as a repair": {
		"internal/store/roll", "TestFailedPollDoesNotCountAsRepair",
	},
	"a failed query counts as an older release": {
		"internal/store/integration", "TestFailedQueriesDoNotMakeAPeerAnOlderRelease",
	},
	"evictions count as sent after a failure": {
		"internal/store/integration", "TestFailedRequestsDoNotHandOverEvictions",
	},
	"a lost link counts as a handover": {
		"internal/cluster/integration", "TestLostLinkToAnOlderPeerIsNoHandover",
	},
	"a refused connection completes a read": {
		"internal/store/integration", "TestNodeThatStartsBehindARejectingFirewallGivesANotice",
	},
	"an older release's guess completes a read": {
		"internal/store/roll", "TestOlderReleaseDoesNotEndTheWaitForARefusingNode",
	},
	"a refusing node is awaited for ever after its peers have left": {
		"internal/store/integration", "TestRefusingNodeIsGivenUpAfterAllItsPeersAreReplaced",
	},
	"a restart cancels forget_after": {
		"internal/store/integration", "TestLaterFaultsDoNotCancelForgetting",
	},
	"a proof outlasts the return of its node": {
		"internal/store/roll", "TestAnyReturnSupersedesAProof",
	},
	"events are stamped by the slow clock": {
		"internal/store/integration", "TestOneWrongClockWhileANodeIsAbsent",
	},
	"a restarted node does not learn of its earlier kept subscriptions": {
		"internal/store/integration", "TestRestartedNodeKeepsItsEarlierSubscriptions",
	},
	"a joining node misses a subscriber that leaves": {
		"internal/store/eventstore", "TestSubscriberDisconnectsBetweenTheListAndTheTables",
	},
	"a delta of one change is ignored as old": {"crdt", "TestApplySkipsOnlyKnownChanges"},
	"histories: a log is copied to new replicas only": {
		"internal/store/integration", "TestSecondCopyIsMadeAfterANodeLeavesWithAnOutdatedView",
	},
	"histories: a read trusts the reader's view": {
		"internal/store/integration", "TestReadFollowsALogThatMovesToNewNodes",
	},
	"histories: a read trusts every trim": {
		"internal/store/pertopic", "TestEventThatADiscardedRetryHasDisplacedIsReported",
	},
	"single-faults: wait proves a commit only with disks": {
		"internal/cluster/integration", "TestCheckFindsBadDisksAndListingDoesNotTouchThem",
	},
	"single-faults: wait ignores retained events": {
		"internal/cluster/integration", "TestCheckFailsIfAStoreCannotCompare",
	},
	"single-faults: wait ignores revocations": {
		"internal/cluster/integration", "TestCheckFailsIfAStoreCannotCompare",
	},
	"single-faults: wait ignores limits.history_bytes": {
		"internal/store/integration", "TestVerdictPredictsWhetherAStopExceedsABudget",
	},
	"single-faults: a full budget keeps a node on its own disk unready": {
		"internal/store/integration", "TestOnlyAHealthyOwnDiskExcusesAMissingShare",
	},

	// The join between the past and the live events, retries, and resumes.
	"older events follow the past": {
		"internal/store/integration", "TestFloorDiscardsRetries",
	},
	"a retry repeats the past of an ordinary subscription": {
		"internal/store/integration", "TestFloorDiscardsRetries",
	},
	"a floor costs an ordinary handler events": {
		"internal/store/integration", "TestFloorWithAnEarlierHandler",
	},
	"a floor hides a hole in an incomplete past": {
		"internal/store/integration", "TestFloorReportsAHoleInAnIncompletePast",
	},
	"a resume discards the floors": {"internal/store/integration", "TestFloorDiscardsRetries"},
	"a retry doubles when a subscription becomes kept": {
		"internal/store/integration", "TestRetryAfterASubscriptionBecomesKept",
	},
	"a retry doubles when resume makes a subscription kept": {
		"internal/store/integration", "TestRetryBeforeTheFirstResume",
	},
	"the past is forgotten when its subscription becomes kept": {
		"internal/store/integration", "TestResultCountsAfterItsSubscriptionBecomesKept",
	},
	"an inherited floor hides an unrecorded event": {
		"internal/store/integration", "TestUnrecordedEventOfASubscriptionThatBecomesKept",
	},
	"a full table of awaited retries delivers one twice": {
		"internal/router/worker", "TestAwaitedRetriesAreRefusedAtTheLimitUntilASubscriberLeaves",
	},
	"the position that skips a source follows the result": {
		"internal/store/integration", "TestPastOfAnUnreachableNodeIsNotReplayedAfterAResume",
	},
	"the position with an orphaned retry follows the result": {
		"internal/store/integration", "TestUnrecordedEventIsReportedAfterAnImmediateResume",
	},
	"a delayed page ends the skipping of the past": {
		"internal/store/eventstore", "TestLateConfirmationDoesNotLetOlderEventsFollowThePast",
	},
	"a history read waits behind the backlog of a thin path": {
		"transport/link", "TestRequestOvertakesTheBacklogOfAThinPath",
	},
	"an unknown source gets no floor": {
		"internal/store/integration", "TestPastOfANodeThatSeemedDeadIsNotReplayed",
	},
	"a replay ignores its source's floor": {
		"internal/store/integration", "TestPastOfANodeThatSeemedDeadIsNotReplayed",
	},
	"the floors of recent events stay out of positions": {
		"internal/store/integration", "TestFloorsTravelDespiteAWrongTimestamp",
	},
	"a burst of results precedes its position": {
		"internal/store/integration", "TestPositionPrecedesResultBeyondTheAllowance",
	},
	"a new incarnation gets a retry without its x_once id": {
		"internal/store/integration", "TestRetryDuringTheHandshakeOfANewIncarnation",
	},
	"a new link strips the history flag of an event": {
		"internal/store/integration", "TestPastIsNotRepeatedByALinkThatComesUpLater",
	},
	"a read ignores that its topic has moved": {
		"internal/store/integration", "TestReadFollowsAnEventThatMovesBetweenKnownNodes",
	},
	"no position follows the replay of old events": {
		"internal/store/integration", "TestPositionFollowsTheReplayOfOldEvents",
	},
	"last skips a replay without a notice": {
		"internal/store/integration", "TestPastOfAnUnreachableNodeIsNotReplayedAfterAResume",
	},
	"last does not wait for the replay of a stopped node": {
		"internal/store/integration", "TestLastWaitsForTheReplayOfAStoppedNode",
	},
	"last does not wait for an overtaken event": {
		"internal/store/integration", "TestEarlierHandlerGetsAnOvertakenEventOfThePast",
	},
	"a displaced event ends the past": {
		"internal/store/history", "TestEventThatIsDisplacedDuringTheReadDoesNotEndThePast",
	},
	"a merge of histories reorders a publisher's events": {"broker", "TestMergeKeepsTheOrderOfEachPublisher"},
	"a peer's history has no publishers": {
		"internal/store/history", "TestHistoriesOfPeersMergeInPublisherOrder",
	},
	"ordinary subscribers lose overtaken events": {
		"internal/store/integration", "TestOvertakenEventsArriveLateButReplaceNoNewerValue",
	},
	"a publisher that alternates between nodes loses events": {
		"internal/store/eventstore", "TestAlternatingPublisherLosesNothingWithinTheLimits",
	},
	"a late event replaces a newer retained value": {
		"internal/store/integration", "TestOvertakenEventsArriveLateButReplaceNoNewerValue",
	},
	"a late event replaces a newer x_newest value": {
		"internal/store/integration", "TestOvertakenEventsArriveLateButReplaceNoNewerValue",
	},
	"a late event follows a new subscriber's retained event": {
		"internal/store/integration", "TestLateValueDoesNotFollowTheRetainedEventOfANewSubscriber",
	},
	"a late event with a fast clock is retained": {
		"internal/store/integration", "TestLateEventWithAFastClockIsNotRetained",
	},
	"a young node does not wait for earlier events": {
		"internal/store/integration", "TestYoungNodeWaitsForUnnamedPredecessors",
	},
	"a young node counts an outage from its own start": {
		"internal/store/integration", "TestYoungNodeCountsAnOutageFromItsBeginning",
	},
	"a crash before the first session is replayed": {
		"internal/store/integration", "TestCrashBeforeTheFirstSessionIsNotReplayed",
	},
	"every change of replicas raises the debt": {
		"internal/store/eventstore", "TestCrashRightAfterAChangeOfReplicas",
	},
	"a starting node acknowledges without a replica": {
		"internal/store/eventstore", "TestCrashRightAfterAChangeOfReplicas",
	},
	"an orphaned retry is reported on other topics": {
		"internal/store/integration", "TestLastAfterACrashCausesNoNoticeOnAnotherTopic",
	},
	"a resume widens the skipped ranges to all topics": {
		"internal/store/eventstore", "TestSkippedRangesSurviveAResume",
	},
	"a retry from before the subscription is reported": {
		"internal/store/integration", "TestRetryFromBeforeTheSubscriptionCausesNoNoticeAfterAResume",
	},
	"a subscription after a resume is told of an old retry": {
		"internal/store/integration", "TestRetryCausesNoNoticeOnASubscriptionThatFollowsTheResume",
	},
	"a past after a resume lacks an unrecorded event silently": {
		"internal/store/integration", "TestUnrecordedEventIsReportedToASubscriptionThatFollowsTheResume",
	},
	"subscribing on a slow link starves other topics": {
		"internal/store/integration", "TestSubscribingOnASlowLinkStopsNoOtherTopic",
	},
	"a page confirms a later subscription": {
		"internal/store/integration", "TestPageDoesNotConfirmALaterSubscription",
	},
	"a page is discarded after its timeout": {
		"internal/store/integration", "TestSubscribingOnASlowLinkStopsNoOtherTopic",
	},
	"kept subscriptions expire in steps of 50 ms": {
		"internal/store/eventstore", "TestKeptSubscriptionsExpireOnceASecond",
	},
	"flush does not wait for incoming events": {
		"internal/store/integration", "TestFlushWaitsForIncomingEvents",
	},
	"a subscription misses a resume without a notice": {
		"internal/client/resume", "TestMissedResumeIsReportedInALaterSession",
	},
	"flush leaves waiting x_newest values behind": {
		"internal/store/integration", "TestWaitingNewestValuesPrecedeTheEndOfASession",
	},
	"a shutdown discards waiting x_newest values": {
		"internal/store/integration", "TestWaitingNewestValuesPrecedeTheEndOfASession",
	},
}

// needsSimulator reports whether no named test detects the mutant.
func (m *mutant) needsSimulator() bool {
	_, hasTest := killingTestsByMutant[m.bugDescription]
	return !hasTest
}

// prepareNamedTests sets mt.testBinaries. The programs go to dir.
func (mt *mutationTest) prepareNamedTests(ctx context.Context, dir string) {
	mt.testBinaries = map[string]func() (string, error){}
	for _, t := range killingTestsByMutant {
		mt.testBinaries[t.folder] = sync.OnceValues(func() (string, error) {
			binary := filepath.Join(dir, strings.ReplaceAll(t.folder, "/", "-")+".test")
			out, err := mt.goCommand(ctx, "test", "-vet=off", "-c", "-o", binary, "./"+t.folder).CombinedOutput()
			if err != nil {
				return "", fmt.Errorf("cannot build the tests of %s with the mutants: %w: %s", t.folder, err, out)
			}
			return binary, nil
		})
	}
}

// runNamedTest runs a test with the mutant of that description, or with none. It returns "" if the
// test passes, and its first message if it fails. It returns an error if the test has not run, for
// example because it does not compile.
func (mt *mutationTest) runNamedTest(ctx context.Context, t namedTest, description string) (failure string, err error) {
	binary, err := mt.testBinaries[t.folder]()
	if err != nil {
		return "", err
	}

	c := exec.CommandContext(ctx, binary, "-test.v", "-test.timeout", mutantRunTimeout.String(),
		"-test.run", "^"+t.name+"$")
	c.Dir = filepath.Join(mt.moduleRoot, t.folder)
	// property tests must not save these failures
	c.Env = append(c.Environ(), mutantVariable+"="+description, "RAPID_NOFAILFILE=true")

	b, err := c.CombinedOutput()
	out := string(b)
	switch {
	case err == nil && strings.Contains(out, "--- PASS: "+t.name):
		return "", nil
	case !strings.Contains(out, "--- FAIL: "+t.name):
		return "", fmt.Errorf("%s has no result: %s", t.name, out)
	}

	for line := range strings.Lines(out) {
		if strings.Contains(line, "_test.go:") {
			return fmt.Sprintf("%s: %.200s", t.name, strings.TrimSpace(line)), nil
		}
	}
	return t.name + " fails", nil
}

// tryNamedTest returns the failure of a mutant's test, or "" if the mutant survives. The test has
// to pass without the mutant.
func (mt *mutationTest) tryNamedTest(ctx context.Context, m *mutant) (reason string, err error) {
	t := killingTestsByMutant[m.bugDescription]
	reason, err = mt.runNamedTest(ctx, t, m.bugDescription)
	if reason == "" {
		return "", err
	}

	unmutatedFailure, err := mt.runNamedTest(ctx, t, "")
	if unmutatedFailure != "" {
		return "", fmt.Errorf("the test also fails without the mutant: %s", unmutatedFailure)
	}
	return reason, err
}
