package durability

import (
	"context"
	"fmt"
	"time"

	"kleeblatt/chaos/lab/bare"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// payload is small enough for 65,536 events to fit into the default of limits.retained_bytes.
var payload = codec.Payload{N: 1, Raw: []byte(`["0123456789abcdef0123456789abcdef"]`)}

// publisher publishes to a number of topics in turn. It writes whole batches to a RawSocket
// connection, because the Go client would be slower than the node.
type publisher struct {
	*client.BareSession
	prefix       string
	topics, sent int
	options      codec.PublishOptions
}

func (c cluster) newPublisher(ctx context.Context, realm, prefix string, topics int, retain bool) (*publisher, error) {
	opener, err := client.NewBareSessionOpener(client.Config{
		URLs:       []string{c.Fill(0, "rs://{host}:{port}")},
		Realm:      realm,
		Serializer: wamp.JSON,
	})
	if err != nil {
		return nil, err
	}
	session, err := opener.Open(ctx, 0, client.BareOptions{})
	return &publisher{
		BareSession: session,
		prefix:      prefix,
		topics:      topics,
		options:     codec.PublishOptions{Retain: retain},
	}, err
}

// batch publishes n events, and waits until the node has applied them.
func (p *publisher) batch(n int) error {
	defer time.AfterFunc(patience, p.Close).Stop()
	for range n {
		p.sent++
		p.QueueRequest(func(dst []byte, request uint64) []byte {
			return codec.AppendPublish(dst, wamp.JSON, request, &p.options, fmt.Sprint(p.prefix, p.sent%p.topics),
				payload)
		})
	}
	p.QueueRequest(func(dst []byte, request uint64) []byte { // PUBLISHED would not wait for the cluster loop
		return codec.AppendCall(dst, wamp.JSON, request, nil, wamp.ProcedureRetainedClear,
			codec.Payload{N: 1, Raw: []byte(`["barrier"]`)})
	})
	return bare.Expect(p.BareSession, wamp.Result, new(codec.Message))
}
