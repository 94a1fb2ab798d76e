package worker

import (
	"slices"
	"time"

	"kleeblatt/internal/session"
)

// A recheck authorizes again what a session holds or has pending, and ends whatever is denied. The
// session is not suspended meanwhile. Each recheck is a pass over the grants that the session has
// when the pass starts:
//
//   - kleeblatt.user.recheck starts a requested pass over all grants of each of the user's
//     sessions. The worker has discarded the user's cached decisions just before, so every decision
//     of the pass is newer than the call, and so is every decision that allows a later request.
//   - A token renewal starts a background pass over the grants that the authorizer has made. So
//     does the node's return from an absence in which stored rechecks may have expired.
//   - A quarantine starts a background pass over the grants that it covers (auth_quarantine_sweep.go).
//
// Only an explicit denial revokes a grant. If the authorizer fails, the grant stays, and a
// background pass retries it.

const (
	// RecheckTimeout is how long kleeblatt.user.recheck waits for a node's decisions. It allows for
	// several rounds of an authorizer that is close to its default timeout.
	RecheckTimeout = 20 * time.Second

	// maxRecheckCallouts limits the calls to authorizers that a worker has in flight for the
	// rechecks of one realm. Background passes may use half of them, so that they do not delay
	// requested ones.
	maxRecheckCallouts = 64
	// spareRecheckCallouts are further calls for the requested passes that have none in flight, so
	// that users for whom the authorizer hangs do not delay the others. A pass may use them if it
	// starts after recheckStallTime without a decision.
	spareRecheckCallouts = 64
	recheckStallTime     = int64(250 * time.Millisecond)
	// grantsPerRecheckStep is how many grants are decided, or sent to an authorizer, before other
	// work gets a loop iteration.
	grantsPerRecheckStep = 256

	// The delay before a failed recheck is retried doubles between these bounds. The upper one is
	// below the time for which the alarm about failed rechecks stays active.
	minRecheckRetryDelay = int64(time.Second)
	maxRecheckRetryDelay = int64(16 * time.Second)
)

// recheckOutcome is the result of authorizing one grant again.
type recheckOutcome uint8

const (
	recheckUndecided recheckOutcome = iota // the authorizer has to be called, or called again
	recheckAllowedByRules
	recheckDeniedByRules
	recheckAllowed // by the authorizer
	recheckDenied  // by the authorizer
	recheckFailed  // the authorizer gave no usable response
)

// grantRechecks runs the rechecks of a worker's sessions.
type grantRechecks struct {
	worker     *Worker
	sessions   *session.Table // the worker's sessions, which grantRechecks only reads
	records    *grantRecords
	quarantine *session.Quarantine

	bySlot        map[uint32]*sessionRechecks // the sessions with a pass or a pending retry
	queuesByRealm map[string]*recheckQueue    // the realms with a pass or a call in flight
	inFlight      map[*recheckItem]struct{}   // the items whose authorizer has been called
	// the calls of kleeblatt.user.recheck that may be unreported, oldest first
	requests []*recheckRequest

	grantsInStep   int             // the grants that were handled since the last session.RecheckStepTimer
	deferredQueues []*recheckQueue // the queues that wait for a session.RecheckStepTimer
}

// recheckRequest is a worker's part of one call of kleeblatt.user.recheck.
type recheckRequest struct {
	id          uint64
	deadline    int64
	pendingWork int // the passes that have not ended, plus 1 until all sessions of the user have been found
	hasFailed   bool
	isReported  bool
	isUnawaited bool // the call has wait: false, so there is nothing to report
}

// sessionRechecks holds the passes of one session.
type sessionRechecks struct {
	slot       uint32
	requested  []*recheckPass
	background *recheckPass

	// The next background pass covers failedGrants and quarantined grants, and after a renewal also
	// all grants of the authorizer.
	failedGrants map[session.Grant]struct{}
	wasRenewed   bool
	retryAt      int64 // when the failed grants are retried; 0 if no retry is scheduled
	retryDelay   int64
}

