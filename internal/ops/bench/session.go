package bench

import (
	"context"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Session is a client of [PubSub] or [RPC]. The built-in one uses WAMP. [Config.Dial] opens
// sessions of another protocol, so that other systems are counted and timed in the same way.
//
// Publish, Call and Echo buffer a message, and Flush writes the buffered messages. One goroutine
// receives, and another one sends. Requests are publications and calls. A session numbers them from
// 1, whether they get a response or not.
type Session interface {
	URL() string
	// Encode returns a payload whose only argument is text. The encoding must contain text
	// verbatim.
	Encode(text string) codec.Payload
	// Subscribe and Register wait for the response. They are called before any message is sent or
	// received.
	Subscribe(topic string) error
	Register(procedure string, shared bool) error

	Publish(topic string, p codec.Payload, acknowledge bool) error
	Call(procedure string, p codec.Payload) error
	Held() int // returns the number of buffered bytes that the next Flush would write
	Flush() error

	// Receive waits for the next message, which is valid until the next call: an Event or an
	// Invocation with its payload, a Published or a Result with its request, an Error with both.
	// The caller ignores other types.
	Receive(m *codec.Message) error
	// More reports whether a further message, or a part of it, has arrived already.
	More() bool
	// Echo responds to the last received Invocation with its own payload.
	Echo(m *codec.Message) error

	Close() // may be called by any goroutine, any number of times
}

// dial opens the session of receiver i, or of sender i.
func (r *run) dial(ctx context.Context, receiver bool, i int) (Session, error) {
	o := r.sessionOpener
	urls := r.cfg.Client.URLs
	if receiver {
		o = r.receiverOpener
		if len(r.cfg.ReceiverURLs) > 0 {
			urls = r.cfg.ReceiverURLs
		}
	}

	if r.cfg.Dial == nil {
		b, err := r.openBareSession(ctx, o, i, client.BareOptions{})
		if err != nil {
			return nil, err
		}
		w := &wampSession{BareSession: b, keepSubscriptions: r.cfg.KeptSubscriptions}
		if r.cfg.Once {
			w.publishOptions.OnceSequence = client.NewSecret()
		}
		return w, nil
	}

	ctx, cancel := withOpenTimeout(ctx)
	defer cancel()
	s, err := r.cfg.Dial(ctx, urls[i%len(urls)])
	if err != nil {
		return nil, err
	}
	return trackSession(r, s), nil
}

// wampSession is the Session for WAMP.
type wampSession struct {
	*client.BareSession
	keepSubscriptions bool
	publishOptions    codec.PublishOptions // the options of the next publication; only the sending goroutine uses them
}

func (w *wampSession) Encode(text string) codec.Payload {
	return encodeTextPayload(w.Serializer(), text)
}

func (w *wampSession) Subscribe(topic string) error {
	if err := w.subscribe(topic); err != nil || !w.keepSubscriptions {
		return err
	}
	if err := w.subscribe(wamp.TopicPosition); err != nil {
		return err
	}

	_, noPosition := codec.AppendPayload(nil, w.Serializer(), []any{nil, []any{}, []any{}}, nil)
	if err := w.Call(wamp.ProcedureResume, noPosition); err != nil {
		return err
	}
	return flushAndAwaitResponse(w.BareSession, wamp.Result)
}

func (w *wampSession) subscribe(topic string) error {
	w.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, w.Serializer(), request,
			&codec.SubscribeOptions{Match: wamp.Exact, Keep: w.keepSubscriptions}, topic)
	})
	return flushAndAwaitResponse(w.BareSession, wamp.Subscribed)
}

func (w *wampSession) Register(procedure string, shared bool) error {
	o := &codec.RegisterOptions{}
	if shared {
		o.Invoke = wamp.RoundRobin
	}
	w.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendRegister(dst, w.Serializer(), request, o, procedure)
	})
	return flushAndAwaitResponse(w.BareSession, wamp.Registered)
}

func (w *wampSession) Publish(topic string, p codec.Payload, acknowledge bool) error {
	w.publishOptions.Acknowledge = acknowledge
	w.publishOptions.OnceSequenceNumber++
	_, err := w.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendPublish(dst, w.Serializer(), request, &w.publishOptions, topic, p)
	})
	return err
}

func (w *wampSession) Call(procedure string, p codec.Payload) error {
	_, err := w.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, w.Serializer(), request, nil, procedure, p)
	})
	return err
}

func (w *wampSession) Echo(m *codec.Message) error {
	return w.QueueMessage(func(dst []byte) []byte {
		return codec.AppendYield(dst, w.Serializer(), m.Request, false, m.Payload)
	})
}
