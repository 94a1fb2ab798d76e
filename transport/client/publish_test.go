package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	engine "kleeblatt/internal/client"
	"kleeblatt/transport/client"
)

const onlyChat = "anonymous: user\nroles: {user: [{uri: app.chat, allow: [publish, subscribe]}]}\n"

var noWait = &client.PublishOptions{NoWait: true}

func TestRefusedPublication(t *testing.T) {
	logged := captureLog(t)
	c := dial(t, startNode(t, onlyChat).URLs()[0], nil)

	if err := c.Publish(patient(t), "app.news", nil); !hasURI(err, "wamp.error.not_authorized") {
		t.Errorf("Publish returned %v, want not_authorized", err)
	}

	if err := c.Publish(patient(t), "app.rows", noWait); err != nil {
		t.Errorf("Publish with NoWait returned %v, want nil", err)
	}
	const want = `"app.rows" failed: wamp.error.not_authorized`
	if line := next(t, logged); !strings.Contains(line, want) {
		t.Errorf("the log has %q, want it to contain %q", line, want)
	}
}

func TestFailureAfterAnEndedWaitIsLogged(t *testing.T) {
	for want, end := range map[string]func(*line, *client.Client){
		"wamp.error.not_authorized": func(l *line, _ *client.Client) { l.setDown(false) },
		client.ErrClosed.Error():    func(_ *line, c *client.Client) { c.Close() },
	} {
		t.Run(want, func(t *testing.T) {
			logged := captureLog(t)
			l := &line{node: startNode(t, onlyChat)}
			notify, lost := noticesOf(client.Lost)
			c := l.dial(t, client.Options{Notify: notify}, engine.Timers{})
			l.setDown(true)
			next(t, lost)

			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			if err := c.Publish(canceled, "app.news", nil); !errors.Is(err, context.Canceled) {
				t.Fatalf("Publish returned %v, want the error of its context", err)
			}

			end(l, c)
			if line := next(t, logged); !strings.Contains(line, want) {
				t.Errorf("the log has %q, want it to contain %q", line, want)
			}
		})
	}
}

func TestLoopWithNoWaitLosesNothing(t *testing.T) {
	const events = 10_000
	n := startNode(t, onlyChat)
	received := make(chan int, events)
	must(dial(t, n.URLs()[0], nil).Subscribe(patient(t), "app.chat", nil, func(e *client.Event) {
		var number int
		e.Decode(&number)
		received <- number
	}))

	l := &line{node: n}
	c := l.dial(t, client.Options{}, engine.Timers{})
	for i := range events {
		if i == events/2 {
			l.cut()
		}
		if err := c.Publish(t.Context(), "app.chat", noWait, i); err != nil {
			t.Fatalf("publish the event %d: %v", i, err)
		}
	}

	for want := range events {
		if got := next(t, received); got != want {
			t.Fatalf("received the event %d, want %d", got, want)
		}
	}
}
