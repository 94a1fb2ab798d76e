package eventstore

import "slices"

// GapReason is the reason in a gap notice: why a subscriber may have missed events.
type GapReason uint8

const (
	GapEvicted GapReason = iota // the buffer no longer has, or never had, some events after the cursor
	// an event was dropped because a later one of its publisher sequence had been delivered
	GapOutOfOrder
	// the position listed the subscription, but the session did not have it when it resumed
	GapNotResumed
	GapDropped // an event could not be sent to the session
	// the source has not confirmed from which number it buffers the subscription's events
	GapStartUnconfirmed
	GapUnreachable // the source is unreachable, or its last events cannot be accounted for
	GapCrashed     // the source crashed, but no event that it had acknowledged was lost
	NumGapReasons  // the number of reasons
)

// String returns the reason as clients see it.
func (r GapReason) String() string {
	return [...]string{"evicted", "out_of_order", "not_resumed", "dropped", "no_start", "unreachable", "crashed"}[r]
}

// LosesNoAcknowledgedEvents reports whether every acknowledged event was delivered despite the gap.
func (r GapReason) LosesNoAcknowledgedEvents() bool { return r == GapCrashed }

// Gap notifies a subscriber that events may be missing.
type Gap struct {
	Reason        GapReason
	Node          string // the source's node; "" if it is unknown, or the gap is not specific to one node
	Subscriptions []uint64
	// IsFinal marks a GapUnreachable whose events can no longer arrive. Only a reader with
	// Resume.WantsFinalGaps gets it.
	IsFinal bool
}

// addGap queues a gap notice, which is sent with the next position.
func (r *SessionReader) addGap(reason GapReason, node string, subscriptions ...uint64) {
	i := slices.IndexFunc(r.pendingGapNotices, func(g Gap) bool { return g.Reason == reason && g.Node == node })
	if i < 0 {
		i = len(r.pendingGapNotices)
		r.pendingGapNotices = append(r.pendingGapNotices, Gap{Reason: reason, Node: node})
	}

	g := &r.pendingGapNotices[i]
	for _, id := range subscriptions {
		if n := len(g.Subscriptions); n == 0 || g.Subscriptions[n-1] != id {
			g.Subscriptions = append(g.Subscriptions, id)
		}
	}

	if !reason.LosesNoAcknowledgedEvents() && r.resume != nil {
		r.resume.lostEvents = r.resume.lostEvents || reason != GapUnreachable
		r.resume.sourceUnreachable = r.resume.sourceUnreachable || reason == GapUnreachable
	}
}

// addGapToAll queues a gap notice for all subscriptions.
func (r *SessionReader) addGapToAll(reason GapReason, node string) {
	for _, sub := range r.subscriptions {
		r.addGap(reason, node, sub.id)
	}
}

// addGapToUnconfirmed queues a gap notice for only those subscriptions that the cursor's source has
// not confirmed.
func (r *SessionReader) addGapToUnconfirmed(c *sourceCursor) {
	c.startIsUnconfirmed = false
	r.addStartGap(c, c.confirmedVersion)
}

// addGapAboutSource queues a gap notice about an absent source for all subscriptions.
func (r *SessionReader) addGapAboutSource(c *sourceCursor, reason GapReason) {
	if reason == GapStartUnconfirmed {
		r.addStartGap(c, 0)
	} else {
		r.addGapToAll(reason, c.nodeName())
	}
}

// addStartGap queues GapStartUnconfirmed about an absent source for the subscriptions that were
// added after a version. A notice names only the node, so it leaves out those that have had one
// because of another worker of that node.
func (r *SessionReader) addStartGap(c *sourceCursor, afterVersion uint64) {
	r.expireOutageReports()

	isReported := false
	for _, sub := range r.subscriptions {
		includesSub := func(x outageReport) bool {
			return x.nodeID == c.Node && x.reason == GapStartUnconfirmed && x.afterVersion < sub.addedAtVersion &&
				sub.addedAtVersion <= x.subscriptionsVersion
		}
		if sub.addedAtVersion > afterVersion && !slices.ContainsFunc(r.outageReports, includesSub) {
			r.addGap(GapStartUnconfirmed, c.nodeName(), sub.id)
			isReported = true
		}
	}

	if isReported {
		r.outageReports = append(r.outageReports,
			outageReport{c.Node, GapStartUnconfirmed, r.store.now, afterVersion, r.subscriptionsVersion})
	}
}

