package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/transport/client"
)

// faultyLog records a log. It fails on the records whose message contains failOn.
type faultyLog struct {
	failOn string
	fail   func()

	mu   sync.Mutex
	text strings.Builder
}

func (l *faultyLog) Write(line []byte) (int, error) {
	if l.failOn != "" && strings.Contains(string(line), `msg="`+l.failOn) {
		l.fail()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

// stacks returns how many panics of a part were logged with a stack that leads to this file.
func (l *faultyLog) stacks(part string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for line := range strings.Lines(l.text.String()) {
		if strings.Contains(line, "recovered from a panic in "+part) && strings.Contains(line, "panics_test.go") {
			n++
		}
	}
	return n
}

func awaitAlarm(t *testing.T, n *Node, text string) {
	t.Helper()
	for ctx, poll := contextOf(t), time.Tick(20*time.Millisecond); ; {
		response, err := http.Get("http://" + n.AdminAddr() + "/alarms")
		if err != nil {
			t.Fatal(err)
		}

		body, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if strings.Contains(string(body), text+" has panicked") {
			return
		}

		select {
		case <-poll:
		case <-ctx.Done():
			t.Fatalf("no alarm reports the panic of %v: %s", text, body)
		}
	}
}

func TestPanicsOfTheProgramAreContained(t *testing.T) {
	t.Setenv("GODEBUG", "panicnil=1")
	for name, fail := range map[string]func(){
		"panic":  func() { panic("bug") },
		"nil":    func() { panic(nil) },
		"Goexit": runtime.Goexit,
	} {
		log := &faultyLog{failOn: "the hook of this program failed", fail: fail}
		n := start(t,
			Config{Admin: "127.0.0.1:0", Log: slog.New(slog.NewTextHandler(log, nil)), Hook: func(m *Message) Verdict {
				if string(m.URI) == "com.hook" {
					fail()
				}
				return Verdict{}
			}})

		var notices atomic.Int32
		ctx := contextOf(t)
		c, err := client.Dial(ctx, nil, &client.Options{Connect: n.Dial, Notify: func(client.Notice) {
			notices.Add(1)
			fail()
		}})
		if err != nil {
			t.Fatal(err)
		}

		events := make(chan struct{}, 2)
		_, errSubscribe := c.Subscribe(ctx, "com.event", nil, func(*client.Event) {
			events <- struct{}{}
			fail()
		})
		_, errRegister := c.Register(ctx, "com.procedure", nil, func(context.Context, *client.Invocation) (any, error) {
			fail()
			return nil, nil
		})
		publisher, errDial := client.Dial(ctx, nil, &client.Options{Connect: n.Dial})
		if err := errors.Join(errSubscribe, errRegister, errDial); err != nil {
			t.Fatal(err)
		}

		// The second round shows that each callback still runs after it has failed.
		for range 2 {
			for procedure, want := range map[string]string{
				"com.hook":      "wamp.error.unavailable",
				"com.procedure": "wamp.error.runtime_error",
			} {
				if _, err := publisher.Call(ctx, procedure, nil); !errors.Is(err, &client.Error{URI: want}) {
					t.Errorf("%s: %s returns %v, want %s", name, procedure, err, want)
				}
			}

			if err := publisher.Publish(ctx, "com.event", nil); err != nil {
				t.Fatal(err)
			}
			select {
			case <-events:
			case <-ctx.Done():
				t.Fatalf("%s: the subscriber gets no event", name)
			}
		}

		if notices.Load() < 2 {
			t.Errorf("%s: Notify was not called again", name)
		}
		for _, part := range programPartNames {
			if name == "Goexit" { // alarms are evaluated once a second
				awaitAlarm(t, n, part)
			}
		}

		c.Close()
		publisher.Close()
		n.Close()
		for _, part := range programPartNames {
			if got := log.stacks(part); got != 1 {
				t.Errorf("%s: %d stacks of %s were logged, want 1", name, got, part)
			}
		}
	}
}

func TestPanicInTokenFunctionFailsTheLogin(t *testing.T) {
	n := start(t, Config{})
	login := client.Token(func(context.Context) (string, error) { panic("bug") })

	_, err := client.Dial(contextOf(t), nil, &client.Options{Connect: n.Dial, Login: login})
	if err == nil || !strings.Contains(err.Error(), "the token function panicked: bug") {
		t.Errorf("Dial returned %v, want an error that reports the token function's panic", err)
	}
}

func TestHiddenErrorsAreLoggedByTheNode(t *testing.T) {
	log := new(faultyLog)
	n := start(t, Config{Log: slog.New(slog.NewTextHandler(log, nil))})
	ctx := contextOf(t)
	c, err := client.Dial(ctx, nil, &client.Options{Connect: n.Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	fail := func(context.Context, *client.Invocation) (any, error) { return nil, errors.New("host=10.3.0.7") }
	if _, err := c.Register(ctx, "com.procedure", nil, fail); err != nil {
		t.Fatal(err)
	}

	for range 3 {
		if _, err := c.Call(ctx, "com.procedure", nil); err == nil || strings.Contains(err.Error(), "10.3.0.7") {
			t.Errorf("the caller got %v, want an error without the handler's text", err)
		}
	}

	log.mu.Lock()
	defer log.mu.Unlock()
	if count := strings.Count(log.text.String(), "10.3.0.7"); count != 1 {
		t.Errorf("the log has the error %d times, want once:\n%s", count, &log.text)
	}
}
