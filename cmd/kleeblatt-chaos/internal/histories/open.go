package histories

import (
	"context"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	openRoomsNodeCount   = 8
	openRoomsRoomCount   = 100_000
	openRoomsClientCount = 10_000
	// openRoomsRestartCount is the number of nodes that the rolling restart covers. Restarting the
	// others would only repeat the same steps.
	openRoomsRestartCount = 2
	// roomSubscribeTimeout is how long a client waits for its subscription to a room.
	roomSubscribeTimeout = time.Minute
)

// clientGroup holds the clients of one test case of the Open benchmark, and their measurements
// summed over all bursts. In a burst, all clients open a chat room at once.
type clientGroup struct {
	cluster cluster
	chat    chatContent
	clients []*client.Client

	burstCount                      int
	totalWallTime, totalNodeCPUTime time.Duration
	faultyReads                     faultyReadCounts
}

// BenchmarkOpenRooms measures how long connected clients take to subscribe to one chat room each
// and read its history, all at once.
func BenchmarkOpenRooms(ctx context.Context, t *Trial) error {
	c, err := t.startCluster(ctx, systems.Pinned(""), openRoomsNodeCount, "")
	if err != nil {
		return err
	}
	defer c.Kill()
	ch := chatContent{roomCount: t.scaledCount(openRoomsRoomCount), messagesPerRoom: 2, messageBytes: 100}
	if err := ch.publishMessages(ctx, c); err != nil {
		return err
	}
	const frozen = openRoomsNodeCount - 1
	for _, scene := range []struct {
		name string
		urls []string
		play func(*clientGroup) error
	}{
		{"all up", c.URLs, func(cr *clientGroup) error {
			cr.openRoomsAtOnce(ctx, func() {})
			return nil
		}},
		{"rolling restart", c.URLs, func(cr *clientGroup) error { return cr.rollingRestart(ctx) }},
		// No client connects to the frozen (suspended) node, because such a client would only
		// measure its own silence timeout.
		{"one frozen", c.URLs[:frozen], func(cr *clientGroup) error {
			if err := c.Pause(frozen); err != nil {
				return err
			}
			cr.openRoomsAtOnce(ctx, func() {})
			return nil
		}},
	} {
		pageClients, err := dialClients(ctx, scene.urls, t.scaledCount(openRoomsClientCount))
		if err != nil {
			return err
		}
		c.awaitIdle(ctx)
		cr := &clientGroup{cluster: c, chat: ch, clients: pageClients}
		err = scene.play(cr)
		task.CloseAll(pageClients)
		if err != nil {
			return err
		}
		t.recordMeasurement(scene.name+": seconds per burst", cr.totalWallTime.Seconds()/float64(cr.burstCount))
		t.recordMeasurement(scene.name+": CPU-seconds of the nodes",
			cr.totalNodeCPUTime.Seconds()/float64(cr.burstCount))
		cr.faultyReads.recordInTrial(t, scene.name, len(scene.urls) < openRoomsNodeCount)
	}
	return ctx.Err()
}

// rollingRestart restarts nodes one after another, and makes all clients open a chat room during
// each restart. For the first node the clients open their rooms while it is shutting down, and for
// the second node while it is starting up.
func (cr *clientGroup) rollingRestart(ctx context.Context) error {
	for node := range openRoomsRestartCount {
		stopped := make(chan struct{})
		restarted := make(chan error)
		go func() { restarted <- cr.cluster.restart(ctx, node, func() { close(stopped) }) }()
		if node%2 == 1 {
			<-stopped
		}
		var err error
		cr.openRoomsAtOnce(ctx, func() { err = <-restarted })
		if err != nil {
			return err
		}
	}
	return nil
}

// openRoomsAtOnce makes all clients subscribe at once, each to a chat room that is new to that
// client. After measuring the time, openRoomsAtOnce calls done, checks the histories that the
// clients received, and unsubscribes the clients.
func (cr *clientGroup) openRoomsAtOnce(ctx context.Context, done func()) {
	openCtx, cancel := context.WithTimeout(ctx, roomSubscribeTimeout)
	defer cancel()
	subscriptions := make([]*roomSubscription, len(cr.clients))
	cpuAtStart := cr.cluster.CPUs()
	began := time.Now()
	task.Each(len(subscriptions), func(i int) error {
		subscriptions[i] = openRoom(openCtx, cr.clients[i], (cr.burstCount*len(subscriptions)+i)%cr.chat.roomCount)
		return nil
	})
	cr.totalWallTime += time.Since(began)
	cr.totalNodeCPUTime += cr.cluster.CPUs() - cpuAtStart
	cr.burstCount++
	done()
	cr.faultyReads.awaitAndCount(ctx, subscriptions, cr.chat.messagesPerRoom)
	task.Each(len(subscriptions), func(i int) error {
		if subscriptions[i].err == nil {
			subscriptions[i].subscription.Unsubscribe(openCtx)
		}
		return nil
	})
	cr.cluster.awaitIdle(ctx)
}
