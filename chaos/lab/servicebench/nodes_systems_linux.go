package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"kleeblatt/internal/testing/netns"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/testing/testbed"
	"kleeblatt/transport/client"
)

const (
	sharedProcedure = "app.api.price"
	roomStream      = "rooms"
)

// nodeSystem is a product whose cluster gets a slow node.
type nodeSystem interface {
	configure(ctx context.Context, cfg *testbed.Config) error
	// connect returns a client that stays with one node, and ends with ctx.
	connect(ctx context.Context, address string) (nodeClient, error)
}

type nodeClient interface {
	// serveAndView makes the client a replica of sharedProcedure, and a subscriber of the feed.
	serveAndView(ctx context.Context) error
	// fillRooms stores one event in each room.
	fillRooms(ctx context.Context) error
	// publish returns when the client's node has accepted the event.
	publish(ctx context.Context, topic, text string) error
	call(ctx context.Context) error
	// joinRoom returns when a subscription that can resume has delivered the room's stored event.
	joinRoom(ctx context.Context, topic string) error
}

// initCluster is kleeblatt with the configuration of kleeblatt init, and a history for the rooms.
type initCluster struct{ binary, password string }

func (ic *initCluster) configure(ctx context.Context, cfg *testbed.Config) error {
	generated := filepath.Join(cfg.Dir, "init")
	if output, err := exec.CommandContext(ctx, ic.binary, "init", generated).CombinedOutput(); err != nil {
		return fmt.Errorf("kleeblatt init: %w: %s", err, output)
	}

	file, fileErr := os.ReadFile(filepath.Join(generated, "kleeblatt.yaml"))
	password, passwordErr := os.ReadFile(filepath.Join(generated, "secrets/backend.password"))
	ic.password = strings.TrimSpace(string(password))

	// The settings from data on describe a cluster with fixed ports.
	settings, _, _ := strings.Cut(string(file), "\ndata:")
	cfg.Settings = strings.ReplaceAll(settings, "file: secrets/", "file: "+generated+"/secrets/") + "\n"
	cfg.Flags = []string{
		"--data", "{dir}/data", "--same-host", "tcp", "--cluster-key-file", generated + "/secrets/cluster.key",
		"--history", "realm1,app.room.,match=prefix,per_topic=50",
	}
	cfg.Binary = ic.binary
	cfg.Await = testbed.AwaitMesh
	return errors.Join(fileErr, passwordErr)
}

func (ic *initCluster) connect(ctx context.Context, address string) (nodeClient, error) {
	options := &client.Options{Login: client.Scram("backend", ic.password), Notify: func(client.Notice) {}}
	c, err := client.Dial(ctx, []string{"ws://" + address + "/ws"}, options)
	if err != nil {
		return nil, err
	}

	context.AfterFunc(ctx, func() { c.Close() })
	return kleeblattClient{c}, nil
}

type kleeblattClient struct{ *client.Client }

func (c kleeblattClient) serveAndView(ctx context.Context) error {
	respond := func(context.Context, *client.Invocation) (any, error) { return "done", nil }
	_, registerErr := c.Register(ctx, sharedProcedure, &client.RegisterOptions{Invoke: client.RoundRobin}, respond)
	_, err := c.Subscribe(ctx, "app.feed.", &client.SubscribeOptions{Match: client.Prefix, NoKeep: true},
		func(*client.Event) {})
	return errors.Join(registerErr, err)
}

func (c kleeblattClient) fillRooms(ctx context.Context) error {
	return task.Each(roomCount, func(n int) error { return c.publish(ctx, roomTopic(n), "hello") })
}

func (c kleeblattClient) publish(ctx context.Context, topic, text string) error {
	return c.Publish(ctx, topic, &client.PublishOptions{NoOnce: true}, text)
}

func (c kleeblattClient) call(ctx context.Context) error {
	_, err := c.Call(ctx, sharedProcedure, nil)
	return err
}

func (c kleeblattClient) joinRoom(ctx context.Context, topic string) error {
	arrived := make(chan struct{}, 1)
	options := &client.SubscribeOptions{Keep: true, Last: 50}
	subscription, err := c.Subscribe(ctx, topic, options, func(*client.Event) { task.Offer(arrived, struct{}{}) })
	if err != nil {
		return err
	}
	defer subscription.Unsubscribe(ctx)

	select {
	case <-arrived:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// jetStreamCluster is nats-server with its defaults. The rooms are a stream with three replicas.
type jetStreamCluster struct{ binary string }

func (s *jetStreamCluster) configure(_ context.Context, cfg *testbed.Config) error {
	var routes []string
	for node := range nodeCount {
		routes = append(routes, "nats://"+netns.Host(node)+":6222")
	}

	cfg.System = &systems.System{
		Name: "nats",
		Command: strings.Fields("{program} --name n{i} --addr {host} --port {port} --http_port {admin} --jetstream " +
			"--store_dir {dir} --cluster_name lab --cluster nats://{host}:6222 --routes " + strings.Join(routes, ",")),
		Ready: "http://{host}:{admin}/healthz",
	}
	cfg.Binary = s.binary
	cfg.Await = testbed.AwaitReady
	return nil
}

func (s *jetStreamCluster) connect(ctx context.Context, address string) (nodeClient, error) {
	c, err := nats.Connect("nats://"+address, nats.NoReconnect())
	if err != nil {
		return nil, err
	}

	context.AfterFunc(ctx, c.Close)
	api, err := jetstream.New(c)
	return natsClient{c, api}, err
}

type natsClient struct {
	*nats.Conn
	api jetstream.JetStream
}

func (c natsClient) serveAndView(context.Context) error {
	_, serveErr := c.QueueSubscribe(sharedProcedure, "replicas", func(m *nats.Msg) { m.Respond([]byte("done")) })
	_, err := c.Subscribe("app.feed.*", func(*nats.Msg) {})
	return errors.Join(serveErr, err)
}

func (c natsClient) fillRooms(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()

	stream := jetstream.StreamConfig{Name: roomStream, Subjects: []string{"app.room.*"}, Replicas: nodeCount}
	if _, err := c.api.CreateStream(ctx, stream); err != nil {
		return err
	}
	return task.Each(roomCount, func(n int) error {
		_, err := c.api.Publish(ctx, roomTopic(n), []byte("hello"))
		return err
	})
}

func (c natsClient) publish(ctx context.Context, topic, text string) error {
	return errors.Join(c.Publish(topic, []byte(text)), c.FlushWithContext(ctx))
}

func (c natsClient) call(ctx context.Context) error {
	_, err := c.RequestWithContext(ctx, sharedProcedure, nil)
	return err
}

func (c natsClient) joinRoom(ctx context.Context, topic string) error {
	inbox, err := c.SubscribeSync(nats.NewInbox())
	if err != nil {
		return err
	}
	defer inbox.Unsubscribe()

	_, err = c.api.CreatePushConsumer(ctx, roomStream, jetstream.ConsumerConfig{
		DeliverSubject: inbox.Subject, FilterSubject: topic, AckPolicy: jetstream.AckNonePolicy,
		Replicas: 1, MemoryStorage: true,
	})
	if err == nil {
		_, err = inbox.NextMsgWithContext(ctx)
	}
	return err
}
