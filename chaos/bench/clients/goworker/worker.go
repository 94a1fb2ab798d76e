package main

import (
	"io"
	"log"
	"reflect"
	"strconv"
	"sync"
)

// A worker carries out the commands for one payload.
type worker[T any] struct {
	value    T
	open     func() connection[T]
	main     func() connection[T]
	spare    connection[T]
	receipts io.Writer

	mu       sync.Mutex // guards the fields below
	window   int
	received int
	last     T
}

func newWorker[T any](s *settings, library string, receipts io.Writer, value T) *worker[T] {
	libraries := map[string]func(*settings) connection[T]{
		"kleeblatt": openKleeblatt[T], "nats": openNats[T], "centrifuge": openCentrifuge[T],
	}
	open := func() connection[T] { return libraries[library](s) }
	return &worker[T]{value: value, open: open, main: sync.OnceValue(open), receipts: receipts}
}

func (w *worker[T]) execute(c command) {
	conn := w.main()
	switch c.Action {
	case "listen":
		w.subscribeAll(conn, c)
	case "register":
		conn.register(c.Name)
	case "expect":
		w.expect(c.Window)
	case "check":
		w.checkEvents(c.Count)
	case "open":
		w.spare = w.open()
	case "subscribe":
		w.subscribeAll(w.spare, c)
	case "close":
		w.spare.close()
	case "publish":
		w.publishInLoop(conn, c)
	case "loop":
		for range c.Count / c.Window {
			conn.loop(c.Name, w.value, c.Window)
		}
	case "acknowledged":
		concurrently(c.Window, func(int) {
			for range c.Count / c.Window {
				conn.acknowledged(c.Name, w.value)
			}
		})
	case "call":
		w.callConcurrently(conn, c)
	default:
		log.Fatalf("unknown action %q", c.Action)
	}
}

func concurrently(count int, f func(i int)) {
	var group sync.WaitGroup
	for i := range count {
		group.Go(func() { f(i) })
	}
	group.Wait()
}

func (w *worker[T]) subscribeAll(conn connection[T], c command) {
	concurrently(c.Count, func(i int) { conn.subscribe(c.Name+"."+strconv.Itoa(i), c.Keep, w.take) })
	if conn.flush != nil {
		conn.flush()
	}
}

// publishInLoop ends each window with a round trip.
func (w *worker[T]) publishInLoop(conn connection[T], c command) {
	for range c.Count / c.Window {
		for range c.Window - 1 {
			conn.publish(c.Name, w.value)
		}

		if conn.flush == nil {
			conn.acknowledged(c.Name, w.value)
		} else {
			conn.publish(c.Name, w.value)
			conn.flush()
		}
	}
}

func (w *worker[T]) callConcurrently(conn connection[T], c command) {
	results := make([]T, c.Window)
	concurrently(c.Window, func(i int) {
		for range c.Count / c.Window {
			results[i] = conn.call(c.Name, w.value)
		}
	})
	w.checkValue(results[0])
}

func (w *worker[T]) expect(window int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.window = window
	w.received = 0
}

// take counts an event, and writes a receipt after each window.
func (w *worker[T]) take(value T) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.last = value
	w.received++
	if w.received%w.window == 0 {
		must(w.receipts.Write([]byte{0}))
	}
}

func (w *worker[T]) checkEvents(count int) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.received != count {
		log.Fatalf("got %d events, want %d", w.received, count)
	}
	w.checkValue(w.last)
}

func (w *worker[T]) checkValue(value T) {
	if !reflect.DeepEqual(value, w.value) {
		log.Fatal("a value differs from the payload")
	}
}
