package compare

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/eval/scenario"
	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

const (
	// Idle nodes are measured for idleTime, after idleSettle.
	idleTime   = 15 * time.Second
	idleSettle = 10 * time.Second
	// visitors is the number of clients that connect, subscribe and leave concurrently.
	visitors = 256
	// subscribeWindow is the number of SUBSCRIBE requests in flight per client, and perHolder its
	// final subscription count.
	subscribeWindow = 256
	perHolder       = 50_000

	tableTopics = 200_000
)

// idleNodes measures the CPU use of a node in a cluster without clients, in percent.
func idleNodes(n int) func(*trial, context.Context) ([]float64, error) {
	return func(t *trial, ctx context.Context) ([]float64, error) {
		c, err := t.launch(ctx, setup{nodes: n})
		if err != nil {
			return nil, err
		}
		if err := task.Pause(ctx, idleSettle); err != nil {
			return nil, err
		}
		used, err := cpuTimeDuring(c.PIDs(), func() error { return task.Pause(ctx, idleTime) })
		return []float64{100 * used.Seconds() / idleTime.Seconds() / float64(n)}, err
	}
}

// idleSessions measures the growth of a new node's resident memory for each of n idle sessions, in
// KB.
func idleSessions(p program, n int) func(*trial, context.Context) ([]float64, error) {
	return func(t *trial, ctx context.Context) ([]float64, error) {
		s, err := systems.Load("single")
		if err != nil {
			return nil, err
		}
		p.open(s)
		c, err := t.start(ctx, s, 1, 1)
		t.own(c)
		if err != nil {
			return nil, err
		}
		w := row{what: t.what, load: load{Flow: bench.Idle, Sessions: t.scaled(n), Duration: idleSettle}}
		result, err := t.measure(ctx, t.round, &w, startedProgram{c, &p})
		if err != nil || result.Error != "" {
			return nil, cmp.Or(err, errLoadFailed)
		}
		return []float64{float64(result.Report.Routers.Grown) / float64(w.load.Sessions) / 1000}, nil
	}
}

// sessionChurn measures the sessions per CPU second of seven nodes, relative to one.
func (t *trial) sessionChurn(ctx context.Context) ([]float64, error) {
	var rates []float64
	for _, nodes := range []int{7, 1} {
		c, err := t.launch(ctx, setup{nodes: nodes})
		if err != nil {
			return nil, err
		}
		rate, err := churnRate(ctx, c.Cluster, 2*t.Duration)
		if err != nil {
			return nil, err
		}
		rates = append(rates, rate)
	}
	return []float64{rates[0] / rates[1]}, nil
}

// churnRate measures how many sessions per CPU second can connect, subscribe to a new topic and
// disconnect.
func churnRate(ctx context.Context, c *systems.Cluster, d time.Duration) (perSecond float64, err error) {
	o, err := opener(c.URLs, c.System.Realm)
	if err != nil {
		return 0, err
	}
	cpu := c.CPUs()
	end := time.Now().Add(d)
	var all atomic.Int64
	err = task.Parallel(visitors, visitors, func(i int) error {
		for n := 0; time.Now().Before(end); n++ {
			b, err := o.Open(ctx, i+n, client.BareOptions{ReadBufferBytes: 1 << 10})
			if err == nil {
				err = subscribe(b, fmt.Sprintf("compare.visit.%d.%d", i, n))
				b.Close()
			}
			if err != nil {
				return err
			}
			all.Add(1)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	if err := task.Pause(ctx, time.Second/2); err != nil { // include the peers' pending table updates
		return 0, err
	}
	return float64(all.Load()) / (c.CPUs() - cpu).Seconds(), nil
}

// joinTime measures the seconds until a fourth node is ready, in a cluster with a large table.
func (t *trial) joinTime(ctx context.Context) ([]float64, error) {
	c, err := t.launch(ctx, setup{nodes: 3})
	if err != nil {
		return nil, err
	}
	holders, err := subscribeMany(ctx, c.Cluster, t.scaled(tableTopics), func(i int) (string, wamp.Match) {
		return fmt.Sprintf("compare.topic.%d", i), wamp.Exact
	})
	defer leave(holders)
	if err != nil {
		return nil, err
	}
	if err := task.Pause(ctx, time.Second); err != nil {
		return nil, err
	}
	began := time.Now()
	more, err := c.Further()
	defer more.Stop()
	if err == nil {
		err = more.Ready(ctx, len(c.URLs))
	}
	return []float64{time.Since(began).Seconds()}, err
}

func opener(urls []string, realm string) (*client.BareSessionOpener, error) {
	return client.NewBareSessionOpener(client.Config{URLs: urls, Realm: realm, Serializer: wamp.MsgPack})
}

// subscribeMany subscribes to n topics through clients that are spread over all nodes. The caller
// disconnects them with leave.
func subscribeMany(
	ctx context.Context,
	c *systems.Cluster,
	n int,
	topic func(i int) (string, wamp.Match),
) (holders []*client.BareSession, err error) {
	o, err := opener(c.URLs, c.System.Realm)
	for i := 0; i < n && err == nil; i += perHolder {
		var b *client.BareSession
		b, err = o.Open(ctx, i/perHolder, client.BareOptions{})
		if err != nil {
			break
		}
		holders = append(holders, b)
		err = subscribePipelined(b, min(perHolder, n-i), func(k int) (string, wamp.Match) { return topic(i + k) })
	}
	if err == nil {
		err = scenario.Complete(ctx, c)
	}
	return holders, err
}

func leave(holders []*client.BareSession) {
	for _, b := range holders {
		b.Close()
	}
}

// subscribePipelined subscribes a session to n topics, with at most subscribeWindow requests in
// flight, and waits for all responses.
func subscribePipelined(b *client.BareSession, n int, topic func(i int) (string, wamp.Match)) error {
	var m codec.Message
	for sent, confirmed := 0, 0; confirmed < n; {
		if sent < n && sent-confirmed < subscribeWindow {
			uri, match := topic(sent)
			if _, err := bare.Subscribe(b, uri, codec.SubscribeOptions{Match: match}); err != nil {
				return err
			}
			sent++
			continue
		}
		if err := bare.Expect(b, wamp.Subscribed, &m); err != nil {
			return err
		}
		confirmed++
	}
	return nil
}
