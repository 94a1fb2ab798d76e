package durability

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
	"kleeblatt/transport/client"
)

// content is the values of a bank's topics on one node, oldest first.
type content map[string][]int

// verify waits until all nodes return the same content for a bank, and that content has all
// required writes. It then makes the content the new base of the ledger, and returns when the
// oldest of the lost writes was acknowledged, or the zero time.
func (c cluster) verify(ctx context.Context, b *bank) (oldestLost time.Time, err error) {
	var lost []write
	contents := make([]content, len(c.URLs))
	if err := eventually(ctx, func(ctx context.Context) error {
		if err := c.each(func(node int) (err error) {
			contents[node], err = c.read(ctx, node, b)
			return err
		}); err != nil {
			return err
		}
		for node, got := range contents {
			lost, err = b.check(got)
			if err != nil {
				return fmt.Errorf("node %d: %w", node, err)
			}
			for _, topics := range []content{got, contents[0]} {
				for topic := range topics {
					if !slices.Equal(got[topic], contents[0][topic]) {
						return fmt.Errorf("%s has %v on node 0, and %v on node %d",
							topic, contents[0][topic], got[topic], node)
					}
				}
			}
		}
		return c.checkRevoked(ctx, b)
	}); err != nil {
		return oldestLost, err
	}
	for _, w := range lost {
		if !w.acked.IsZero() && (oldestLost.IsZero() || w.acked.Before(oldestLost)) {
			oldestLost = w.acked
		}
	}
	for _, w := range b.writers {
		for _, r := range w.retained {
			r.reset(contents[0].latest(r.name))
		}
		for _, r := range w.histories() {
			r.reset(contents[0][r.name]...)
		}
		w.users = slices.DeleteFunc(w.users, func(r *record) bool { return !r.writes[0].required })
	}
	return oldestLost, nil
}

func (c content) latest(topic string) int {
	if values := c[topic]; len(values) > 0 {
		return values[0]
	}
	return 0
}

func (w *writer) histories() []*record { return append(slices.Clip(w.rooms), w.log) }

func (b *bank) check(got content) (all []write, err error) {
	for _, w := range b.writers {
		for _, r := range w.retained {
			lost, err := r.checkLatest(got.latest(r.name))
			if err != nil {
				return nil, err
			}
			all = append(all, lost...)
		}
		for _, r := range w.histories() {
			capacity := roomEvents
			if r == w.log {
				capacity = logEvents
			}
			lost, err := r.checkHistory(got[r.name], capacity)
			if err != nil {
				return nil, err
			}
			all = append(all, lost...)
		}
	}
	return all, nil
}

// read returns the retained events and the histories of a bank.
func (c cluster) read(ctx context.Context, node int, b *bank) (content, error) {
	session, err := c.dial(ctx, node, durableRealm, login("reader"))
	if err != nil {
		return nil, err
	}
	defer session.Close()
	got, err := readRetained(ctx, session, b.prefix+"state.")
	if err != nil {
		return nil, err
	}
	for _, w := range b.writers {
		for _, r := range w.histories() {
			got[r.name], err = readHistory(ctx, session, r.name)
			if err != nil {
				return nil, fmt.Errorf("reading the history of %s on node %d: %w", r.name, node, err)
			}
		}
	}
	return got, nil
}

// readRetained subscribes to a prefix, and publishes a marker that arrives behind the retained
// events.
func readRetained(ctx context.Context, session *client.Client, prefix string) (content, error) {
	got, marker, done := content{}, fmt.Sprint(prefix, "end", session.Session()), make(chan error, 1)
	var invalid error
	_, err := session.Subscribe(ctx, prefix,
		&client.SubscribeOptions{Match: client.Prefix, GetRetained: true, NoKeep: true},
		func(e *client.Event) {
			var value int
			var text string
			switch {
			case e.Topic == marker:
				done <- invalid
			case !e.Retained:
			case e.Decode(&value, &text) != nil || text != padding(value):
				invalid = fmt.Errorf("%s has the corrupt payload %v", e.Topic, e.Values)
			default:
				got[e.Topic] = []int{value}
			}
		})
	if err == nil {
		err = session.Publish(ctx, marker, &client.PublishOptions{IncludeMe: true, NoOnce: true, NoWait: true})
	}
	if err != nil {
		return nil, err
	}
	select {
	case err := <-done:
		return got, err
	case <-ctx.Done():
		return nil, fmt.Errorf("reading the retained events: %w", ctx.Err())
	}
}

func readHistory(ctx context.Context, session *client.Client, topic string) (values []int, err error) {
	if _, err := session.Subscribe(ctx, topic, &client.SubscribeOptions{NoKeep: true}, func(*client.Event) {}); err !=
		nil {
		return nil, err
	}
	var id uint64
	result, err := session.Call(ctx, "wamp.subscription.lookup", nil, topic)
	if err == nil {
		err = result.Decode(&id)
	}
	if err == nil {
		result, err = session.Call(ctx, wamp.ProcedureGetEvents, nil, id)
	}
	if err != nil || result.Len() == 0 {
		return nil, err
	}
	var events []struct{ Args [2]any }
	args, _, err := result.JSON()
	if err == nil {
		err = json.Unmarshal(args, &events)
	}
	for _, e := range events {
		value, _ := e.Args[0].(float64)
		if e.Args[1] != padding(int(value)) {
			return nil, fmt.Errorf("corrupt payload %v", e.Args)
		}
		values = append(values, int(value))
	}
	return values, err
}

// recentUsers is how many of a writer's required revocations are tried on each node. The others are
// only counted.
const recentUsers = 3

func (c cluster) checkRevoked(ctx context.Context, b *bank) error {
	var users []string
	total := 0
	for _, w := range b.writers {
		required := slices.DeleteFunc(slices.Clone(w.users), func(r *record) bool { return !r.writes[0].required })
		for _, r := range required[max(0, len(required)-recentUsers):] {
			users = append(users, r.name)
		}
		total += len(required)
	}
	return c.each(func(node int) error {
		for _, user := range users {
			session, err := c.dial(ctx, node, durableRealm, login(user))
			if err == nil {
				session.Close()
				return fmt.Errorf("node %d admits the revoked %s", node, user)
			}
			if !errors.Is(err, client.NewError(wamp.ErrRevoked)) {
				return err
			}
		}
		n, err := systems.Metric(ctx, c.Cluster, node, "kleeblatt_revocations")
		if err == nil && int(n) < total {
			err = fmt.Errorf("node %d has %v revocations, want at least %d", node, n, total)
		}
		return err
	})
}

// login has a token without iat, which every revocation of its user covers.
func login(user string) client.Login {
	claims := fmt.Sprintf(`{"sub":%q,"exp":%d}`, user, time.Now().Add(time.Hour).Unix())
	return client.Ticket(user, certs.Token(tokenSecret, claims))
}
