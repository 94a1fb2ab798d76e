package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"kleeblatt/chaos/lab/raw"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
)

const (
	// writeEvery is the interval between requests to each node during a fault.
	writeEvery = 500 * time.Millisecond
)

// faultCase is a partition or a suspended node.
type faultCase struct {
	name   string
	parts  [][]int // groups of nodes that can still reach each other
	names  []string
	paused int      // the suspended node, or -1
	lost   [2][]int // a one-way partition from lost[0] to lost[1]; if empty, parts are partitioned
}

// split is the state of the partition scenario.
type split struct {
	*lab
	t     *tally
	asks  []pubsubClient // one per node
	sends []pubsubClient
	worst map[string]float64 // the lowest success rate of any part, by request type
	calls bool               // the clients support registrations

	mu           sync.Mutex
	revoked      int              // the number of revoked registrations
	asked        map[asked][2]int // successes and attempts
	granted      []string         // by node, the last topic that it subscribed to successfully
	existingSubs [][]subscription // by node, subscriptions from before the fault; each round removes one
	cold         int              // pairs of nodes whose events did not resume after a fault
}

// writes returns the request types that the system supports.
func (s *split) writes() []string {
	all := []string{"subscribes", "unsubscribes", "registers"}
	if !s.calls {
		return all[:2]
	}
	return all
}

// asked identifies a request type in one part of the cluster.
type asked struct{ what, part string }

// partitions runs four faults: a two-way split, a three-way split, a one-way
// partition from one node to two others, and a suspended node. With Raft, the
// last two hit the leader.
func partitions(ctx context.Context, l *lab) (err error) {
	s := &split{lab: l, t: l.newTally(), worst: map[string]float64{}, calls: !speaksNATS(l.system)}
	defer s.close()
	for i := range l.cell.Nodes {
		cfg := l.config(i)
		cfg.Notify = func(n client.Notice) {
			if n.Kind == client.Revoked {
				s.mu.Lock()
				s.revoked++
				s.mu.Unlock()
			}
		}
		for _, to := range []*[]pubsubClient{&s.asks, &s.sends} {
			c, err := l.openClient(ctx, cfg)
			if err != nil {
				return err
			}
			*to = append(*to, c)
		}
	}
	l.clients = 1
	for k, faultCase := range s.faultCases() {
		b := faultCase(s.leader(ctx))
		if err := s.runFault(ctx, k, &b); err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
	}
	s.t.figures(nil)
	for _, what := range s.writes() {
		l.figure("worst component: "+what+" ok", s.worst[what], "%", 0)
	}
	s.mu.Lock()
	if s.calls {
		l.figure("registrations revoked, and their owners told", float64(s.revoked), "", 0)
	}
	l.figure("pairs of nodes without events 20 s after a fault", float64(s.cold), "", 0)
	s.mu.Unlock()
	l.report(1)
	return nil
}

func (s *split) close() { task.CloseAll(slices.Concat(s.asks, s.sends)) }

// faultCases draws the nodes for each fault. Each function takes the current
// leader, or -1. Node 0 is in the minority of the first fault.
func (s *split) faultCases() []func(leader int) faultCase {
	r := s.newRand(0)
	order := r.Perm(s.cell.Nodes)
	i := slices.Index(order, 0)
	order[0], order[i] = order[i], order[0]
	other := r.Perm(s.cell.Nodes)
	first := func(leader int) (one int, others []int) {
		if leader < 0 {
			leader = other[0]
		}
		return leader, slices.DeleteFunc(slices.Clone(other), func(i int) bool { return i == leader })
	}
	return []func(int) faultCase{
		func(int) faultCase {
			return faultCase{
				name:   "2 against 3",
				parts:  [][]int{order[:2], order[2:]},
				names:  []string{"the part of 2", "the part of 3"},
				paused: -1,
			}
		},
		func(int) faultCase {
			return faultCase{
				name:   "2 against 2 against 1",
				parts:  [][]int{other[:2], other[2:4], other[4:]},
				names:  []string{"the parts of 2", "the parts of 2", "the part of 1"},
				paused: -1,
			}
		},
		func(leader int) faultCase {
			one, others := first(leader)
			// Each node sends events to its predecessor. This order makes some of
			// them cross the blocked direction, and others not.
			all := slices.Concat(others[:1], []int{one}, others[1:])
			return faultCase{
				name:   "one not heard by two",
				parts:  [][]int{all},
				names:  []string{"all nodes"},
				paused: -1,
				lost:   [2][]int{{one}, others[:2]},
			}
		},
		func(leader int) faultCase {
			one, others := first(leader)
			return faultCase{name: "one stopped", parts: [][]int{others}, names: []string{"the others"}, paused: one}
		},
	}
}

