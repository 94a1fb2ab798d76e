package main

import (
	"context"
	"encoding/json"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/centrifugal/centrifuge-go"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"kleeblatt/transport/client"
)

const timeout = time.Minute

// A connection is for values of one type. Handlers get decoded values. An operation is nil if the
// library does not support it.
type connection[T any] struct {
	subscribe             func(topic string, keep bool, take func(T))
	publish, acknowledged func(topic string, value T)
	loop                  func(topic string, value T, count int) // returns when all events are acknowledged
	flush                 func()                                 // a cheaper round trip than an acknowledged publication
	call                  func(name string, value T) T
	register              func(name string)
	close                 func()
}

func openKleeblatt[T any](s *settings) connection[T] {
	ctx := context.Background()
	var options client.Options
	if isBytes[T]() {
		options.Serializer = client.MsgPack
	}
	c := must(client.Dial(ctx, []string{"ws://" + s.address("kleeblatt") + "/ws"}, &options))
	unacknowledged := &client.PublishOptions{NoWait: true, NoOnce: true}

	first := func(values client.Values) (value T) {
		check(values.Decode(&value))
		return value
	}
	echo := func(_ context.Context, call *client.Invocation) (any, error) { return first(call.Values), nil }

	return connection[T]{
		subscribe: func(topic string, keep bool, take func(T)) {
			options := &client.SubscribeOptions{NoKeep: !keep}
			must(c.Subscribe(ctx, topic, options, func(e *client.Event) { take(first(e.Values)) }))
		},
		publish: func(topic string, value T) { check(c.Publish(ctx, topic, unacknowledged, value)) },
		loop: func(topic string, value T, count int) {
			for i := range count {
				check(c.Publish(ctx, topic, &client.PublishOptions{NoWait: i < count-1}, value))
			}
		},
		acknowledged: func(topic string, value T) { check(c.Publish(ctx, topic, nil, value)) },
		call:         func(name string, value T) T { return first(must(c.Call(ctx, name, nil, value))) },
		register:     func(name string) { must(c.Register(ctx, name, nil, echo)) },
		close:        func() { c.Close() },
	}
}

func openNats[T any](s *settings) connection[T] {
	ctx := context.Background()
	c := must(nats.Connect("nats://"+s.address("nats"), nats.Timeout(timeout)))
	onRefusal := jetstream.WithPublishAsyncErrHandler(
		func(_ jetstream.JetStream, _ *nats.Msg, err error) { check(err) },
	)
	streams := must(jetstream.New(c, jetstream.WithDefaultTimeout(timeout), onRefusal))

	var messageNumber atomic.Int64
	uniqueID := func(topic string) jetstream.PublishOpt {
		return jetstream.WithMsgID(topic + strconv.FormatInt(messageNumber.Add(1), 10))
	}

	subscribe := func(topic string, keep bool, take func(T)) {
		if !keep {
			must(c.Subscribe(topic, func(m *nats.Msg) { take(decode[T](m.Data)) }))
			return
		}

		config := jetstream.OrderedConsumerConfig{FilterSubjects: []string{topic}}
		consumer := must(streams.OrderedConsumer(ctx, "keep", config))
		must(consumer.Consume(func(m jetstream.Msg) { take(decode[T](m.Data())) }, jetstream.PullMaxMessages(4096)))
	}
	publish := func(topic string, value T) { check(c.Publish(topic, encode(value))) }
	flush := func() { check(c.FlushTimeout(timeout)) }

	return connection[T]{
		subscribe: subscribe,
		publish:   publish,
		loop: func(topic string, value T, count int) {
			for range count {
				must(streams.PublishAsync(topic, encode(value), uniqueID(topic)))
			}
			<-streams.PublishAsyncComplete()
		},
		flush:        flush,
		acknowledged: func(topic string, value T) { must(streams.Publish(ctx, topic, encode(value), uniqueID(topic))) },
		call: func(name string, value T) T {
			return decode[T](must(c.Request(name, encode(value), timeout)).Data)
		},
		register: func(name string) {
			must(c.Subscribe(name, func(m *nats.Msg) { check(m.Respond(encode(decode[T](m.Data)))) }))
			flush()
		},
		close: c.Close,
	}
}

func openCentrifuge[T any](s *settings) connection[T] {
	newClient := centrifuge.NewJsonClient
	if isBytes[T]() {
		newClient = centrifuge.NewProtobufClient
	}
	config := centrifuge.Config{ReadTimeout: timeout, WriteTimeout: timeout, MaxServerPingDelay: time.Hour}
	c := newClient("ws://"+s.address("centrifugo")+"/connection/websocket", config)

	connected := newSignal()
	c.OnConnected(func(centrifuge.ConnectedEvent) { connected.raise() })
	check(c.Connect())
	<-connected.raised

	return connection[T]{
		subscribe: func(topic string, _ bool, take func(T)) {
			subscribed := newSignal()
			subscription := must(c.NewSubscription(topic))
			subscription.OnSubscribed(func(centrifuge.SubscribedEvent) { subscribed.raise() })
			subscription.OnPublication(func(e centrifuge.PublicationEvent) { take(decode[T](e.Data)) })

			check(subscription.Subscribe())
			<-subscribed.raised
		},
		acknowledged: func(topic string, value T) { must(c.Publish(context.Background(), topic, encode(value))) },
		close:        c.Close,
	}
}

// A signal closes its channel the first time that it is raised.
type signal struct {
	once   sync.Once
	raised chan struct{}
}

func newSignal() *signal { return &signal{raised: make(chan struct{})} }

func (s *signal) raise() { s.once.Do(func() { close(s.raised) }) }

// isBytes reports whether the payload is binary. Each library then uses its binary format.
func isBytes[T any]() bool {
	_, ok := any(new(T)).(*[]byte)
	return ok
}

// encode returns bytes as they are, and other values as JSON.
func encode[T any](value T) []byte {
	if data, isBytes := any(value).([]byte); isBytes {
		return data
	}
	return must(json.Marshal(value))
}

func decode[T any](data []byte) (value T) {
	if target, isBytes := any(&value).(*[]byte); isBytes {
		*target = data
	} else {
		check(json.Unmarshal(data, &value))
	}
	return value
}