// expireOutageReports ends the merging of notices about a node. Only GapUnreachable needs repeating
// soon, because further events may have been lost since.
func (r *SessionReader) expireOutageReports() {
	r.outageReports = slices.DeleteFunc(r.outageReports, func(x outageReport) bool {
		age := r.store.now - x.reportedAt
		return age > unreachableSourceTimeout || (x.reason == GapUnreachable && age > replicaQueryTimeout)
	})
}

// reportOutage sends the reader one gap notice that a source has ended or is unreachable. The
// reader's cursor for the source is preserved, in case the source returns. If several workers of
// one node fail together, the reader gets only one notice.
func (r *SessionReader) reportOutage(c *sourceCursor, reason GapReason) {
	if c.outageReported || c.sourceFullyRead {
		return
	}

	c.outageReported = true
	r.queueResumeCheck()

	if reason == GapUnreachable && c.sourceFeed != nil && c.sourceFeed.node.Ended {
		r.reportFinalGap(c)
	}
	if reason == GapStartUnconfirmed {
		r.addStartGap(c, 0)
		r.schedulePosition(0)
		return
	}

	r.expireOutageReports()
	isReported := slices.ContainsFunc(r.outageReports, func(x outageReport) bool {
		return x.nodeID == c.Node && x.reason == reason && x.subscriptionsVersion == r.subscriptionsVersion
	})
	if isReported {
		r.schedulePosition(positionCoalesceDelay)
		return
	}

	r.outageReports = append(r.outageReports, outageReport{c.Node, reason, r.store.now, 0, r.subscriptionsVersion})
	r.addGapToAll(reason, c.nodeName())
	r.schedulePosition(0)
}

// reportFinalGap is called when a cursor's source has ended or is forgotten. After the notice of
// an outage, a reader continues only if the source returns, so its missing events are now lost.
// Without that notice, the replicas may still have them, and reportOutage decides later.
func (r *SessionReader) reportFinalGap(c *sourceCursor) {
	if !r.wantsFinalGaps || !c.outageReported || c.sourceFullyRead {
		return
	}

	r.addGapToAll(GapUnreachable, c.nodeName())
	for i := range r.pendingGapNotices {
		if g := &r.pendingGapNotices[i]; g.Reason == GapUnreachable && g.Node == c.nodeName() {
			g.IsFinal = true
		}
	}
	r.schedulePosition(0)
}

// endOutage records that a source has returned, so that its next outage gets a notice of its own.
func (r *SessionReader) endOutage(c *sourceCursor) {
	c.outageReported = false
	c.unbufferedGapReported = false
	r.outageReports = slices.DeleteFunc(r.outageReports, func(x outageReport) bool { return x.nodeID == c.Node })
}

// outageReport records a recent gap notice about a node.
type outageReport struct {
	nodeID     uint64
	reason     GapReason
	reportedAt int64
	// The notice was for the subscriptions that were added after the first
	// SessionReader.subscriptionsVersion, and up to the second.
	afterVersion, subscriptionsVersion uint64
}

// RecordDroppedEvent records that an event that AdmitEvent accepted did not reach the session. id
// is the subscription's id, or 0 for all subscriptions.
func (r *SessionReader) RecordDroppedEvent(now int64, id uint64) {
	r.store.now = now
	if id == 0 {
		r.addGapToAll(GapDropped, "")
	} else {
		r.addGap(GapDropped, "", id)
	}
	r.schedulePosition(positionCoalesceDelay)
}

// RecordDropWithoutNotice records that an event was dropped, without queuing a gap notice. The host
// calls it instead of SessionReader.RecordDroppedEvent if the host has itself added the notice to a
// position that it had not sent yet.
func (r *SessionReader) RecordDropWithoutNotice() {
	r.store.stats.Gaps[GapDropped]++
	if r.resume != nil {
		r.resume.lostEvents = true
	}
}
