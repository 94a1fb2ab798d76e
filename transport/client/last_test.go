package client_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/node/nodetest"
	"kleeblatt/transport/client"
)

func TestLast(t *testing.T) {
	url := nodetest.Start(t, "--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off", "--workers", "2",
		"--history", "realm1,app.room.,match=prefix,per_topic=3").URLs()[0]
	author := dial(t, url, &client.Options{Serializer: client.MsgPack})

	for i, serializer := range []client.Serializer{client.JSON, client.MsgPack, client.CBOR} {
		c := dial(t, url, &client.Options{Serializer: serializer})
		topic := fmt.Sprint("app.room.", i)
		publish := func(n int) {
			o := &client.PublishOptions{Disclose: true, Custom: &client.Custom{"x_trace": "t"}}
			if _, err := author.PublishAcknowledged(patient(t), topic, o, n, client.Keywords{"f": -1.5}); err != nil {
				t.Fatal(err)
			}
		}

		listen := func(o *client.SubscribeOptions) chan string {
			got := make(chan string, 10)
			if _, err := c.Subscribe(patient(t), topic, o, func(e *client.Event) {
				var n int
				var keywords struct{ F float64 }
				if err := errors.Join(e.Decode(&n), e.DecodeKeywords(&keywords)); err != nil {
					t.Errorf("decode the event %v: %v", e, err)
				}

				if keywords.F != -1.5 {
					t.Errorf("event %d has the keyword %v, want -1.5", n, keywords.F)
				}
				if e.Topic != topic {
					t.Errorf("event %d has the topic %q, want %q", n, e.Topic, topic)
				}
				if e.PublisherAuthID == "" {
					t.Errorf("event %d does not name its disclosed publisher", n)
				}
				if e.Custom["x_trace"] != "t" {
					t.Errorf("event %d has the custom options %v, want x_trace with the value t", n, e.Custom)
				}
				if e.Time.IsZero() == e.Past {
					t.Errorf("event %d has the time %v and Past %v, want a time exactly for past events",
						n, e.Time, e.Past)
				}

				got <- fmt.Sprint(n, e.Past)
			}); err != nil {
				t.Fatal(err)
			}
			return got
		}

		for n := range 5 {
			publish(n)
		}
		first := listen(&client.SubscribeOptions{Last: 2})
		second := listen(&client.SubscribeOptions{Last: 50, Keep: true})
		publish(5)

		expect(t, second, "2 true")
		for _, want := range []string{"3 true", "4 true", "5 false"} {
			expect(t, first, want)
			expect(t, second, want)
		}
	}

	_, err := author.Subscribe(patient(t), "app.other", &client.SubscribeOptions{Last: 1}, func(*client.Event) {})
	if !errors.Is(err, &client.Error{URI: "kleeblatt.error.no_history"}) {
		t.Errorf("Last on a topic without a history returned %v, want no_history", err)
	}
}

func TestOnNotRecorded(t *testing.T) {
	url := nodetest.Start(t, "--listen", "ws://127.0.0.1:0/ws", "--admin", "off", "--gossip", "off",
		"--history", "realm1,app.room,per_topic=3,bytes=4KiB").URLs()[0]
	for _, serializer := range []client.Serializer{client.JSON, client.MsgPack, client.CBOR} {
		var got, want []client.NotRecorded
		c := dial(t, url, &client.Options{Serializer: serializer, OnNotRecorded: func(n client.NotRecorded) {
			got = append(got, n)
		}})

		for _, o := range []*client.PublishOptions{nil, {Once: true}} {
			for _, size := range []int{5000, 10} {
				id, err := c.PublishAcknowledged(patient(t), "app.room", o, strings.Repeat("x", size))
				if err != nil {
					t.Fatalf("publish %d bytes: %v", size, err)
				}
				if id == 0 {
					t.Fatalf("the publication of %d bytes has no id", size)
				}

				if size == 5000 {
					want = append(want, client.NotRecorded{Topic: "app.room", Publication: id, Reason: "too_large"})
				}
				if !slices.Equal(got, want) {
					t.Fatalf("after publishing %d bytes, the reports are %v, want %v", size, got, want)
				}
			}
		}
	}
}
