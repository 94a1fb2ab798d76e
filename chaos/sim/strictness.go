package sim

import (
	"fmt"
	"io"
	"slices"
)

// strictnessCounters show how much a batch without violations proves. A delivery to a kept
// subscription is required if its loss would have been a violation even with a gap notice.
type strictnessCounters struct {
	// These count the runs with the feature one-fault, their faults, and the deliveries of the
	// events published during those.
	OneFaultRuns, TableFaults, TableDeliveries, TableDeliveriesRequired uint64
	// the faults of those runs that have outlasted forget_after
	TableNodesForgotten uint64
	// These count a sample of the deliveries in the other runs.
	SampledDeliveries, SampledRequired, SampledInFaults, SampledInFaultsRequired uint64

	// These count the acknowledgements whose copies were checked.
	ReplayCopiesChecked, HistoryCopiesChecked, DiskCopiesChecked uint64
	// These count the results of last that a follower has joined to live events, those events, and
	// the required ones among them.
	PastsJoined, FollowedEvents, FollowedEventsRequired uint64
	FollowersResumed                                    uint64
	ReadsDuringMoves                                    uint64

	// These count the scenes of the feature replays whose order was checked, and their pairs of
	// events from different publishers that had to be in order.
	ReplaysJudged, ReplayPairsJudged uint64
	// These count how often the merges of all resumes have reached each of their limits.
	MergeTimeouts, MergeOverflows, MergePauses, MergeSlices uint64

	// These count the restarts of a node without peers by their list of kept topics, and the events
	// that a page was owed from before its return.
	LoneSavedLists, LoneStaleLists, LoneEventsBuffered uint64

	// These count the losses of all revocations in the feature horizon, and its checked logins.
	HorizonTotalLosses, HorizonTokensRefused, HorizonTokensAdmitted uint64

	RoomsJudged uint64 // the scenes of the feature rooms to which all rules applied

	HistoryOrdersChecked uint64 // the reads of the feature history-order to which its rules applied

	CausalScenesJudged         uint64 // the scenes of the feature causality to which its rules applied
	CausalScenesBesideSlowNode uint64 // the scenes that slow-node has added

	RarePausesJudged, FrequentPausesJudged uint64 // the pauses of the feature paused-peer

	// These count the subscribers of the feature lost-events that were closed, and that have
	// stayed.
	ClosedAfterLoss, SparedAfterLoss uint64

	// These count the checks of the feature backends, the events that were published through another
	// node than the backend's own, and the deliveries that followed newer ones.
	MajorityChecks, BackendEventsElsewhere, BackendEventsLate uint64

	// These count the scenes of the feature minority, their users that have moved, and their
	// deliveries and calls that had to succeed.
	MinorityScenes, MinorityMoves, MinorityDeliveries, MinorityCallsRequired uint64
	// These count the calls that former sessions have served and sent there, and the repeats that
	// were checked in a history and against a later retained value.
	CallsServedInMinority, CallsSentInMinority, RepeatsRecordedOnce, RepeatsOfReplacedValues uint64

	// These count the notices out_of_order about publishers that cannot repeat, and those of
	// subscribers that were behind during a fault.
	OvertakenWithoutRepeats, OvertakenWhileBehind uint64

	LoadScenes, LoadEvents, LoadBytes uint64 // the scenes of the feature load, and their events

	// These count the scenes of the feature bursts to which all rules applied, the final responses,
	// the progressive calls that have succeeded, and the readings that a collector has got.
	BurstScenesJudged, BurstResponses, BurstUploads, BurstReadings uint64
}

