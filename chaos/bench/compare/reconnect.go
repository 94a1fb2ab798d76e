package compare

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync"
	"time"

	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/stats"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	// stormCallRate is the number of calls per second during a reconnect storm.
	stormCallRate = 500
	// stormAftermath is how long calls and alarms are still watched after the last client has
	// joined.
	stormAftermath = time.Second
)

// reconnectStorm lets 5,000 clients join the first of two nodes over TLS at once, while callers at
// the second node call callees at the first. It returns the percentage of failed calls, the number
// of clients that have no session afterwards, the number of nodes that raised the partition alarm,
// and the length of the storm in seconds.
func (t *trial) reconnectStorm(ctx context.Context) ([]float64, error) {
	c, err := t.launch(ctx, setup{nodes: 2, clientTLS: rsaCertificate})
	if err != nil {
		return nil, err
	}
	l := c.aim(&row{load: calls.with(func(l *load) {
		l.URLs, l.ReceiverURLs, l.Rate, l.Duration = c.URLs[1:], c.URLs[:1], stormCallRate, experimentTime
	})})

	var background sync.WaitGroup
	storm, stop := context.WithCancel(ctx)
	defer background.Wait()
	defer stop()
	var report *bench.Report
	var loadErr error
	background.Go(func() {
		report, loadErr = t.generate(storm, l)
		stop()
	})
	alarmed := make([]float64, len(c.URLs))
	for node := range alarmed {
		background.Go(func() {
			if systems.AwaitMetric(storm, c.Cluster, node, `kleeblatt_alarm{name="partition"}`, func(n float64) bool {
				return n > 0
			}) == nil {
				alarmed[node] = 1
			}
		})
	}

	n := t.scaled(5000)
	var sessions []float64
	var took time.Duration
	if err = systems.AwaitMetric(storm, c.Cluster, 1, "kleeblatt_realm_calls_total", func(n float64) bool {
		return n > stormCallRate/5
	}); err == nil {
		took = t.joinAtOnce(ctx, c, n)
		task.Pause(ctx, stormAftermath)
		sessions, err = systems.Series(ctx, c.Cluster, 0, "kleeblatt_sessions")
	}
	stop()
	background.Wait()
	if err = cmp.Or(loadErr, err); err != nil {
		return nil, err
	}
	failed := report.Failed
	report.Failed = 0 // these calls got an error response: they are the figure, and not a fault of the run
	result := Result{Round: t.round, What: t.what, Program: c.System.Name, Report: report}
	if !report.Clean() {
		result.Error = notClean(report)
	}
	t.record(result)
	if result.Error != "" {
		return nil, errLoadFailed
	}
	dropped := max(0, float64(n+l.Receivers)-sessions[0])
	return []float64{100 * float64(failed) / float64(report.Sent), dropped, stats.Sum(alarmed), took.Seconds()}, nil
}

// joinAtOnce opens n sessions over TLS at the first node, and returns the time until all have
// joined or failed.
func (t *trial) joinAtOnce(ctx context.Context, c startedProgram, n int) time.Duration {
	dialer, address := tls.Dialer{Config: trust(c.System.Files["cert.pem"])}, c.Fill(0, "{host}:{status}")
	join := func() error {
		conn, err := dialer.DialContext(ctx, "tcp", address) // here, because the client's own dial gives up after 10 s
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		o, err := client.NewBareSessionOpener(client.Config{
			Realm: c.System.Realm,
			Dial:  func(context.Context) (net.Conn, error) { return conn, nil },
		})
		if err == nil {
			_, err = o.Open(ctx, 0, client.BareOptions{ReadBufferBytes: 1 << 10})
		}
		return err
	}
	var joins sync.WaitGroup
	var firstFailure sync.Once
	began := time.Now()
	for range n {
		joins.Go(func() {
			if err := join(); err != nil { // it shows in the node's number of sessions
				firstFailure.Do(func() { fmt.Fprintln(t.Progress, "  a client could not join:", err) })
			}
		})
	}
	joins.Wait()
	return time.Since(began)
}
