package link

// heartbeatState schedules heartbeats, and holds the timestamps that the two ends echo to each
// other.
type heartbeatState struct {
	nextDueAt          int64 // when the next heartbeat is due
	replyDue           bool  // makes the next Flush send a heartbeat, which usually requests no response
	sentAt             int64 // when the last heartbeat was sent
	sentWithoutBacklog bool  // set if no data was queued ahead of the last heartbeat

	peerTimestamp   int64 // the peer's clock in its last heartbeat on this connection; 0 if there was none
	peerHeartbeatAt int64 // when the peer's last heartbeat arrived
	clockOffset     int64 // the local clock minus the peer's, including the minimum transit time
}

// measureExtraDelay returns how much longer than usual a heartbeat took to arrive. ping is the
// peer's timestamp in the heartbeat. measureExtraDelay also adjusts clockOffset, which slowly
// follows clock drift.
func (h *heartbeatState) measureExtraDelay(now, ping int64) int64 {
	offset := now - ping
	if h.peerTimestamp == 0 || offset < h.clockOffset {
		h.clockOffset = offset
	}
	delay := offset - h.clockOffset
	h.clockOffset += delay / 8
	return delay
}

// failureDetector is the failure detector for both directions of the current connection.
type failureDetector struct {
	lastReceivedAt int64 // when bytes last arrived, plus the stalls since then
	lastReadAt     int64 // the same without the stalls
	// set if the peer may not be receiving, so that incoming data alone does not bring the link up
	awaitingEcho bool
	// until this time the peer's reports that it receives nothing are ignored, because this process
	// was paused
	ignoreSilenceUntil int64

	// The send times of the oldest and the newest heartbeat whose timestamp the peer has not echoed
	// back yet. firstUnechoedAt is 0 if there is no such heartbeat.
	firstUnechoedAt, lastUnechoedAt int64
	lastEchoWasRequested            bool // the newest of those heartbeats requested a response

	inputLag inputLag
	contact  provenContact
}

func (d *failureDetector) recordInput(now int64) {
	d.lastReceivedAt = now
	d.lastReadAt = now
}

// resetForNewConn restarts detection for a connection that has just authenticated.
func (d *failureDetector) resetForNewConn(now int64) {
	d.lastReceivedAt = now
	d.firstUnechoedAt = 0
	d.awaitingEcho = false
	d.inputLag = inputLag{}
}

// expectEcho records that a heartbeat was sent now, and that the peer must send its timestamp back.
func (d *failureDetector) expectEcho(now int64, requested bool) {
	if d.firstUnechoedAt == 0 {
		d.firstUnechoedAt = now
	}
	d.lastUnechoedAt = now
	d.lastEchoWasRequested = requested
}

func (d *failureDetector) awaitsUnrequestedEcho() bool {
	return d.firstUnechoedAt != 0 && !d.lastEchoWasRequested
}

// recordEcho records the send time of the newest heartbeat that the peer has received.
func (d *failureDetector) recordEcho(echo int64) {
	switch {
	case d.firstUnechoedAt == 0 || echo < d.firstUnechoedAt:
		return
	case echo >= d.lastUnechoedAt:
		d.firstUnechoedAt = 0
	default:
		d.firstUnechoedAt = min(echo+int64(heartbeatInterval), d.lastUnechoedAt)
	}
}

// subtractStallTime subtracts a stall (a period in which this process did not run) from the time
// for which the peer has been silent.
func (d *failureDetector) subtractStallTime(now, stall int64) {
	d.lastReceivedAt = min(now, d.lastReceivedAt+stall)
	if d.firstUnechoedAt != 0 {
		d.firstUnechoedAt = min(now, d.firstUnechoedAt+stall)
	}
	if stall > int64(minSilenceTimeout)/2 {
		d.ignoreSilenceUntil = now + int64(2*heartbeatInterval)
	}
}

// silentSince returns the time since which data from the peer has been expected, or 0 if none is.
// If the protocol version allows idle links, the peer only has to send in response to a heartbeat.
func (d *failureDetector) silentSince(mayIdle bool) int64 {
	switch {
	case !mayIdle:
		return d.lastReceivedAt
	case d.firstUnechoedAt == 0 || d.firstUnechoedAt < d.lastReceivedAt:
		return 0
	case d.firstUnechoedAt-d.lastReceivedAt > int64(2*heartbeatInterval):
		return d.firstUnechoedAt
	}
	return d.lastReceivedAt
}

// activityTracker tracks whether the link is idle (see idle.go). It is updated once per heartbeat
// from the lanes' counters, so it costs nothing per frame.
type activityTracker struct {
	isIdle                 bool
	lastTrafficAt          int64  // when traffic was last observed
	recordCount, callCount uint64 // the totals of records and calls in both directions, as last observed
	callsInFlight          bool   // calls may be in flight, until InCalls reports otherwise
	callsQueriedAt         int64  // when FxCalls was last emitted
}

// observeCounts records the total numbers of records and calls on all lanes. A changed total, or an
// unacknowledged record, counts as traffic.
func (a *activityTracker) observeCounts(now int64, records, calls uint64, unacked bool) {
	if records != a.recordCount || unacked {
		a.recordCount = records
		a.lastTrafficAt = now
	}
	if calls != a.callCount {
		a.callCount = calls
		a.callsInFlight = true
	}
}
