package compare

import (
	"context"
	"errors"
	"slices"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// idleCallees starts a node with n sessions that have not registered yet.
func (t *trial) idleCallees(ctx context.Context, n int) (startedProgram, []*client.BareSession, error) {
	c, err := t.launch(ctx, setup{})
	if err != nil {
		return c, nil, err
	}
	at, err := c.clientsAt(0, wamp.MsgPack, false)
	if err != nil {
		return c, nil, err
	}
	callees, err := at.openMany(ctx, n, func(int, *client.BareSession) error { return nil })
	return c, callees, err
}

// registerAll lets the first callee create a shared registration, and then all others join it at
// once.
func registerAll(callees []*client.BareSession) error {
	var m codec.Message
	for _, group := range [][]*client.BareSession{callees[:1], callees[1:]} {
		for _, b := range group {
			b.QueueRequest(func(dst []byte, request uint64) []byte {
				return codec.AppendRegister(dst, b.Serializer(), request,
					&codec.RegisterOptions{Invoke: wamp.RoundRobin}, "compare.work")
			})
			if err := b.Flush(); err != nil {
				return err
			}
		}
		for _, b := range group {
			if err := bare.Expect(b, wamp.Registered, &m); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitUnregistered waits until the first node has no registration.
func (p startedProgram) awaitUnregistered(ctx context.Context) error {
	return testbed.AwaitMetric(ctx, p.Cluster, 0, "kleeblatt_registrations", func(n float64) bool { return n == 0 })
}

// calleeGrowth measures the CPU time for a callee to register and leave among 8,000, relative to
// that among 2,000.
func (t *trial) calleeGrowth(ctx context.Context) ([]float64, error) {
	var used [2]time.Duration
	for i, n := range []int{t.scaled(2000), 4 * t.scaled(2000)} {
		c, callees, err := t.idleCallees(ctx, n)
		if err != nil {
			return nil, err
		}
		used[i], err = c.process(0).cost(func() error {
			if err := registerAll(callees); err != nil {
				return err
			}
			leave(callees)
			return c.awaitUnregistered(ctx)
		})
		if err != nil {
			return nil, err
		}
	}
	return []float64{used[1].Seconds() / used[0].Seconds() / 4}, nil
}

// calleesPerMarker is how many callees disconnect between two markers. A loop iteration handles
// more than that.
const calleesPerMarker = 50

// calleesLeave disconnects the 5,000 callees of one procedure while the node is suspended, so that
// it finds all connections closed at once. It returns the longest loop iteration, and the delay of
// an event that is published after the last disconnect.
//
// A loop serves sockets in the order in which they became ready, so a single probe would wait for
// all callees, however short the iterations are. Separate publishers therefore send markers between
// the disconnects. The node writes to their subscriber once per iteration, so the CPU time between
// two markers is an upper bound of an iteration.
func (t *trial) calleesLeave(ctx context.Context) ([]float64, error) {
	c, callees, err := t.idleCallees(ctx, t.scaled(5000))
	if err == nil {
		err = registerAll(callees)
	}
	if err != nil {
		return nil, err
	}
	probe, err := c.openProbe(ctx)
	if err != nil {
		return nil, err
	}
	at, err := c.clientsAt(0, wamp.MsgPack, false)
	if err != nil {
		return nil, err
	}
	groups := slices.Collect(slices.Chunk(callees, calleesPerMarker))
	publishers, err := at.openMany(ctx, len(groups), func(int, *client.BareSession) error { return nil })
	if err == nil {
		err = c.Pause(0)
	}
	if err != nil {
		return nil, err
	}
	for i, group := range groups {
		leave(group)
		if err := newStream(publishers[i], nil, probe.topic, 0).publish(1); err != nil {
			return nil, errors.Join(err, c.Resume(0))
		}
	}
	node := c.process(0)
	var longest time.Duration
	delay, err := node.cost(func() (err error) {
		longest, err = node.longestInterval(func() error { return c.Resume(0) }, probe.subscriber, len(groups))
		return err
	})
	if err != nil {
		return nil, err
	}
	afterwards, err := node.longestDelay(probe, func() error {
		if err := c.awaitUnregistered(ctx); err != nil {
			return err
		}
		return node.awaitIdle(ctx)
	})
	return []float64{max(1000*longest.Seconds(), afterwards), 1000 * delay.Seconds()}, err
}
