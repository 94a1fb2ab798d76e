package price

import (
	"context"
	"fmt"
	"strings"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// payloadBytes is the payload size of each message.
const payloadBytes = 128

// flow is a messaging pattern whose cost is measured.
type flow struct {
	name      string
	receivers int
	batch     int // messages per write
	calls     bool
	defaults  bool // the clients use keep, once and acknowledge
	// alternate makes publications alternate between two topics, so that the node
	// cannot reuse the previous lookup.
	alternate bool
	// benchmark names a benchmark of this package that runs the flow
	// without sockets. Between real nodes, heartbeats would distort the
	// count, because few messages pass per second under valgrind.
	benchmark string
	// messages replaces counted for a benchmark whose messages are expensive.
	messages int
}

// flows lists the measured flows. The fan-out is counted per event, and the
// others per publication or call.
var flows = []flow{
	{name: "publish", receivers: 1, batch: 16},
	{name: "publish to topics in turn", receivers: 1, batch: 16, alternate: true},
	{name: "fan-out", receivers: 50, batch: 16},
	{name: "publish with defaults", receivers: 1, batch: 16, defaults: true},
	{name: "fan-out with defaults", receivers: 50, batch: 16, defaults: true},
	{name: "call", receivers: 1, batch: 32, calls: true},
	{name: "publish to another node", benchmark: "^BenchmarkForward$/^publish,1workers,1others,128bytes$"},
	{name: "call to another node", benchmark: "^BenchmarkForward$/^call$"},
	{name: "publish with defaults to another node", benchmark: "^BenchmarkDefaults$/^cluster$"},
	{name: "publish with defaults to a small room", benchmark: "^BenchmarkDefaults$/^rooms$"},
	{name: "publish with defaults to a history", benchmark: "^BenchmarkDefaults$/^history$", messages: 2560},
	{name: "publish with defaults and retain", benchmark: "^BenchmarkDefaults$/^retained$", messages: 2560},
}

// party holds the clients of a flow.
type party struct {
	*flow
	sender    *client.BareSession
	receivers []*client.BareSession
	payload   codec.Payload
	message   codec.Message
	options   codec.PublishOptions
	positions uint64 // the subscription whose events are not counted
}

// connect opens the clients' sessions, and subscribes or registers the
// receivers.
func (f *flow) connect(ctx context.Context, url string) (*party, error) {
	p := &party{flow: f}
	o, err := client.NewBareSessionOpener(client.Config{URLs: []string{url}, Realm: "realm1", Serializer: wamp.MsgPack})
	if err != nil {
		return p, err
	}
	p.sender, err = o.Open(ctx, 0, client.BareOptions{})
	if err != nil {
		return p, err
	}
	for range f.receivers {
		b, err := o.Open(ctx, 0, client.BareOptions{})
		if err != nil {
			return p, err
		}
		p.receivers = append(p.receivers, b)
		if f.defaults {
			if err := p.resume(b); err != nil {
				return p, err
			}
		}
		for _, uri := range f.uris() {
			b.QueueRequest(func(dst []byte, request uint64) []byte {
				if f.calls {
					return codec.AppendRegister(dst, wamp.MsgPack, request, nil, uri)
				}
				return codec.AppendSubscribeWithOptions(dst, wamp.MsgPack, request,
					&codec.SubscribeOptions{Match: wamp.Exact, Keep: f.defaults}, uri)
			})
		}
		if err := p.await(b, len(f.uris()), wamp.Registered, wamp.Subscribed); err != nil {
			return p, err
		}
	}
	_, p.payload = codec.AppendPayload(nil, wamp.MsgPack, []any{strings.Repeat("x", payloadBytes)}, nil)
	if f.defaults {
		p.options = codec.PublishOptions{Acknowledge: true, OnceSequence: client.NewSecret()}
	}
	return p, nil
}

// resume starts the positions of a receiver.
func (p *party) resume(b *client.BareSession) error {
	b.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, wamp.MsgPack, request,
			&codec.SubscribeOptions{Match: wamp.Exact, Keep: true}, wamp.TopicPosition)
	})
	if err := p.await(b, 1, wamp.Subscribed); err != nil {
		return err
	}
	p.positions = p.message.ID

	_, noPosition := codec.AppendPayload(nil, wamp.MsgPack, []any{nil, []any{}, []any{}}, nil)
	b.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendCall(dst, wamp.MsgPack, request, nil, wamp.ProcedureResume, noPosition)
	})
	return p.await(b, 1, wamp.Result)
}

// uris returns the flow's topics or its procedure.
func (f *flow) uris() []string {
	if f.alternate {
		return []string{"com.example.price", "com.example.other"}
	}
	return []string{"com.example.price"}
}

// leave closes the connections.
func (p *party) leave() {
	for _, b := range append(p.receivers, p.sender) {
		if b != nil {
			b.Close()
		}
	}
}

// await flushes b and reads until it has received n messages of the given one
// or two types. It queues a YIELD for each invocation.
func (p *party) await(b *client.BareSession, n int, types ...wamp.MessageType) error {
	if err := b.Flush(); err != nil {
		return err
	}
	for n > 0 {
		if err := b.Receive(&p.message); err != nil {
			return err
		}
		switch t := p.message.Type; {
		case t == wamp.Error:
			return fmt.Errorf("the router rejected %s with %s", p.message.RequestType, p.message.URI)
		case t == wamp.Event && p.message.Request == p.positions:
			continue
		case t == types[0] || t == types[len(types)-1]:
			n--
		}
		if p.message.Type == wamp.Invocation {
			if err := b.QueueMessage(func(dst []byte) []byte {
				return codec.AppendYield(dst, wamp.MsgPack, p.message.Request, false, p.message.Payload)
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// play sends one batch, and waits for all resulting events or results.
func (p *party) play() error {
	uris := p.uris()
	for i := range p.batch {
		uri := uris[i%len(uris)]
		if _, err := p.sender.QueueRequest(func(dst []byte, request uint64) []byte {
			if p.calls {
				return codec.AppendCall(dst, wamp.MsgPack, request, nil, uri, p.payload)
			}
			p.options.OnceSequenceNumber++
			return codec.AppendPublish(dst, wamp.MsgPack, request, &p.options, uri, p.payload)
		}); err != nil {
			return err
		}
	}
	if err := p.sender.Flush(); err != nil {
		return err
	}
	for _, b := range p.receivers {
		if err := p.await(b, p.batch, wamp.Invocation, wamp.Event); err != nil {
			return err
		}
		if err := b.Flush(); err != nil { // sends the callee's YIELDs
			return err
		}
	}
	if p.calls {
		return p.await(p.sender, p.batch, wamp.Result)
	}
	if p.defaults {
		return p.await(p.sender, p.batch, wamp.Published)
	}
	return nil
}
