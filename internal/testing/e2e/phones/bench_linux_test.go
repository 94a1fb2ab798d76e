package phones

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/e2e"
	"kleeblatt/internal/testing/procfs"
)

var benchRounds = flag.Int("rounds", 0, "how often TestCostOfStreams measures each kind of subscriber; 0 skips it")

const (
	benchStreams, benchRooms = 2000, 100
	benchEventsPerRoom       = 48
)

// benchCase is one kind of subscriber.
type benchCase struct {
	name, parameters string
	oncePublishers   int // who also fill the histories before the subscribers arrive
	usesWebSocket    bool
}

// TestCostOfStreams runs only with the flag -rounds. It reports medians, and asserts only that
// all events arrive.
func TestCostOfStreams(t *testing.T) {
	if *benchRounds == 0 {
		t.Skip("this is a benchmark: set -rounds")
	}
	cases := []benchCase{
		{name: "plain"},
		{name: "keep", parameters: "&keep=true"},
		{name: "plain, 50 publishers", oncePublishers: 50},
		{name: "keep, last=50, 50 publishers", parameters: "&keep=true&last=50", oncePublishers: 50},
		{name: "WebSocket, keep", usesWebSocket: true},
	}
	results := make([][4][]float64, len(cases))
	for range *benchRounds {
		for i, c := range cases {
			t.Run(c.name, func(t *testing.T) {
				for column, value := range c.measure(t) {
					results[i][column] = append(results[i][column], value)
				}
			})
		}
	}
	fmt.Println("| subscriber | KB when idle | KB after traffic | CPU µs per delivery | bytes per event |")
	for i, c := range cases {
		fmt.Print("| ", c.name)
		for _, values := range results[i] {
			slices.Sort(values)
			if len(values) > 0 {
				fmt.Printf(" | %.1f", values[len(values)/2])
			}
		}
		fmt.Println(" |")
	}
}

func benchRoom(i int) string { return fmt.Sprint("app.room.", i%benchRooms) }

func (c benchCase) measure(t *testing.T) [4]float64 {
	n := startCluster(t, 1, "workers: 2").Nodes[0]
	var publishers []*client.Client
	for range max(c.oncePublishers, 1) {
		publishers = append(publishers, connectBackend(t, n))
	}
	publishToAllRooms := func(round int) {
		for i := range benchRooms {
			options := &client.PublishOptions{Acknowledge: true, Once: c.oncePublishers > 0}
			if _, err := publishers[round%len(publishers)].Publish(t.Context(), benchRoom(i),
				client.Args(strings.Repeat("a", 100)), options); err != nil {
				t.Fatal(err)
			}
		}
	}
	for round := range c.oncePublishers {
		publishToAllRooms(round)
	}
	memory := func() float64 {
		resident, _ := procfs.Memory(n.PID(), "VmRSS")
		return float64(resident) / 1000 / benchStreams
	}
	emptyMemory := memory()
	var deliveries, received atomic.Int64
	for i := range benchStreams {
		c.subscribe(t, n, i, &deliveries, &received)
	}
	idleMemory := memory()
	received.Store(0)
	before, _ := procfs.CPUTime(n.PID())
	for round := range benchEventsPerRoom { // waiting after each round gives every event a write of its own
		publishToAllRooms(round)
		e2e.Eventually(t, "the events arrive", func() bool { return deliveries.Load() == int64(round+1)*benchStreams })
	}
	after, _ := procfs.CPUTime(n.PID())
	const total = benchStreams * benchEventsPerRoom
	return [4]float64{
		idleMemory - emptyMemory, memory() - emptyMemory, float64((after - before).Microseconds()) / total,
		float64(received.Load()) / total,
	}
}

// subscribe opens the i-th subscriber, which counts its events and, over HTTP, the bytes of its
// response.
func (c benchCase) subscribe(t *testing.T, n *e2e.Node, i int, deliveries, received *atomic.Int64) {
	user := fmt.Sprint("user", i)
	if c.usesWebSocket {
		token := &auth.Credentials{Method: auth.MethodTicket, Secret: auth.Secret(tokenOf(user, 10*time.Minute))}
		session := e2e.Connect(t, client.Config{Credentials: token}, n.WS())
		if _, err := session.SubscribeWith(t.Context(), benchRoom(i), &client.SubscribeOptions{Keep: true},
			func(client.Event) { deliveries.Add(1) }); err != nil {
			t.Fatal(err)
		}
		return
	}
	response, err := newApp(t, user, "topic="+benchRoom(i)+c.parameters).request(t.Context(), n.Client)
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan(); {
			received.Add(int64(len(lines.Bytes()) + 1))
			if bytes.HasPrefix(lines.Bytes(), []byte(`data: {"id"`)) {
				deliveries.Add(1)
			}
		}
	}()
}
