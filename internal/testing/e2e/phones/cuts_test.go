//go:build unix

package phones

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
)

var (
	seed   = flag.Uint64("seed", 1, "selects the cuts, nodes and retries of TestResponsesCutAtRandomBytes")
	faults = flag.Int("faults", 2, "the number of its kills and drains")
)

const (
	cutReaders, cutSenders = 8, 4
	eventsPerQuota         = 20
	// A value is its sender's index times valuesPerSender, plus its number.
	valuesPerSender = 1_000_000
)

var cutRooms = []string{"app.room.red", "app.room.blue"}

// cutRun is the state of TestResponsesCutAtRandomBytes.
type cutRun struct {
	*e2e.Cluster
	mu                 sync.Mutex // guards the following fields, and the events of the readers
	acknowledged       map[string][]int
	responses, retries int
	// the number of events in room at which the senders wait, so that a slow machine builds no
	// backlog
	quota int
}

func (r *cutRun) await(what string, holds func() bool) {
	r.T.Helper()
	testutil.Eventually(r.T, 3*e2e.Patience, 20*time.Millisecond, what, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return holds()
	})
}

func (r *cutRun) randomNode(random *rand.Rand) string {
	return r.Nodes[random.IntN(len(r.Nodes))].Client
}

// read requests responses from random nodes, and cuts each after 64 bytes to 32 KiB.
func (r *cutRun) read(ctx context.Context, a *app, random *rand.Rand) {
	for pace := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-pace {
		response, err := a.request(ctx, r.randomNode(random))
		if err != nil {
			continue
		}
		limit := math.Exp2(6 + 9*random.Float64())
		if random.IntN(8) == 0 { // lets a long history through
			limit *= 16
		}
		in := bufio.NewReader(io.LimitReader(response.Body, int64(limit)))
		for e, err := readEvent(in, a.lastID); err == nil &&
			response.StatusCode == http.StatusOK; e, err = readEvent(in, a.lastID) {
			r.mu.Lock()
			a.record(e)
			r.mu.Unlock()
		}
		response.Body.Close()
		r.mu.Lock()
		r.responses++
		r.mu.Unlock()
	}
}

func (r *cutRun) hasReachedQuota() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.acknowledged[room]) >= r.quota
}

// allowTraffic lets the senders continue, and returns the index of an event that they are about to
// publish in room.
func (r *cutRun) allowTraffic() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.quota = len(r.acknowledged[room]) + eventsPerQuota
	return r.quota - eventsPerQuota/2
}

// send publishes through random nodes until ctx ends. It treats every third acknowledgement as
// lost.
func (r *cutRun) send(ctx context.Context, index int, random *rand.Rand) {
	s, pace := sender{name: fmt.Sprint("sender-", index)}, time.Tick(100*time.Millisecond)
	for n := 1; ctx.Err() == nil; n++ {
		for r.hasReachedQuota() && ctx.Err() == nil {
			<-pace
		}
		topic := cutRooms[random.IntN(len(cutRooms))]
		value := index*valuesPerSender + n
		for isDone := false; !isDone && r.T.Context().Err() == nil; <-pace {
			receipt, err := s.post(r.randomNode(random), topic, n, value)
			isDone = err == nil && random.IntN(3) > 0
			r.mu.Lock()
			if isDone {
				s.receipt = receipt
				r.acknowledged[topic] = append(r.acknowledged[topic], value)
			} else {
				r.retries++
			}
			r.mu.Unlock()
		}
	}
}

// awaitTraffic waits until every reader has had one of the next events, and returns while the
// senders are publishing.
func (r *cutRun) awaitTraffic(readers []*app) {
	r.T.Helper()
	next := r.allowTraffic()
	r.await("the senders publish", func() bool { return len(r.acknowledged[room]) > next })
	for _, a := range readers {
		r.await(a.user+" follows", func() bool {
			return slices.Contains(shown(a.events, room), r.acknowledged[room][next])
		})
	}
	r.allowTraffic()
	r.await("the senders continue", func() bool { return len(r.acknowledged[room]) > r.quota-eventsPerQuota })
}