func (c *strictnessCounters) summary(out io.Writer) {
	percent := func(part, all uint64) float64 { return 100 * float64(part) / float64(max(all, 1)) }

	if c.RoomsJudged > 0 {
		fmt.Fprintf(out, "rooms: %d scenes checked\n", c.RoomsJudged)
	}
	if c.ReplaysJudged > 0 {
		fmt.Fprintf(out, "order of replays: %d scenes and %d pairs of events checked\n",
			c.ReplaysJudged, c.ReplayPairsJudged)
		fmt.Fprintf(out, "limits that merges reached: %d time, %d memory, %d congestion, %d bytes per step\n",
			c.MergeTimeouts, c.MergeOverflows, c.MergePauses, c.MergeSlices)
	}

	if c.SparedAfterLoss > 0 {
		fmt.Fprintf(out, "other WAMP libraries: %d subscribers closed after a loss, %d spared\n",
			c.ClosedAfterLoss, c.SparedAfterLoss)
	}

	if c.MajorityChecks > 0 {
		fmt.Fprintf(out, "HTTP backends: %d checks, %d events through another node, %d late deliveries allowed\n",
			c.MajorityChecks, c.BackendEventsElsewhere, c.BackendEventsLate)
	}

	if c.MinorityScenes > 0 {
		fmt.Fprintf(out, "minorities: %d scenes, %d moves, %d deliveries and %d calls required\n",
			c.MinorityScenes, c.MinorityMoves, c.MinorityDeliveries, c.MinorityCallsRequired)
		fmt.Fprintf(out, "former sessions: %d calls served, %d sent; repeats: %d in histories, %d of replaced values\n",
			c.CallsServedInMinority, c.CallsSentInMinority, c.RepeatsRecordedOnce, c.RepeatsOfReplacedValues)
	}

	if c.OvertakenWithoutRepeats+c.OvertakenWhileBehind > 0 {
		fmt.Fprintf(
			out,
			"out_of_order: %d notices for publishers that cannot repeat, %d for subscribers that were behind\n",
			c.OvertakenWithoutRepeats,
			c.OvertakenWhileBehind,
		)
	}

	if c.LoadScenes > 0 {
		fmt.Fprintf(out, "load with the default limits: %d scenes, %d events, %d MB\n",
			c.LoadScenes, c.LoadEvents, c.LoadBytes/1e6)
	}

	if c.LoneSavedLists > 0 {
		fmt.Fprintf(out,
			"nodes without peers: %d restarts with the saved list, %d with a stale one, %d events replayed\n",
			c.LoneSavedLists, c.LoneStaleLists, c.LoneEventsBuffered)
	}

	if c.HorizonTokensRefused > 0 {
		fmt.Fprintf(out,
			"the horizon of the revocations: %d total losses, %d banned tokens refused, %d others admitted\n",
			c.HorizonTotalLosses, c.HorizonTokensRefused, c.HorizonTokensAdmitted)
	}

	if c.HistoryOrdersChecked > 0 {
		fmt.Fprintf(out, "the order of a history without per_topic: %d reads checked\n", c.HistoryOrdersChecked)
	}

	if c.CausalScenesJudged > 0 {
		fmt.Fprintf(out, "responses that mean an effect on all near nodes: %d scenes checked\n", c.CausalScenesJudged)
	}

	if c.OneFaultRuns > 0 {
		fmt.Fprintf(out, "one fault at a time (%d runs): %.1f %% of %d deliveries during faults had to arrive\n",
			c.OneFaultRuns, percent(c.TableDeliveriesRequired, c.TableDeliveries), c.TableDeliveries)
	}

	if c.SampledDeliveries > 0 {
		fmt.Fprintf(
			out,
			"runs without one-fault: %.1f %% of %d sampled deliveries had to arrive, and %.1f %% of the %d during faults\n",
			percent(c.SampledRequired, c.SampledDeliveries),
			c.SampledDeliveries,
			percent(c.SampledInFaultsRequired, c.SampledInFaults),
			c.SampledInFaults,
		)
	}
}

// deliveriesPerSample keeps the sample cheap, because each delivery in it takes a pass over all
// publications.
const deliveriesPerSample = 16

func (d *deliveryChecker) sampleRequiredDeliveries() {
	c := &d.ledger.counters.strictness
	n := 0
	for x := range d.expectedDeliveries {
		n++
		if n%deliveriesPerSample != 0 {
			continue
		}

		sentAt := x.publication.sentAt
		isRequired := x.wasRequired()
		isInFault := d.worstFault(sentAt-exitTimeTolerance, sentAt+exitTimeTolerance) != noFault

		c.SampledDeliveries++
		countIf(&c.SampledRequired, isRequired)
		countIf(&c.SampledInFaults, isInFault)
		countIf(&c.SampledInFaultsRequired, isInFault && isRequired)
	}
}

// wasRequired reports whether the event has arrived, and the checks would have accepted neither a
// notice nor silence in its place.
func (ed expectedDelivery) wasRequired() bool {
	a := ed.application
	k := ed.subscription
	arrivedAt := k.arrivalTimes[ed.publication.messageTag]
	if arrivedAt == 0 {
		return false
	}

	hasCause := func(reason string) bool {
		n := &receivedGapNotice{receivedAt: arrivedAt}
		n.Reason = reason
		n.Node = nodeName(ed.publication.session.node)
		n.Subscriptions = []*keptSubscription{k}
		return a.gapNoticeHasCause(n, a.earliestGapCauseTime(arrivedAt))
	}
	if slices.ContainsFunc([]string{gapReasonUnreachable, gapReasonNoStart, gapReasonEvicted}, hasCause) ||
		ed.gapNoticeAt() != 0 {
		return false
	}

	return k.endedAt == 0 || ed.laterEventArrived() || ed.deadline(a.checker.acceptanceProvenAt(ed.publication)) != 0
}
