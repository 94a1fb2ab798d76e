//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"kleeblatt/chaos/eval/jetstream/ledger"
	"kleeblatt/chaos/eval/jetstream/results"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/testing/task"
)

const (
	routePort = 6222
	bucket    = "values"
	key       = "key"

	// The following are shorter than the defaults of the client, which would add seconds to
	// JetStream's stalls.
	attemptTimeout    = 500 * time.Millisecond // default: 5 s
	attemptPause      = 100 * time.Millisecond // default: 250 ms
	consumerHeartbeat = 500 * time.Millisecond // default: 5 s

	// requestTimeout bounds a request to the JetStream API, which gets no response while there is
	// no leader.
	requestTimeout = 2 * time.Second
)

// serverConfig has the defaults of nats-server, except that routes detect a silent peer in about 4
// s, as kleeblatt's links do. The default is more than a minute.
const serverConfig = `server_name: n{i}
listen: "{host}:4222"
http: "{host}:{admin}"
websocket { listen: "{host}:{port}", no_tls: true }
cluster { name: lab, listen: "{host}:%d", routes: [%s], ping_interval: "1s", ping_max: 3 }
jetstream { store_dir: %q, sync_interval: %q%s }
%s`

// jetStream publishes with Nats-Msg-Id to streams with three replicas, and subscribes with ordered
// consumers or RePublish.
type jetStream struct {
	*cluster
	binary string
}

// config has a file for each zone. A node is ready only when its streams are current.
func (j *jetStream) config(dataDir string) systems.Config {
	var routes []string
	for _, node := range j.all {
		routes = append(routes, fmt.Sprintf(`"nats://%s:%d"`, j.network.Host(node), routePort))
	}
	syncInterval := "2m" // the default
	if j.spec.System == results.FileSync {
		syncInterval = "always"
	}
	files := map[string]string{}
	for zone := range zoneCount {
		var zoneRule, zoneTag string
		if j.spec.Scene == results.LostZone {
			zoneRule = `, unique_tag: "zone:"`
			zoneTag = fmt.Sprintf("server_tags: [%q]\n", "zone:"+zoneName(zone))
		}
		files[zoneName(zone)+".conf"] = fmt.Sprintf(serverConfig, routePort, strings.Join(routes, ", "), dataDir,
			syncInterval, zoneRule, zoneTag)
	}
	server := &systems.System{
		Name:    "nats",
		Command: []string{"{program}", "--config", "{dir}/{zone}.conf"},
		Ready:   "http://{host}:{admin}/healthz",
	}
	return systems.Config{System: server, Binary: j.binary, Files: files, Await: systems.AwaitReady}
}

// drainSignal enters lame duck mode.
func (j *jetStream) drainSignal() syscall.Signal { return syscall.SIGUSR2 }

func (j *jetStream) streamCount() int {
	if j.spec.System == results.MemoryPerNode {
		return nodeCount
	}
	return 1
}

// streamName returns the stream of a topic. With one stream per node, its leader is the node of the
// topic's publisher.
func (j *jetStream) streamName(topic int) string {
	if j.spec.Scene == results.OneKey {
		return "KV_" + bucket
	}
	return fmt.Sprint("events", max(topic, 0)%j.streamCount())
}

func (j *jetStream) streamConfig(stream int) jetstream.StreamConfig {
	config := jetstream.StreamConfig{Name: j.streamName(stream), Replicas: nodeCount, Storage: jetstream.FileStorage}
	for topic := stream; topic < j.spec.Load.Topics; topic += j.streamCount() {
		config.Subjects = append(config.Subjects, subject(topic))
	}
	if s := j.spec.System; s != results.File && s != results.FileSync && s != results.FileMoving {
		config.Storage = jetstream.MemoryStorage
		config.MaxAge = time.Minute
		config.MaxBytes = int64(steadyBufferBytes / j.streamCount())
	}
	if j.spec.System == results.RePublish {
		config.RePublish = &jetstream.RePublish{Source: "events.>", Destination: "live.events.>"}
	}
	return config
}

