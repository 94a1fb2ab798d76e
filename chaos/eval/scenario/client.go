package scenario

import (
	"context"
	"strings"

	"kleeblatt/chaos/bench/nats"
	"kleeblatt/internal/client"
	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

// subscribeOptions returns the options of a kept subscription, which is the default of kleeblatt's
// clients, or of a plain one, as other WAMP libraries make it.
func subscribeOptions(keep bool) *client.SubscribeOptions {
	return &client.SubscribeOptions{Match: wamp.Exact, Keep: keep}
}

// publishAndForget publishes without an acknowledgement.
func publishAndForget(ctx context.Context, c *client.Client, topic string, payload client.Payload) error {
	_, err := c.Publish(ctx, topic, payload, nil)
	return err
}

// pubsubClient is a minimal publish/subscribe client for WAMP or NATS, so that
// scenarios measure both protocols in the same way.
type pubsubClient interface {
	URL() string
	// subscribe returns once the system has confirmed the subscription. onEvent
	// receives each event's payload and must not block.
	subscribe(ctx context.Context, topic string, onEvent func(mark string)) (subscription, error)
	// publish sends an event without waiting for an acknowledgement.
	publish(ctx context.Context, topic, mark string) error
	Close() error
}

// subscription is a subscription of a pubsubClient.
type subscription interface {
	Unsubscribe(ctx context.Context) error
}

// speaksNATS reports whether the system's clients use NATS instead of WAMP.
func speaksNATS(s *systems.System) bool { return strings.HasPrefix(s.URL, "nats:") }

// dialSession returns the bench.Config.Dial function for a system, or nil for
// the default WAMP client.
func dialSession(s *systems.System) func(context.Context, string) (bench.Session, error) {
	if speaksNATS(s) {
		return nats.Dial
	}
	return nil
}

// openClient connects with the system's protocol.
func (l *lab) openClient(ctx context.Context, cfg client.Config) (pubsubClient, error) {
	if speaksNATS(l.system) {
		c, err := nats.Open(ctx, cfg.URLs)
		if err != nil {
			return nil, err
		}
		return natsClient{c}, nil
	}
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return wampClient{c}, nil
}

type wampClient struct{ *client.Client }

func (c wampClient) subscribe(ctx context.Context, topic string, onEvent func(string)) (subscription, error) {
	return c.Subscribe(ctx, topic, wamp.Exact, func(e client.Event) {
		var mark string
		if e.Payload.Decode(&mark) == nil {
			onEvent(mark)
		}
	})
}

func (c wampClient) publish(ctx context.Context, topic, mark string) error {
	return publishAndForget(ctx, c.Client, topic, client.Args(mark))
}

type natsClient struct{ *nats.Client }

func (c natsClient) subscribe(ctx context.Context, topic string, onEvent func(string)) (subscription, error) {
	return c.Subscribe(ctx, topic, func(payload []byte) { onEvent(string(payload)) })
}

func (c natsClient) publish(ctx context.Context, topic, mark string) error {
	return c.Publish(ctx, topic, []byte(mark))
}
