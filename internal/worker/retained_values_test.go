package worker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/cluster/tables"
	"kleeblatt/internal/route/wire"
	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/internal/worker"
)

// Another node retains the values 1 and 2. Their table changes and live events arrive in each order
// around the subscription, and the subscriber must end with the value 2. The step "old" is a live
// event without a version, "tie" one with the version 2, and "plain" a SUBSCRIBE without
// get_retained.
func TestSubscriberEndsWithTheRetainedValue(t *testing.T) {
	for steps, want := range map[string]string{
		"live1 live2 subscribe table1 table2":      "2",
		"table1 live1 live2 subscribe table2":      "1 2",
		"subscribe live1 live2 table1 table2":      "1 2",
		"subscribe table1 table2 live1 live2":      "1 2",
		"subscribe table1 table2 poll live1 live2": "1 2",
		"subscribe live1 live2 table1 wait table2": "1 2",
		"subscribe live2 table1 wait table2":       "2",
		"subscribe live1 table1 table2":            "1 2",
		"subscribe table1 table2 poll live1":       "1 2",
		"subscribe table2 wait live2":              "2",
		"table2 subscribe live2":                   "2",
		"table1 subscribe table2 live1 live2":      "1 2",
		// A new follower skips older events, unless an earlier handler needs them.
		"table2 subscribe live1 live2":             "2",
		"table2 subscribe wait live1":              "2",
		"table2 subscribe old1 old2":               "2 1 2",
		"table2 plain subscribe live1 live2":       "2 1 2",
		"table2 subscribe unsubscribe plain live1": "2 1",
		// The live events of two publishers can cross.
		"subscribe live2 live1 table1 table2":      "2 1 2",
		"subscribe live2 table1 poll live1 table2": "2 1 2",
		"subscribe live2 tie1 table2":              "2 1 2",
		"subscribe old2 old1 table1 table2":        "2 1 2",
	} {
		t.Run(steps, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			n, subscriber := c.Nodes[0], c.Join("subscriber", 0, 0, wamp.JSON)
			poll := func() {
				c.Now += int64(60 * time.Millisecond)
				c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
				c.Settle()
			}

			for _, step := range strings.Fields(steps + " wait") {
				value := uint64(step[len(step)-1] - '0')
				f := valueFrame("t", value)

				switch strings.TrimRight(step, "12") {
				case "subscribe":
					c.SendAndSettle(subscriber, `[32,1,{"get_retained":true},"t"]`)
				case "plain":
					c.SendAndSettle(subscriber, `[32,2,{},"t"]`)
				case "unsubscribe":
					c.SendAndSettle(subscriber, `[34,3,`+strings.Split(subscriber.Received[0], ",")[2])
				case "live":
					feedLiveValue(c, f, value)
				case "old":
					feedLiveValue(c, f, 0)
				case "tie":
					feedLiveValue(c, f, 2)
				case "table":
					addRemoteValue(t, n.Retention, f, value)
				case "poll":
					poll()
				case "wait":
					for range 20 {
						poll()
					}
				}
			}

			if got := valuesOf(subscriber); got != want {
				t.Errorf("got %v, want the values %s", subscriber.Received, want)
			}

			// Only an earlier handler gets the live copy of a retained event.
			ids := map[string]bool{}
			for _, m := range subscriber.Received {
				if strings.HasPrefix(m, "[36,") {
					ids[strings.Split(m, ",")[2]] = true
				}
			}
			if len(ids) != len(strings.Fields(want)) && !strings.Contains(steps, "plain subscribe") {
				t.Errorf("got %v, want different ids", subscriber.Received)
			}
		})
	}
}

// valueFrame returns a retained publication whose id and argument are value.
func valueFrame(topic string, value uint64) *wire.Frame {
	return &wire.Frame{
		Kind: wire.Publish, Flags: wire.FlagRetain, Realm: []byte("r"), URI: []byte(topic), ID: value,
		Serializer: wamp.JSON, Payload: codec.Payload{N: 1, Raw: fmt.Appendf(nil, "[%d]", value)},
	}
}

