package app

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/task"
)

const stepTimeout = 2 * time.Minute

// Product is a kind of server.
type Product int

// Floor is chaos/bench/floor.
const (
	Kleeblatt Product = iota
	Centrifugo
	Floor
)

// Config describes the servers and the size of the load.
type Config struct {
	Server Product
	Redis  string   // the address of the broker of several Centrifugo nodes
	URLs   []string // the WebSocket address of each node
	Secret string   // signs the tokens
	Pages  int      // all other counts are proportional to it

	// Idle pages arrive evenly during ArrivalTime. After SettleTime, they are measured for
	// IdleTime.
	ArrivalTime, SettleTime, IdleTime time.Duration
	Hidden                            bool // the pages are in background tabs
	FastPings                         bool // Centrifugo pings every 5 s instead of every 25 s
}

// ServerSettings returns the server's configuration file. That of Centrifugo has the placeholders
// {host} and {port}.
func (c Config) ServerSettings() string {
	settings := kleeblattSettings
	if c.Server == Centrifugo {
		settings = centrifugoSettings
	}
	if c.FastPings { // Centrifugo requires a timeout below the interval
		settings = strings.Replace(settings, "\nclient:\n", "\nclient:\n  ping_interval: 5s\n  pong_timeout: 4s\n", 1)
	}
	if c.Redis != "" {
		settings += fmt.Sprintf("engine: {type: redis, redis: {address: %q}}\n", c.Redis)
	}
	return strings.ReplaceAll(settings, "{secret}", c.Secret)
}

// Step is a part of the workload.
type Step string

// The steps of each group run once, in this order.
const (
	LoadPages  Step = "load pages"
	CheckPages Step = "check pages"
	PostEvents Step = "post events"
	PostArrays Step = "post arrays"
	ClosePages Step = "close pages"

	FillHistories Step = "fill histories"
	JoinRooms     Step = "join rooms"
	SendMessages  Step = "send messages"

	JoinCrowd   Step = "join crowd"
	ChatInCrowd Step = "chat in crowd"

	OpenIdlePages Step = "open idle pages"
	StayIdle      Step = "stay idle"
)

var steps = map[Step]func(*Generator, context.Context) (operations int, err error){
	LoadPages:     (*Generator).loadPages,
	CheckPages:    (*Generator).checkPages,
	PostEvents:    (*Generator).postEvents,
	PostArrays:    (*Generator).postArrays,
	ClosePages:    (*Generator).closePages,
	FillHistories: (*Generator).fillHistories,
	JoinRooms:     (*Generator).joinRooms,
	SendMessages:  (*Generator).sendMessages,
	JoinCrowd:     (*Generator).joinCrowd,
	ChatInCrowd:   (*Generator).chatInCrowd,
	OpenIdlePages: (*Generator).openIdlePages,
	StayIdle:      (*Generator).stayIdle,
}

// Report is the result of a step.
type Report struct {
	Operations int
	Traffic    // of the idle pages
}

// Generator runs one step at a time, and owns the clients.
type Generator struct {
	cfg    Config
	server server
	http   *http.Client
	ledger *ledger

	subscribers map[topic][]string
	lastEventID atomic.Int64
	history     []event // of each room

	pages       []page
	members     []member
	viewers     []member
	idleTraffic Traffic
}

// New returns a generator without clients.
func New(cfg Config) *Generator {
	g := &Generator{
		cfg: cfg, ledger: newLedger(), subscribers: map[topic][]string{},
		http:    &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: concurrency}},
		pages:   make([]page, cfg.Pages),
		viewers: make([]member, max(viewersPerWriter, cfg.Pages/pagesPerViewer)),
		members: make([]member, roomSize*max(1, cfg.Pages/pagesPerRoom)),
	}
	b := backend{cfg.Secret, g.http}
	switch cfg.Server {
	case Centrifugo:
		g.server = centrifugo{b, g.ledger}
	case Floor:
		g.server = floor{b, g.ledger}
	default:
		g.server = kleeblatt{b, g.ledger, "Bearer " + b.token("backend", object{"role": "backend"}), cfg.Hidden}
	}
	return g
}

// Run runs a step, and waits for all its deliveries.
func (g *Generator) Run(ctx context.Context, step Step) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout+g.cfg.IdleTime)
	defer cancel()
	n, err := steps[step](g, ctx)
	g.ledger.fail(err)
	if err := cmp.Or(g.ledger.await(ctx), ctx.Err()); err != nil {
		return Report{}, fmt.Errorf("%s: %w", step, err)
	}
	return Report{Operations: n, Traffic: g.idleTraffic}, nil
}

// Close disconnects the clients.
func (g *Generator) Close() {
	task.CloseAll(g.pages)
	task.CloseAll(g.members)
	task.CloseAll(g.viewers)
	g.http.CloseIdleConnections()
}
