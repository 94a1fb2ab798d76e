package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

const sharedTopic = "app.public.values"

type scene struct {
	name            string
	eventBytes      int
	eventsPerSecond int
	slowRates       []int // the bytes per second of each slow viewer
	otherViewers    int   // healthy viewers besides the one that is measured
	hasTopicPerUser bool  // the healthy viewer gets small events on a topic of its own
	settings        string
}

var scenes = []scene{
	{name: "800 KB/s, one viewer reads 200 KB/s", eventBytes: 16_000, eventsPerSecond: 50, slowRates: []int{200_000}},
	{
		name:       "200 KB/s to 200 viewers, 20 of them slow",
		eventBytes: 40_000, eventsPerSecond: 5, slowRates: rates(20, 20_000, 5000), otherViewers: 179,
		settings: "limits: {outbox: 1MiB}\n",
	},
	{
		name:       "a topic per user, one gets 800 KB/s and reads 200 KB/s",
		eventBytes: 40_000, eventsPerSecond: 20, slowRates: []int{200_000}, hasTopicPerUser: true,
	},
	{name: "6 MB/s, one viewer reads 200 KB/s", eventBytes: 120_000, eventsPerSecond: 50, slowRates: []int{200_000}},
	{name: "6 MB/s, one viewer reads 1 MB/s", eventBytes: 120_000, eventsPerSecond: 50, slowRates: []int{1_000_000}},
	{name: "6 MB/s, 20 slow viewers", eventBytes: 120_000, eventsPerSecond: 50, slowRates: rates(20, 20_000, 15_000)},
}

func rates(count, lowest, step int) (list []int) {
	for i := range count {
		list = append(list, lowest+i*step)
	}
	return list
}

func (s scene) topicOf(user string) string {
	if s.hasTopicPerUser {
		return "app.user." + user
	}
	return sharedTopic
}

// measure returns the healthy viewer's worst delay, counted from the time at which an event was
// due.
func (s scene) measure(
	ctx context.Context,
	start starter,
	dir string,
	index int,
	duration time.Duration,
) (time.Duration, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	srv, err := start(ctx, dir, index, s.settings)
	if err != nil {
		return 0, err
	}
	defer srv.stop()

	var received atomic.Int64
	if err := s.connectViewers(ctx, srv, func() { received.Add(1) }); err != nil {
		return 0, err
	}
	publish, err := srv.connectBackend(ctx)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	dueAt := func(event int64) time.Time {
		return began.Add(time.Duration(event) * time.Second / time.Duration(s.eventsPerSecond))
	}
	failed := make(chan error, 1)
	go func() { failed <- s.feed(ctx, publish, dueAt) }()

	// The oldest missing event shows the delay, also if it never arrives.
	var worst time.Duration
	for time.Since(began) < duration {
		select {
		case err := <-failed:
			return 0, fmt.Errorf("the backend: %w", err)
		case <-time.After(5 * time.Millisecond):
			worst = max(worst, time.Since(dueAt(received.Load())))
		}
	}
	return worst, nil
}

func (s scene) connectViewers(ctx context.Context, srv server, onHealthyEvent func()) error {
	if err := srv.connectViewer(ctx, "healthy", s.topicOf("healthy"), 0, onHealthyEvent); err != nil {
		return err
	}

	for i, rate := range append(make([]int, s.otherViewers), s.slowRates...) {
		user := fmt.Sprint("user", i)
		if err := srv.connectViewer(ctx, user, s.topicOf(user), rate, func() {}); err != nil {
			return err
		}
	}
	return nil
}

func (s scene) feed(ctx context.Context, publish publisher, dueAt func(event int64) time.Time) error {
	text := strings.Repeat("x", s.eventBytes)
	for event := int64(0); ; event++ {
		if err := task.Pause(ctx, time.Until(dueAt(event))); err != nil {
			return err
		}

		if err := publish(s.topicOf("user0"), text); err != nil {
			return err
		}
		if s.hasTopicPerUser {
			if err := publish(s.topicOf("healthy"), "x"); err != nil {
				return err
			}
		}
	}
}

// line dials connections that are read at a fixed rate, or at full speed if the rate is 0.
type line struct{ bytesPerSecond int }

func (l line) Dial(network, address string) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, 5*time.Second)
	if err != nil || l.bytesPerSecond == 0 {
		return conn, err
	}

	if err := conn.(*net.TCPConn).SetReadBuffer(32 << 10); err != nil {
		conn.Close()
		return nil, err
	}
	return &slowConn{Conn: conn, bytesPerSecond: l.bytesPerSecond}, nil
}

type slowConn struct {
	net.Conn
	bytesPerSecond int
	nextReadAt     time.Time
}

func (c *slowConn) Read(b []byte) (int, error) {
	time.Sleep(time.Until(c.nextReadAt))
	n, err := c.Conn.Read(b[:min(len(b), c.bytesPerSecond/20)])
	c.nextReadAt = time.Now().Add(time.Duration(n) * time.Second / time.Duration(c.bytesPerSecond))
	return n, err
}
