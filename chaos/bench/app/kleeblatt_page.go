package app

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"kleeblatt/chaos/bench/browser"
	"kleeblatt/chaos/bench/websocket"
	"kleeblatt/internal/wamp"
)

// pageRequests exceeds the number of requests that a page has in flight.
const pageRequests = 16

// kleeblattPage sends what kleeblatt.js sends.
type kleeblattPage struct {
	*socket
	user     user
	ledger   *ledger
	isHidden bool

	mu            sync.Mutex
	session       browser.Session
	liveness      browser.Liveness
	subscriptions map[uint64]string
}

func (k kleeblatt) loadPage(ctx context.Context, address string, u user) (page, error) {
	s, err := dial(ctx, address, "wamp.2.msgpack", websocket.Binary, pageRequests)
	if err != nil {
		return nil, err
	}

	var topics []string
	for _, t := range u.topics {
		topics = append(topics, t.uri())
	}
	p := &kleeblattPage{socket: s, user: u, ledger: k.ledger, isHidden: k.isHidden, subscriptions: map[uint64]string{}}
	rounds := [][][]byte{{browser.Hello()}, {browser.Authenticate(k.userToken(u))}, p.session.Start(topics)}

	go s.read(u, k.ledger, p.handle)
	for _, messages := range rounds {
		if err := s.ask(ctx, len(messages), messages...); err != nil {
			return nil, err
		}
	}
	return p, nil
}

func (p *kleeblattPage) handle(message []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.liveness.Received()
	if len(message) == 0 { // a heartbeat
		return nil
	}
	kind, fields, err := browser.Decode(message)
	if err != nil {
		return err
	}

	// Older nodes respond to a ping with an ERROR.
	isPingError := kind == wamp.Error && browser.Number(fields[0]) == uint64(wamp.Unsubscribe)
	switch {
	case kind == wamp.Unsubscribed || isPingError:
		return nil
	case kind == wamp.Event && len(fields) >= 4:
		args, _ := fields[3].([]any)
		return p.handleEvent(p.subscriptions[browser.Number(fields[0])], args)
	case kind == wamp.Welcome:
		p.liveness = browser.NewLiveness(fields[1], p.isHidden)
	case kind == wamp.Subscribed:
		p.subscriptions[browser.Number(fields[1])] = p.session.Topic(browser.Number(fields[0]))
	case kind != wamp.Challenge && kind != wamp.Result:
		return fmt.Errorf("an unexpected %v: %v", kind, fields)
	}

	p.replies <- struct{}{}
	return nil
}

func (p *kleeblattPage) handleEvent(uri string, args []any) error {
	if uri == browser.PositionTopic && len(args) == 2 {
		if gaps, _ := args[1].([]any); len(gaps) > 0 {
			return fmt.Errorf("gaps: %v", gaps)
		}
		return nil
	}
	if len(args) != 1 {
		return fmt.Errorf("an unexpected event of %q: %v", uri, args)
	}

	kind, name, _ := strings.Cut(uri, ".")
	text, _ := browser.Lookup(args[0], "text").(string)
	id := browser.Number(browser.Lookup(args[0], "id"))
	p.ledger.receiveEvent(p.user.name, topic{kind, name}, event{ID: int64(id), Text: text})
	return nil
}

func (p *kleeblattPage) keepAlive() { p.everyTick(p.tick) }

func (p *kleeblattPage) tick() {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.liveness.Tick() {
		p.conn.Send(p.session.Ping(p.liveness.WantsHeartbeats)) // read reports a lost connection
	}
}
