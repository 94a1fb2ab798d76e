package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/transport/client"
)

func TestGetRetained(t *testing.T) {
	for _, keep := range []bool{false, true} {
		c := dial(t, urls[0], nil)
		topic := fmt.Sprint("com.test.retained.", keep)
		retain := &client.PublishOptions{Retain: true, Once: true}
		if err := dial(t, urls[0], nil).Publish(patient(t), topic, retain, "state"); err != nil {
			t.Fatal(err)
		}

		var handlers []chan string
		for _, asks := range []bool{true, false, true} {
			got := make(chan string, 10)
			handlers = append(handlers, got)
			if _, err := c.Subscribe(patient(t), topic, &client.SubscribeOptions{NoKeep: !keep, GetRetained: asks},
				func(e *client.Event) {
					got <- fmt.Sprint(e.Values, " ", e.Retained)
				}); err != nil {
				t.Fatal(err)
			}
			if asks {
				expect(t, got, `["state"] true`)
			}
		}

		if err := c.Publish(patient(t), topic, &client.PublishOptions{IncludeMe: true}, "live"); err != nil {
			t.Fatal(err)
		}
		for _, got := range handlers {
			expect(t, got, `["live"] false`)
		}
	}
}

func TestUnawaitedEventThatCannotBeRetainedIsLogged(t *testing.T) {
	logged := captureLog(t)
	c := dial(t, urls[0], nil)

	for _, o := range []client.PublishOptions{{Retain: true, NoWait: true}, {RetainFor: time.Hour, Volatile: true}} {
		if err := c.Publish(patient(t), "com.test.large", &o, make([]byte, 30<<10)); err != nil {
			t.Fatalf("publish with %+v: %v", o, err)
		}

		const want = `"com.test.large" failed: wamp.error.payload_size_exceeded`
		if line := next(t, logged); !strings.Contains(line, want) {
			t.Errorf("with %+v, the log has %q, want it to contain %q", o, line, want)
		}
	}
}

func TestRetainFor(t *testing.T) {
	c := dial(t, urls[0], nil)
	topic := "com.test.expiring"

	if err := c.Publish(patient(t), topic, &client.PublishOptions{RetainFor: -time.Second}); err == nil {
		t.Error("a negative RetainFor is accepted")
	}

	if _, err := c.PublishAcknowledged(patient(t), topic, &client.PublishOptions{RetainFor: time.Hour}); err != nil {
		t.Fatal(err)
	}

	var page struct {
		Events []struct{ Timestamp, Expires time.Time }
	}
	result, err := c.Call(patient(t), "kleeblatt.retained.list", nil, topic)
	if err != nil {
		t.Fatalf("list the retained events: %v", err)
	}
	if err := result.Decode(&page); err != nil {
		t.Fatalf("decode the list of retained events: %v", err)
	}

	if len(page.Events) != 1 {
		t.Fatalf("the topic has %d retained events, want 1", len(page.Events))
	}
	if lifetime := page.Events[0].Expires.Sub(page.Events[0].Timestamp); lifetime != time.Hour {
		t.Errorf("the retained event expires after %v, want 1h", lifetime)
	}
}

func expect(t *testing.T, got <-chan string, want string) {
	t.Helper()
	select {
	case text := <-got:
		if text != want {
			t.Errorf("the handler got %s, want %s", text, want)
		}
	case <-patient(t).Done():
		t.Fatalf("%s did not arrive", want)
	}
}

func TestTokenFunctionEndsDial(t *testing.T) {
	signedOut := client.Token(func(context.Context) (string, error) { return "", client.ErrSignedOut })
	_, err := client.Dial(patient(t), urls, &client.Options{Login: signedOut, Wait: true})
	if !errors.Is(err, client.ErrSignedOut) {
		t.Errorf("Dial for a user who has signed out returned %v, want ErrSignedOut", err)
	}

	hangs := client.Token(func(context.Context) (string, error) {
		<-t.Context().Done()
		return "", nil
	})
	_, err = client.Dial(patient(t), urls, &client.Options{Login: hangs, TokenTimeout: time.Millisecond})
	if !mentions(err, "token function") {
		t.Errorf("Dial with a token function that hangs returned %v, want an error that names the function", err)
	}
}
