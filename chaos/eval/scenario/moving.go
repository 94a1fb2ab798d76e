package scenario

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

const (
	// movingLeadOut is how long the clients run after the heal.
	movingLeadOut = 3 * time.Second
	// movingSettleTime bounds the wait for acknowledgements and events after the load.
	movingSettleTime = 10 * time.Second
	// movingOverhead is the usual duration of a run in addition to its partition.
	movingOverhead = 10 * time.Second

	movingTopic   = "scenario.moving.events"
	movingOffered = "every client has the URLs of all nodes. One callee serves a single-owner and a shared procedure. Each side " +
		"starts with a kept subscriber, a publisher of 10 acknowledged events per second, and a caller with 10 calls per " +
		"second of each procedure and a 1 s timeout"
)

// The sides on which the clients start.
const (
	minoritySide = iota
	majoritySide
)

var movingSideNames = [2]string{minoritySide: "minority", majoritySide: "majority"}

// The kinds of calls, as they appear in the raw results.
const (
	singleOwnerCall = "single-owner calls"
	sharedCall      = "shared calls"
)

// movingProcedures are those of the callee. The Raft variants have no takeover, so a callee that has
// moved must wait until the leader frees its single-owner procedure. The shared one shows the move
// without that wait.
var movingProcedures = []struct {
	kind, uri string
	invoke    wamp.Invoke
}{
	{singleOwnerCall, "scenario.moving.single", wamp.Single},
	{sharedCall, "scenario.moving.shared", wamp.Last},
}

var movingHeadlines = []Headline{
	{"shared procedure: the minority's calls fail for", "minority: shared calls fail for"},
	{"shared procedure: the majority's calls fail for", "majority: shared calls fail for"},
	{"single owner: the minority's calls fail for", "minority: single-owner calls fail for"},
	{"single owner: the majority's calls fail for", "majority: single-owner calls fail for"},
	{"longest wait for an acknowledgement", "longest wait for an acknowledgement"},
	{"longest wait for an event", "longest wait for an event"},
	{"acknowledged events lost, repeated or reordered", "acknowledged events lost, repeated or reordered"},
}

// movingRun is a run in which the nodes are split, while the clients can reach all of them.
type movingRun struct {
	lab        *lab
	groups     [][]int // by side
	clients    []*client.Client
	callers    [2]*client.Client
	publishers [2]*client.Client

	mu  sync.Mutex
	log movingLog
}

// movingClients returns a scenario whose only callee starts on the given side.
func movingClients(calleeSide int) func(context.Context, *lab) error {
	return func(ctx context.Context, l *lab) error {
		r, err := l.roles(ctx)
		if err != nil {
			return err
		}

		// Odd seeds put the leader into the majority, where it is more often.
		m := &movingRun{lab: l, groups: l.cell.Split.groups(r, int(l.cell.Seed%2))}
		defer func() { task.CloseAll(m.clients) }()
		if err := m.open(ctx, calleeSide); err != nil {
			return err
		}
		if err := m.run(ctx, r.leader); err != nil {
			return err
		}

		m.mu.Lock()
		defer m.mu.Unlock()
		for _, row := range m.log.rows() {
			l.raw.Add(row)
		}
		return m.log.check()
	}
}

// dial connects a client that starts on a node, and moves as kleeblatt's Go client does by default.
func (m *movingRun) dial(ctx context.Context, node int) (*client.Client, error) {
	cfg := m.lab.anywhere(node)
	cfg.MoveOnDrain = true
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}

	m.clients = append(m.clients, c)
	if c.URL() != cfg.URLs[0] {
		return nil, fmt.Errorf("a client did not reach %s", cfg.URLs[0])
	}
	return c, nil
}

