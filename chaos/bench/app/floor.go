package app

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"kleeblatt/chaos/bench/browser"
	"kleeblatt/chaos/bench/websocket"
)

// floor speaks the commands of chaos/bench/floor, in the round trips of kleeblatt's
// clients.
type floor struct {
	backend
	ledger *ledger
}

// floorClient is a page or the member of a room.
type floorClient struct {
	*socket
	user   user
	ledger *ledger

	mu       sync.Mutex
	liveness browser.Liveness
}

// open logs in, and then sends the subscriptions and further commands in one write.
func (f floor) open(ctx context.Context, address string, u user, further ...[]byte) (*floorClient, error) {
	s, err := dial(ctx, address, "", websocket.Binary, pageRequests)
	if err != nil {
		return nil, err
	}

	welcome := object{"roles": object{"broker": object{"features": object{"x_heartbeat": true}}}}
	c := &floorClient{socket: s, user: u, ledger: f.ledger, liveness: browser.NewLiveness(welcome, false)}
	var commands [][]byte
	for _, t := range u.topics {
		commands = append(commands, []byte("S "+t.uri()))
	}
	rounds := [][][]byte{{[]byte("L hello")}, {[]byte("L " + f.token(u.name, object{}))}, append(commands, further...)}

	go s.read(u, f.ledger, c.handle)
	for _, messages := range rounds {
		if err := s.ask(ctx, len(messages), messages...); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (f floor) loadPage(ctx context.Context, address string, u user) (page, error) {
	return f.open(ctx, address, u)
}

// joinRoom stores the user's name as an event, so later members receive it with the history.
func (f floor) joinRoom(ctx context.Context, address string, u user) (member, error) {
	return f.open(ctx, address, u, fmt.Appendf(nil, "K %s %s", u.topics[0].uri(), u.name))
}

func (f floor) watchRoom(ctx context.Context, address string, u user) (member, error) {
	return f.open(ctx, address, u)
}

func (f floor) post(ctx context.Context, address string, topics []topic, e event) error {
	var commands [][]byte
	for _, t := range topics {
		commands = append(commands, floorPublication(t, e))
	}
	return f.requestText(ctx, address, "/publish", "Bearer "+f.secret, bytes.Join(commands, []byte("\n")))
}

func floorPublication(t topic, e event) []byte {
	command := "P"
	if t.kind == roomKind || t.kind == liveKind { // they have a history
		command = "K"
	}
	payload, _ := json.Marshal(e) // strings and numbers cannot fail
	return fmt.Appendf(nil, "%s %s %s", command, t.uri(), payload)
}

func (c *floorClient) send(ctx context.Context, e event) error {
	return c.ask(ctx, 1, floorPublication(c.user.topics[0], e))
}

func (c *floorClient) handle(message []byte) error {
	c.mu.Lock()
	c.liveness.Received()
	c.mu.Unlock()

	switch string(message) {
	case "", "H":
		return nil
	case ".":
		c.replies <- struct{}{}
		return nil
	}

	uri, payload, _ := bytes.Cut(message[min(2, len(message)):], []byte(" "))
	kind, name, _ := strings.Cut(string(uri), ".")
	if !bytes.HasPrefix(payload, []byte("{")) {
		c.ledger.receive(delivery{user: c.user.name, topic: topic{kind, name}, member: string(payload)})
		return nil
	}

	var e event
	if err := json.Unmarshal(payload, &e); err != nil {
		return err
	}
	c.ledger.receiveEvent(c.user.name, topic{kind, name}, e)
	return nil
}

func (c *floorClient) keepAlive() { c.everyTick(c.tick) }

func (c *floorClient) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.liveness.Tick() {
		c.conn.Send([]byte("H")) // read reports a lost connection
	}
}