// Readers cut their responses at random bytes, while nodes are killed and drained and senders
// retry. Some readers start with a history in the middle of the traffic. A gap notice excuses
// nothing.
func TestResponsesCutAtRandomBytes(t *testing.T) {
	// In a durable realm, every read has a notice while a node is down.
	const settings = "workers: 2\nrealms: {realm1: {durable: no}}"
	r := &cutRun{Cluster: startCluster(t, 3, settings), acknowledged: map[string][]int{}}
	random := rand.New(rand.NewPCG(*seed, 0))
	fork := func() *rand.Rand { return rand.New(rand.NewPCG(random.Uint64(), 0)) }
	var reading, sending sync.WaitGroup
	var readers []*app
	t.Cleanup(func() {
		sending.Wait()
		reading.Wait()
		r.logSummary(readers)
	})
	addReaders := func(count int, parameters string) {
		for range count {
			a := newApp(t, fmt.Sprint("user", len(readers)),
				"topic="+cutRooms[0]+"&topic="+cutRooms[1]+"&keep=true"+parameters)
			own := fork()
			readers = append(readers, a)
			reading.Go(func() { r.read(t.Context(), a, own) })
		}
		r.await("the readers have ids", func() bool {
			return !slices.ContainsFunc(readers, func(a *app) bool { return a.lastID == "" })
		})
	}
	addReaders(cutReaders, "")
	ctx, stopSending := context.WithCancel(t.Context())
	defer stopSending()
	for i := range cutSenders {
		own := fork()
		sending.Go(func() { r.send(ctx, i, own) })
	}
	r.awaitTraffic(readers)
	for i := range *faults {
		addReaders(cutReaders/2, "&last=1000&presence=true")
		r.awaitTraffic(readers)
		n := r.Nodes[random.IntN(len(r.Nodes))]
		if i%2 == 0 {
			n.Kill()
		} else {
			n.Stop()
		}
		n.Start()
		e2e.Eventually(t, n.Name+" is back", n.AcceptsClients)
		r.awaitTraffic(readers)
	}
	stopSending()
	sending.Wait()
	r.check(readers)
}

func (r *cutRun) check(readers []*app) {
	for _, a := range readers {
		for topic, sent := range r.acknowledged {
			var events []event
			r.await(a.user+" has all events of "+topic, func() bool {
				events = a.events
				return len(shown(events, topic)) >= len(sent)
			})
			got := shown(events, topic)
			slices.SortStableFunc(got, func(a, b int) int { return a/valuesPerSender - b/valuesPerSender })
			if want := slices.Sorted(slices.Values(sent)); !slices.Equal(got, want) {
				r.T.Errorf("seed %d: %s has in %s, by sender:\n%v, want\n%v", *seed, a.user, topic, got, want)
			}
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range readers {
		for _, e := range a.events {
			if len(e.Left) > 0 {
				r.T.Errorf("seed %d: %s saw %v leave", *seed, a.user, e.Left)
			}
		}
	}
}

func (r *cutRun) logSummary(readers []*app) {
	delivered := 0
	notices := map[string]int{}
	for _, a := range readers {
		for topic, sent := range r.acknowledged {
			got := shown(a.events, topic)
			delivered += len(got)
			if missing := slices.DeleteFunc(slices.Clone(sent), func(v int) bool {
				return slices.Contains(got, v)
			}); len(missing) > 0 {
				r.T.Logf("%s lacks %d of %d events of %s: %v", a.user, len(missing), len(sent), topic, missing)
			}
		}
		for _, e := range a.events {
			if e.isLoss() {
				notices[e.kind+" "+e.Reason]++
			}
		}
	}
	r.T.Logf("seed %d: %d events in %d responses, %d retries, notices: %v",
		*seed, delivered, r.responses, r.retries, notices)
}
