package client

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// dialForCounting returns a client and its router's end of the connection. Until the end of the
// test, the process uses one CPU, so that the counts do not depend on the machine.
func dialForCounting(t *testing.T) (*Client, *line) {
	if runtime.GOOS == "windows" {
		t.Skip("each write takes a goroutine on Windows")
	}
	cpus := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(cpus) })

	f := newFake(t)
	joined := make(chan *line)
	tale(t, func() { joined <- f.welcome() })
	c, _ := dial(t, Config{NoReconnect: true}, f)

	router := <-joined
	t.Cleanup(func() { router.Close() })
	return c, router
}

// growthOf returns how much a metric of the runtime grows during f.
func growthOf(metric string, f func()) int {
	samples := []metrics.Sample{{Name: metric}, {Name: metric}}
	metrics.Read(samples[:1])
	f()
	metrics.Read(samples[1:])
	return int(samples[1].Value.Uint64() - samples[0].Value.Uint64())
}

const createdGoroutines = "/sched/goroutines-created:goroutines"

func TestCalleeReusesGoroutines(t *testing.T) {
	const calls = 500
	c, router := dialForCounting(t)
	tale(t, func() {
		router.expect(`[64,1,`)
		router.sendf(`[65,1,7]`)
	})
	_, err := c.Register(patient(t), "p", nil, func(context.Context, *Invocation) (Payload, error) {
		return Payload{}, nil
	})
	if err != nil {
		t.Fatal(err)
	}

	created := growthOf(createdGoroutines, func() {
		for id := 1; id <= calls; id++ {
			router.sendf(`[68,%d,7,{}]`, id)
			router.expect(fmt.Sprintf(`[70,%d,`, id))
		}
	})

	if created > calls/10 {
		t.Errorf("%d calls in a row have started %d goroutines, want only a few", calls, created)
	}
}

func TestGoroutinesOfABurstEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const jobs = 100
		c, err := newClient(Config{URLs: []string{"ws://127.0.0.1/ws"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.cancel(ErrClosed)

		var finished atomic.Int32
		allStarted := make(chan struct{})
		for i := range jobs {
			c.runOnIdleGoroutine(func() {
				<-allStarted
				finished.Add(1)
				if i%2 == 0 {
					runtime.Goexit()
				}
			})
		}

		close(allStarted)
		c.goroutines.Wait() // synctest fails the test if this blocks for good
		if n := finished.Load(); n != jobs {
			t.Errorf("%d of %d jobs have run", n, jobs)
		}
	})
}

func TestPublisherWritesItsOwnEvent(t *testing.T) {
	const events = 500
	c, router := dialForCounting(t)
	tale(t, func() {
		for id := 1; id <= events; id++ {
			router.expect(fmt.Sprintf(`[16,%d,`, id))
			router.sendf(`[17,%d,5]`, id)
		}
	})

	ctx := patient(t)
	created := growthOf(createdGoroutines, func() {
		for range events {
			if _, err := c.Publish(ctx, "a", Payload{}, &PublishOptions{Once: true}); err != nil {
				t.Fatal(err)
			}
		}
	})

	if created > events/10 {
		t.Errorf("%d publications have started %d goroutines, want only a few", events, created)
	}
}

func TestLargeMessagesReuseTheirBuffers(t *testing.T) {
	const events, eventBytes = 40, 2 << 20
	c, router := dialForCounting(t)
	go io.Copy(io.Discard, router.in)
	p := Args(strings.Repeat("x", eventBytes))

	ctx := patient(t)
	allocated := growthOf("/gc/heap/allocs:bytes", func() {
		for range events {
			if _, err := c.Publish(ctx, "a", p, nil); err != nil {
				t.Fatal(err)
			}
		}
	})

	// The race detector makes a sync.Pool drop a quarter of its values.
	if allocated > events*eventBytes*3/4 {
		t.Errorf("%d events of %d bytes have allocated %d bytes, want far less than a copy of each",
			events, eventBytes, allocated)
	}
}
