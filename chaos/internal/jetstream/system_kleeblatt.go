//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"kleeblatt/chaos/internal/jetstream/ledger"
	"kleeblatt/chaos/internal/jetstream/results"
	"kleeblatt/internal/testing/scrape"
	"kleeblatt/transport/client"
)

const (
	gossipPort = 7946
	linkPort   = 7947

	// historyEvents is the largest history per topic that kleeblatt allows. A publisher moves to a new topic before
	// its history overflows, so that all events can be read back.
	historyEvents = 1000
	keyTopic      = "key"
)

// kleeblatt publishes with once and subscribes with keep. In the scenes that read events back, it also has a history per
// topic, and in those that stop all nodes, a durable realm. With disks=2 it always has both.
type kleeblatt struct {
	binary string
	spec   results.Spec
	hosts  []string

	mu     sync.Mutex
	topics map[historyTopic]bool // those that were published to
}

// historyTopic is one of the topics that the publishers of a subject use in turn.
type historyTopic struct{ subject, turn int }

func (t historyTopic) name() string { return fmt.Sprintf("%s.%d", subject(t.subject), t.turn) }

func (t historyTopic) compare(other historyTopic) int {
	return cmp.Or(cmp.Compare(t.subject, other.subject), cmp.Compare(t.turn, other.turn))
}

func (k *kleeblatt) isReadBack() bool {
	return k.spec.Scene != results.Steady && k.spec.Scene != results.Absence
}

func (k *kleeblatt) command(node int, _, dataDir string) ([]string, error) {
	address := func(port int) string { return fmt.Sprintf("%s:%d", k.hosts[node], port) }
	// Without a cluster key the links are not encrypted, like the routes of nats-server here.
	command := []string{
		k.binary, "serve", "--insecure", "--name", nodeName(node), "--data", dataDir, "--same-host", "tcp",
		"--listen", "ws://" + address(clientPort) + "/ws", "--admin", address(monitorPort),
		"--gossip", address(gossipPort), "--link", address(linkPort),
	}
	for _, host := range k.hosts {
		command = append(command, "--join", fmt.Sprintf("%s:%d", host, gossipPort))
	}
	history := fmt.Sprint("realm1,events.,match=prefix,per_topic=", historyEvents)
	if k.spec.System == results.Disks {
		command = append(command, "--history", history+",max_age=7d,disks=2")
	} else if k.isReadBack() {
		command = append(command, "--history", history)
	}
	if k.spec.System == results.Disks || k.spec.Scene == results.KillAll || k.spec.Scene == results.PowerLoss {
		command = append(command, "--realm", "realm1,durable,retain-for=never")
	}
	switch k.spec.Scene {
	case results.Steady:
		command = append(command, "--limit-kept-topic-bytes", fmt.Sprint(steadyBufferBytes/k.spec.Load.Topics))
	case results.LostZone:
		command = append(command, "--zone", zoneName(node))
	}
	return command, nil
}

func (k *kleeblatt) ready(ctx context.Context, node int) error {
	return getMonitor(ctx, k.hosts[node], "/readyz", nil)
}

func (k *kleeblatt) prepare(ctx context.Context) error {
	for node, host := range k.hosts {
		var cluster scrape.View
		if err := getMonitor(ctx, host, "/cluster", &cluster); err != nil {
			return err
		}
		if reachable := cluster.Reachable(); reachable < len(k.hosts)-1 {
			return fmt.Errorf("%s reaches only %d peers", nodeName(node), reachable)
		}
	}
	return nil
}

func (k *kleeblatt) leaders(context.Context) (stream, meta int, err error) { return -1, -1, nil }

func (k *kleeblatt) replicas(context.Context) (nodes []int, err error) {
	for node := range k.hosts {
		nodes = append(nodes, node)
	}
	return nodes, nil
}

func (k *kleeblatt) drainSignal() syscall.Signal { return syscall.SIGTERM }

