package rooms

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"kleeblatt/chaos/bench/websocket"
	"kleeblatt/internal/testing/task"
)

const (
	// Size is the number of clients in a room.
	Size = 6
	// deliveriesPerPublication is the mean of one delivery on a client's own topic and Size in its
	// room.
	deliveriesPerPublication = (1 + Size) / 2.0
	joinConcurrency          = 32
	readBufferBytes          = 1 << 20
)

// Config describes the clients of one generator.
type Config struct {
	URLs       []string // plain WebSocket
	Protocol   string   // WAMP, KeptWAMP, NATS or Bun
	Realm      string
	Name       string // distinguishes the topics of generators that share a realm
	Rooms      int
	Seed       uint64 // determines the order in which the clients publish
	Broadcasts bool   // makes the members also subscribe to a common topic, for Step.BroadcastInterval
}

// The indexes of a member's two topics.
const ownTopic, roomTopic = 0, 1

// A message comes from one of these sources, or from a member of the receiver's room.
const (
	ownSource = Size + iota
	broadcastSource
	callSource
	responseSource
	sourceCount
)

// member is a client in a room, or a bystander.
type member struct {
	conn        *websocket.Conn
	indexInRoom int
	topics      [2]string
	sent        [2]uint32           // by topic
	received    [sourceCount]uint32 // by source
}

// Generator is a set of connected clients. One goroutine uses it.
type Generator struct {
	protocol protocol
	clients  []member // the members of the rooms, then the caller and the callee
	// a permutation of the members, so that a room's publications are spread over time
	order                     []int
	broadcastTopic, procedure string
	broadcasts, calls         uint32  // the numbers sent
	poller, bystanderPoller   *poller // of all clients, and of the bystanders alone
}

// Open connects and subscribes all clients. They are disconnected when ctx ends, or by Close.
func Open(ctx context.Context, cfg Config) (*Generator, error) {
	g := &Generator{protocol: newProtocol(cfg.Protocol), clients: make([]member, cfg.Rooms*Size+2)}
	if g.protocol == nil {
		return nil, fmt.Errorf("unknown protocol %q", cfg.Protocol)
	}
	g.broadcastTopic = "rooms." + cfg.Name + ".all"
	g.procedure = "rooms." + cfg.Name + ".echo"
	g.order = rand.New(rand.NewPCG(cfg.Seed, 0)).Perm(cfg.Rooms * Size)
	var err error
	g.poller, err = newPoller()
	if err != nil {
		return nil, err
	}
	g.bystanderPoller, err = newPoller()
	if err != nil {
		g.poller.close()
		return nil, err
	}
	err = task.Parallel(len(g.clients), joinConcurrency, func(i int) error {
		if err := g.join(ctx, &cfg, i); err != nil {
			return fmt.Errorf("client %d: %w", i, err)
		}
		return nil
	})
	if err != nil {
		g.Close()
		return nil, err
	}
	return g, nil
}

func (g *Generator) caller() *member { return &g.clients[len(g.order)] }

func (g *Generator) join(ctx context.Context, cfg *Config, i int) error {
	subprotocol, opcode := g.protocol.handshake()
	c, err := websocket.Dial(ctx, cfg.URLs[i%len(cfg.URLs)], subprotocol, opcode, i)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { c.Socket.Close() })
	m := &g.clients[i]
	m.conn = c
	if err := g.protocol.login(c, cfg.Realm); err != nil {
		return err
	}
	switch {
	case i < len(g.order):
		err = g.joinRoom(m, cfg, i)
	case m == g.caller():
		err = g.protocol.prepareCalls(c, g.procedure)
	default:
		err = g.protocol.register(c, g.procedure)
	}
	if err != nil {
		return err
	}
	c.Socket.SetDeadline(time.Time{})
	socket, err := c.Socket.SyscallConn()
	if err == nil && i >= len(g.order) {
		err = g.bystanderPoller.add(socket, i)
	}
	if err != nil {
		return err
	}
	return g.poller.add(socket, i)
}

func (g *Generator) joinRoom(m *member, cfg *Config, i int) error {
	m.indexInRoom = i % Size
	m.topics[ownTopic] = fmt.Sprintf("rooms.%s.own%d", cfg.Name, i)
	m.topics[roomTopic] = fmt.Sprintf("rooms.%s.room%d", cfg.Name, i/Size)
	topics := m.topics[:]
	if cfg.Broadcasts {
		topics = append(topics, g.broadcastTopic)
	}
	for _, topic := range topics {
		if err := g.protocol.subscribe(m.conn, topic); err != nil {
			return err
		}
	}
	return nil
}

// Close disconnects all clients.
func (g *Generator) Close() {
	for i := range g.clients {
		if c := g.clients[i].conn; c != nil {
			c.Socket.Close()
		}
	}
	g.poller.close()
	g.bystanderPoller.close()
}
