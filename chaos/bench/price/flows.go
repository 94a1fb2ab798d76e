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
	// alternate makes publications alternate between two topics, so that the node
	// cannot reuse the previous lookup.
	alternate bool
	// benchmark names a benchmark of internal/node that runs the flow with two
	// nodes and no sockets. Between real nodes, heartbeats would distort the
	// count, because few messages pass per second under valgrind.
	benchmark string
}

// flows lists the measured flows. The fan-out is counted per event, and the
// others per publication or call.
var flows = []flow{
	{name: "publish", receivers: 1, batch: 16},
	{name: "publish to topics in turn", receivers: 1, batch: 16, alternate: true},
	{name: "fan-out", receivers: 50, batch: 16},
	{name: "call", receivers: 1, batch: 32, calls: true},
	{name: "publish to another node", benchmark: "^BenchmarkForward$/^publish,1workers,1others,128bytes$"},
	{name: "call to another node", benchmark: "^BenchmarkForward$/^call$"},
}

// party holds the clients of a flow.
type party struct {
	*flow
	sender    *client.BareSession
	receivers []*client.BareSession
	payload   codec.Payload
	message   codec.Message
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
		for _, uri := range f.uris() {
			b.QueueRequest(func(dst []byte, request uint64) []byte {
				if f.calls {
					return codec.AppendRegister(dst, wamp.MsgPack, request, nil, uri)
				}
				return codec.AppendSubscribe(dst, wamp.MsgPack, request, uri, wamp.Exact)
			})
		}
		if err := p.await(b, len(f.uris()), wamp.Registered, wamp.Subscribed); err != nil {
			return p, err
		}
	}
	_, p.payload = codec.AppendPayload(nil, wamp.MsgPack, []any{strings.Repeat("x", payloadBytes)}, nil)
	return p, nil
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
			return codec.AppendPublish(dst, wamp.MsgPack, request, &codec.PublishOptions{}, uri, p.payload)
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
	return nil
}