func (k *kleeblatt) connect(ctx context.Context, addresses []string) (connection, error) {
	var urls []string
	for _, address := range addresses {
		urls = append(urls, "ws://"+address+"/ws")
	}
	c, err := client.Dial(ctx, urls, &client.Options{
		Serializer:     client.MsgPack,
		SilenceTimeout: silenceTimeout,
		Notify:         func(client.Notice) {}, // gaps go to OnGap; without this they are also logged
	})
	if err != nil {
		return nil, err
	}
	if c.URL() != urls[0] {
		c.Close()
		return nil, fmt.Errorf("the client did not reach %s", urls[0])
	}
	return &kleeblattConnection{system: k, client: c}, nil
}

// topicName returns the topic for a publication, and remembers it for readStored.
func (k *kleeblatt) topicName(topic int, id ledger.ID) string {
	if !k.isReadBack() {
		return subject(topic)
	}
	current := historyTopic{topic, int(id.Sequence) / (historyEvents / k.spec.Load.InFlight)}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.topics[current] = true
	return current.name()
}

// subject returns the name of a topic in both systems.
func subject(topic int) string { return fmt.Sprint("events.", topic) }

type kleeblattConnection struct {
	system *kleeblatt
	client *client.Client
}

func (c *kleeblattConnection) publish(ctx context.Context, topic int, id ledger.ID, payload string) ledger.Outcome {
	return kleeblattOutcome(c.client.Publish(ctx, c.system.topicName(topic, id), &client.PublishOptions{Once: true}, payload))
}

func (c *kleeblattConnection) put(ctx context.Context, payload string) ledger.Outcome {
	return kleeblattOutcome(c.client.Publish(ctx, keyTopic, &client.PublishOptions{Once: true, Retain: true}, payload))
}

func kleeblattOutcome(err error) ledger.Outcome {
	var refusal *client.Error
	switch {
	case err == nil:
		return ledger.Acknowledged
	case errors.As(err, &refusal), errors.Is(err, client.ErrQueueFull):
		return ledger.Refused
	}
	return ledger.Unknown
}

func (c *kleeblattConnection) subscribe(ctx context.Context, topic int, to receiver) error {
	name := subject(topic)
	options := client.SubscribeOptions{Keep: true}
	if topic == allTopics {
		name = "events."
		options.Match = client.Prefix
	}
	return c.subscribeWith(ctx, name, options, to)
}

func (c *kleeblattConnection) subscribeWith(ctx context.Context, name string, options client.SubscribeOptions, to receiver) error {
	options.OnGap = client.GapFunc(func(gap client.Gap) { to.gap(gap.Reason, gap.Complete) })
	_, err := c.client.Subscribe(ctx, name, &options, func(event *client.Event) {
		var payload string
		event.Decode(&payload) // an empty payload counts as unexpected
		to.event(decodePayload(payload))
	})
	return err
}

// readStored reads the topics in the order in which they were used, so that the ledger can check each publisher's order.
func (c *kleeblattConnection) readStored(ctx context.Context, _ int, to receiver) error {
	c.system.mu.Lock()
	defer c.system.mu.Unlock()
	for _, topic := range slices.SortedFunc(maps.Keys(c.system.topics), historyTopic.compare) {
		if err := c.subscribeWith(ctx, topic.name(), client.SubscribeOptions{Last: historyEvents}, to); err != nil {
			return err
		}
	}
	return c.awaitHandlers(ctx)
}

func (c *kleeblattConnection) get(ctx context.Context, to receiver) error {
	if err := c.subscribeWith(ctx, keyTopic, client.SubscribeOptions{GetRetained: true}, to); err != nil {
		return err
	}
	return c.awaitHandlers(ctx)
}

// awaitHandlers returns when the events that have arrived so far are handled. Handlers run in order, so it sends an
// event to itself.
func (c *kleeblattConnection) awaitHandlers(ctx context.Context) error {
	handled := make(chan struct{})
	topic := fmt.Sprint("marker.", c.client.Session())
	if _, err := c.client.Subscribe(ctx, topic, nil, func(*client.Event) { close(handled) }); err != nil {
		return err
	}
	if err := c.client.Publish(ctx, topic, &client.PublishOptions{IncludeMe: true}); err != nil {
		return err
	}
	select {
	case <-handled:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *kleeblattConnection) close() { c.client.Close() }
