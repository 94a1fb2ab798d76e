package streambench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/chaos/clients/clientsuite"
	"kleeblatt/internal/testing/degrade"
)

type fields = clientsuite.Fields

type transferKind string

const (
	download transferKind = "download" // the client behind the line reads a stream
	backlog  transferKind = "backlog"  // the client behind the line opens an outbox that is full of records
)

const (
	// maxSlowdown ends a transfer at this multiple of the line's duration, by which it has missed
	// its goal.
	maxSlowdown = 1.5
	// flushTimeout limits the wait for the bytes that are still on the line after a transfer.
	flushTimeout = 10 * time.Second
)

var errTooSlow = errors.New("stopped as too slow")

// A transfer moves count binary values between a client behind a line and a callee that is
// connected directly. Both use the same library, with MessagePack and the default timers.
type transfer struct {
	name        string
	kind        transferKind
	line        line
	size, count int
	nodeURL     string
	driver      *clientsuite.Driver
	clients     []int

	arrived   atomic.Int64 // the values that have arrived, without duplicates
	elapsed   time.Duration
	sentBytes uint64 // in both directions
	err       error
}

func (t *transfer) valueBytes() float64 { return float64(t.arrived.Load()) * float64(t.size) }

func (t *transfer) lineShare() float64 {
	return t.valueBytes() / (float64(t.line.bytesPerSecond) * t.elapsed.Seconds())
}

func (t *transfer) overhead() float64 { return float64(t.sentBytes) / t.valueBytes() }

// verdict returns why the transfer has missed its goal, or "".
func (t *transfer) verdict() string {
	switch {
	case t.err != nil:
		return "MISSED: " + t.err.Error()
	case t.lineShare() < minLineShare:
		return "MISSED: too slow"
	case t.overhead() > maxOverhead:
		return "MISSED: too many bytes"
	}
	return ""
}

func (t *transfer) procedure() string {
	return "line." + strings.ToLower(strings.ReplaceAll(t.name, "/", "."))
}

func (t *transfer) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.err = t.measure(ctx)
	for _, id := range t.clients {
		t.driver.Send(fields{"op": "close", "on": id})
	}
}

func (t *transfer) measure(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "kleeblatt-line")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var move func(ctx context.Context, client int) error
	if t.kind == download {
		move, err = t.prepareDownload(ctx)
	} else {
		move, err = t.prepareBacklog(ctx, dir)
	}
	if err != nil {
		return err
	}
	proxy, lineURL, err := t.openLine(ctx)
	if err != nil {
		return err
	}
	client, err := t.connect(ctx, lineURL, false)
	if err != nil {
		return err
	}

	moving, cancel := context.WithTimeoutCause(ctx, time.Duration(maxSlowdown*float64(t.line.duration)), errTooSlow)
	defer cancel()
	bytesBefore := carriedBytes(proxy)
	began := time.Now()
	err = move(moving, client)
	t.elapsed = time.Since(began)
	if err == nil {
		// The call queues behind any duplicates that are still on the line, so that they are
		// counted too.
		flushing, cancel := context.WithTimeoutCause(ctx, flushTimeout,
			errors.New("the line is still busy after the last value"))
		defer cancel()
		_, _, err = t.driver.Do(flushing, fields{"op": "call", "on": client, "procedure": "wamp.session.count"}, nil)
	}
	t.sentBytes = carriedBytes(proxy) - bytesBefore
	return err
}

// openLine starts a proxy for the node, which runs until ctx ends.
func (t *transfer) openLine(ctx context.Context) (*degrade.Proxy, string, error) {
	u, err := url.Parse(t.nodeURL)
	if err != nil {
		return nil, "", err
	}
	proxy, err := degrade.Listen(degrade.Options{
		Profile: degrade.Profile{Name: t.line.name, Delay: roundTrip / 2, Bandwidth: t.line.bytesPerSecond},
		Pairs:   []degrade.Pair{{Listen: "127.0.0.1:0", To: u.Host}},
	})
	if err != nil {
		return nil, "", err
	}
	go proxy.Serve(ctx)
	u.Host = proxy.Addr(0)
	return proxy, u.String(), nil
}

