package worker_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kleeblatt/internal/router/tables"
	"kleeblatt/internal/router/wire"
	"kleeblatt/internal/router/worker"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Another node retains the values 1 and 2. Their table changes and live events arrive in each order
// around the subscription, and the subscriber must end with the value 2.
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
		"table2 subscribe live1 live2":             "2 1 2",
		// The live events of two publishers can cross.
		"subscribe live2 live1 table1 table2":      "2 1 2",
		"subscribe live2 table1 poll live1 table2": "2 1 2",
	} {
		t.Run(steps, func(t *testing.T) {
			c := routertest.New(t, 1, 1, 0, worker.Limits{})
			n, subscriber := c.Nodes[0], c.Join("subscriber", 0, 0, wamp.JSON)
			poll := func() {
				c.Now += int64(60 * time.Millisecond)
				c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
				c.Settle()
			}

			for _, step := range strings.Fields(steps + " wait") {
				value := uint64(step[len(step)-1] - '0')
				frame := wire.AppendFrame(nil, &wire.Frame{
					Kind: wire.Publish, Flags: wire.FlagRetain, Realm: []byte("r"), URI: []byte("t"), ID: value,
					Serializer: wamp.JSON, Payload: codec.Payload{N: 1, Raw: fmt.Appendf(nil, "[%d]", value)},
				})

				switch strings.TrimRight(step, "12") {
				case "subscribe":
					c.SendAndSettle(subscriber, `[32,1,{"get_retained":true},"t"]`)
				case "live":
					n.Feed(0, worker.Input{Kind: worker.InFrame, Node: 1, Bytes: frame})
					c.Settle()
				case "table":
					x := wire.Element{Realm: "r", HybridClock: value, PublisherNodeName: "far", Frame: string(frame)}
					if _, _, err := n.Retention.RemoteAdd(1, string(wire.AppendRetained(nil, &x)), nil); err != nil {
						t.Fatal(err)
					}
				case "poll":
					poll()
				case "wait":
					for range 20 {
						poll()
					}
				}
			}

			var values []string
			ids := map[string]bool{}
			for _, event := range subscriber.Received[1:] {
				fields := strings.Split(fmt.Sprint(event), ",")
				values = append(values, strings.Trim(fields[len(fields)-1], "[]"))
				ids[fields[2]] = true
			}
			if got := strings.Join(values, " "); got != want || len(ids) != len(values) {
				t.Errorf("got %v, want the values %s with different ids", subscriber.Received[1:], want)
			}
		})
	}
}

// One tick must not send all corrections of a topic with many subscribers.
func TestCorrectionsArePaced(t *testing.T) {
	c := routertest.New(t, 1, 1, 0, worker.Limits{})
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
			c := routertest.New(t, 1, 1, 0, worker.Limits{})
			n, dashboard := c.Nodes[0], c.Join("dashboard", 0, 0, wamp.JSON)
			n.Realms.Retained.SetLimit(test.retainedTotal)
			retention := tables.NewRetention(tables.RetentionConfig{NodeName: "near", Realms: n.Realms})
			c.SendAndSettle(dashboard, `[32,1,{"get_retained":true,"match":"prefix"},"status."]`)

			for id := uint64(1); id <= topics; id++ {
				frame := wire.AppendFrame(nil, &wire.Frame{
					Kind: wire.Publish, Flags: wire.FlagRetain, Realm: []byte("r"),
					URI: fmt.Append(nil, "status.", id), ID: id, Serializer: wamp.JSON,
				})
				x := wire.Element{Realm: "r", HybridClock: id, PublisherNodeName: "far", Frame: string(frame)}
				if _, _, err := retention.RemoteAdd(1, string(wire.AppendRetained(nil, &x)), nil); err != nil {
					t.Fatal(err)
				}
			}
			for range 200 {
				c.Now += int64(60 * time.Millisecond)
				c.FeedAllWorkers(worker.Input{Kind: worker.InTick})
				c.Settle()
			}

			corrections, skipped := len(dashboard.Received)-1, int(n.Workers[0].Stats().CatchUpsSkipped)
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
