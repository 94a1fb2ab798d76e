package worker

import (
	"time"

	"kleeblatt/dealer"
	"kleeblatt/internal/session/crossing"
)

// Some meta procedures return lists that grow with the tables. For such a large response, the
// cluster loop only collects immutable inputs, which is quick, and the list is built later on any
// goroutine. If a session requests a second large response before it has the first, the session is
// paused, so at most two are pending. The size of a response counts against the session's rate
// limit, and the session gets no further large response until it has read enough of the earlier
// ones. History reads are charged in the same way, but run concurrently (history_schedule.go).

const (
	// responseBytesCountedAsMessage is how many bytes of a response count as one message against
	// the caller's rate. That is about a hundred ids, which take as long to encode as a message
	// takes to route.
	responseBytesCountedAsMessage = 1 << 10
	// maxResponseRateChargeNanos caps the charge for one response, so that a session with a low
	// rate is not paused for long after a large list.
	maxResponseRateChargeNanos = int64(time.Second)
)

// trackLargeQuery records a meta call with a large result. If the session's previous such call is
// still pending, it pauses the session until the new call is closed.
func (w *Worker) trackLargeQuery(slot uint32, c *dealer.Call) {
	if w.outgoingCalls.FindByID(w.resourceUsage.largeQueryCallBySlot[slot]) != nil {
		c.Waits = true
		w.pauseSession(slot, crossing.MetaCall)
	}
	w.resourceUsage.largeQueryCallBySlot[slot] = c.ID
}

// chargeResponseToRateLimit counts a large response against its session's rate.
func (w *Worker) chargeResponseToRateLimit(slot uint32, bytes int) {
	if bytes < responseBytesCountedAsMessage {
		return
	}

	s := &w.sessions.sessions[slot]
	s.hasUnreadLargeResult = true
	w.pauseForOwnOutbox(slot)

	q := s.role
	if q == nil || q.nanosPerMessage == 0 {
		return
	}
	s.rateBucketFullAt = max(s.rateBucketFullAt, w.now) +
		min(q.nanosPerMessage*int64(bytes/responseBytesCountedAsMessage), maxResponseRateChargeNanos)
	if s.rateBucketFullAt-w.now > q.bucketCapacityNanos && !s.isThrottled {
		w.throttleSession(slot)
	}
}

// pauseForOwnOutbox stops reading from a session while large meta API responses congest its own
// outbox. If the client does not read them, the pause times out like any pause for a congested
// receiver.
func (w *Worker) pauseForOwnOutbox(slot uint32) {
	if s := &w.sessions.sessions[slot]; s.state == stateOpen && s.hasUnreadLargeResult {
		w.pauseSender(slot, pausedSender{session: s.id, isLocal: true}, slot)
	}
}
