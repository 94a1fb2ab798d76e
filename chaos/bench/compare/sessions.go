package compare

import (
	"context"

	"kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
)

// joinConcurrency is how many sessions join at a time, except in a storm.
const joinConcurrency = 32

// clients opens sessions at one node.
type clients struct{ opener *client.BareSessionOpener }

// clientsAt returns the clients of a node. They use its TLS listener if withTLS is set.
func (p startedProgram) clientsAt(node int, s wamp.Serializer, withTLS bool) (clients, error) {
	cfg := client.Config{URLs: []string{p.URLs[node]}, Realm: p.System.Realm, Serializer: s}
	if withTLS {
		cfg.URLs[0], cfg.TLS = p.Fill(node, secure), trust(p.System.Files["cert.pem"])
	}
	o, err := client.NewBareSessionOpener(cfg)
	return clients{o}, err
}

// open opens a session. It is closed when ctx ends, which also interrupts its reads.
func (c clients) open(ctx context.Context, readBytes int) (*client.BareSession, error) {
	b, err := c.opener.Open(ctx, 0, client.BareOptions{ReadBufferBytes: readBytes})
	if err == nil {
		context.AfterFunc(ctx, b.CloseWithTCPReset)
	}
	return b, err
}

// openMany opens n sessions and calls prepare for each, on several goroutines.
func (c clients) openMany(
	ctx context.Context,
	n int,
	prepare func(i int, b *client.BareSession) error,
) ([]*client.BareSession, error) {
	sessions := make([]*client.BareSession, n)
	err := task.Parallel(n, joinConcurrency, func(i int) (err error) {
		sessions[i], err = c.open(ctx, 1<<10)
		if err != nil {
			return err
		}
		return prepare(i, sessions[i])
	})
	return sessions, err
}

// subscribe subscribes a session to one topic.
func subscribe(b *client.BareSession, topic string) error {
	return subscribePipelined(b, 1, func(int) (string, wamp.Match) { return topic, wamp.Exact })
}