// broken returns the duration of each of the four faults. The remaining third
// of the run is for setup and healing.
func (s *split) broken() time.Duration { return s.cell.For / 6 }

// runFault injects fault k, sends requests while it lasts, and measures the
// recovery.
func (s *split) runFault(ctx context.Context, k int, b *faultCase) error {
	s.asked = map[asked][2]int{}
	s.stand(ctx, k)
	s.raw.Add(raw.Row{Kind: raw.Fault, T: s.now(), Node: b.paused + 1, What: b.name})
	if err := s.inject(b); err != nil {
		return err
	}
	end := time.Now().Add(s.broken())
	var inFlight sync.WaitGroup
	only := s.compete(ctx, k, b, &inFlight)
	for round := 0; time.Now().Before(end); round++ {
		s.round(ctx, k, round, b, &inFlight)
		if err := task.Pause(ctx, writeEvery); err != nil {
			return err
		}
	}
	inFlight.Wait()
	s.sum(b)
	if err := s.revert(b); err != nil {
		return err
	}
	s.raw.Add(raw.Row{Kind: raw.Fault, T: s.now(), Node: b.paused + 1, What: "mended"})
	s.heal(ctx, b, s.granted)
	if len(b.parts) > 1 && s.calls {
		s.figure("accepted twice, "+b.name, oneIf(*only > 1), "procedures", 1)
	}
	return nil
}

// stand creates on each node the subscriptions that are removed during the
// fault. It creates one more for heal to probe, in case the node accepts no
// subscription during the fault.
func (s *split) stand(ctx context.Context, k int) {
	s.granted = make([]string, s.cell.Nodes)
	s.existingSubs = make([][]subscription, s.cell.Nodes)
	rounds := int(s.broken()/writeEvery) + 1
	var all sync.WaitGroup
	for i, c := range s.asks {
		s.existingSubs[i] = make([]subscription, rounds)
		for r := range rounds + 1 {
			all.Go(func() {
				topic := fmt.Sprintf("scenario.stand.%d.%d.%d", k, i, r)
				ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
				defer cancel()
				u, err := c.subscribe(ctx, topic, func(string) {})
				switch {
				case err != nil:
				case r == rounds:
					s.granted[i] = topic
				default:
					s.existingSubs[i][r] = u
				}
			})
		}
	}
	all.Wait()
}

func (s *split) inject(b *faultCase) error {
	if b.paused >= 0 {
		return s.cluster.Pause(b.paused)
	}
	if len(b.lost[0]) > 0 {
		return s.net.Lose(b.lost[0], b.lost[1])
	}
	return s.net.Cut(b.parts...)
}

func (s *split) revert(b *faultCase) error {
	if b.paused >= 0 {
		return s.cluster.Resume(b.paused)
	}
	return s.net.Mend()
}

// sum records the success rate of each request type in each part.
func (s *split) sum(b *faultCase) {
	for _, what := range s.writes() {
		for _, part := range slices.Compact(slices.Clone(b.names)) {
			n := s.asked[asked{what, part}]
			share := 100 * float64(n[0]) / float64(max(n[1], 1))
			if worst, ok := s.worst[what]; !ok || share < worst {
				s.worst[what] = share
			}
			s.figure(fmt.Sprintf("%s: %s ok in %s", b.name, what, part), share, "%", n[1])
		}
	}
}

