package backend

import (
	"cmp"
	"slices"
	"time"

	"kleeblatt/internal/route"
)

// recheckReserveDivisor is the part of an authorizer's slots that only rechecks may use.
const recheckReserveDivisor = 8

// scheduler decides which of an entry's waiting jobs starts next.
type scheduler struct {
	ordinary     fairQueue // the calls that are neither paced nor rechecks
	decisions    fairQueue // paced logins and authorizations
	rechecks     fairQueue
	slowRechecks fairQueue // those of the users for whom the authorizer has hung
	triage       recheckTriage

	slots       int64
	sharedSlots int64 // those that are not reserved for rechecks
	isPaced     bool
	pace        pace
}

func (s *scheduler) configure(entry Entry) {
	s.isPaced = entry.IsPaced
	s.slots = int64(entry.Concurrency)
	s.sharedSlots = s.slots
	if entry.ServesAuthorizer && s.slots > 1 {
		s.sharedSlots -= max(s.slots/recheckReserveDivisor, 1)
	}

	for _, q := range s.queues() {
		q.setLimits(&entry)
	}
}

func (s *scheduler) queues() [4]*fairQueue {
	return [...]*fairQueue{&s.rechecks, &s.decisions, &s.ordinary, &s.slowRechecks}
}

// add queues a new job, unless its queue or its owner's share is full.
func (s *scheduler) add(j *job, now time.Time) bool {
	if j.isRecheck() {
		s.triage.onArrival(j, now, s.pace.window())
	}
	j.queue = s.queueFor(j)
	return j.queue.add(j)
}

// remove releases everything that a waiting or running job holds.
func (s *scheduler) remove(j *job) {
	j.queue.remove(j)
	if j.isRecheck() {
		s.triage.remove(j)
	}
}

// queueFor returns the queue for a new job. Without pacing, a user's calls and decisions have one
// share of the slots.
func (s *scheduler) queueFor(j *job) *fairQueue {
	switch {
	case j.isRecheck() && s.triage.hasHung(j.call.Owner):
		return &s.slowRechecks
	case j.isRecheck():
		return &s.rechecks
	case s.paces(j):
		return &s.decisions
	}
	return &s.ordinary
}

func (s *scheduler) paces(j *job) bool { return s.isPaced && j.call.Purpose != route.ForClient }

func (s *scheduler) pacedInFlight() int64 {
	return s.decisions.running.Used() + s.rechecks.running.Used() + s.slowRechecks.running.Used()
}

// next returns the job to start and counts it as running, or returns nil. The queue with the fewest
// running jobs goes first.
func (s *scheduler) next(now time.Time) *job {
	if s.ordinary.running.Used()+s.pacedInFlight() >= s.slots {
		return nil
	}

	s.updateLimits(now)
	queues := s.queues()
	slices.SortStableFunc(queues[:], func(a, b *fairQueue) int {
		return cmp.Compare(a.running.Used(), b.running.Used())
	})

	for _, q := range queues {
		if j := q.next(); j != nil {
			j.isUnloaded = j.expiryTimer == nil && s.pacedInFlight() <= minPacedRequests
			j.startedAt = now
			if j.isRecheck() {
				s.triage.running = append(s.triage.running, j)
			}
			return j
		}
	}

	j := s.triage.nextExpress()
	if j != nil {
		j.queue.start(j)
	}
	return j
}

// updateLimits gives each queue the slots that the others leave. Decisions and rechecks each get at
// least half of the pace, so that hanging requests of one kind do not stop the other.
func (s *scheduler) updateLimits(now time.Time) {
	ordinary := &s.ordinary.running
	decisions := &s.decisions.running
	rechecks := &s.rechecks.running
	slow := &s.slowRechecks.running

	ordinary.Limit = s.sharedSlots - decisions.Used()
	decisions.Limit = s.sharedSlots - ordinary.Used()
	rechecks.Limit = s.slots

	if s.isPaced {
		paced := s.pace.limit(now)
		decisions.Limit = min(decisions.Limit, max(paced-rechecks.Used()-slow.Used(), paced/2))
		rechecks.Limit = min(rechecks.Limit, max(paced-decisions.Used(), paced/2))
	}

	slow.Limit = min(max(rechecks.Limit/2, 1), rechecks.Limit-rechecks.Used())
	rechecks.Limit -= slow.Used()
}

// wouldTimeOut reports whether a job that next has returned has less time left than the backend
// needs at present. A sole request is sent anyway, because only a response can show that the
// backend is fast again.
func (s *scheduler) wouldTimeOut(j *job, now time.Time) bool {
	return s.paces(j) && s.pacedInFlight() > 1 &&
		j.deadline.Sub(now) < min(s.pace.responseTime.withMargin(), j.timeout/2)
}

// recordOutcome adjusts the pace when a job's request has ended. f is nil after a valid response.
func (s *scheduler) recordOutcome(j *job, f *failure, sentAt, now time.Time) {
	if j.isRecheck() && f != nil && !now.Before(j.deadline) {
		s.triage.recordTimeout(j.call.Owner, true, now)
	}

	switch {
	case !s.paces(j):
		return
	case f == nil:
		s.pace.countResponse(now)
		s.pace.recordResponseTime(now.Sub(sentAt), j.isUnloaded)
	case f.isInvalidResponse(): // it has freed a worker too, but does not show how long a decision takes
		s.pace.countResponse(now)
	}
}
