//go:build unix

package storage

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/transport/client"
)

const (
	replacedMachines       = 5
	replacementForgetAfter = 2 * time.Second

	// The load writes to activeRooms rooms in turn, and opens new ones when they have eventsPerRoom
	// events. Most rooms are therefore quiet, and survive only if the nodes copy them again.
	activeRooms   = 32
	eventsPerRoom = 20
)

// TestEveryMachineIsReplaced loses five machines in three zones under load, one after the other,
// and replaces each under a new name. The operator only runs kleeblatt wait. The rooms, retained
// events and bans must survive.
func TestEveryMachineIsReplaced(t *testing.T) {
	t.Parallel()
	history := fmt.Sprint("realm1,room.,match=prefix,per_topic=", eventsPerRoom)
	for name, flags := range map[string][]string{
		"in memory": {"--history", history, "--realm", e2e.MemoryRealm},
		"two disks": {"--history", history + ",max_age=1d,disks=2", "--realm", e2e.DurableRealm},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			replaceEveryMachine(t, flags)
		})
	}
}

func replaceEveryMachine(t *testing.T, flags []string) {
	flags = append(flags, "--forget-after", replacementForgetAfter.String(),
		"--config", testutil.TempFile(t, "node.yaml", sharedStateConfig),
		"--admin-token-file", testutil.TempFile(t, "token", e2e.ArchiveToken))
	c := e2e.NewCluster(t, 2*replacedMachines, flags...)
	for i, p := range c.Nodes {
		p.Flags = append(p.Flags, "--zone", fmt.Sprint("zone", i%replacedMachines%3))
		p.Seeds = p.Seeds[max(i+1-replacedMachines, 0):][:replacedMachines]
	}
	first := c.Nodes[:replacedMachines]
	successors := c.Nodes[replacedMachines:]
	for _, p := range first {
		p.Start()
	}
	c.AwaitMesh()
	load := &roomLoad{t: t, acknowledged: map[int][]int{}, stops: map[*e2e.Node]context.CancelFunc{}}
	defer load.stop()
	load.createQuietRooms(first[0])
	for _, p := range first {
		load.start(p)
	}
	state := &sharedState{t: t, retained: map[string]string{}}

	var stalls *stallCounter
	for i, lost := range first {
		state.change(lost, load.dial(lost))
		lost.AwaitSafeToStop(time.Minute)
		load.stops[lost]()
		// a stopped process never refuses a connection
		lost.Signal([]syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP}[i%2])
		lostAt := time.Now()
		stalls = countStalls(c.Nodes[i+1:][:replacedMachines])
		successors[i].Start()
		successors[i].AwaitSafeToStop(replacementForgetAfter + time.Minute)
		t.Logf("it is safe %v after the loss of %s", time.Since(lostAt).Round(time.Millisecond), lost.Name)
		for _, p := range c.Nodes[i+1:][:replacedMachines] {
			load.expectComplete(p, 1, stalls)
			state.expect(p, load.dial(p))
		}
		load.start(successors[i])
	}
	load.stop()
	load.expectComplete(successors[0], load.roomCount(), stalls)
	t.Logf("checked %d acknowledged events", len(slices.Concat(slices.Collect(maps.Values(load.acknowledged))...)))
}

// roomLoad publishes numbered events through each node, and checks that reads without a notice have
// all acknowledged ones.
type roomLoad struct {
	t       *testing.T
	clients sync.WaitGroup
	stops   map[*e2e.Node]context.CancelFunc

	mu           sync.Mutex
	attempts     int
	acknowledged map[int][]int // by room
}

func (l *roomLoad) dial(p *e2e.Node) *client.Client {
	l.t.Helper()
	ctx, cancel := e2e.Context(l.t)
	defer cancel()
	c, err := client.Dial(ctx, []string{p.WS()}, &client.Options{Notify: func(client.Notice) {}})
	if err != nil {
		l.t.Fatal(err)
	}
	return c
}

// createQuietRooms publishes once to each of the first rooms, and moves the load on to the next
// ones.
func (l *roomLoad) createQuietRooms(p *e2e.Node) {
	c := l.dial(p)
	defer c.Close()
	ctx, cancel := e2e.Context(l.t)
	defer cancel()
	for range activeRooms {
		l.clients.Go(func() {
			if err := l.publish(ctx, c); err != nil {
				l.t.Error(err)
			}
		})
	}
	l.clients.Wait()
	l.attempts = activeRooms * eventsPerRoom
}

// start starts a publisher and a reader on a node.
func (l *roomLoad) start(p *e2e.Node) {
	ctx, stop := context.WithCancel(l.t.Context())
	l.stops[p] = stop
	repeat := func(interval time.Duration, step func(*client.Client) error) {
		c := l.dial(p)
		l.clients.Go(func() {
			defer c.Close()
			for pace := time.Tick(interval); ctx.Err() == nil; <-pace {
				if err := step(c); err != nil && ctx.Err() == nil {
					l.t.Errorf("a client of node %s failed under load: %v", p.Name, err)
					return
				}
			}
		})
	}
	repeat(20*time.Millisecond, func(c *client.Client) error { return l.publish(ctx, c) })
	repeat(100*time.Millisecond, func(c *client.Client) error {
		_, err := l.read(ctx, c, rand.IntN(l.roomCount()))
		return err
	})
}

