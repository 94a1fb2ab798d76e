package storage

import (
	"context"
	"flag"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kleeblatt/internal/ops/admin"
	"kleeblatt/internal/testing/degrade"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/transport/client"
)

var withoutZones = flag.Bool("without-zones", false,
	"run TestProcessLosesAZone without --zone, so that it fails and reports the losses")

const (
	zoneDelay = 20 * time.Millisecond // one way
	// zoneRooms is large enough that, without zones, the two lost nodes have both copies of some
	// rooms.
	zoneRooms     = 90
	zoneKeptTopic = "com.kept"
	// acksBeforeZoneLoss is how many publications of each kind the nodes of the lost zone
	// acknowledge before they are killed.
	acksBeforeZoneLoss = 500
)

// TestProcessLosesAZone kills both nodes of one of three zones while all nodes accept publications.
// No realm is durable. Every acknowledged event must be in its room's history, or reach the kept
// subscribers.
func TestProcessLosesAZone(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 6, "--realm", e2e.MemoryRealm,
		"--history", "realm1,com.room.,match=prefix,per_topic=1000", "--insecure")
	lost := c.Nodes[:2]
	survivors := c.Nodes[2:]
	lostZone, loseZone := context.WithCancel(t.Context())
	defer loseZone()
	startInZones(lostZone, c)

	// One subscriber is far from its node in the lost zone, so it has to get the last events from
	// the replicas.
	farURL := "ws://" + delayProxy(lostZone, t, degrade.Pair{Listen: "127.0.0.1:0", To: lost[1].Client}).Addr(0) + "/ws"
	moving := newEventSet()
	staying := newEventSet()
	moving.subscribe(t, e2e.DialApplication(t, nil, farURL, survivors[2].WS()), zoneKeptTopic,
		client.SubscribeOptions{Keep: true})
	staying.subscribe(t, e2e.DialApplication(t, nil, survivors[0].WS()), zoneKeptTopic,
		client.SubscribeOptions{Keep: true})
	c.AwaitMesh()

	rooms := startLoad(t, c.Nodes, func(n int) string { return fmt.Sprint("com.room.", n%zoneRooms) })
	kept := startLoad(t, c.Nodes, func(int) string { return zoneKeptTopic })
	e2e.Eventually(t, "enough acknowledgements", func() bool {
		return min(rooms.ackedBy(lost), kept.ackedBy(lost)) >= acksBeforeZoneLoss
	})
	for _, p := range lost {
		p.Signal(syscall.SIGKILL)
	}
	loseZone()
	for _, p := range lost {
		p.Wait()
	}
	roomsAtLoss := rooms.ackedBy(survivors)
	keptAtLoss := kept.ackedBy(survivors)
	e2e.Eventually(t, "the survivors acknowledge again", func() bool {
		return rooms.ackedBy(survivors) > roomsAtLoss+200 && kept.ackedBy(survivors) > keptAtLoss+200
	})
	rooms.stop()
	kept.stop()
	c.AwaitMesh()

	report := func(what string, load *zoneLoad, got *eventSet) {
		t.Logf("%s: %d of %d acknowledged events are missing", what, load.missingFrom(got), len(load.acked))
		if load.missingFrom(got) > 0 {
			t.Fail()
		}
	}
	report("histories per topic", rooms, readRooms(t, survivors[0]))
	for deadline := time.Now().Add(e2e.Patience); kept.missingFrom(moving)+kept.missingFrom(staying) > 0 &&
		time.Now().Before(deadline); {
		select {
		case <-moving.changed:
		case <-staying.changed:
		case <-time.After(time.Until(deadline)):
		}
	}
	report("kept subscription that resumed in another zone", kept, moving)
	report("kept subscription in another zone", kept, staying)
}

// startInZones starts two nodes in each of the zones a, b and c. A proxy in front of each node
// delays its links, and those of zone a end with the given context. Only the nodes of zone a bypass
// the proxies, by linking over a Unix socket.
func startInZones(zoneA context.Context, c *e2e.Cluster) {
	t := c.T
	const proxyHost = "127.0.0.79"
	onProxy := func(address string) string {
		_, port, _ := net.SplitHostPort(address)
		return net.JoinHostPort(proxyHost, port)
	}
	for i, p := range c.Nodes {
		ctx := zoneA
		link := p.Flags[slices.Index(p.Flags, "--link")+1]
		if i >= 2 {
			ctx = t.Context()
			p.Flags = append(p.Flags, "--same-host", "tcp")
		}
		if !*withoutZones {
			p.Flags = append(p.Flags, "--zone", string(rune('a'+i/2)))
		}
		delayProxy(ctx, t, degrade.Pair{Listen: onProxy(p.Gossip), To: p.Gossip},
			degrade.Pair{Listen: onProxy(link), To: link})
		p.Flags = append(p.Flags, "--advertise", proxyHost)
		p.Seeds = nil
		if i > 0 {
			p.Seeds = []string{onProxy(c.Nodes[0].Gossip)}
		}
		p.Start()
		if i < 2 { // the first two nodes choose each other as replicas, and have to revise that
			c.AwaitMesh()
		}
	}
	c.AwaitMesh()
	e2e.Eventually(t, "only the link within zone a is fast", func() bool {
		s, err := c.Nodes[0].Status()
		return err == nil && !slices.ContainsFunc(s.Members, func(m admin.Member) bool {
			if m.Name == c.Nodes[1].Name {
				return m.Link != "unix"
			}
			return m.Link != "tcp"
		})
	})
}

