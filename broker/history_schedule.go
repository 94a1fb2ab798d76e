package broker

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session"
)

// A session's history reads run concurrently, so that they share their round trips. The size of a
// result is only known when it arrives, so three rules bound their memory:
//
//   - A read starts when the expected results of the session's running reads leave space in
//     readWindowBytes, and its largest possible result fits in the worker's pool. A session can
//     always run minConcurrentReads.
//   - No read starts while earlier results congest the session's outbox. A result that arrives
//     during that time is discarded, and its read waits for another attempt.
//   - The session's other messages overtake the waiting reads. The session is paused only if too
//     many reads wait.

const (
	minConcurrentReads = 2
	// readWindowBytes limits the sum of the expected results of a session's running reads. A
	// session's first reads expect initialResultBytes each, and later ones the moving average of
	// its results, but at least minResultBytes.
	readWindowBytes    = 2 << 20
	initialResultBytes = 32 << 10
	minResultBytes     = 16 << 10
	// minRunningReadPoolBytes is the smallest pool for a worker's running reads, unless the node's
	// budget is smaller.
	minRunningReadPoolBytes = 64 << 20
	// maxNodeConcurrentReads limits the running reads of a node, apart from each session's
	// minConcurrentReads. More would only use up their timeout in the queues of the cluster loop. A
	// worker's share is at least minWorkerConcurrentReads.
	maxNodeConcurrentReads   = 1024
	minWorkerConcurrentReads = 64

	// A waiting read counts as waitingReadBytes plus its arguments. A session is paused while its
	// waiting reads reach maxSessionWaitingReadBytes, or while it has any and those of the worker
	// reach maxWorkerWaitingReadBytes.
	waitingReadBytes           = 512
	maxSessionWaitingReadBytes = 512 << 10
	maxWorkerWaitingReadBytes  = 8 << 20
	// waitingReadCheckInterval is how often the sessions with waiting reads are checked. Polling
	// means that other calls do not pay for noticing a timeout, a cancellation or free capacity.
	waitingReadCheckInterval = int64(20 * time.Millisecond)
)

// scheduledRead is a call of kleeblatt.session.last or wamp.subscription.get_events.
type scheduledRead struct {
	callID        uint64
	query         *route.Query
	session       *sessionReads
	requestBytes  int
	calledAt      int64
	callerTimeout int64 // Options.timeout in nanoseconds, or 0
	// largestResultBytes is the most memory that an attempt can need.
	largestResultBytes int64
	// suffersFromContention is true if concurrent reads can make the result incomplete, because
	// they share a short timeout or a memory pool.
	suffersFromContention bool

	// the size of the result of an earlier attempt, or the estimate when the read started;
	// otherwise 0
	expectedBytes int
	// wasConcurrent is true if more than minConcurrentReads of the session's reads ran during this
	// attempt.
	wasConcurrent bool
}

// sessionReads holds the reads of one session.
type sessionReads struct {
	id                 uint64
	running, waiting   []*scheduledRead // the calls of some may have ended
	waitingBytes       int
	averageResultBytes int
	isPaused           bool
	isPolled           bool // it is in readScheduler.polled
}

// readScheduler decides when a worker's history reads start.
type readScheduler struct {
	broker    *Broker
	bySession map[uint64]*sessionReads
	// runningByCallID holds each read until the response to its attempt arrives, even if its call
	// has ended.
	runningByCallID map[uint64]*scheduledRead
	runningPool     reserve.Pool
	maxRunning      int
	waitingBytes    int
	polled          []*sessionReads // the sessions that have waiting reads or are paused
	timerSet        bool
}

func (rs *readScheduler) init(b *Broker, c *session.Config) {
	rs.broker = b

	rs.bySession = map[uint64]*sessionReads{}
	rs.runningByCallID = map[uint64]*scheduledRead{}

	poolBytes := max(c.DelayedBytes/int64(c.Count), min(c.DelayedBytes, minRunningReadPoolBytes))
	rs.runningPool = reserve.NewSlotPool(poolBytes)
	rs.maxRunning = max(maxNodeConcurrentReads/c.Count, minWorkerConcurrentReads)
}

