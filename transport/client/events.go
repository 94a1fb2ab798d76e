package client

import (
	"context"
	"errors"
	"time"

	engine "kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
)

// Match says which topics or procedures a name stands for.
type Match uint8

const (
	Exact    Match = iota // the name alone
	Prefix                // all that begin with the name
	Wildcard              // all that are equal to it where it has something between its dots
)

var matches = [...]wamp.Match{Exact: wamp.Exact, Prefix: wamp.Prefix, Wildcard: wamp.Wildcard}

// Event is one that a subscriber gets.
type Event struct {
	Topic       string
	Publication uint64 // the same number at all subscribers
	Publisher   uint64 // the publisher's session; 0 where it is not told
	Values
	Retained bool // the topic's retained event (see SubscribeOptions.GetRetained), not a live one
}

// SubscribeOptions may be nil.
type SubscribeOptions struct {
	Match Match
	// Keep resumes the subscription after a reconnect: the cluster replays the events of that time, and reports a [Gap] if
	// it cannot. Without Keep those events are lost.
	Keep bool
	// Newest is for who shows a value to people: within that time at most one event of a topic comes, and always the
	// newest. Of several subscriptions to a topic the one that wants most events counts. At most a minute, and not
	// together with Keep.
	Newest time.Duration
	// GetRetained delivers the topic's retained event, once, to this handler and not to other handlers of the topic. Without
	// Keep the client requests it again after a lost connection, and delivers it unless the handler has had it.
	GetRetained bool
	// OnGap is called for each gap of a subscription with Keep, like the handler and before any later event. Options.Notify
	// gets the gaps of all subscriptions.
	OnGap GapHandler
}

// GapHandler receives the gaps of a subscription. It is an interface so that [SubscribeOptions] stays comparable.
type GapHandler interface{ HandleGap(Gap) }

// GapFunc makes a function a [GapHandler].
type GapFunc func(Gap)

// HandleGap calls f.
func (f GapFunc) HandleGap(g Gap) { f(g) }

// Subscription ends with Unsubscribe, and not with the loss of a node.
type Subscription struct{ engine *engine.Subscription }

// Subscribe calls handler for each event of the topic, and returns when the node has agreed. The client calls all its
// handlers of events one after the other, in the order in which the events have come. So a handler may call the client,
// but those behind it wait while it runs. If it panics, the program gets the notice [Panicked], and the next event comes.
//
// If the node cannot decide at the moment, for example because its authorizer is restarting, Subscribe retries with backoff
// until ctx ends.
func (c *Client) Subscribe(ctx context.Context, topic string, o *SubscribeOptions, handler func(*Event)) (*Subscription, error) {
	if o == nil {
		o = &SubscribeOptions{}
	}
	match, err := matchOf(o.Match)
	if err != nil {
		return nil, err
	}
	options := engine.SubscribeOptions{Match: match, Keep: o.Keep, Newest: o.Newest, GetRetained: o.GetRetained}
	if onGap := o.OnGap; onGap != nil {
		options.OnGap = func(g engine.Gap) {
			defer c.survive(topic, nil)
			onGap.HandleGap(Gap(g))
		}
	}
	s, err := c.engine.SubscribeWith(ctx, topic, &options, func(e engine.Event) {
		defer c.survive(e.Topic, nil)
		handler(&Event{e.Topic, e.Publication, e.Publisher, Values{payload: e.Payload}, e.Retained})
	})
	if err != nil {
		return nil, translate(err)
	}
	return &Subscription{s}, nil
}

// Unsubscribe ends the subscription. The handler may still be called for events that have come before.
func (s *Subscription) Unsubscribe(ctx context.Context) error {
	return translate(s.engine.Unsubscribe(ctx))
}

// PublishOptions may be nil.
type PublishOptions struct {
	IncludeMe bool // the client's own subscriptions get the event, too
	Disclose  bool // subscribers are told who has published
	Retain    bool // the event becomes the topic's retained event
	// Once repeats the publication across reconnects until a node acknowledges it, and subscribers get it once. Publish
	// then waits like PublishAcknowledged. If ctx ends first, the event may have been published.
	Once bool
}

// Publish sends an event to all subscribers of the topic, with these arguments (see [Args]). It returns when the event is
// on its way. While the client looks for a node it waits for one.
func (c *Client) Publish(ctx context.Context, topic string, o *PublishOptions, args ...any) error {
	_, err := c.publish(ctx, topic, o, false, args)
	return err
}

// PublishAcknowledged is Publish, and waits until the node has sent the event to the subscribers. It returns the event's
// publication id. If the connection is lost before, the error is ErrLost, and the event may have been sent;
// [PublishOptions].Once repeats it instead.
func (c *Client) PublishAcknowledged(ctx context.Context, topic string, o *PublishOptions, args ...any) (uint64, error) {
	return c.publish(ctx, topic, o, true, args)
}

func (c *Client) publish(ctx context.Context, topic string, o *PublishOptions, acknowledge bool, args []any) (uint64, error) {
	if o == nil {
		o = &PublishOptions{}
	}
	v := Args(args...)
	if v.err != nil {
		return 0, v.err
	}
	id, err := c.engine.Publish(ctx, topic, v.payload, &engine.PublishOptions{
		Acknowledge: acknowledge, IncludeMe: o.IncludeMe, DiscloseMe: o.Disclose, Retain: o.Retain, Once: o.Once,
	})
	return id, translate(err)
}

func matchOf(m Match) (wamp.Match, error) {
	if int(m) >= len(matches) {
		return 0, errors.New("client: Match has to be Exact, Prefix or Wildcard")
	}
	return matches[m], nil
}
