package app

import (
	"context"
	_ "embed"
	"fmt"
	"time"

	"kleeblatt/internal/testing/task"
	"kleeblatt/transport/client"
)

//go:embed kleeblatt.yaml
var kleeblattSettings string

// kleeblatt uses MessagePack, which is the default in browsers. The members of rooms use the Go
// client.
type kleeblatt struct {
	backend
	ledger        *ledger
	authorization string // of the backend
	isHidden      bool   // the pages are in background tabs
}

func (t topic) uri() string { return t.kind + "." + t.name }

// userToken permits the user's private topics.
func (k kleeblatt) userToken(u user) string {
	var groups []string
	for _, t := range u.topics {
		if t.isPrivate() {
			groups = append(groups, t.name)
		}
	}
	return k.token(u.name, object{"groups": groups})
}

// open logs in, and makes n concurrent requests.
func (k kleeblatt) open(
	ctx context.Context,
	address string,
	u user,
	n int,
	request func(c *client.Client, i int) error,
) (*client.Client, error) {
	c, err := client.Dial(ctx, []string{address}, &client.Options{
		Serializer:     client.MsgPack,
		Login:          client.Token(func(context.Context) (string, error) { return k.userToken(u), nil }),
		SilenceTimeout: time.Hour, // pings are measured separately
		Notify: func(n client.Notice) {
			if n.Kind != client.Connected && n.Kind != client.Subscribed {
				k.ledger.fail(fmt.Errorf("%s: %v", u.name, n))
			}
		},
	})
	if err != nil {
		return nil, err
	}
	if err := task.Each(n, func(i int) error { return request(c, i) }); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (k kleeblatt) subscribe(ctx context.Context, c *client.Client, u user, t topic, last int) error {
	onGap := client.GapFunc(func(gap client.Gap) { k.ledger.fail(fmt.Errorf("%s has a gap: %v", u.name, gap)) })
	_, err := c.Subscribe(ctx, t.uri(), &client.SubscribeOptions{Keep: true, Last: last, OnGap: onGap},
		func(received *client.Event) {
			var e event
			k.ledger.fail(received.Decode(&e))
			k.ledger.receiveEvent(u.name, t, e)
		})
	return err
}

func (k kleeblatt) joinRoom(ctx context.Context, address string, u user) (member, error) {
	room := u.topics[0]
	c, err := k.open(ctx, address, u, 2, func(c *client.Client, i int) error {
		if i == 0 {
			return k.subscribe(ctx, c, u, room, historySize)
		}
		_, err := c.Presence(ctx, room.uri(), &client.PresenceOptions{State: u.profile()},
			func(_ []client.Member, change client.PresenceChange) {
				for _, m := range change.Joined {
					k.ledger.receive(delivery{user: u.name, topic: room, member: m.AuthID})
				}
			})
		return err
	})
	return kleeblattMember{c, room}, err
}

func (k kleeblatt) watchRoom(ctx context.Context, address string, u user) (member, error) {
	room := u.topics[0]
	c, err := k.open(ctx, address, u, 1, func(c *client.Client, _ int) error { return k.subscribe(ctx, c, u, room, 0) })
	return kleeblattMember{c, room}, err
}

type kleeblattMember struct {
	*client.Client
	room topic
}

func (m kleeblattMember) send(ctx context.Context, e event) error {
	return m.Publish(ctx, m.room.uri(), &client.PublishOptions{Once: true, IncludeMe: true}, e)
}

func (k kleeblatt) post(ctx context.Context, address string, topics []topic, e event) error {
	var publications []object
	for _, t := range topics {
		publications = append(publications, object{"topic": t.uri(), "args": []event{e}})
	}
	if len(topics) == 1 {
		return k.request(ctx, address, "/publish", k.authorization, publications[0])
	}
	return k.request(ctx, address, "/publish", k.authorization, publications)
}
