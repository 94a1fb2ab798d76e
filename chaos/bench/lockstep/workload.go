package lockstep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	roomPrefix  = "room."
	roomSize    = 10
	historySize = 50

	// stride is a prime that takes consecutive operations to unrelated users.
	stride = 7919
	// tailRounds follow the last operation of a step, for the work that the nodes defer.
	tailRounds = 16
	// stuckRounds without a new operation fail a step.
	stuckRounds = 10_000
	// expiryRoundTime replaces roundTime while the topics of closed pages expire.
	expiryRoundTime = 250 * time.Millisecond
)

// Step is a part of the workload. The operations are those of chaos/bench/app.
type Step string

// The steps, in the order of [Steps].
const (
	LoadPages     Step = "load pages"
	PostEvents    Step = "post events"
	FillHistories Step = "fill histories"
	ClosePages    Step = "close pages"
	JoinRooms     Step = "join rooms"
	SendMessages  Step = "send messages"
)

// Steps run once each, in this order.
var Steps = []Step{LoadPages, PostEvents, FillHistories, ClosePages, JoinRooms, SendMessages}

// operations are the work of a step.
type operations struct {
	count      int
	deliveries int // that each must cause
	client     func(i int) *client
	begin      func(i int, cl *client)
}

func inbox(page int) string { return fmt.Sprint("user.u", page) }

// pageTopics have 1, 2, 10, 100 and all pages, which arrive at different times.
func (c *Cluster) pageTopics(page int) []string {
	group := func(name string, size int) string { return fmt.Sprint("group.", name, page%(c.cfg.Pages/size)) }
	return []string{inbox(page), group("pair", 2), group("team", 10), group("company", 100), "public.notices"}
}

func (c *Cluster) roomOf(user int) string {
	return fmt.Sprint(roomPrefix, "r", user%(len(c.members)/roomSize))
}

func (c *Cluster) operationsOf(step Step) operations {
	pages := len(c.pages)
	page := func(i int) *client { return &c.pages[i%pages] }
	member := func(i int) *client { return &c.members[i%len(c.members)] }

	switch step {
	case LoadPages:
		return operations{pages, 0, page, func(i int, cl *client) { c.open(cl, c.pageTopics(i)) }}
	case PostEvents:
		return operations{2 * pages, 1, page, func(i int, cl *client) { c.publish(cl, inbox(i*stride%pages), false) }}
	case FillHistories:
		events := historySize * len(c.members) / roomSize
		return operations{events, 0, page, func(i int, cl *client) { c.publish(cl, c.roomOf(i), false) }}
	case ClosePages:
		return operations{pages, 0, page, func(_ int, cl *client) { cl.close() }}
	case JoinRooms:
		return operations{len(c.members), 0, member, func(_ int, cl *client) { c.joinRoom(cl) }}
	default:
		sender := func(i int) *client { return member(i * stride) }
		return operations{2 * pages, roomSize, sender, func(_ int, cl *client) {
			c.publish(cl, c.roomOf(cl.user), true)
		}}
	}
}

func (c *Cluster) joinRoom(cl *client) {
	room := c.roomOf(cl.user)
	profile := map[string]any{"name": fmt.Sprint("u", cl.user), "status": "online"}
	c.open(cl, []string{room}, func() [][]byte {
		return cl.session.JoinRoom(room, cl.lastSubscription, historySize, profile)
	})
}

// Run runs a step. It fails at any refusal, gap, incomplete history or wrong number of events.
func (c *Cluster) Run(ctx context.Context, step Step) (Cost, error) {
	ops := c.operationsOf(step)
	c.events = 0
	c.meter.start()
	writesBefore, bytesBefore := c.linkTotals()

	if err := c.runOperations(ctx, ops); err != nil {
		return Cost{}, fmt.Errorf("%s: %w", step, err)
	}
	if want := ops.count * ops.deliveries; c.events != want {
		return Cost{}, fmt.Errorf("%s: the clients have received %d events instead of %d", step, c.events, want)
	}
	writes, bytes := c.linkTotals()

	if step == ClosePages {
		for ctx.Err() == nil && c.world.Nodes[0].Cluster().Roster().Topics() > 0 {
			c.runRound(expiryRoundTime)
		}
	}

	n := float64(ops.count)
	return Cost{
		CPU:          c.meter.stop() / n,
		ClusterLoop:  microseconds(c.meter.inClusterLoops) / float64(c.cfg.Nodes) / n,
		ClientWrites: float64(c.meter.clientWrites) / n,
		LinkWrites:   (writes - writesBefore) / n,
		LinkBytes:    (bytes - bytesBefore) / n,
	}, ctx.Err()
}

func (c *Cluster) runOperations(ctx context.Context, ops operations) error {
	next := 0
	lastBegin := c.round

	for next < ops.count || c.running > 0 || c.round-lastBegin < tailRounds {
		end := min(next+c.cfg.batch()*c.cfg.Nodes, ops.count)
		for ; next < end && !ops.client(next).isBusy; next++ {
			ops.begin(next, ops.client(next))
			lastBegin = c.round
		}

		c.runRound(roundTime)
		if err := cmp.Or(c.err, ctx.Err()); err != nil {
			return err
		}
		if c.round-lastBegin > stuckRounds {
			return errors.New("a request has no response")
		}
	}
	return nil
}
