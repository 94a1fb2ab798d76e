package worker

import (
	"strconv"
	"time"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session/crossing"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// tableChangeCostInMessages is how many messages a SUBSCRIBE, UNSUBSCRIBE, REGISTER or
	// UNREGISTER counts as against the sustained rate, because every node processes the resulting
	// change of the tables.
	tableChangeCostInMessages = 20
	// throttleRefillTime is how long a throttled session's token bucket refills before the session
	// is read again. A shorter time would wake the event loop for every message.
	throttleRefillTime = int64(100 * time.Millisecond)
	// minDelayedEventPoolBytes is the smallest pool for a worker's delayed events, so that one
	// session can use many topics however many workers there are. Above that, equal shares are
	// fair, because sessions are spread evenly over the workers.
	minDelayedEventPoolBytes = 2 << 20
)

// roleQuota holds a role and the limits that apply to each session with that role on this worker.
// Limits that the role does not set are taken from the realm or the node.
type roleQuota struct {
	*route.Role
	// the effective limits of a session, except that MessageBytes is the node's limit and not the
	// role's
	route.SessionLimits

	metaCalls           int    // the limit for meta calls once a drain has set Calls to 0; otherwise 0
	maxRoleMessageBytes int    // the role's own message size limit
	trustLevelPlusOne   uint32 // the role's trust level plus 1, or 0 if it has none
	reloadGeneration    uint32 // the worker's count of reloads when this quota was created
	isForPages          bool   // the sessions have connected through the embedding program's HTTP server

	// the rate limit as a token bucket measured in nanoseconds: the cost of one message, and the
	// capacity; 0 without a rate limit
	nanosPerMessage, bucketCapacityNanos int64
}

// callLimit returns how many calls a session may have in flight.
func (q *roleQuota) callLimit() int { return max(q.Calls, q.metaCalls) }

// changeAllowance returns how many table changes a session may make at once, and the milliseconds
// between further ones. Both are 0 if that is less than one.
func (q *roleQuota) changeAllowance() (burst, intervalMillis uint64) {
	interval := time.Duration(tableChangeCostInMessages * q.nanosPerMessage)
	if interval < time.Millisecond {
		return 0, 0
	}
	return uint64(q.bucketCapacityNanos / q.nanosPerMessage), uint64((interval + time.Millisecond - 1).Milliseconds())
}

// allowOnlyMetaCalls restricts a closing session to meta procedures, which it needs to move to
// another node.
func (q *roleQuota) allowOnlyMetaCalls() {
	q.metaCalls = q.callLimit()
	q.Calls = 0
}

// resourceUsage tracks a worker's use of limited resources. Per-session values that few sessions
// need are stored here, so that the session struct stays small. Only open sessions have entries.
type resourceUsage struct {
	delayedEventPool reserve.Pool // limits the bytes of the events that wait for x_newest or for a resume
	tableMemory      tableMemoryTracker
	// when each session was first throttled since its token bucket was last full, by slot
	throttledSince       map[uint32]int64
	largeQueryCallBySlot map[uint32]uint64 // the id of each session's last meta call with a large result, by slot
	// when the pauses that other workers have requested time out, by slot
	remotePausesExpireAt map[uint32]int64
	// the worker's (session, subscription) pairs, as last charged to the tables' budget
	chargedSubscriberCount int
}

func (u *resourceUsage) init(c *WorkerConfig) {
	poolBytes := max(c.DelayedBytes/int64(c.Count), min(c.DelayedBytes, minDelayedEventPoolBytes))
	u.delayedEventPool.Rule = reserve.Rule{Limit: poolBytes, UserWeight: reserve.BytePoolUserWeight}
	u.tableMemory = newTableMemoryTracker(c)
	u.throttledSince = map[uint32]int64{}
	u.remotePausesExpireAt = map[uint32]int64{}
	u.largeQueryCallBySlot = map[uint32]uint64{}
}

func (u *resourceUsage) forgetSession(slot uint32) {
	delete(u.throttledSince, slot)
	delete(u.remotePausesExpireAt, slot)
	delete(u.largeQueryCallBySlot, slot)
}

// chargeDelayedEvent charges the bytes of a delayed event to an owner. If they do not fit in the
// pool of delayed events, it counts a refusal and returns false.
func (w *Worker) chargeDelayedEvent(o reserve.Owner, bytes int) bool {
	if w.resourceUsage.delayedEventPool.Take(o, int64(bytes)) {
		return true
	}
	w.stats.Limited[route.LimitDelayedEvents]++
	return false
}

