package backend

import (
	"cmp"
	"container/list"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/wamp"
)

// maxPayloadBytes limits the arguments of a queue's waiting and running calls, not counting the
// pool's reserve.
const maxPayloadBytes = 64 << 20

// fairQueue holds the waiting calls of one class, and counts the running ones. Realms take turns,
// and so do the users of a realm. Each user's calls start in order.
type fairQueue struct {
	realms reserve.RoundRobin[reserve.RoundRobin[list.List]] // the lists hold *job; an empty one is dropped at its turn

	waiting, running, payloadBytes reserve.Pool
}

func (q *fairQueue) setLimits(entry *Entry) {
	q.waiting.Rule = reserve.Rule{Limit: int64(entry.QueueLength), UserWeight: reserve.SlotPoolUserWeight}
	bytes := min(cmp.Or(entry.QueueBytes, maxPayloadBytes), maxPayloadBytes)
	q.payloadBytes.Rule = reserve.NewSlotPool(int64(bytes)).Rule
}

// add appends a job, unless the queue or its owner's share is full.
func (q *fairQueue) add(j *job) bool {
	owner := j.call.Owner
	if !q.waiting.Fits(owner, 1) || !q.payloadBytes.Take(owner, int64(len(j.call.Payload.Raw))) {
		return false
	}

	q.waiting.Charge(owner, 1)
	j.userJobs = q.realms.GetOrAdd(owner.Realm).GetOrAdd(owner.User)
	j.element = j.userJobs.PushBack(j)
	return true
}

// next returns the job whose turn it is and counts it as running. It returns nil if none may start.
func (q *fairQueue) next() *job {
	if q.running.Used() >= q.running.Limit {
		return nil
	}

	for range q.realms.Len() {
		users := q.realms.First()
		j := q.nextOfRealm(users)
		q.realms.Advance(users.Len() > 0)
		if j != nil {
			return j
		}
	}
	return nil
}

func (q *fairQueue) nextOfRealm(users *reserve.RoundRobin[list.List]) *job {
	for range users.Len() {
		jobs := users.First()
		if jobs.Len() == 0 {
			users.Advance(false)
			continue
		}

		j := jobs.Front().Value.(*job)
		heldByRealm, heldByUser := q.running.Held(j.call.Owner)
		// One tenant's slow calls leave a quarter of the slots to the other realms of the template.
		if j.call.Owner.RealmFromTemplate && wamp.IsRealmTemplate(j.call.Entry.Realm) &&
			heldByRealm >= q.running.UnreservedCapacity() {
			return nil
		}

		// The last quarter is for users who hold fewer slots than are free, so that a few users
		// cannot fill it.
		if used := q.running.Used(); q.running.NeedsReserve(used, 1) && heldByUser >= q.running.Limit-used {
			users.Advance(true)
			continue
		}

		q.start(j)
		users.Advance(jobs.Len() > 0)
		return j
	}
	return nil
}

// start counts a waiting job as running.
func (q *fairQueue) start(j *job) {
	q.unlink(j)
	q.running.Charge(j.call.Owner, 1)
}

func (q *fairQueue) unlink(j *job) {
	j.userJobs.Remove(j.element)
	j.element = nil
	q.waiting.Release(j.call.Owner, 1)
}

// remove releases everything that a waiting or running job holds.
func (q *fairQueue) remove(j *job) {
	if j.isWaiting() {
		q.unlink(j)
	} else {
		q.running.Release(j.call.Owner, 1)
	}
	q.payloadBytes.Release(j.call.Owner, int64(len(j.call.Payload.Raw)))
}