// add starts a new read, or lets it wait.
func (rs *readScheduler) add(r *scheduledRead) {
	s := rs.bySession[r.query.Caller]
	if s == nil {
		s = &sessionReads{id: r.query.Caller, averageResultBytes: initialResultBytes}
		rs.bySession[s.id] = s
	}

	r.session = s
	r.calledAt = rs.broker.core.Now
	rs.enqueue(r, len(s.waiting))
	rs.advance(s)
}

// enqueue inserts a read among the waiting ones. Only the caller's own timeout applies while it
// waits.
func (rs *readScheduler) enqueue(r *scheduledRead, index int) {
	r.session.waiting = slices.Insert(r.session.waiting, index, r)
	rs.chargeWaiting(r, 1)

	deadline := int64(0)
	if r.callerTimeout > 0 {
		deadline = r.calledAt + r.callerTimeout
	}
	rs.broker.calls.SetCallTimeout(r.callID, r.callerTimeout, deadline)
}

func (rs *readScheduler) chargeWaiting(r *scheduledRead, sign int) {
	bytes := sign * (waitingReadBytes + r.requestBytes)
	r.session.waitingBytes += bytes
	rs.waitingBytes += bytes
}

func (rs *readScheduler) hasEnded(r *scheduledRead) bool {
	return !rs.broker.calls.IsCallPending(r.callID)
}

// advance starts as many of a session's waiting reads as fit, and pauses or resumes the session.
func (rs *readScheduler) advance(s *sessionReads) {
	s.running = slices.DeleteFunc(s.running, rs.hasEnded)
	slot, isOpen := rs.broker.core.SessionByID(s.id)

	for len(s.waiting) > 0 {
		r := s.waiting[0]
		isPending := !rs.hasEnded(r)
		if isPending && (!isOpen || !rs.mayStart(slot, r)) {
			break
		}

		s.waiting[0] = nil
		s.waiting = s.waiting[1:]
		rs.chargeWaiting(r, -1)
		if isPending {
			rs.start(slot, r)
		}
	}

	if paused := isOpen && rs.needsPause(slot, s); paused != s.isPaused {
		s.isPaused = paused
		if isOpen {
			rs.setPaused(slot, paused)
		}
	}

	if len(s.running)+len(s.waiting) == 0 && rs.bySession[s.id] == s {
		delete(rs.bySession, s.id)
	}
	if s.needsPolling() && !s.isPolled {
		s.isPolled = true
		rs.polled = append(rs.polled, s)
		rs.scheduleCheck()
	}
}

func (s *sessionReads) needsPolling() bool { return len(s.waiting) > 0 || s.isPaused }

func (r *scheduledRead) estimatedBytes() int {
	if r.expectedBytes > 0 {
		return r.expectedBytes
	}
	return max(r.session.averageResultBytes, minResultBytes)
}

func (rs *readScheduler) mayStart(slot uint32, r *scheduledRead) bool {
	if rs.hasUnreadResults(slot) || rs.broker.core.Sessions.BySlot[slot].IsThrottled {
		return false
	}
	if len(r.session.running) < minConcurrentReads {
		return true
	}

	bytes := r.estimatedBytes()
	for _, other := range r.session.running {
		bytes += other.expectedBytes
	}
	return bytes <= readWindowBytes && len(rs.runningByCallID) < rs.maxRunning &&
		rs.runningPool.Fits(r.query.Owner, r.largestResultBytes)
}

func (rs *readScheduler) needsPause(slot uint32, s *sessionReads) bool {
	if s.waitingBytes >= maxSessionWaitingReadBytes ||
		(len(s.waiting) > 0 && rs.waitingBytes >= rs.broker.core.Limits.QueueSize(maxWorkerWaitingReadBytes)) {
		return true
	}
	return len(s.running)+len(s.waiting) >= minConcurrentReads && rs.broker.calls.IsAtCallLimit(slot)
}

