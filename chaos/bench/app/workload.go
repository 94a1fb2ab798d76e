package app

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"kleeblatt/internal/testing/task"
)

const (
	// concurrency is the number of operations in flight. Arrays are posted one at a time.
	concurrency = 64
	arraySize   = 1000
	// Each page gets postsPerPage events from single requests, and arraysPerPage from arrays.
	postsPerPage  = 2
	arraysPerPage = 3

	pagesPerRoom      = 50
	roomSize          = 10
	historySize       = 50
	messagesPerMember = 4
)

// pageUser has five topics, with 1, 2, 10, 100 and all users.
func pageUser(i int) user {
	return user{inbox(i).name, []topic{
		inbox(i),
		{groupKind, fmt.Sprint("pair", i/2)},
		{groupKind, fmt.Sprint("team", i/10)},
		{groupKind, fmt.Sprint("company", i/100)},
		{publicKind, "notices"},
	}}
}

func inbox(page int) topic { return topic{userKind, fmt.Sprint("u", page)} }

func roomOf(member int) topic { return topic{roomKind, fmt.Sprint("r", member/roomSize)} }

func roomUser(i int) user { return user{fmt.Sprint("m", i), []topic{roomOf(i)}} }

func (g *Generator) node(i int) string { return g.cfg.URLs[i%len(g.cfg.URLs)] }

// connect fills a list of clients. Those that fail stay nil.
func connect[C any](clients []C, open func(i int) (C, error)) (int, error) {
	return len(clients), task.Parallel(len(clients), concurrency, func(i int) error {
		c, err := open(i)
		if err == nil {
			clients[i] = c
		}
		return err
	})
}

func (g *Generator) addSubscriber(u user) {
	for _, t := range u.topics {
		g.subscribers[t] = append(g.subscribers[t], u.name)
	}
}

// newEvent returns an event that the subscribers of the topics now expect.
func (g *Generator) newEvent(topics ...topic) event {
	e := event{ID: g.lastEventID.Add(1), Kind: "comment", Text: eventText}
	for _, t := range topics {
		for _, name := range g.subscribers[t] {
			g.ledger.expect(delivery{user: name, topic: t, event: e.ID})
		}
	}
	return e
}

func (g *Generator) loadPages(ctx context.Context) (int, error) {
	for i := range g.pages {
		g.addSubscriber(pageUser(i))
	}
	return connect(g.pages, func(i int) (page, error) { return g.server.loadPage(ctx, g.node(i), pageUser(i)) })
}

// checkPages sends an event to every subscription.
func (g *Generator) checkPages(ctx context.Context) (int, error) {
	return g.postInArrays(ctx, slices.Collect(maps.Keys(g.subscribers)), 1)
}

// postEvents publishes to single users. As behind a load balancer, the node of a request is
// unrelated to that of its user.
func (g *Generator) postEvents(ctx context.Context) (int, error) {
	n := postsPerPage * len(g.pages)
	return n, task.Parallel(n, concurrency, func(i int) error {
		t := inbox(i % len(g.pages))
		return g.server.post(ctx, g.node(i/len(g.cfg.URLs)), []topic{t}, g.newEvent(t))
	})
}

func (g *Generator) postArrays(ctx context.Context) (int, error) {
	topics := make([]topic, len(g.pages))
	for i := range topics {
		topics[i] = inbox(i)
	}
	return g.postInArrays(ctx, topics, arraysPerPage)
}

func (g *Generator) postInArrays(ctx context.Context, topics []topic, times int) (int, error) {
	for i, array := range slices.Repeat(slices.Collect(slices.Chunk(topics, arraySize)), times) {
		if err := g.server.post(ctx, g.node(i), array, g.newEvent(array...)); err != nil {
			return 0, err
		}
	}
	return times * len(topics), nil
}

func (g *Generator) closePages(ctx context.Context) (int, error) {
	return len(g.pages), task.Parallel(len(g.pages), concurrency, func(i int) error { return g.pages[i].leave(ctx) })
}

func (g *Generator) fillHistories(ctx context.Context) (int, error) {
	var rooms []topic
	for i := 0; i < len(g.members); i += roomSize {
		rooms = append(rooms, roomOf(i))
	}
	for i := range historySize {
		g.history = append(g.history, g.newEvent())
		if err := g.server.post(ctx, g.node(i), rooms, g.history[i]); err != nil {
			return 0, err
		}
	}
	return historySize * len(rooms), nil
}

func (g *Generator) joinRooms(ctx context.Context) (int, error) {
	for i := range g.members {
		u := roomUser(i)
		g.addSubscriber(u)
		for _, e := range g.history {
			g.ledger.expect(delivery{user: u.name, topic: u.topics[0], event: e.ID})
		}
		for other := range roomSize {
			g.ledger.expect(delivery{user: u.name, topic: u.topics[0], member: roomUser(i - i%roomSize + other).name})
		}
	}
	return connect(g.members, func(i int) (member, error) { return g.server.joinRoom(ctx, g.node(i), roomUser(i)) })
}

// sendMessages spreads the concurrent senders over the rooms.
func (g *Generator) sendMessages(ctx context.Context) (int, error) {
	rooms := len(g.members) / roomSize
	return messagesPerMember * len(g.members), task.Parallel(len(g.members), concurrency, func(i int) error {
		sender := i%rooms*roomSize + i/rooms
		for range messagesPerMember {
			if err := g.members[sender].send(ctx, g.newEvent(roomOf(sender))); err != nil {
				return err
			}
		}
		return nil
	})
}
