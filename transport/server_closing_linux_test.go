//go:build !portable

package transport

import (
	"context"
	"io"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kleeblatt/internal/base/pace"
)

// A slow reader can look asleep, because its TCP window stays closed for seconds.
func TestClientReadsItsBacklogAfterTheStop(t *testing.T) {
	parallel(t)
	const backlogBytes = 1 << 20
	h := &hooks{}
	queued := make(chan bool, 1)
	h.received = func(c ConnID, _ []byte) {
		h.l.Send(c, make([]byte, backlogBytes), false)
		queued <- true
	}

	s := serve(t, Config{}, h)
	c := connect(t, s.Addrs()[0])
	c.rawHello(15, 2)
	c.put(rawFrame(0, nil)...)
	recv(t, queued)

	s.Stop(context.Background())

	if n, err := io.Copy(io.Discard, c.r); n < backlogBytes {
		t.Errorf("the client has received %d of %d bytes (error %v)", n, backlogBytes, err)
	}
}

func TestClosingWatchWaitsForTheNextStepOfASlowReader(t *testing.T) {
	const stepInterval = 2500 * time.Millisecond
	w := newCrowd(t)
	client := w.connect(1, 0, 0)[0]
	c := w.connTable.findOpen(client.id)
	w.Send(client.id, make([]byte, 1<<20), false)
	w.flush()
	c.outputBacklog.readMeter.pace = pace.Start(w.now, 1<<20)

	w.now += int64(stepInterval)
	if _, err := unix.Read(client.remote, make([]byte, 128<<10)); err != nil {
		t.Fatal(err)
	}
	w.onWritable(c)

	watch := &ClosingWatch{clients: map[any]*watchedClient{}}
	watch.observeLoop(w.loop, w.now)

	if wait := time.Duration(watch.activeUntil - w.now); wait < stepInterval {
		t.Errorf("the server waits for %v, although the client reads every %v", wait, stepInterval)
	}
}

func TestClosingWatchWaitsForTheFirstStepOfASlowReader(t *testing.T) {
	h := &hooks{}
	waits := make(chan time.Duration, 1)
	h.received = func(c ConnID, _ []byte) {
		l := h.l.(*loop)
		l.Send(c, make([]byte, 2<<20), false)
		l.flush()

		watch := &ClosingWatch{clients: map[any]*watchedClient{}}
		watch.observeLoop(l, l.now)
		waits <- time.Duration(watch.activeUntil - l.now)
	}

	c := connect(t, serve(t, Config{}, h).Addrs()[0])
	c.rawHello(15, 2)
	c.put(rawFrame(0, nil)...)

	if wait := recv(t, waits); wait < 2*time.Second {
		t.Errorf("the server waits for only %v after a client's window has closed", wait)
	}
}
