package node

import (
	"sync"

	"kleeblatt/internal/route"
)

// listJob is a list that waits to be encoded.
type listJob struct {
	caller metaCaller
	list   route.Response
}

// listQueue orders the lists that wait for the background goroutine. The realms take turns, and so do the users within a realm,
// so a long queue delays only its own user. It is safe for concurrent use.
type listQueue struct {
	mu     sync.Mutex
	realms rotation[rotation[[]listJob]]
}

func (q *listQueue) push(j listJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	jobs := q.realms.of(j.caller.owner.Realm).of(j.caller.owner.User)
	*jobs = append(*jobs, j)
}

// pop removes the job whose turn it is. The queue must not be empty.
func (q *listQueue) pop() listJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	users := q.realms.first()
	jobs := users.first()
	j := (*jobs)[0]
	(*jobs)[0] = listJob{}
	*jobs = (*jobs)[1:]
	users.advance(len(*jobs) > 0)
	q.realms.advance(len(users.order) > 0)
	return j
}

// rotation is a set of named values that take turns.
type rotation[V any] struct {
	byName map[string]*V
	order  []string
}

// of returns the value with that name. A new one comes last.
func (r *rotation[V]) of(name string) *V {
	if r.byName == nil {
		r.byName = map[string]*V{}
	}
	if r.byName[name] == nil {
		r.byName[name] = new(V)
		r.order = append(r.order, name)
	}
	return r.byName[name]
}

func (r *rotation[V]) first() *V { return r.byName[r.order[0]] }

// advance ends the turn of the first value, and moves it to the end or removes it.
func (r *rotation[V]) advance(keep bool) {
	name := r.order[0]
	r.order = r.order[1:]
	if keep {
		r.order = append(r.order, name)
	} else {
		delete(r.byName, name)
	}
}