// quotaKey identifies a quota. The pages of a role have their own, because their defaults differ.
type quotaKey struct {
	role       *route.Role
	isForPages bool
}

// quotaOf returns the quota of a role, and creates it for the role's first session.
func (st *authorizationState) quotaOf(realm *route.Realm, r *route.Role, isForPages bool) *roleQuota {
	key := quotaKey{r, isForPages}
	q := st.cache.quotasByRole[key]
	if q == nil {
		nodeLimits := route.SessionLimits{
			Subscriptions: st.limits.Subscriptions,
			Registrations: st.limits.Registrations,
			Calls:         st.limits.Calls,
			Invocations:   st.limits.Invocations,
			MessageBytes:  st.limits.MessageBytes,
			Rate:          st.limits.Rate,
			Burst:         st.limits.Burst,
			MinReadRate:   st.limits.MinReadRate,
		}
		if isForPages {
			nodeLimits.Calls = st.limits.PageCalls
		}

		q = &roleQuota{
			Role:             r,
			isForPages:       isForPages,
			reloadGeneration: st.reloadRecheck.reloadGeneration,
			SessionLimits:    r.Limits.Or(realm.CurrentLimits()).Or(nodeLimits),
		}
		if r.Trust != nil {
			q.trustLevelPlusOne = min(*r.Trust, wire.MaxTrustLevel) + 1
		}
		q.maxRoleMessageBytes = q.MessageBytes
		q.MessageBytes = st.limits.MessageBytes

		if q.Rate > 0 {
			if q.Burst == 0 {
				q.Burst = q.Rate
			}
			q.nanosPerMessage = max(1, int64(time.Second)/int64(q.Rate))
			q.bucketCapacityNanos = q.nanosPerMessage * int64(max(q.Burst, 2*tableChangeCostInMessages))
		}

		st.cache.quotasByRole[key] = q
	}
	return q
}

// tryChargeToRateLimit is the fast path of Worker.chargeMessageToRateLimit, for a PUBLISH, CALL or
// YIELD of a session that is within its rate limit. If it returns false, it has charged nothing.
func (s *session) tryChargeToRateLimit(now int64, t wamp.MessageType) bool {
	fullAt := max(s.rateBucketFullAt, now) + s.role.nanosPerMessage
	if fullAt-now > s.role.bucketCapacityNanos || s.throttledSinceBucketFull ||
		(t != wamp.Publish && t != wamp.Call && t != wamp.Yield) {
		return false
	}
	s.rateBucketFullAt = fullAt
	return true
}

// chargeMessageToRateLimit counts a message against its session's rate limit. The token bucket is
// stored as the time at which it will be full again. A session that has emptied the bucket is
// paused for a while. The session loses no messages, and its full socket buffers slow the client
// down. If Limits.RateGrace is set, a session whose bucket does not become full again for that long
// is closed, and chargeMessageToRateLimit returns false.
func (w *Worker) chargeMessageToRateLimit(slot uint32, isTableChange bool) bool {
	s := &w.sessions.sessions[slot]
	q := s.role
	if q.nanosPerMessage == 0 {
		return true
	}

	if s.rateBucketFullAt <= w.now {
		s.rateBucketFullAt = w.now
		if s.throttledSinceBucketFull {
			s.throttledSinceBucketFull = false
			delete(w.resourceUsage.throttledSince, slot)
		}
	}

	if isTableChange {
		s.chargeTableChange(w.now)
	} else {
		s.rateBucketFullAt += q.nanosPerMessage
	}
	if s.rateBucketFullAt-w.now <= q.bucketCapacityNanos || s.isThrottled {
		return true
	}

	if w.exceedsRateGrace(slot) {
		w.stats.RateClosed++
		w.abortSession(slot, wamp.ErrUnavailable, "this session exceeded "+strconv.Itoa(q.Rate)+
			" messages per second for too long (limits.rate); reduce the message rate")
		return false
	}

	w.throttleSession(slot)
	return true
}

// changesTables reports whether a message requests a change of the routing tables.
func changesTables(m *codec.Message) bool {
	switch m.Type {
	case wamp.Subscribe, wamp.Register, wamp.Unregister:
		return true
	case wamp.Unsubscribe:
		return !isPingID(m.ID)
	}
	return false
}

