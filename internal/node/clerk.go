package node

import (
	"fmt"
	"sync"
	"time"

	"kleeblatt/internal/route"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

const (
	// clerkMax bounds the long answers that wait to be made. A session asks for one at a time: so many
	// sessions at once are no people.
	clerkMax = 4096
	// clerkKeeps is how long the last answer is kept for further clients with the same question: programs
	// that start together ask together.
	clerkKeeps = time.Second
)

// clerk makes long answers, lists that grow with the tables, one after another. The cluster loop only says of
// what (route.Response.Make) and goes on. In production the clerk is a goroutine; a simulation runs the same
// steps in its one thread.
type clerk struct {
	last   route.Response
	jobs   chan func()
	closed sync.WaitGroup
}

// newClerk starts the goroutine.
func newClerk() *clerk {
	c := &clerk{jobs: make(chan func(), clerkMax)}
	c.closed.Go(c.run)
	return c
}

func (c *clerk) run() {
	var idle <-chan time.Time
	for {
		select {
		case do, ok := <-c.jobs:
			if !ok {
				return
			}
			do()
			idle = time.After(clerkKeeps)
		case <-idle:
			c.last, idle = route.Response{}, nil
		}
	}
}

// take gives the clerk a job; false says that too many wait already. Do not call it after close.
func (c *clerk) take(do func()) bool {
	select {
	case c.jobs <- do:
		return true
	default:
		return false
	}
}

// close ends the goroutine and waits for it. Jobs that were taken are done first.
func (c *clerk) close() {
	close(c.jobs)
	c.closed.Wait()
}

// make makes a long answer, unless it is the last one again.
func (c *clerk) make(a route.Response) route.Response {
	if a.Same != nil && a.Same == c.last.Same {
		incomplete := a.Incomplete
		a = c.last
		a.Incomplete = incomplete
		return a
	}
	made := a.Made()
	made.Same = a.Same
	c.last = route.Response{}
	if a.Same != nil {
		c.last = made
	}
	return made
}

// answerLong has a long answer made and given to the worker that asked.
func (n *Node) answerLong(asker uint8, token uint64, a route.Response) {
	give := func(a route.Response) {
		n.executors[asker].deliver(mail{kind: mailInput, input: worker.Input{Kind: worker.InResponse, Token: token, Response: &a}})
	}
	do := func() {
		if !n.ending.Load() {
			give(n.clerk.make(a))
		}
	}
	if !n.world.aside(do) {
		give(route.Response{Err: wamp.ErrUnavailable, Text: fmt.Sprintf("too many list requests are pending (the limit is %d): retry later", clerkMax)})
	}
}
