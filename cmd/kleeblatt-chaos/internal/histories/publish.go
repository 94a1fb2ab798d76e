package histories

import (
	"context"
	"strconv"
	"strings"
	"time"

	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	publishBenchNodes    = 3
	publishBenchRooms    = 1000
	publisherCount       = 6
	inFlightPerPublisher = 16 // the number of concurrent publications of each publisher

	// These are the numbers of publications per room. The warm-up fills each room's history, so
	// that each measured publication displaces an old event.
	warmUpEventsPerRoom   = 60
	measuredEventsPerRoom = 150
)

// BenchmarkPublish measures the cost of publishing with the Once (deduplication) option, both to
// chat rooms with a history and to topics without one in the same realm.
func BenchmarkPublish(ctx context.Context, t *Trial) error {
	c, err := t.startCluster(ctx, systems.Pinned(""), publishBenchNodes, "")
	if err != nil {
		return err
	}
	defer c.Kill()
	clients, err := dialClients(ctx, c.URLs, publisherCount)
	if err != nil {
		return err
	}
	defer task.CloseAll(clients)
	rooms := t.scaledCount(publishBenchRooms)
	if err := publishDeduplicated(ctx, clients, "room.", rooms, warmUpEventsPerRoom*rooms); err != nil {
		return err
	}
	c.awaitIdle(ctx)
	for _, row := range []struct{ name, prefix string }{{"with history", "room."}, {"without history", "typing."}} {
		count := measuredEventsPerRoom * rooms
		cpuAtStart := c.CPUs()
		began := time.Now()
		if err := publishDeduplicated(ctx, clients, row.prefix, rooms, count); err != nil {
			return err
		}
		t.recordMeasurement(row.name+": publications per second", float64(count)/time.Since(began).Seconds())
		c.awaitIdle(ctx)
		t.recordMeasurement(row.name+": per CPU-second of the nodes", float64(count)/(c.CPUs()-cpuAtStart).Seconds())
	}
	return nil
}

// publishDeduplicated publishes count events to the topics in rotation. Every client publishes to
// every topic.
func publishDeduplicated(ctx context.Context, clients []*client.Client, prefix string, topics, count int) error {
	ctx, cancel := context.WithTimeout(ctx, nodeWaitTimeout)
	defer cancel()
	text := strings.Repeat("x", 100)
	options := &client.PublishOptions{Once: true}
	writers := len(clients) * inFlightPerPublisher
	return task.Parallel(writers, writers, func(writer int) error {
		for n := writer * count / writers; n < (writer+1)*count/writers; n++ {
			if err := clients[writer%len(clients)].Publish(ctx, prefix+strconv.Itoa(n%topics), options, text); err !=
				nil {
				return err
			}
		}
		return nil
	})
}