func (l *roomLoad) stop() {
	for _, stop := range l.stops {
		stop()
	}
	l.clients.Wait()
}

func roomsForEvents(n int) int { return (n/(activeRooms*eventsPerRoom) + 1) * activeRooms }

func (l *roomLoad) roomCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return roomsForEvents(l.attempts)
}

func (l *roomLoad) publish(ctx context.Context, c *client.Client) error {
	l.mu.Lock()
	n := l.attempts
	l.attempts++
	l.mu.Unlock()
	room := roomsForEvents(n) - activeRooms + n%activeRooms
	if err := c.Publish(ctx, fmt.Sprint("room.", room), &client.PublishOptions{Once: true}, n); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged[room] = append(l.acknowledged[room], n)
	return nil
}

// read reads a room. It returns an error if an acknowledged event is missing without a notice.
func (l *roomLoad) read(ctx context.Context, c *client.Client, room int) (notices []client.Gap, err error) {
	l.mu.Lock()
	want := slices.Clone(l.acknowledged[room])
	l.mu.Unlock()
	got, notices, err := readNumbers(ctx, c, fmt.Sprint("room.", room))
	missing := slices.DeleteFunc(want, func(n int) bool { return slices.Contains(got, n) })
	if err == nil && len(notices) == 0 && len(missing) > 0 {
		err = fmt.Errorf("room %d lacks the acknowledged events %v without a notice", room, missing)
	}
	return notices, err
}

// expectComplete checks that a node returns the first rooms without a notice.
//
// A busy machine can stall a running node until its peers suspect it, and a read of its rooms then
// rightly has the notice unreachable. Each such stall allows one more read, which has to be
// complete.
func (l *roomLoad) expectComplete(p *e2e.Node, rooms int, stalls *stallCounter) {
	l.t.Helper()
	c := l.dial(p)
	defer c.Close()
	for room := range rooms {
		notices, err := l.read(l.t.Context(), c, room)
		for err == nil && len(notices) == 1 && notices[0].Reason == "unreachable" && stalls.hasRisen() {
			l.t.Logf("reading room %d on %s again, because a running node has stalled", room, p.Name)
			p.AwaitSafeToStop(time.Minute)
			notices, err = l.read(l.t.Context(), c, room)
		}

		if err != nil || len(notices) > 0 {
			l.t.Fatalf("room %d on %s: error %v, notices %v", room, p.Name, err, notices)
		}
	}
}

// stallCounter counts how often some nodes, which the test leaves running, have suspected each
// other. The suspicions of a lost node do not count.
type stallCounter struct {
	nodes []*e2e.Node
	count int
}

// countStalls starts to count. Some of the nodes may start later.
func countStalls(nodes []*e2e.Node) *stallCounter {
	s := &stallCounter{nodes: nodes}
	s.hasRisen()
	return s
}

// hasRisen reports whether there was a suspicion since the previous call.
func (s *stallCounter) hasRisen() bool {
	previous := s.count
	s.count = 0
	running := e2e.Running(s.nodes)
	for _, p := range running {
		for _, peer := range running {
			s.count += int(p.Metric("kleeblatt_link_suspects_total", peer.Name))
		}
	}
	return s.count > previous
}

// readNumbers returns the last events of a topic, whose payloads are numbers.
func readNumbers(ctx context.Context, c *client.Client, topic string) ([]int, []client.Gap, error) {
	ctx, cancel := context.WithTimeout(ctx, e2e.Patience)
	defer cancel()
	type result struct {
		numbers []int
		notices []client.Gap
	}
	var received result
	options := &client.SubscribeOptions{Last: 50, NoKeep: true, OnGap: client.GapFunc(func(g client.Gap) {
		received.notices = append(received.notices, g)
	})}
	events, err := c.Subscribe(ctx, topic, options, func(e *client.Event) {
		n := -1
		e.Decode(&n)
		received.numbers = append(received.numbers, n)
	})
	if err != nil {
		return nil, nil, err
	}
	defer events.Unsubscribe(ctx)

	handled := make(chan result, 1) // handlers run in order, so the marker follows the replayed events
	markerTopic := fmt.Sprint("marker.", c.Session())
	marker, err := c.Subscribe(ctx, markerTopic, &client.SubscribeOptions{NoKeep: true}, func(*client.Event) {
		handled <- received
	})
	if err != nil {
		return nil, nil, err
	}
	defer marker.Unsubscribe(ctx)
	if err := c.Publish(ctx, markerTopic, &client.PublishOptions{IncludeMe: true}); err != nil {
		return nil, nil, err
	}
	select {
	case r := <-handled:
		return r.numbers, r.notices, nil
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
}
