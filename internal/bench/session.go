package bench

import (
	"context"

	"kleeblatt/internal/client"
	"kleeblatt/internal/codec"
	"kleeblatt/internal/wamp"
)

// Session is a client of [PubSub] or [RPC]. Ours speak WAMP; [Config.Dial] opens those of another protocol, so that
// a load is counted and timed in the same way whatever it is put on.
//
// Publish, Call and Echo gather a message, Flush writes all that was gathered. One goroutine receives, another one
// sends. Requests are publications and calls; a session counts them from 1, whether they are answered or not.
type Session interface {
	URL() string
	// Encode is the payload of a message whose only argument is this text, which stands in it as it is.
	Encode(text string) codec.Payload
	// Subscribe and Register wait for the answer. They come before anything else.
	Subscribe(topic string) error
	Register(procedure string, shared bool) error

	Publish(topic string, p codec.Payload, acknowledge bool) error
	Call(procedure string, p codec.Payload) error
	Held() int // bytes that the next Flush would write
	Flush() error

	// Receive waits for the next message, which is valid until the next call: an Event or an Invocation with its
	// payload, a Published or a Result with its request, an Error with both. Other types are passed over.
	Receive(m *codec.Message) error
	// More reports whether a further message, or a part of it, is there already.
	More() bool
	// Echo answers the Invocation that was received last with its own payload.
	Echo(m *codec.Message) error

	Close() // any goroutine, any number of times
}

// dial opens the session of receiver i, or of sender i.
func (r *run) dial(ctx context.Context, receiver bool, i int) (Session, error) {
	o, urls := r.opener, r.cfg.Client.URLs
	if receiver {
		o = r.catcher
		if len(r.cfg.ReceiverURLs) > 0 {
			urls = r.cfg.ReceiverURLs
		}
	}
	if r.cfg.Dial == nil {
		b, err := r.session(ctx, o, i, client.BareOptions{})
		if err != nil {
			return nil, err
		}
		return &wampSession{Bare: b, keep: r.cfg.Keep}, nil
	}
	ctx, cancel := openWithin(ctx)
	defer cancel()
	s, err := r.cfg.Dial(ctx, urls[i%len(urls)])
	if err != nil {
		return nil, err
	}
	return keep(r, s), nil
}

// wampSession speaks WAMP.
type wampSession struct {
	*client.Bare
	keep    bool
	options codec.PublishOptions // of the next publication; the sender's
}

func (w *wampSession) Encode(text string) codec.Payload { return encode(w.Serializer(), text) }

func (w *wampSession) Subscribe(topic string) error {
	w.Ask(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeOptions(dst, w.Serializer(), request, &codec.SubscribeOptions{Match: wamp.Exact, Keep: w.keep}, topic)
	})
	return await(w.Bare, wamp.Subscribed)
}

func (w *wampSession) Register(procedure string, shared bool) error {
	o := &codec.RegisterOptions{}
	if shared {
		o.Invoke = wamp.RoundRobin
	}
	w.Ask(func(dst []byte, request uint64) []byte {
		return codec.AppendRegister(dst, w.Serializer(), request, o, procedure)
	})
	return await(w.Bare, wamp.Registered)
}

func (w *wampSession) Publish(topic string, p codec.Payload, acknowledge bool) error {
	w.options.Acknowledge = acknowledge
	_, err := w.Ask(func(dst []byte, request uint64) []byte {
		return codec.AppendPublish(dst, w.Serializer(), request, &w.options, topic, p)
	})
	return err
}

func (w *wampSession) Call(procedure string, p codec.Payload) error {
	_, err := w.Ask(func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, w.Serializer(), request, nil, procedure, p)
	})
	return err
}

func (w *wampSession) Echo(m *codec.Message) error {
	return w.Tell(func(dst []byte) []byte {
		return codec.AppendYield(dst, w.Serializer(), m.Request, false, m.Payload)
	})
}
