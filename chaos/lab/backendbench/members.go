package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/transport/client"
)

const (
	roomCount = 1000
	// joinGoroutines is how many clients make their first connection at a time.
	joinGoroutines = 256
	pollInterval   = 50 * time.Millisecond
)

// members counts what the clients observe.
type members struct {
	count, roomsEach int
	// subscribed is the number of subscriptions that the clients' current sessions hold.
	subscribed, revoked, events atomic.Int64
}

func userName(i int) string { return fmt.Sprint("user", i) }

func roomTopic(i int) string { return fmt.Sprint("app.room.", i%roomCount) }

// join connects one client, which ends with the process.
func (m *members) join(ctx context.Context, urls []string, i int) error {
	token := certs.Token(tokenSecret, fmt.Sprintf(`{"sub":%q,"exp":%d}`, userName(i), time.Now().Add(time.Hour).Unix()))
	var held atomic.Int64
	c, err := client.Dial(ctx, testbed.Rotate(urls, i), &client.Options{
		Login: client.Token(func(context.Context) (string, error) { return token, nil }),
		Notify: func(n client.Notice) {
			switch n.Kind {
			case client.Subscribed:
				held.Add(1)
				m.subscribed.Add(1)
			case client.Lost:
				m.subscribed.Add(-held.Swap(0))
			case client.Revoked:
				m.revoked.Add(1)
			}
		},
	})
	for room := 0; room < m.roomsEach && err == nil; room++ {
		_, err = c.Subscribe(ctx, roomTopic(i*m.roomsEach+room), &client.SubscribeOptions{NoKeep: true},
			func(*client.Event) { m.events.Add(1) })
	}
	return err
}

// awaitAll waits until a counter has reached one for each subscription.
func (m *members) awaitAll(ctx context.Context, counter *atomic.Int64, name string) error {
	want := int64(m.count * m.roomsEach)
	if !task.Within(ctx, 2*subscribeGoal, pollInterval, func() bool { return counter.Load() == want }) {
		return fmt.Errorf("the clients have %d of %d %s, and %d subscriptions were revoked",
			counter.Load(), want, name, m.revoked.Load())
	}
	return nil
}
