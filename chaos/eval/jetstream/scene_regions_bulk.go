//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

const (
	transferEvents, transferEventBytes = 6000, 4000
	transferTopics                     = 40

	pageCount         = 900
	pageAbsence       = 10 * time.Second
	pageEventInterval = 20 * time.Millisecond

	// bystanderCommand is the internal command for a client that must not share a process with the
	// load.
	bystanderCommand = "bystander"
)

func (r *regionRun) dial(ctx context.Context, node int) (*client.Client, error) {
	return client.Dial(ctx, []string{r.cluster.URLs[node]}, &client.Options{Serializer: client.MsgPack})
}

// measureTransfers runs each transfer twice and keeps the second time, because the first includes
// TCP's slow start.
func (r *regionRun) measureTransfers(ctx context.Context, result *results.RegionsResult) (err error) {
	for i, took := range []*time.Duration{
		&result.PlainTransfer, &result.PlainTransfer, &result.KeptTransfer, &result.KeptTransfer,
	} {
		*took, err = r.transfer(ctx, fmt.Sprint("bulk", i, "."), took == &result.KeptTransfer)
		if err != nil {
			return err
		}
	}
	return nil
}

// transfer returns the time until all events are acknowledged, and delivered in another region.
func (r *regionRun) transfer(ctx context.Context, prefix string, keep bool) (time.Duration, error) {
	subscriber, err := r.dial(ctx, 1)
	if err != nil {
		return 0, err
	}
	defer subscriber.Close()
	events := newCountdown(transferEvents)
	publishers := make([]*client.Client, transferTopics)
	defer task.CloseAll(publishers)
	err = task.Each(transferTopics, func(i int) (err error) {
		publishers[i], err = r.dial(ctx, 0)
		if err == nil {
			_, err = subscriber.Subscribe(ctx, fmt.Sprint(prefix, i), &client.SubscribeOptions{NoKeep: !keep},
				func(*client.Event) { events.count() })
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	task.Pause(ctx, warmUp) // until the plain subscriptions have spread
	payload := strings.Repeat("x", transferEventBytes)
	began := time.Now()
	err = task.Each(transferEvents, func(i int) error {
		topic := i % transferTopics
		return publishers[topic].Publish(ctx, fmt.Sprint(prefix, topic), &client.PublishOptions{NoOnce: true}, payload)
	})
	if err == nil {
		err = events.wait(ctx)
	}
	return time.Since(began), err
}

// measureCatchUp disconnects the pages of one region while another region publishes, and lets them
// return together.
func (r *regionRun) measureCatchUp(ctx context.Context, result *results.RegionsResult) error {
	const missed = int(pageAbsence / pageEventInterval)
	backend, err := r.dial(ctx, 1)
	if err != nil {
		return err
	}
	events := newCountdown(pageCount * missed)
	returned := make(chan struct{})
	pages := make([]page, pageCount)
	if err := task.Parallel(pageCount, 100, func(i int) error {
		return pages[i].open(ctx, r.cluster.addresses(0)[0], returned, events)
	}); err != nil {
		return err
	}
	task.Pause(ctx, time.Second)
	for i := range pages {
		(*pages[i].conn.Load()).Close()
	}
	left := r.now()
	err = task.Each(missed, func(i int) error {
		r.sleepUntil(ctx, left+time.Duration(i)*pageEventInterval)
		return backend.Publish(ctx, "prices", &client.PublishOptions{NoOnce: true, NoWait: true}, i)
	})
	if err != nil {
		return err
	}
	result.BystanderWait, err = besideBystander(ctx, r.cluster.URLs[0], func() error {
		began := time.Now()
		close(returned)
		err := events.wait(ctx)
		result.CatchUp = time.Since(began)
		return err
	})
	return err
}

// page is a subscriber that can reconnect only when the run allows it.
type page struct{ conn atomic.Pointer[net.Conn] }

func (p *page) open(ctx context.Context, address string, returned <-chan struct{}, events *countdown) error {
	connect := func(ctx context.Context) (net.Conn, error) {
		if p.conn.Load() != nil {
			select {
			case <-returned:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		conn, err := net.Dial("tcp", address)
		p.conn.Store(&conn)
		return conn, err
	}
	c, err := client.Dial(ctx, nil, &client.Options{Connect: connect, Notify: func(client.Notice) {}})
	if err != nil {
		return err
	}
	options := client.SubscribeOptions{Keep: true, OnGap: client.GapFunc(func(gap client.Gap) {
		events.fail(gap.Reason, gap.Complete)
	})}
	_, err = c.Subscribe(ctx, "prices", &options, func(*client.Event) { events.count() })
	return err
}

// besideBystander returns the longest wait of another client while load runs.
func besideBystander(ctx context.Context, url string, load func() error) (longest time.Duration, err error) {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", bystanderCommand, url)
	cmd.Stderr = os.Stderr
	input, _ := cmd.StdinPipe() // these fail only if the command has other pipes, or Start fails too
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	defer cmd.Wait()
	if _, err = fmt.Fscanln(output); err == nil {
		err = load()
	}
	input.Close()
	if err == nil {
		_, err = fmt.Fscan(output, &longest)
	}
	return longest, err
}

// runBystander prints an empty line when it is connected, and publishes until its input ends. It
// then prints the longest wait for an acknowledgement, in nanoseconds.
func runBystander(ctx context.Context, url string) error {
	c, err := client.Dial(ctx, []string{url}, nil)
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	fmt.Println()
	var longest time.Duration
	for task.Pause(running, 2*time.Millisecond) == nil {
		began := time.Now()
		if _, err := c.PublishAcknowledged(ctx, "unused", &client.PublishOptions{NoOnce: true}); err != nil {
			return err
		}
		longest = max(longest, time.Since(began))
	}
	fmt.Println(int64(longest))
	return nil
}