// delayProxy starts a proxy that delays all traffic by zoneDelay. When ctx ends, it drops the
// traffic in flight.
func delayProxy(ctx context.Context, t *testing.T, pairs ...degrade.Pair) *degrade.Proxy {
	t.Helper()
	proxy, err := degrade.Listen(degrade.Options{
		Profile: degrade.Profile{Name: "zones", Delay: zoneDelay},
		Pairs:   pairs,
	})
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() { proxy.Serve(ctx) })
	t.Cleanup(serving.Wait)
	return proxy
}

// zoneLoad publishes unique numbers on several nodes, and records those that are acknowledged.
type zoneLoad struct {
	stop func()

	mu    sync.Mutex
	acked map[int]*e2e.Node // the node that has acknowledged each number
}

func startLoad(t *testing.T, nodes []*e2e.Node, topicOf func(n int) string) *zoneLoad {
	const inFlightPerNode = 8
	ctx, cancel := context.WithCancel(t.Context())
	var publishers sync.WaitGroup
	l := &zoneLoad{acked: map[int]*e2e.Node{}, stop: func() {
		cancel()
		publishers.Wait()
	}}
	t.Cleanup(l.stop)
	var last atomic.Int64
	for _, p := range nodes {
		session := e2e.DialApplication(t, nil, p.WS())
		for range inFlightPerNode {
			publishers.Go(func() {
				for ctx.Err() == nil {
					n := int(last.Add(1))
					if _, err := session.PublishAcknowledged(ctx, topicOf(n), &client.PublishOptions{NoOnce: true},
						n); err != nil {
						return
					}
					l.mu.Lock()
					l.acked[n] = p
					l.mu.Unlock()
				}
			})
		}
	}
	return l
}

func (l *zoneLoad) ackedBy(nodes []*e2e.Node) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.acked {
		if slices.Contains(nodes, p) {
			count++
		}
	}
	return count
}

// missingFrom counts the acknowledged numbers that are not in got. The load must have stopped.
func (l *zoneLoad) missingFrom(got *eventSet) (count int) {
	for n := range l.acked {
		if !got.has(n) {
			count++
		}
	}
	return count
}

// eventSet collects the numbers that subscriptions have received.
type eventSet struct {
	numbers sync.Map
	changed chan struct{}
}

func newEventSet() *eventSet { return &eventSet{changed: make(chan struct{}, 1)} }

func (s *eventSet) has(n int) bool {
	_, ok := s.numbers.Load(n)
	return ok
}

func (s *eventSet) subscribe(t *testing.T, c *client.Client, topic string, options client.SubscribeOptions) {
	ctx, cancel := e2e.Context(t)
	defer cancel()
	_, err := c.Subscribe(ctx, topic, &options, func(e *client.Event) {
		var n int
		e.Decode(&n)
		s.numbers.Store(n, true)
		select {
		case s.changed <- struct{}{}:
		default:
		}
	})
	if err != nil {
		t.Errorf("subscribe to %s: %v", topic, err)
	}
}

// readRooms returns the histories of all rooms. A final live event shows that the handlers have
// received the past ones.
func readRooms(t *testing.T, p *e2e.Node) *eventSet {
	const endTopic, end = "com.end", -1
	got := newEventSet()
	reader := e2e.DialApplication(t, nil, p.WS())
	var reads sync.WaitGroup
	for i := range zoneRooms {
		reads.Go(func() { got.subscribe(t, reader, fmt.Sprint("com.room.", i), client.SubscribeOptions{Last: 1000}) })
	}
	reads.Wait()
	got.subscribe(t, reader, endTopic, client.SubscribeOptions{})
	if err := e2e.DialApplication(t, nil, p.WS()).Publish(t.Context(), endTopic, nil, end); err != nil {
		t.Fatal(err)
	}
	e2e.Eventually(t, "the final event", func() bool { return got.has(end) })
	return got
}

// TestProcessShowsZones checks the status and the page of a cluster in which one node has no zone.
func TestProcessShowsZones(t *testing.T) {
	t.Parallel()
	c := e2e.NewCluster(t, 2)
	n1 := c.Nodes[0]
	n2 := c.Nodes[1]
	n1.Prefix = []string{"env", "KLEEBLATT_ZONE=eu-west-1a"}
	n1.Start()
	n2.Start()
	c.AwaitMesh()
	for _, p := range c.Nodes {
		_, out, _ := e2e.Command(t, "status", "--admin", p.Admin)
		zones := map[string]string{}
		for line := range strings.Lines(out) {
			if cells := strings.Fields(line); len(cells) > 0 {
				zones[cells[0]] = cells[len(cells)-1]
			}
		}
		if zones["NODE"] != "ZONE" || zones["n1"] != "eu-west-1a" || zones["n2"] != "-" {
			t.Errorf("the status of %s is\n%s", p.Name, out)
		}
		e2e.Eventually(t, "the page of "+p.Name+" shows the zone", func() bool {
			return p.Shows("/", "<td>n1<td>eu-west-1a<td>")
		})
	}
}
