package app

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"time"

	"kleeblatt/chaos/internal/bare"
	"kleeblatt/internal/auth"
	engine "kleeblatt/internal/client"
	"kleeblatt/internal/testing/task"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport/client"
)

//go:embed kleeblatt.yaml
var kleeblattSettings string

// kleeblatt uses the Go client with MessagePack, which is the default in browsers.
type kleeblatt struct {
	backend
	ledger        *ledger
	authorization string // of the backend
}

func (t topic) uri() string { return t.kind + "." + t.name }

// open logs in, and makes n concurrent requests.
func (k kleeblatt) open(ctx context.Context, address string, u user, n int, request func(c *client.Client, i int) error) (*client.Client, error) {
	var groups []string
	for _, t := range u.topics {
		if t.isPrivate() {
			groups = append(groups, t.name)
		}
	}
	c, err := client.Dial(ctx, []string{address}, &client.Options{
		Serializer:     client.MsgPack,
		Login:          client.Token(func(context.Context) (string, error) { return k.token(u.name, object{"groups": groups}), nil }),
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
	_, err := c.Subscribe(ctx, t.uri(), &client.SubscribeOptions{Keep: true, Last: last, OnGap: onGap}, func(received *client.Event) {
		var e event
		k.ledger.fail(received.Decode(&e))
		k.ledger.receiveEvent(u.name, t, e)
	})
	return err
}

func (k kleeblatt) loadPage(ctx context.Context, address string, u user) (io.Closer, error) {
	return k.open(ctx, address, u, len(u.topics), func(c *client.Client, i int) error { return k.subscribe(ctx, c, u, u.topics[i], 0) })
}

func (k kleeblatt) joinRoom(ctx context.Context, address string, u user) (member, error) {
	room := u.topics[0]
	c, err := k.open(ctx, address, u, 2, func(c *client.Client, i int) error {
		if i == 0 {
			return k.subscribe(ctx, c, u, room, historySize)
		}
		_, err := c.Presence(ctx, room.uri(), &client.PresenceOptions{State: u.profile()}, func(_ []client.Member, change client.PresenceChange) {
			for _, m := range change.Joined {
				k.ledger.receive(delivery{user: u.name, topic: room, member: m.AuthID})
			}
		})
		return err
	})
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

func (k kleeblatt) openIdlePage(ctx context.Context, address string, u user) (idlePage, error) {
	opener, err := engine.NewBareSessionOpener(engine.Config{
		URLs: []string{address}, Serializer: wamp.MsgPack,
		Credentials: &auth.Credentials{Method: auth.MethodTicket, AuthID: u.name, Secret: auth.Secret(k.token(u.name, object{}))},
	})
	if err != nil {
		return nil, err
	}
	session, err := opener.Open(ctx, 0, engine.BareOptions{})
	return kleeblattIdlePage{session}, err
}

type kleeblattIdlePage struct{ session *engine.BareSession }

// tick pings as kleeblatt.js does. Browsers cannot send WebSocket pings, so it ends a subscription that does not exist.
func (p kleeblattIdlePage) tick(ctx context.Context) error {
	defer context.AfterFunc(ctx, p.session.Close)()
	bare.Unsubscribe(p.session, 1)
	return bare.Expect(p.session, wamp.Error, new(codec.Message))
}

func (p kleeblattIdlePage) Close() error {
	p.session.CloseWithTCPReset()
	return nil
}