// recheckPass authorizes a list of grants of one session.
type recheckPass struct {
	session *sessionRechecks
	queue   *recheckQueue
	request *recheckRequest // nil for a background pass

	itemsByGrant map[session.Grant]*recheckItem // the items without an outcome
	waiting      []*recheckItem                 // the items that have not been started, testaments first
	// openTestaments counts the items of testaments that have no outcome. The other items wait for
	// them, because a denial can end the session, which publishes its testaments.
	openTestaments   int
	calloutsInFlight int
	hasPriority      bool // the pass has started while its queue was stalled
	isQueued         bool
	hasEnded         bool
	startsAgain      bool // see recheckUnawaited
}

// recheckItem is one grant in a pass.
type recheckItem struct {
	session.Grant
	pass        *recheckPass
	user        session.User
	holdings    []session.Holding
	isTestament bool
	// isOutdated is set if a newer decision may exist than that of the call in flight. A denial is
	// then confirmed by another call, but only once, so that frequent changes cannot keep a grant
	// alive.
	isOutdated, wasRepeated bool
}

// recheckQueue schedules the passes of one realm. They take turns, one grant at a time.
type recheckQueue struct {
	realm                 string
	requested, background []*recheckPass // the passes that can start an item
	calloutsInFlight      int
	decidedAt             int64 // when an authorizer last decided for a pass without priority, or the queue was created
	isDeferred            bool
}

func (r *grantRechecks) init(w *Worker, sessions *session.Table, records *grantRecords, q *session.Quarantine) {
	r.worker = w
	r.sessions = sessions
	r.records = records
	r.quarantine = q
	r.bySlot = map[uint32]*sessionRechecks{}
	r.queuesByRealm = map[string]*recheckQueue{}
	r.inFlight = map[*recheckItem]struct{}{}
}

// beginRequest starts this worker's part of kleeblatt.user.recheck. The caller passes each of the
// user's sessions to recheckSession, and then calls finishWork.
func (r *grantRechecks) beginRequest(id uint64) *recheckRequest {
	request := &recheckRequest{id: id, deadline: r.worker.core.Now + int64(RecheckTimeout), pendingWork: 1}
	if len(r.requests) == 0 {
		r.worker.core.Timers.Add(session.Timer{DueAt: request.deadline, Kind: session.RecheckDeadlineTimer})
	}
	r.requests = append(r.requests, request)
	return request
}

// finishWork reports a request when its last piece of work has ended.
func (r *grantRechecks) finishWork(request *recheckRequest) {
	request.pendingWork--
	if request.pendingWork == 0 {
		r.report(request)
	}
}

func (r *grantRechecks) report(request *recheckRequest) {
	if !request.isReported {
		request.isReported = true
		r.reportRecheck(request.id, request.pendingWork == 0 && !request.hasFailed)
	}
}

// onDeadlineTimer reports the requests that have timed out as incomplete. Their passes continue.
func (r *grantRechecks) onDeadlineTimer() {
	for len(r.requests) > 0 {
		request := r.requests[0]
		if !request.isReported && request.deadline > r.worker.core.Now {
			r.worker.core.Timers.Add(session.Timer{DueAt: request.deadline, Kind: session.RecheckDeadlineTimer})
			return
		}

		r.report(request)
		r.requests[0] = nil
		r.requests = r.requests[1:]
	}
}

// recheckSession starts a requested pass over all grants of a session. It replaces the passes that
// no caller waits for. It returns the number of the session's holdings.
func (r *grantRechecks) recheckSession(slot uint32, request *recheckRequest) int {
	s := r.rechecksOf(slot)
	for _, p := range slices.Clone(s.requested) {
		if p.request.isReported {
			r.endPass(p)
		}
	}
	if s.background != nil {
		r.endPass(s.background)
	}

	s.failedGrants = nil
	s.wasRenewed = false
	s.retryAt = 0

	request.pendingWork++
	all := r.grantsOf(slot)
	r.run(r.startPass(s, request, all))
	return len(all)
}

// recheckUnawaited is recheckSession for a call with wait: false. If such a pass is running, the
// new one follows it, so that frequent calls cannot prevent a pass from ending.
func (r *grantRechecks) recheckUnawaited(slot uint32) int {
	for _, p := range r.rechecksOf(slot).requested {
		if p.request.isUnawaited {
			p.startsAgain = true
			return 0
		}
	}
	return r.recheckSession(slot, &recheckRequest{isReported: true, isUnawaited: true})
}

