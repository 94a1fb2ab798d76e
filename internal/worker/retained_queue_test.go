package worker_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"kleeblatt/internal/session"
	"kleeblatt/internal/testing/routertest"
	"kleeblatt/internal/testing/testutil"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/worker"
)

// dashboard records the events of a session, and has an outbox that is congested after each input
// that adds to it.
type dashboard struct {
	*routertest.Client
	values       map[string][]string // by topic
	topics       []string            // in the order of arrival
	subscribed   []int               // len(topics) at each SUBSCRIBED
	subscription json.Number
	bytes        int
}

func deviceTopic(i int) string { return fmt.Sprintf("status.d%05d", i) }

// newFleet retains one event for each device, and returns a publisher and a dashboard that has not
// subscribed yet.
func newFleet(t *testing.T, devices int, value string) (*routertest.Cluster, *routertest.Client, *dashboard) {
	c := routertest.New(t, 1, 1, 0, session.Limits{})
	c.Nodes[0].UseProductionRetentionLimits()
	publisher := c.Join("publisher", 0, 0, wamp.JSON)
	for i := range devices {
		c.SendAndSettle(publisher, fmt.Sprintf(`[16,1,{"retain":true},%q,[%q]]`, deviceTopic(i), value))
	}
	d := &dashboard{Client: c.Join("dashboard", 0, 0, wamp.JSON), values: map[string][]string{}}
	d.OnReceive = func(kind string, msg []byte) {
		var typ int
		var details struct{ Topic string }
		var args []string
		d.bytes += len(msg)
		switch {
		case strings.HasPrefix(string(msg), "[33,"):
			d.subscribed = append(d.subscribed, len(d.topics))
			_ = json.Unmarshal(msg, &[]any{&typ, nil, &d.subscription})
		case strings.HasPrefix(string(msg), "[36,"):
			if err := json.Unmarshal(msg, &[]any{&typ, nil, nil, &details, &args}); err != nil {
				t.Fatal(err)
			}
			d.topics = append(d.topics, details.Topic)
			d.values[details.Topic] = append(d.values[details.Topic], args[0])
		}
	}
	return c, publisher, d
}

func (d *dashboard) setCongested(congested bool) {
	in := worker.Input{Kind: worker.InOutboxPressure, Conn: d.ID}
	if congested {
		in.Level = 1
	}
	d.Node.Feed(0, in)
}

// readPage lets the worker run until it has sent something, and reports whether it has.
func (d *dashboard) readPage() bool {
	before := d.bytes
	d.setCongested(false)
	for d.bytes == before && d.Node.Cluster.Step() {
	}
	d.setCongested(true)
	return d.bytes > before
}

const subscribeFleet = `[32,1,{"get_retained":true,"match":"prefix"},"status."]`

func TestReplaySendsAllEventsAsTheClientReads(t *testing.T) {
	for devices, value := range map[int]string{
		testutil.Workload(5000, 1500): "online",
		150:                           strings.Repeat("x", 20<<10),
	} {
		c, _, d := newFleet(t, devices, value)
		d.Send(subscribeFleet)
		for before := 0; d.readPage(); before = d.bytes {
			c.Settle()
			if d.bytes-before > 300<<10 {
				t.Fatalf("%d bytes were queued at once", d.bytes-before)
			}
		}
		if len(d.topics) != devices || len(d.values) != devices || !slices.IsSorted(d.topics) {
			t.Errorf("got %d events on %d of %d topics; sorted: %v",
				len(d.topics), len(d.values), devices, slices.IsSorted(d.topics))
		}
	}
}

func TestReplayNeverFollowsANewerLiveEvent(t *testing.T) {
	const devices = 4000
	c, publisher, d := newFleet(t, devices, "0")
	random := rand.New(rand.NewPCG(1, 2))
	latest := map[string]string{}
	n := 0
	d.Send(subscribeFleet)
	for d.readPage() {
		for range 300 {
			n++
			topic := deviceTopic(random.IntN(devices))
			options := [...]string{`{}`, `{"retain":true}`, `{"eligible":[]}`, `{"retain":true,"eligible":[]}`}[n%4]
			if n%4 < 2 {
				latest[topic] = fmt.Sprintf("%05d", n)
			}
			publisher.SendRaw(fmt.Appendf(nil, `[16,1,%s,%q,["%05d"]]`, options, topic, n))
			d.Node.Feed(0, worker.Input{Kind: worker.InOutboxPressure, Conn: d.ID, Level: 3})
		}
		c.Settle()
	}
	if len(d.values) != devices || n < 900 {
		t.Fatalf("got %d of %d topics, during %d publications", len(d.values), devices, n)
	}
	for topic, values := range d.values {
		if !slices.IsSorted(values) || len(slices.Compact(slices.Clone(values))) != len(values) ||
			values[len(values)-1] < latest[topic] {
			t.Fatalf("%s: got %v, and the latest is %s", topic, values, latest[topic])
		}
	}
}

// Clients direct retained events to the listener whose SUBSCRIBED came last.
func TestRepeatedSubscribeWaitsForTheReplay(t *testing.T) {
	const devices = 3000
	c, _, d := newFleet(t, devices, "online")
	d.Send(subscribeFleet)
	d.readPage()
	c.SendAndSettle(d.Client, subscribeFleet)
	c.SendAndSettle(d.Client, `[32,1,{"match":"prefix"},"status."]`)
	for d.readPage() {
	}
	if want := []int{0, devices, 2 * devices}; !slices.Equal(d.subscribed, want) {
		t.Errorf("SUBSCRIBED followed %v events, want %v", d.subscribed, want)
	}
}

func TestReplayEndsWithItsSubscription(t *testing.T) {
	c, _, d := newFleet(t, 3000, "online")
	d.Send(subscribeFleet)
	d.readPage()
	sent := len(d.topics)
	c.SendAndSettle(d.Client, subscribeFleet)
	c.SendAndSettle(d.Client, fmt.Sprintf(`[34,1,%s]`, d.subscription))
	if d.readPage() || len(d.subscribed) != 2 || len(d.topics) != sent {
		t.Errorf("%d SUBSCRIBED, and %d events after UNSUBSCRIBE", len(d.subscribed), len(d.topics)-sent)
	}
	c.SendAndSettle(d.Client, subscribeFleet, `[32,1,{"get_retained":true,"match":"wildcard"},"status."]`)
	if len(d.topics) != sent {
		t.Errorf("a congested session got %d events", len(d.topics)-sent)
	}
	c.DisconnectAll()
	if !c.Nodes[0].Workers[0].Empty() {
		t.Error("the worker keeps the replays of a closed session")
	}
}
