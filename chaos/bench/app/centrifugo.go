package app

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"

	"kleeblatt/chaos/bench/websocket"
)

//go:embed centrifugo.yaml
var centrifugoSettings string

// centrifugo speaks Centrifugo's JSON protocol, with client-side subscriptions.
type centrifugo struct {
	backend
	ledger *ledger
}

func (t topic) channel() string {
	if t.kind == userKind {
		return t.kind + ":#" + t.name // only the user after the # may subscribe
	}
	return t.kind + ":" + t.name
}

// open sends the login and the subscriptions in one message.
func (ce centrifugo) open(ctx context.Context, address string, u user, claims object) (*centrifugoClient, error) {
	s, err := dial(ctx, address, "", websocket.Text, 1+len(u.topics))
	if err != nil {
		return nil, err
	}

	c := &centrifugoClient{
		socket:   s,
		user:     u,
		ledger:   ce.ledger,
		channels: map[string]topic{},
		members:  map[string]bool{},
	}
	commands := []object{{"connect": object{"token": ce.token(u.name, claims)}}}
	for _, t := range u.topics {
		c.channels[t.channel()] = t
		subscribe := object{"channel": t.channel()}
		if t.isPrivate() {
			subscribe["token"] = ce.token(u.name, object{"channel": t.channel()})
		}
		commands = append(commands, object{"subscribe": subscribe})
	}
	go s.read(u, ce.ledger, c.handleLines)
	return c, c.call(ctx, commands...)
}

func (ce centrifugo) loadPage(ctx context.Context, address string, u user) (page, error) {
	return ce.open(ctx, address, u, object{})
}

func (ce centrifugo) joinRoom(ctx context.Context, address string, u user) (member, error) {
	c, err := ce.open(ctx, address, u, object{"info": u.profile()})
	if err != nil {
		return nil, err
	}
	room := u.topics[0].channel()
	return c, c.call(ctx, object{"presence": object{"channel": room}},
		object{"history": object{"channel": room, "limit": historySize}})
}

func (ce centrifugo) watchRoom(ctx context.Context, address string, u user) (member, error) {
	return ce.open(ctx, address, u, object{})
}

func (ce centrifugo) post(ctx context.Context, address string, topics []topic, e event) error {
	if len(topics) == 1 {
		return ce.request(ctx, address, "/api/publish", "apikey "+ce.secret,
			object{"channel": topics[0].channel(), "data": e})
	}
	channels := make([]string, len(topics))
	for i, t := range topics {
		channels[i] = t.channel()
	}
	return ce.request(ctx, address, "/api/broadcast", "apikey "+ce.secret, object{"channels": channels, "data": e})
}

// centrifugoClient is a connection, which makes one call at a time.
type centrifugoClient struct {
	*socket
	user     user
	channels map[string]topic
	ledger   *ledger
	members  map[string]bool // owned by the socket's reader
}

// centrifugoReply has the fields of a reply or push that the workload checks.
type centrifugoReply struct {
	ID        int
	Error     *struct{}
	Subscribe *struct{ Recoverable bool }
	History   struct{ Publications []struct{ Data event } }
	Presence  struct {
		Presence map[string]struct{ User string }
	}
	Push struct {
		Channel string
		Pub     *struct{ Data event }
		Join    *struct{ Info struct{ User string } }
	}
}

// call sends commands in one message, and waits for their replies. It closes the connection if that
// fails.
func (c *centrifugoClient) call(ctx context.Context, commands ...object) error {
	var lines bytes.Buffer
	for _, command := range commands {
		command["id"] = c.conn.NextRequestID()
		json.NewEncoder(&lines).Encode(command) // strings and numbers cannot fail
	}
	return c.ask(ctx, len(commands), bytes.TrimSpace(lines.Bytes()))
}

func (c *centrifugoClient) handleLines(message []byte) error {
	for line := range bytes.Lines(message) {
		if err := c.handle(bytes.TrimSpace(line)); err != nil {
			return err
		}
	}
	return nil
}

func (c *centrifugoClient) handle(line []byte) error {
	var r centrifugoReply
	switch err := json.Unmarshal(line, &r); {
	case err != nil:
		return err
	case string(line) == "{}": // a ping
		return c.conn.Send(line)
	case r.Push.Pub != nil:
		c.ledger.receiveEvent(c.user.name, c.channels[r.Push.Channel], r.Push.Pub.Data)
	case r.Push.Join != nil:
		c.addMember(r.Push.Join.Info.User)
	case r.ID == 0, r.Error != nil, r.Subscribe != nil && !r.Subscribe.Recoverable:
		return fmt.Errorf("an unexpected reply: %.300s", line)
	default:
		for _, p := range r.History.Publications {
			c.ledger.receiveEvent(c.user.name, c.user.topics[0], p.Data)
		}
		for _, m := range r.Presence.Presence {
			c.addMember(m.User)
		}
		c.replies <- struct{}{}
	}
	return nil
}

// addMember merges the presence list with the join messages, which may overlap.
func (c *centrifugoClient) addMember(name string) {
	if !c.members[name] {
		c.members[name] = true
		c.ledger.receive(delivery{user: c.user.name, topic: c.user.topics[0], member: name})
	}
}

func (c *centrifugoClient) send(ctx context.Context, e event) error {
	return c.call(ctx, object{"publish": object{"channel": c.user.topics[0].channel(), "data": e}})
}

// keepAlive does nothing, because the server pings.
func (c *centrifugoClient) keepAlive() {}