// open connects the clients. On each side, the callee and the subscriber start on the first node,
// and the caller and the publisher on the second, if there is one.
func (m *movingRun) open(ctx context.Context, calleeSide int) error {
	callee, err := m.dial(ctx, m.groups[calleeSide][0])
	if err != nil {
		return err
	}
	for _, p := range movingProcedures {
		if _, err := callee.Register(ctx, p.uri, &client.RegisterOptions{Invoke: p.invoke}, nothing); err != nil {
			return err
		}
	}

	for side := range movingSideNames {
		nodes := m.groups[side]
		if err := m.subscribe(ctx, side, nodes[0]); err != nil {
			return err
		}

		for _, sender := range []**client.Client{&m.callers[side], &m.publishers[side]} {
			*sender, err = m.dial(ctx, nodes[min(1, len(nodes)-1)])
			if err != nil {
				return err
			}
		}
	}

	// With Raft, the other nodes apply the registrations and subscriptions after the response.
	return task.Pause(ctx, probeEvery)
}

func (m *movingRun) subscribe(ctx context.Context, side, node int) error {
	c, err := m.dial(ctx, node)
	if err != nil {
		return err
	}

	options := subscribeOptions(true)
	options.OnGap = func(client.Gap) { m.update(func() { m.log.gapNotices++ }) }
	_, err = c.SubscribeWith(ctx, movingTopic, options, func(e client.Event) {
		var from, number int
		if e.Payload.Decode(&from, &number) == nil {
			m.update(func() { m.log.received(side, from, number, m.lab.now()) })
		}
	})
	return err
}

// update changes the log.
func (m *movingRun) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
}

// run starts the load, cuts the network and heals it. It returns when the events have arrived, or
// have had enough time for that.
func (m *movingRun) run(ctx context.Context, leader int) error {
	l := m.lab
	cutAt := sidesLeadIn + l.faultJitter()
	healAt := cutAt + l.cell.Duration
	end := healAt + movingLeadOut

	l.began = time.Now()
	loadCtx, cancel := context.WithDeadline(ctx, l.began.Add(end+movingSettleTime))
	defer l.wg.Wait()
	defer cancel()

	for side := range movingSideNames {
		l.spawn(func() { l.every(loadCtx, 0, probeEvery, end, func(int) { m.call(loadCtx, side) }) })
		l.spawn(func() { l.every(loadCtx, 0, probeEvery, end, func(number int) { m.publish(loadCtx, side, number) }) })
	}

	cut := func() error {
		if l.hasLeader() && l.leader(ctx) != leader {
			return errors.New("the leader changed before the fault")
		}
		return l.net.Cut(m.groups...)
	}
	if err := l.changeNetwork(ctx, cutAt, "cut", m.groups, &m.log.cutAt, cut); err != nil {
		return err
	}
	if err := l.changeNetwork(ctx, healAt, "healed", m.groups, new(float64), l.net.Mend); err != nil {
		return err
	}

	l.wg.Wait()
	for isComplete := false; !isComplete && task.Pause(loadCtx, probeEvery) == nil; {
		m.update(func() { isComplete = m.log.lost() == 0 })
	}
	return nil
}

// call starts a call of each procedure.
func (m *movingRun) call(ctx context.Context, side int) {
	for _, procedure := range movingProcedures {
		m.lab.spawn(func() {
			p := probe{side: side, kind: procedure.kind, at: m.lab.now()}
			p.finish(timed(ctx, func(ctx context.Context) error {
				_, err := m.callers[side].Call(ctx, procedure.uri, client.Payload{}, nil)
				return err
			}))
			m.update(func() { m.log.calls = append(m.log.calls, p) })
		})
	}
}

// publish awaits one publication, so that the order of a publisher's events is defined.
func (m *movingRun) publish(ctx context.Context, side, number int) {
	_, err := m.publishers[side].Publish(ctx, movingTopic, client.Args(side, number),
		&client.PublishOptions{Once: true})

	p := probe{side: side, kind: "publication", at: dueAt(number)}
	p.finish((m.lab.now()-p.at)*1e3, err)
	m.update(func() { m.log.publications[side] = append(m.log.publications[side], p) })
}