// recheckInBackground starts a background pass over the grants of a session's authorizer. If one is
// running, the new pass follows it, so that frequent renewals cannot prevent a pass from ending.
func (r *grantRechecks) recheckInBackground(slot uint32) {
	s := r.rechecksOf(slot)
	s.wasRenewed = true
	if s.background == nil {
		r.run(r.startBackgroundPass(s))
	}
}

// recheckQuarantined replaces a session's background pass with one that covers its quarantined
// grants.
func (r *grantRechecks) recheckQuarantined(slot uint32) {
	s := r.rechecksOf(slot)
	if s.background != nil {
		r.endPass(s.background)
	}
	s.retryDelay = 0
	r.run(r.startBackgroundPass(s))
}

// onRetryTimer retries the grants of a session about which the authorizer has failed to decide.
func (r *grantRechecks) onRetryTimer(t session.Timer) {
	s := r.bySlot[t.Slot]
	if s == nil || s.retryAt != t.DueAt {
		return
	}
	s.retryAt = 0
	if s.background == nil {
		r.run(r.startBackgroundPass(s))
	}
}

// onGranted records that a new request of the session has been allowed. That decision may be newer
// than one in flight.
func (r *grantRechecks) onGranted(slot uint32, g session.Grant) {
	r.records.allowRequests(slot, g)
	s := r.bySlot[slot]
	if s == nil {
		return
	}

	r.onDecided(slot, g)
	for _, p := range s.passes() {
		if item := p.itemsByGrant[g]; item != nil {
			item.isOutdated = true
		}
	}
}

// onDecided ends the quarantine of a grant that a current decision has allowed or revoked.
func (r *grantRechecks) onDecided(slot uint32, g session.Grant) {
	if r.quarantine.OnDecided(slot, g) {
		r.worker.broker.OnPermissionConfirmed(slot, g.Permission)
	}
}

// markOutdated keeps the responses in flight about the selected users out of the cache.
func (r *grantRechecks) markOutdated(selects func(session.User) bool) {
	for item := range r.inFlight {
		if selects(item.user) {
			item.isOutdated = true
		}
	}
}

// forgetSession ends the passes of a session that has ended, and drops its records.
func (r *grantRechecks) forgetSession(slot uint32) {
	delete(r.records.bySlot, slot)
	r.quarantine.NarrowTo(slot, nil)
	s := r.bySlot[slot]
	if s == nil {
		return
	}

	delete(r.bySlot, slot)
	for _, p := range s.passes() {
		r.endPass(p)
	}
}

func (r *grantRechecks) rechecksOf(slot uint32) *sessionRechecks {
	s := r.bySlot[slot]
	if s == nil {
		s = &sessionRechecks{slot: slot}
		r.bySlot[slot] = s
	}
	return s
}

func (r *grantRechecks) grantsOf(slot uint32) []session.HeldGrant {
	return append(r.heldGrants(slot), r.requestedGrants(slot)...)
}

// passes returns a new list of the session's running passes.
func (s *sessionRechecks) passes() []*recheckPass {
	all := slices.Clone(s.requested)
	if s.background != nil {
		all = append(all, s.background)
	}
	return all
}

func (r *grantRechecks) startBackgroundPass(s *sessionRechecks) *recheckQueue {
	due := slices.DeleteFunc(r.grantsOf(s.slot), func(g session.HeldGrant) bool {
		_, hasFailed := s.failedGrants[g.Grant]
		return !hasFailed && !(s.wasRenewed && g.ByAuthorizer) && !r.quarantine.AwaitsDecision(s.slot, g.Permission)
	})

	s.failedGrants = nil
	s.wasRenewed = false
	s.retryAt = 0
	return r.startPass(s, nil, due)
}

