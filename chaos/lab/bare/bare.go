package bare

import (
	"fmt"

	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Expect flushes a session and receives its next message, which must have the given type.
func Expect(b *client.BareSession, want wamp.MessageType, m *codec.Message) error {
	if err := b.FlushAndReceive(m); err != nil {
		return err
	}
	if m.Type != want {
		return fmt.Errorf("expected %s, but received %s %s", want, m.Type, m.URI)
	}
	return nil
}

// Subscribe queues a SUBSCRIBE, and returns its request id.
func Subscribe(b *client.BareSession, topic string, options codec.SubscribeOptions) (uint64, error) {
	return b.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendSubscribeWithOptions(dst, b.Serializer(), request, &options, topic)
	})
}

// Unsubscribe queues an UNSUBSCRIBE.
func Unsubscribe(b *client.BareSession, subscription uint64) {
	b.QueueRequest(func(dst []byte, request uint64) []byte {
		return codec.AppendUnsubscribe(dst, b.Serializer(), request, subscription)
	})
}