// chargeTableChange counts a table change as one message of the burst, because a client restores
// all its subscriptions before it can resume. Its weight goes to a second bucket, which holds a
// burst of table changes. When that one is empty, so is the first.
func (s *session) chargeTableChange(now int64) {
	q := s.role
	extraCapacity := (tableChangeCostInMessages - 1) * q.bucketCapacityNanos

	s.changeBucketFullAt = max(s.changeBucketFullAt, now) + tableChangeCostInMessages*q.nanosPerMessage
	s.rateBucketFullAt = max(s.rateBucketFullAt+q.nanosPerMessage, s.changeBucketFullAt-extraCapacity)
}

// applyNewRate converts a session's token buckets after a reload. They are stored as times, which
// depend on the rate. The session keeps the tokens that it has used, up to the new capacity.
func (w *Worker) applyNewRate(slot uint32, previous *roleQuota) {
	s := &w.sessions.sessions[slot]
	q := s.role
	if q.nanosPerMessage == previous.nanosPerMessage && q.bucketCapacityNanos == previous.bucketCapacityNanos {
		return
	}

	convert := func(fullAt, capacityNanos int64) int64 {
		if fullAt <= w.now || q.nanosPerMessage == 0 || previous.nanosPerMessage == 0 {
			return w.now
		}
		usedTokens := (fullAt - w.now) / previous.nanosPerMessage
		return w.now + min(usedTokens, capacityNanos/q.nanosPerMessage)*q.nanosPerMessage
	}
	s.rateBucketFullAt = convert(s.rateBucketFullAt, q.bucketCapacityNanos)
	s.changeBucketFullAt = convert(s.changeBucketFullAt, tableChangeCostInMessages*q.bucketCapacityNanos)

	w.onRateTimer(slot) // the length of a current pause follows from the old rate
}

// announceNewLimits sends the keys of x_limits that a reload can change, if the client has asked
// for that and one of them has changed.
func (w *Worker) announceNewLimits(slot uint32, previous *roleQuota) {
	s := &w.sessions.sessions[slot]
	burst, interval := s.role.changeAllowance()
	previousBurst, previousInterval := previous.changeAllowance()
	hasChanged := s.role.Calls != previous.callLimit() || burst != previousBurst || interval != previousInterval
	if !hasChanged || s.wampRoles.SubscriberFeatures&wamp.FeatureLimitChanges == 0 {
		return
	}

	limits := codec.Dict{
		{Key: "calls", Value: uint64(s.role.Calls)},
		{Key: "change_burst", Value: burst},
		{Key: "change_interval", Value: interval},
	}
	w.sendBytes(slot, w.encodeSessionTopicEvent(slot, wamp.LimitsSubscriptionID, limits), true)
}

// throttleSession pauses a session until its token bucket has partly refilled.
func (w *Worker) throttleSession(slot uint32) {
	s := &w.sessions.sessions[slot]
	burstTime := s.role.bucketCapacityNanos
	s.isThrottled = true
	w.stats.Throttled++
	w.pauseSession(slot, crossing.Rate)

	w.timers.add(timer{
		dueAt: s.rateBucketFullAt - burstTime + min(throttleRefillTime, burstTime/2),
		kind:  rateLimitTimer,
		slot:  slot,
		key:   uint64(w.sessions.receivers[slot].conn),
	})
}

// exceedsRateGrace reports whether a session has been throttled for at least Limits.RateGrace
// without its token bucket becoming full again. The first call after the bucket was full starts the
// measurement.
func (w *Worker) exceedsRateGrace(slot uint32) bool {
	grace := int64(w.limits.RateGrace)
	if grace <= 0 {
		return false
	}

	s := &w.sessions.sessions[slot]
	if !s.throttledSinceBucketFull {
		s.throttledSinceBucketFull = true
		w.resourceUsage.throttledSince[slot] = w.now
	}
	return w.now-w.resourceUsage.throttledSince[slot] >= grace
}

// onRateTimer resumes a throttled session.
func (w *Worker) onRateTimer(slot uint32) {
	s := &w.sessions.sessions[slot]
	if s.state != stateOpen || !s.isThrottled {
		return
	}

	s.isThrottled = false
	w.unpauseSession(slot, 1)
}
