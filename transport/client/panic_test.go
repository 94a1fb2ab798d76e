package client_test

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"

	"kleeblatt/transport/client"
)

// watched returns a client, and a channel that receives its notices of panics.
func watched(t *testing.T) (*client.Client, chan client.Notice) {
	panics := make(chan client.Notice, 10)
	return dial(t, urls[0], &client.Options{Notify: func(n client.Notice) {
		if n.Kind == client.Panicked {
			panics <- n
		}
	}}), panics
}

func next[T any](t *testing.T, from chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-patient(t).Done():
		t.Fatalf("no %T has come", v)
	}
	return v
}

// TestPanicInProcedure checks that the caller gets an error without the panic's value, the program
// gets the stack, and the next call succeeds.
func TestPanicInProcedure(t *testing.T) {
	logged := captureLog(t)
	c, panics := watched(t)
	if _, err := c.Register(patient(t), "com.test.panic.divide", nil,
		func(_ context.Context, inv *client.Invocation) (any, error) {
			var n int
			err := inv.Decode(&n)
			return 6 / n, err
		}); err != nil {
		t.Fatal(err)
	}

	_, err := c.Call(patient(t), "com.test.panic.divide", nil, 0)
	var response *client.Error
	if !errors.As(err, &response) {
		t.Fatalf("the call that panicked returned %v, want a WAMP error", err)
	}
	if response.URI != "wamp.error.runtime_error" {
		t.Errorf("the caller got the URI %s, want runtime_error", response.URI)
	}
	if want := `["` + hiddenText + `"]`; response.Values.String() != want {
		t.Errorf("the caller got the arguments %v, want %s", response.Values, want)
	}

	if line := next(t, logged); !strings.Contains(line, "divide by zero") {
		t.Errorf("the log does not have the panic's value: %s", line)
	}

	notice := next(t, panics)
	if notice.Name != "com.test.panic.divide" {
		t.Errorf("the notice names %q, want the procedure that panicked", notice.Name)
	}
	for _, want := range []string{"divide by zero", "panic_test.go"} {
		if !strings.Contains(notice.String(), want) {
			t.Errorf("the notice does not contain %q: %v", want, notice)
		}
	}

	got, err := c.Call(patient(t), "com.test.panic.divide", nil, 2)
	if err != nil {
		t.Fatalf("the call after the panic failed: %v", err)
	}
	if got.String() != "[3]" {
		t.Errorf("the call after the panic returned %v, want [3]", got)
	}
}

// TestPanicInSubscriber checks that the program is notified, and that the next event is delivered.
func TestPanicInSubscriber(t *testing.T) {
	c, panics := watched(t)
	heard := make(chan int, 1)
	if _, err := c.Subscribe(patient(t), "com.test.panic.event", nil, func(e *client.Event) {
		var n int
		e.Decode(&n)
		heard <- 6 / n
	}); err != nil {
		t.Fatal(err)
	}

	for _, n := range []int{0, 2} {
		err := c.Publish(patient(t), "com.test.panic.event", &client.PublishOptions{IncludeMe: true}, n)
		if err != nil {
			t.Fatal(err)
		}
	}

	notice := next(t, panics)
	if notice.Name != "com.test.panic.event" {
		t.Errorf("the notice names %q, want the topic whose handler panicked", notice.Name)
	}
	if !strings.Contains(notice.Stack, "panic_test.go") {
		t.Errorf("the notice's stack does not name the handler's file: %s", notice.Stack)
	}

	if n := next(t, heard); n != 3 {
		t.Errorf("the handler computed %d from the event after the panic, want 3", n)
	}
}

// lines is a writer for the log.
type lines chan string

func (l lines) Write(b []byte) (int, error) {
	l <- string(b)
	return len(b), nil
}

// captureLog redirects the standard logger until the end of the test.
func captureLog(t *testing.T) lines {
	logged := make(lines, 100)
	previous := log.Writer()
	t.Cleanup(func() { log.SetOutput(previous) })
	log.SetOutput(logged)
	return logged
}

// TestPanicWithoutNotify checks that the panic is logged if Notify is not set. A panic with an
// Error does not count as the handler's error.
func TestPanicWithoutNotify(t *testing.T) {
	logged := captureLog(t)
	c := dial(t, urls[0], nil)
	if _, err := c.Register(patient(t), "com.test.panic.log", nil,
		func(context.Context, *client.Invocation) (any, error) {
			panic(client.NewError("com.test.error"))
		}); err != nil {
		t.Fatal(err)
	}

	if _, err := c.Call(patient(t), "com.test.panic.log", nil); !hasURI(err, "wamp.error.runtime_error") {
		t.Errorf("a call that panicked with a WAMP error returned %v, want runtime_error", err)
	}

	line := next(t, logged)
	for _, want := range []string{"com.test.panic.log", "panic_test.go"} {
		if !strings.Contains(line, want) {
			t.Errorf("the logged panic does not contain %q: %s", want, line)
		}
	}
}