func (j *jetStream) prepare(ctx context.Context) error {
	if err := j.checkRoutes(ctx); err != nil {
		return err
	}

	c, err := j.dial(j.addresses(0))
	if err != nil {
		return err
	}
	defer c.close()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if j.spec.Scene == results.OneKey {
		_, err := c.api.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: bucket, Replicas: nodeCount})
		return err
	}
	for i := range j.streamCount() {
		stream, err := c.api.CreateStream(ctx, j.streamConfig(i))
		if err == nil && j.streamCount() > 1 {
			err = c.moveLeader(ctx, stream, i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// moveLeader makes node the leader of a stream.
func (c *natsConnection) moveLeader(ctx context.Context, stream jetstream.Stream, node int) error {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, nodeName(node))
	for {
		info, err := stream.Info(ctx)
		if err != nil {
			return err
		}
		if info.Cluster.Leader == nodeName(node) {
			return nil
		}
		if _, err := c.conn.RequestWithContext(ctx, "$JS.API.STREAM.LEADER.STEPDOWN."+info.Config.Name, request); err !=
			nil {
			return err
		}
		task.Pause(ctx, attemptPause)
	}
}

func (j *jetStream) replicas(ctx context.Context) ([]int, error) {
	c, err := j.dial(j.addresses(0))
	if err != nil {
		return nil, err
	}
	defer c.close()
	stream, err := c.api.Stream(ctx, j.streamName(0))
	if err != nil {
		return nil, err
	}
	group := stream.CachedInfo().Cluster
	if group.Leader == "" {
		return nil, errors.New("the stream has no leader")
	}
	nodes := []int{nodeNumber(group.Leader)}
	for _, follower := range group.Replicas {
		nodes = append(nodes, nodeNumber(follower.Name))
	}
	return nodes, nil
}

func (j *jetStream) leaders(ctx context.Context) (stream, meta int, err error) {
	replicas, err := j.replicas(ctx)
	if err != nil {
		return 0, 0, err
	}
	var status struct {
		Meta struct{ Leader string } `json:"meta_cluster"`
	}
	body, err := j.Get(ctx, 0, "http://{host}:{admin}/jsz")
	if err := cmp.Or(err, json.Unmarshal(body, &status)); err != nil {
		return 0, 0, err
	}
	return replicas[0], nodeNumber(status.Meta.Leader), nil
}

func (j *jetStream) connect(ctx context.Context, addresses []string) (connection, error) {
	c, err := j.dial(addresses)
	if err != nil {
		return nil, err
	}
	if j.spec.Scene == results.OneKey {
		c.values, err = c.api.KeyValue(ctx, bucket)
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// dial connects with the reconnect delays and the silence timeout of kleeblatt's client.
func (j *jetStream) dial(addresses []string) (*natsConnection, error) {
	conn, err := nats.Connect("ws://"+strings.Join(addresses, ",ws://"),
		nats.DontRandomize(),
		nats.IgnoreDiscoveredServers(),
		nats.MaxReconnects(-1),
		nats.CustomReconnectDelay(reconnectDelay),
		nats.PingInterval(silenceTimeout/3),
		nats.MaxPingsOutstanding(2),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // the ledger shows the effects
	if err != nil {
		return nil, err
	}
	api, err := jetstream.New(conn)
	if err == nil && conn.ConnectedAddr() != addresses[0] {
		err = fmt.Errorf("the client did not reach %s", addresses[0])
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &natsConnection{system: j, conn: conn, api: api}, nil
}

// reconnectDelay doubles from 50 ms to 2 s, and subtracts up to half at random. The client counts
// attempts from 1.
func reconnectDelay(attempt int) time.Duration {
	delay := min(25*time.Millisecond<<min(attempt, 16), 2*time.Second)
	return delay - rand.N(delay/2)
}

type natsConnection struct {
	system *jetStream
	conn   *nats.Conn
	api    jetstream.JetStream
	values jetstream.KeyValue // only in the scene with one key
	mover  mover
}

func (c *natsConnection) publish(ctx context.Context, topic int, _ ledger.ID, payload string) ledger.Outcome {
	return c.write(ctx, func(ctx context.Context) error {
		_, err := c.api.Publish(ctx, subject(topic), []byte(payload), jetstream.WithMsgID(payload[:16]),
			jetstream.WithRetryAttempts(0))
		return err
	})
}

func (c *natsConnection) put(ctx context.Context, payload string) ledger.Outcome {
	return c.write(ctx, func(ctx context.Context) error {
		_, err := c.values.PutString(ctx, key, payload)
		return err
	})
}

// write repeats an attempt until it is acknowledged or ctx is done.
func (c *natsConnection) write(ctx context.Context, attempt func(context.Context) error) ledger.Outcome {
	timeout := attemptTimeout
	if spec := c.system.spec; spec.Scene == results.Steady || spec.Scene == results.Absence || spec.Load.Rate == 0 {
		timeout = publishTimeout // no request is lost, or the load ends with the fault, so a retry would only add load
	}
	outcome := ledger.Refused
	for ctx.Err() == nil {
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		err := c.request(attemptCtx, attempt)
		cancel()
		if err == nil {
			return ledger.Acknowledged
		}
		var refusal *jetstream.APIError
		if errors.Is(err, jetstream.ErrNoStreamResponse) || errors.As(err, &refusal) {
			task.Pause(ctx, attemptPause)
			continue
		}
		outcome = ledger.Unknown
		if !errors.Is(err, context.DeadlineExceeded) {
			task.Pause(ctx, attemptPause)
		}
	}
	return outcome
}

func (c *natsConnection) subscribe(ctx context.Context, topic int, to receiver) error {
	switch {
	case c.system.spec.System == results.RePublish:
		_, err := c.conn.Subscribe("live."+subject(topic), func(m *nats.Msg) { to.event(decodePayload(m.Data)) })
		return errors.Join(err, c.conn.Flush())
	case c.system.spec.Scene == results.Steady:
		config := jetstream.OrderedConsumerConfig{FilterSubjects: []string{subject(topic)}}
		return c.consume(ctx, topic, config, func(m jetstream.Msg) { to.event(decodePayload(m.Data())) })
	case c.system.spec.Scene == results.Absence:
		config := jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy}
		return c.consume(ctx, topic, config, (&cursor{to: to, startsLate: true}).handle)
	}
	s := &supervisor{connection: c, cursor: cursor{to: to}}
	return s.start(ctx)
}

func (c *natsConnection) keep(ctx context.Context, topic int) error {
	return c.startPushConsumer(ctx, topic, jetstream.DeliverNewPolicy, func(*nats.Msg) {})
}

func (c *natsConnection) openRoom(ctx context.Context, topic int, to receiver) error {
	return c.startPushConsumer(ctx, topic, jetstream.DeliverAllPolicy, func(m *nats.Msg) {
		to.event(decodePayload(m.Data))
	})
}

// startPushConsumer needs a single request. A pull consumer would need another round trip for its
// first messages.
func (c *natsConnection) startPushConsumer(
	ctx context.Context,
	topic int,
	policy jetstream.DeliverPolicy,
	handler nats.MsgHandler,
) error {
	inbox := nats.NewInbox()
	if _, err := c.conn.Subscribe(inbox, handler); err != nil {
		return err
	}
	_, err := c.api.CreatePushConsumer(ctx, c.system.streamName(topic), jetstream.ConsumerConfig{
		DeliverSubject: inbox, FilterSubject: subject(topic), DeliverPolicy: policy, AckPolicy: jetstream.AckNonePolicy,
		Replicas: 1, MemoryStorage: true,
	})
	return err
}

// consume starts an ordered consumer with the client's defaults.
func (c *natsConnection) consume(
	ctx context.Context,
	topic int,
	config jetstream.OrderedConsumerConfig,
	handler jetstream.MessageHandler,
) error {
	consumer, err := c.api.OrderedConsumer(ctx, c.system.streamName(topic), config)
	if err != nil {
		return err
	}
	_, err = consumer.Consume(handler)
	return err
}

// readStored reads the node's own replica of the stream.
func (c *natsConnection) readStored(ctx context.Context, node int, to receiver) error {
	consumer, err := c.consumerOn(ctx, node)
	if err != nil {
		return err
	}
	position := cursor{to: to}
	for pending := int(consumer.CachedInfo().NumPending); pending > 0; {
		batch, err := consumer.Fetch(min(pending, 1000), jetstream.FetchMaxWait(requestTimeout))
		if err != nil {
			return err
		}
		before := pending
		for m := range batch.Messages() {
			position.handle(m)
			pending--
		}
		if pending == before {
			return errors.Join(fmt.Errorf("%d stored messages did not arrive", pending), batch.Error())
		}
	}
	return nil
}

// consumerOn creates consumers until the cluster places one on node. A consumer reads the replica
// of its own node.
func (c *natsConnection) consumerOn(ctx context.Context, node int) (jetstream.Consumer, error) {
	config := jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true}
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		consumer, err := c.api.CreateConsumer(attemptCtx, c.system.streamName(0), config)
		cancel()
		if err != nil || consumer.CachedInfo().Cluster.Leader == nodeName(node) {
			return consumer, err
		}
	}
}

// get reads the key through the client's node. Any replica may respond.
func (c *natsConnection) get(ctx context.Context, to receiver) error {
	entry, err := c.values.Get(ctx, key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil
	}
	if err == nil {
		to.event(decodePayload(entry.Value()))
	}
	return err
}

func (c *natsConnection) close() { c.conn.Close() }