// startPass queues a pass over the given grants, and returns its queue, which the caller must run.
func (r *grantRechecks) startPass(
	s *sessionRechecks,
	request *recheckRequest,
	grants []session.HeldGrant,
) *recheckQueue {
	user := r.sessions.BySlot[s.slot].User()
	q := r.queuesByRealm[user.Realm]
	if q == nil {
		q = &recheckQueue{realm: user.Realm, decidedAt: r.worker.core.Now}
		r.queuesByRealm[user.Realm] = q
	}

	p := &recheckPass{
		session:      s,
		queue:        q,
		request:      request,
		itemsByGrant: make(map[session.Grant]*recheckItem, len(grants)),
	}
	p.hasPriority = request != nil && r.worker.core.Now-q.decidedAt >= recheckStallTime

	var others []*recheckItem
	for _, g := range grants {
		item := p.itemsByGrant[g.Grant]
		if item == nil {
			item = &recheckItem{Grant: g.Grant, pass: p, user: user, isTestament: g.Kind == session.HeldTestament}
			p.itemsByGrant[g.Grant] = item
			if item.isTestament {
				p.waiting = append(p.waiting, item)
			} else {
				others = append(others, item)
			}
		}
		item.holdings = append(item.holdings, g.Holding)
	}
	p.openTestaments = len(p.waiting)
	p.waiting = append(p.waiting, others...)

	if request == nil {
		s.background = p
	} else {
		s.requested = append(s.requested, p)
	}
	r.advance(p)
	return q
}

// advance queues a pass that can start another item, and finishes one whose items all have an
// outcome.
func (r *grantRechecks) advance(p *recheckPass) {
	switch {
	case p.hasEnded:
		return
	case len(p.itemsByGrant) == 0 && p.startsAgain:
		r.endPass(p)
		p.request.pendingWork++
		r.startPass(p.session, p.request, r.grantsOf(p.session.slot))
	case len(p.itemsByGrant) == 0:
		r.endPass(p)
		r.scheduleNextPass(p.session)
	case p.isQueued || !p.canStartItem():
		return
	case p.request != nil:
		p.isQueued = true
		p.queue.requested = append(p.queue.requested, p)
	default:
		p.isQueued = true
		p.queue.background = append(p.queue.background, p)
	}
}

func (p *recheckPass) canStartItem() bool {
	return len(p.waiting) > 0 && (p.openTestaments == 0 || p.waiting[0].isTestament)
}

// endPass removes a pass from its session. The responses to its calls in flight are ignored.
func (r *grantRechecks) endPass(p *recheckPass) {
	s := p.session
	p.hasEnded = true
	p.waiting = nil
	p.itemsByGrant = nil
	if p.request == nil {
		s.background = nil
		return
	}
	s.requested = slices.DeleteFunc(s.requested, func(other *recheckPass) bool { return other == p })
	r.finishWork(p.request)
}

// scheduleNextPass starts or schedules the next background pass of a session after a pass has
// ended, if one is needed.
func (r *grantRechecks) scheduleNextPass(s *sessionRechecks) {
	switch {
	case s.background != nil || s.retryAt != 0:
		return
	case s.wasRenewed:
		r.startBackgroundPass(s)
	case len(s.failedGrants) > 0:
		s.retryDelay = min(max(2*s.retryDelay, minRecheckRetryDelay), maxRecheckRetryDelay)
		jitter := int64(r.worker.core.Config.Rand() % uint64(s.retryDelay/2))
		s.retryAt = r.worker.core.Now + s.retryDelay - jitter
		r.worker.core.Timers.Add(session.Timer{
			DueAt: s.retryAt,
			Kind:  session.RecheckRetryTimer,
			Slot:  s.slot,
			Key:   uint64(r.sessions.Receivers[s.slot].Conn),
		})
	case len(s.requested) == 0:
		delete(r.bySlot, s.slot)
		r.quarantine.RemoveGrants(s.slot) // the session has given up any that are left
	}
}

// run starts the items of a queue's passes, as far as the limits allow.
func (r *grantRechecks) run(q *recheckQueue) {
	for !q.isDeferred {
		passes := &q.requested
		limit := maxRecheckCallouts
		if len(q.requested) == 0 {
			passes = &q.background
			limit = maxRecheckCallouts / 2
		}

		if len(*passes) == 0 && q.calloutsInFlight == 0 {
			delete(r.queuesByRealm, q.realm)
		}
		if len(*passes) == 0 || (q.calloutsInFlight >= limit && !q.promoteIdlePass()) {
			return
		}

		if r.grantsInStep >= grantsPerRecheckStep {
			r.deferQueue(q)
			return
		}
		r.grantsInStep++

		p := (*passes)[0]
		(*passes)[0] = nil
		*passes = (*passes)[1:]
		p.isQueued = false

		if p.canStartItem() {
			item := p.waiting[0]
			p.waiting = p.waiting[1:]
			r.startItem(item)
		}
		r.advance(p)
	}
}