func carriedBytes(proxy *degrade.Proxy) uint64 {
	stats := proxy.Stats()
	return stats[degrade.There].Bytes + stats[degrade.Back].Bytes
}

func (t *transfer) connect(ctx context.Context, url string, background bool) (int, error) {
	id, _, err := t.driver.Do(ctx, fields{
		"op":         "connect",
		"urls":       []string{url},
		"realm":      "realm1",
		"serializer": "msgpack",
		"background": background,
	}, nil)
	if err == nil {
		t.clients = append(t.clients, id)
	}
	return id, err
}

// startCallee registers the procedure. handle runs in a goroutine of its own for each invocation.
func (t *transfer) startCallee(ctx context.Context, options fields, handle func(invocation fields)) error {
	callee, err := t.connect(ctx, t.nodeURL, false)
	if err != nil {
		return err
	}
	_, _, err = t.driver.Do(ctx, fields{"op": "register", "on": callee, "procedure": t.procedure(), "options": options},
		func(event fields) {
			if event["event"] == "invocation" {
				go handle(event)
			}
		})
	return err
}

func (t *transfer) value() fields { return fields{"$bytes": t.size} }

func (t *transfer) isIntact(value any) bool {
	v, _ := value.(fields)
	return v["$bytes"] == float64(t.size)
}

func (t *transfer) prepareDownload(ctx context.Context) (func(context.Context, int) error, error) {
	return t.readStream, t.startCallee(ctx, fields{"resumable": true}, func(invocation fields) {
		for range t.count {
			t.driver.Send(fields{"op": "yield", "ref": invocation["ref"], "value": t.value()})
		}
		t.driver.Send(fields{"op": "return", "ref": invocation["ref"]})
	})
}

func (t *transfer) readStream(ctx context.Context, client int) error {
	run, _, err := t.driver.Do(ctx, fields{"op": "stream", "on": client, "procedure": t.procedure()}, nil)
	if err != nil {
		return err
	}
	for i := range t.count {
		_, item, err := t.driver.Do(ctx, fields{"op": "next", "on": run}, nil)
		if err != nil {
			return err
		}
		if !t.isIntact(item["value"]) {
			return fmt.Errorf("item %d is %v", i, item)
		}
		t.arrived.Add(1)
	}
	return nil
}

func (t *transfer) prepareBacklog(ctx context.Context, dir string) (func(context.Context, int) error, error) {
	if err := t.fillOutbox(ctx, dir); err != nil {
		return nil, err
	}
	var keys sync.Map
	complete := make(chan struct{})
	deliver := func(ctx context.Context, client int) error {
		if _, err := t.openOutbox(ctx, client, dir); err != nil {
			return err
		}
		select {
		case <-complete:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return deliver, t.startCallee(ctx, fields{}, func(invocation fields) {
		t.driver.Send(fields{"op": "return", "ref": invocation["ref"]})
		args, _ := invocation["args"].([]any)
		if len(args) != 1 || !t.isIntact(args[0]) {
			return
		}
		_, isDuplicate := keys.LoadOrStore(invocation["key"], true)
		if !isDuplicate && t.arrived.Add(1) == int64(t.count) {
			close(complete)
		}
	})
}

// fillOutbox stores the records with a client that never gets a session.
func (t *transfer) fillOutbox(ctx context.Context, dir string) error {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer silent.Close()
	client, err := t.connect(ctx, "ws://"+silent.Addr().String()+"/ws", true)
	if err != nil {
		return err
	}
	outbox, err := t.openOutbox(ctx, client, dir)
	for i := 0; i < t.count && err == nil; i++ {
		_, _, err = t.driver.Do(ctx, fields{"op": "send", "on": outbox, "value": t.value()}, nil)
	}
	if err == nil {
		_, _, err = t.driver.Do(ctx, fields{"op": "close", "on": outbox}, nil)
	}
	return err
}

func (t *transfer) openOutbox(ctx context.Context, client int, dir string) (int, error) {
	id, _, err := t.driver.Do(ctx,
		fields{"op": "outbox", "on": client, "dir": dir, "procedure": t.procedure(), "anonymous": true}, nil)
	return id, err
}