func addRemoteValue(t *testing.T, retention *tables.Retention, f *wire.Frame, version uint64) {
	frame := wire.AppendWithoutSequenceFields(nil, f)
	x := wire.Element{Realm: "r", HybridClock: version, PublisherNodeName: "far", Frame: string(frame)}
	if _, _, err := retention.RemoteAdd(1, string(wire.AppendRetained(nil, &x)), nil); err != nil {
		t.Fatal(err)
	}
}

// valuesOf returns the last arguments of a client's events.
func valuesOf(c *routertest.Client) string {
	var values []string
	for _, m := range c.Received {
		if strings.HasPrefix(m, "[36,") {
			values = append(values, strings.Trim(m[strings.LastIndex(m, ",")+1:], "[]"))
		}
	}
	return strings.Join(values, " ")
}

// One tick must not send all corrections of a topic with many subscribers.
func TestCorrectionsArePaced(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	subscribers := make([]*routertest.Client, 40)
	for i := range subscribers {
		subscribers[i] = c.Join(fmt.Sprint("subscriber", i), 0, 0, wamp.JSON)
		c.SendAndSettle(subscribers[i], `[32,1,{"get_retained":true},"t"]`)
	}

	frame := wire.AppendFrame(nil, &wire.Frame{
		Kind: wire.Publish, Flags: wire.FlagRetain, Realm: []byte("r"), URI: []byte("t"), ID: 1, Serializer: wamp.JSON,
		Payload: codec.Payload{N: 1, Raw: fmt.Appendf(nil, "[%q]", strings.Repeat("x", 20<<10))},
	})
	x := wire.Element{Realm: "r", HybridClock: 1, PublisherNodeName: "far", Frame: string(frame)}
	if _, _, err := c.Nodes[0].Retention.RemoteAdd(1, string(wire.AppendRetained(nil, &x)), nil); err != nil {
		t.Fatal(err)
	}

	var total, mostPerTick int
	for range 40 {
		c.Now += int64(60 * time.Millisecond)
		c.FeedAllWorkers(worker.Input{Kind: worker.InTick})

		for isBusy := true; isBusy; isBusy = c.Step() {
			before := total
			total = 0
			for _, s := range subscribers {
				total += len(s.Received) - 1
			}
			mostPerTick = max(mostPerTick, total-before)
		}
	}

	if total != len(subscribers) {
		t.Errorf("%d subscribers got %d corrections, want one each", len(subscribers), total)
	}
	if mostPerTick > len(subscribers)/2 {
		t.Errorf("one tick sent %d corrections of 20 KiB, want at most a page", mostPerTick)
	}
}

// A partition has hidden a change of as many retained events as a realm may have by default.
func TestAllRetainedEventsMayChangeAtOnce(t *testing.T) {
	const topics = 1 << 16
	for name, test := range map[string]struct {
		retainedTotal int64
		skipsChecks   bool
	}{
		"within limits.retained_total": {topics * 1100, false},
		"beyond it":                    {1 << 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, session.Limits{})
			n, dashboard := c.Nodes[0], c.Join("dashboard", 0, 0, wamp.JSON)
			n.Realms.Retained.SetLimit(test.retainedTotal)
			retention := tables.NewRetention(tables.RetentionConfig{NodeName: "near", Realms: n.Realms})
			c.SendAndSettle(dashboard, `[32,1,{"get_retained":true,"match":"prefix"},"status."]`)

			for id := uint64(1); id <= topics; id++ {
				addRemoteValue(t, retention, valueFrame(fmt.Sprint("status.", id), id), id)
			}
			for range 200 {
				c.Now += int64(60 * time.Millisecond)
				c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
				c.Settle()
			}

			corrections, skipped := len(dashboard.Received)-1, int(n.Workers[0].Stats().RetainedUnchecked)
			if corrections+skipped != topics {
				t.Errorf("%d corrections were sent and %d counted as skipped, want %d in all",
					corrections, skipped, topics)
			}
			if (skipped > 0) != test.skipsChecks {
				t.Errorf("%d checks were skipped, want any: %v", skipped, test.skipsChecks)
			}
		})
	}
}
