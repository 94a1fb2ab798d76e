//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/transport/client"
)

const (

	// historyEvents is the largest history per topic that kleeblatt allows. A publisher moves to a
	// new topic before its history overflows, so that all events can be read back.
	historyEvents = 1000
	keyTopic      = "key"
)

// kleeblatt publishes with once and subscribes with keep. In the scenes that read events back, it
// also has a history per topic, and in those that stop all nodes, a durable realm. With disks=2 it
// always has both.
type kleeblatt struct {
	*cluster
	binary string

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
	return k.spec.Scene != results.Steady && k.spec.Scene != results.Absence && k.spec.Scene != results.Distance
}

func (k *kleeblatt) config(dataDir string) systems.Config {
	// Without a cluster key the links are not encrypted, like the routes of nats-server here.
	flags := []string{"--data", dataDir, "--same-host", "tcp"}
	history := fmt.Sprint("realm1,events.,match=prefix,per_topic=", historyEvents)
	if k.spec.System == results.Disks {
		flags = append(flags, "--history", history+",max_age=7d,disks=2")
	} else if k.isReadBack() {
		flags = append(flags, "--history", history)
	}
	if k.spec.System == results.Disks || k.spec.Scene == results.KillAll || k.spec.Scene == results.PowerLoss {
		flags = append(flags, "--realm", "realm1,durable,retain-for=never")
	} else {
		flags = append(flags, "--realm", "realm1,durable=no")
	}
	switch k.spec.Scene {
	case results.Steady:
		flags = append(flags, "--limit-kept-bytes", fmt.Sprint(steadyBufferBytes))
	case results.LostZone:
		flags = append(flags, "--zone", "{zone}")
	case results.Distance:
		flags = append(flags,
			"--history", "realm1,room.,match=prefix,per_topic=50", "--limit-connections-per-address", "0")
	}
	var files map[string]string
	if k.spec.System == results.Zones {
		flags = append(flags, "--zone", "{zone}", "--link-ca", "{dir}/ca.pem", "--link-cert", "{dir}/n{i}.pem",
			"--link-key", "{dir}/n{i}.key")
		files = k.linkCertificates()
	}
	return systems.Config{Binary: k.binary, Flags: flags, Files: files, Await: systems.AwaitMesh}
}

func (k *kleeblatt) linkCertificates() map[string]string {
	ca := certs.New(x509.Certificate{
		Subject:               pkix.Name{CommonName: "ca"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}, nil)
	files := map[string]string{}
	files["ca.pem"], _ = ca.PEM()
	for _, node := range k.all {
		name := nodeName(node)
		files[name+".pem"], files[name+".key"] = certs.New(x509.Certificate{DNSNames: []string{name}}, ca).PEM()
	}
	return files
}

func (k *kleeblatt) prepare(context.Context) error { return nil }

func (k *kleeblatt) leaders(context.Context) (stream, meta int, err error) { return -1, -1, nil }

func (k *kleeblatt) replicas(context.Context) ([]int, error) { return k.all, nil }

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
	if k.spec.Scene == results.Distance && topic < roomCount {
		return fmt.Sprint("room.", topic)
	}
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
	return kleeblattOutcome(c.client.Publish(ctx, c.system.topicName(topic, id), &client.PublishOptions{Once: true},
		payload))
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

func (c *kleeblattConnection) keep(ctx context.Context, topic int) error {
	_, err := c.client.Subscribe(ctx, subject(topic), &client.SubscribeOptions{Keep: true}, func(*client.Event) {})
	return err
}

func (c *kleeblattConnection) openRoom(ctx context.Context, topic int, to receiver) error {
	return c.subscribeWith(ctx, c.system.topicName(topic, ledger.ID{}),
		client.SubscribeOptions{Keep: true, Last: roomEvents}, to)
}

func (c *kleeblattConnection) subscribeWith(
	ctx context.Context,
	name string,
	options client.SubscribeOptions,
	to receiver,
) error {
	options.OnGap = client.GapFunc(func(gap client.Gap) { to.gap(gap.Reason, gap.Complete) })
	_, err := c.client.Subscribe(ctx, name, &options, func(event *client.Event) {
		var payload string
		event.Decode(&payload) // an empty payload counts as unexpected
		to.event(decodePayload(payload))
	})
	return err
}

// readStored reads the topics in the order in which they were used, so that the ledger can check
// each publisher's order.
func (c *kleeblattConnection) readStored(ctx context.Context, _ int, to receiver) error {
	c.system.mu.Lock()
	defer c.system.mu.Unlock()
	for _, topic := range slices.SortedFunc(maps.Keys(c.system.topics), historyTopic.compare) {
		if err := c.subscribeWith(ctx, topic.name(), client.SubscribeOptions{Last: historyEvents, NoKeep: true},
			to); err != nil {
			return err
		}
	}
	return c.awaitHandlers(ctx)
}

func (c *kleeblattConnection) get(ctx context.Context, to receiver) error {
	if err := c.subscribeWith(ctx, keyTopic, client.SubscribeOptions{GetRetained: true, NoKeep: true}, to); err != nil {
		return err
	}
	return c.awaitHandlers(ctx)
}

// awaitHandlers returns when the events that have arrived so far are handled. Handlers run in
// order, so it sends an event to itself.
func (c *kleeblattConnection) awaitHandlers(ctx context.Context) error {
	handled := make(chan struct{})
	topic := fmt.Sprint("marker.", c.client.Session())
	if _, err := c.client.Subscribe(ctx, topic, &client.SubscribeOptions{NoKeep: true}, func(*client.Event) {
		close(handled)
	}); err != nil {
		return err
	}
	if err := c.client.Publish(ctx, topic, &client.PublishOptions{IncludeMe: true, NoOnce: true, NoWait: true}); err !=
		nil {
		return err
	}
	select {
	case <-handled:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *kleeblattConnection) serve(ctx context.Context, procedure string) error {
	_, err := c.client.Register(ctx, procedure, nil, func(context.Context, *client.Invocation) (any, error) {
		return nil, nil
	})
	return err
}

func (c *kleeblattConnection) call(ctx context.Context, procedure string) error {
	_, err := c.client.Call(ctx, procedure, nil)
	return err
}

func (c *kleeblattConnection) close() { c.client.Close() }
