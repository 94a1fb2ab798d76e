package node

import (
	"sync"

	"kleeblatt/internal/base/reserve"
	"kleeblatt/internal/route"
)

// listEncodingJob is a meta API response with a long list that waits to be encoded in the
// background.
type listEncodingJob struct {
	caller   metaCaller
	response route.Response
}

// listEncodingQueue holds the meta API responses with long lists until the background goroutine
// encodes them. The queue serves the realms round-robin, and likewise the users within a realm, so
// a user with many requests does not delay other users. It is safe for concurrent use.
type listEncodingQueue struct {
	mu                 sync.Mutex
	jobsByRealmAndUser reserve.RoundRobin[reserve.RoundRobin[[]listEncodingJob]]
}

func (q *listEncodingQueue) push(j listEncodingJob) {
	q.mu.Lock()
	defer q.mu.Unlock()

	jobs := q.jobsByRealmAndUser.GetOrAdd(j.caller.chargedTo.Realm).GetOrAdd(j.caller.chargedTo.User)
	*jobs = append(*jobs, j)
}

// pop removes and returns the next job. The queue must not be empty.
func (q *listEncodingQueue) pop() listEncodingJob {
	q.mu.Lock()
	defer q.mu.Unlock()

	users := q.jobsByRealmAndUser.First()
	jobs := users.First()
	j := (*jobs)[0]
	(*jobs)[0] = listEncodingJob{}
	*jobs = (*jobs)[1:]

	users.Advance(len(*jobs) > 0)
	q.jobsByRealmAndUser.Advance(users.Len() > 0)
	return j
}