// promoteIdlePass moves a pass that may use a spare call to the front, and reports whether it has
// found one. It searches only the latest passes, so that a long queue costs no more time.
func (q *recheckQueue) promoteIdlePass() bool {
	if q.calloutsInFlight >= maxRecheckCallouts+spareRecheckCallouts {
		return false
	}
	for i := len(q.requested) - 1; i >= max(len(q.requested)-2*spareRecheckCallouts, 0); i-- {
		if p := q.requested[i]; p.hasPriority && p.calloutsInFlight == 0 {
			q.requested[0], q.requested[i] = p, q.requested[0]
			return true
		}
	}
	return false
}

func (r *grantRechecks) deferQueue(q *recheckQueue) {
	if len(r.deferredQueues) == 0 {
		r.worker.core.Timers.Add(session.Timer{DueAt: r.worker.core.Now + 1, Kind: session.RecheckStepTimer})
	}
	q.isDeferred = true
	r.deferredQueues = append(r.deferredQueues, q)
}

// onStepTimer continues the deferred queues. The first one goes last, so that a busy realm does not
// starve the others.
func (r *grantRechecks) onStepTimer() {
	queues := append(r.deferredQueues[1:], r.deferredQueues[0])
	r.deferredQueues = nil
	r.grantsInStep = 0
	for _, q := range queues {
		q.isDeferred = false
		r.run(q)
	}
}

// startItem decides a grant at once if it can, and otherwise calls the authorizer.
func (r *grantRechecks) startItem(item *recheckItem) {
	p := item.pass
	item.isOutdated = false
	outcome := r.decide(p.session.slot, item.Grant)
	if outcome != recheckUndecided || p.hasEnded {
		r.applyOutcome(item, outcome)
		return
	}

	r.inFlight[item] = struct{}{}
	p.calloutsInFlight++
	p.queue.calloutsInFlight++
	r.callAuthorizer(p.session.slot, item.Grant, func() bool { return item.isOutdated }, func(outcome recheckOutcome) {
		delete(r.inFlight, item)
		p.calloutsInFlight--
		p.queue.calloutsInFlight--
		if outcome != recheckFailed && !p.hasPriority {
			p.queue.decidedAt = r.worker.core.Now
		}

		if outcome == recheckDenied && item.isOutdated && !item.wasRepeated {
			item.wasRepeated = true
			outcome = recheckUndecided
		}
		if outcome == recheckAllowed && item.isOutdated &&
			r.quarantine.AwaitsDecision(p.session.slot, item.Permission) {
			outcome = recheckUndecided
		}

		r.applyOutcome(item, outcome)
		r.advance(p)
		r.run(p.queue)
	})
}

func (r *grantRechecks) applyOutcome(item *recheckItem, outcome recheckOutcome) {
	p := item.pass
	s := p.session
	if p.hasEnded {
		return
	}
	if outcome == recheckUndecided {
		p.waiting = slices.Insert(p.waiting, 0, item)
		return
	}

	delete(p.itemsByGrant, item.Grant)
	if item.isTestament {
		p.openTestaments--
	}

	switch outcome {
	case recheckAllowed:
		for _, h := range item.holdings {
			if h.Kind != session.PendingRequest && !r.records.originOf(s.slot, h).ByAuthorizer {
				r.records.setOrigin(s.slot, h, session.GrantOrigin{ByAuthorizer: true, Options: item.Options})
			}
		}
	case recheckDeniedByRules:
		// After a renewal, the reload that has changed the rules revokes the grant.
		if p.request != nil || r.quarantine.AwaitsDecision(s.slot, item.Permission) {
			r.revoke(s.slot, item.Grant, item.holdings, outcome)
		}
	case recheckDenied:
		r.revoke(s.slot, item.Grant, item.holdings, outcome)
	case recheckFailed:
		if s.failedGrants == nil {
			s.failedGrants = map[session.Grant]struct{}{}
		}
		s.failedGrants[item.Grant] = struct{}{}
		if p.request != nil {
			p.request.hasFailed = true
		}
		return
	}

	r.onDecided(s.slot, item.Grant)
}