func (rs *readScheduler) start(slot uint32, r *scheduledRead) {
	q := *r.query // the cluster loop owns the query of an attempt

	rs.restartTimeout(r)
	if !rs.startRead(slot, r.callID, &q) {
		return
	}

	s := r.session
	r.expectedBytes = r.estimatedBytes()
	r.wasConcurrent = false
	s.running = append(s.running, r)
	if len(s.running) > minConcurrentReads {
		for _, other := range s.running {
			other.wasConcurrent = true
		}
	}

	rs.runningByCallID[r.callID] = r
	rs.runningPool.Charge(q.Owner, r.largestResultBytes)
}

// restartTimeout gives a running read another session.MetaQueryTimeout, within the caller's own
// timeout.
func (rs *readScheduler) restartTimeout(r *scheduledRead) {
	timeout := int64(session.MetaQueryTimeout)
	if r.query.Kind == route.QueryLastEvents {
		timeout += sourceConfirmTimeout // the query starts after that wait
	}

	deadline := rs.broker.core.Now + timeout
	if r.callerTimeout > 0 && r.calledAt+r.callerTimeout <= deadline {
		timeout = r.callerTimeout
		deadline = r.calledAt + r.callerTimeout
	}
	rs.broker.calls.SetCallTimeout(r.callID, timeout, deadline)
}

// endAttempt handles the response to a call, and returns the session's reads, or nil if the call is
// not a read. The caller must pass them to advance once it has sent the result. If isRepeated is
// true, it must discard the response instead.
func (rs *readScheduler) endAttempt(callID uint64, a *route.Response) (s *sessionReads, isRepeated bool) {
	r := rs.runningByCallID[callID]
	if r == nil {
		return nil, false
	}

	delete(rs.runningByCallID, callID)
	rs.runningPool.Release(r.query.Owner, r.largestResultBytes)
	s = r.session
	s.running = slices.DeleteFunc(s.running, func(other *scheduledRead) bool {
		return other == r || rs.hasEnded(other)
	})
	if a.Err != "" {
		return s, false
	}

	bytes := resultBytes(r.query, a)
	s.averageResultBytes = (3*s.averageResultBytes + bytes) / 4
	// On a slow link, the reads queue behind each other, so each of them may take as long as the
	// others make progress.
	for _, other := range s.running {
		rs.restartTimeout(other)
	}

	slot, isPending := rs.broker.calls.CallerOf(callID)
	switch {
	case !isPending:
		return s, false
	case a.Incomplete && r.suffersFromContention && r.wasConcurrent:
		r.expectedBytes = readWindowBytes
	case bytes >= session.ResponseBytesCountedAsMessage && rs.hasUnreadResults(slot):
		r.expectedBytes = max(bytes, minResultBytes)
	default:
		return s, false
	}

	index, _ := slices.BinarySearchFunc(s.waiting, r.calledAt, func(other *scheduledRead, at int64) int {
		return cmp.Compare(other.calledAt, at)
	})
	rs.enqueue(r, index)
	return s, true
}

// resultBytes returns about how large the RESULT for a response is.
func resultBytes(q *route.Query, a *route.Response) int {
	bytes := len(a.Payload.Raw)
	for _, record := range a.Records[max(len(a.Records)-q.History.Limit, 0):] {
		bytes += len(record.Frame)
	}
	return bytes
}

// advanceSession is like advance, for a session that may have no reads.
func (rs *readScheduler) advanceSession(id uint64) {
	if s := rs.bySession[id]; s != nil {
		rs.advance(s)
	}
}

func (rs *readScheduler) scheduleCheck() {
	if !rs.timerSet && len(rs.polled) > 0 {
		rs.timerSet = true
		rs.broker.core.Timers.Add(session.Timer{
			DueAt: rs.broker.core.Now + waitingReadCheckInterval,
			Kind:  session.WaitingReadTimer,
		})
	}
}

func (rs *readScheduler) onTimer() {
	rs.timerSet = false
	rs.polled = slices.DeleteFunc(rs.polled, func(s *sessionReads) bool {
		s.waiting = slices.DeleteFunc(s.waiting, func(r *scheduledRead) bool {
			hasEnded := rs.hasEnded(r)
			if hasEnded {
				rs.chargeWaiting(r, -1)
			}
			return hasEnded
		})

		rs.advance(s)
		s.isPolled = s.needsPolling()
		return !s.isPolled
	})
	rs.scheduleCheck()
}