// errNotSubscribed fails an UNSUBSCRIBE whose subscription could not be
// created.
var errNotSubscribed = errors.New("the subscription was never granted")

// round sends a SUBSCRIBE, an UNSUBSCRIBE and a REGISTER to each running node,
// and an event from another node of its part. It does not wait, so slow
// requests do not delay the next round.
func (s *split) round(ctx context.Context, k, round int, b *faultCase, inFlight *sync.WaitGroup) {
	for p, part := range b.parts {
		for at, i := range part {
			sender := s.sends[part[(at+1)%len(part)]]
			topic := fmt.Sprintf("scenario.split.%d.%d.%d", k, round, i)
			inFlight.Go(func() {
				came := make(chan struct{}, 1)
				ok := s.write(ctx, "subscribes", b.names[p], i, func(ctx context.Context) error {
					_, err := s.asks[i].subscribe(ctx, topic, func(string) {
						task.Offer(came, struct{}{})
					})
					return err
				})
				if ok {
					s.mu.Lock()
					s.granted[i] = topic
					s.mu.Unlock()
				}
				s.event(ctx, i, ok, sender, topic, came)
			})
			inFlight.Go(func() {
				s.write(ctx, "unsubscribes", b.names[p], i, func(ctx context.Context) error {
					if round >= len(s.existingSubs[i]) || s.existingSubs[i][round] == nil {
						return errNotSubscribed
					}
					return s.existingSubs[i][round].Unsubscribe(ctx)
				})
			})
			if w, calls := s.asks[i].(wampClient); calls {
				inFlight.Go(func() {
					s.write(ctx, "registers", b.names[p], i, func(ctx context.Context) error {
						_, err := w.Register(ctx, topic, nil, nothing)
						return err
					})
				})
			}
		}
	}
}

func nothing(context.Context, *client.Invocation) (client.Payload, error) {
	return client.Payload{}, nil
}

func (s *split) write(ctx context.Context, what, part string, node int, f func(context.Context) error) bool {
	at := s.now()
	ms, err := timed(ctx, f)
	good := s.t.add(1, node+1, strings.TrimSuffix(what, "s"), at, ms, err == nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.asked[asked{what, part}]
	n[1]++
	if good {
		n[0]++
	}
	s.asked[asked{what, part}] = n
	return good
}

// event publishes to a new subscription from another node of the same part, and
// records whether an event arrived.
func (s *split) event(
	ctx context.Context,
	node int,
	subscribed bool,
	sender pubsubClient,
	topic string,
	came <-chan struct{},
) {
	at := s.now()
	if !subscribed {
		s.t.add(1, node+1, "event within the part", at, 0, false)
		return
	}
	ms, err := timed(ctx, func(ctx context.Context) error {
		// Resend, because the subscription may not have reached the sender's node yet.
		return task.Resend(ctx, routeEvery, came, func() error { return sender.publish(ctx, topic, "") })
	})
	s.t.add(1, node+1, "event within the part", at, ms, err == nil)
}

// compete has one client in each part register the same procedure. The result
// counts the successes, and is valid once inFlight is done.
func (s *split) compete(ctx context.Context, k int, b *faultCase, inFlight *sync.WaitGroup) *int {
	got := new(int)
	if len(b.parts) == 1 || !s.calls {
		return got
	}
	for _, part := range b.parts {
		inFlight.Go(func() {
			// Wait until the partition has been detected, because a claim waits for
			// all nodes that are considered alive.
			task.Pause(ctx, s.broken()/2)
			ctx, cancel := context.WithTimeout(ctx, s.broken()*9/20)
			defer cancel()
			_, err := s.asks[part[0]].(wampClient).Register(ctx, fmt.Sprintf("scenario.only.%d", k), nil, nothing)
			s.mu.Lock()
			defer s.mu.Unlock()
			if err == nil {
				*got++
			}
		})
	}
	return got
}
