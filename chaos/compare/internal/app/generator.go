package app

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"kleeblatt/internal/testing/faultproxy"
	"kleeblatt/internal/testing/task"
)

const stepTimeout = time.Minute

// Config describes the servers and the size of the load.
type Config struct {
	Centrifugo bool     // false: kleeblatt
	Redis      string   // the address of the broker of several Centrifugo nodes
	URLs       []string // the WebSocket address of each node
	Secret     string   // signs the tokens
	Pages      int      // all other counts are proportional to it
	IdleTime   time.Duration
}

// ServerSettings returns the server's configuration file. That of Centrifugo has the placeholders {host} and {port}.
func (c Config) ServerSettings() string {
	settings := kleeblattSettings
	if c.Centrifugo {
		settings = centrifugoSettings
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
	OpenIdlePages: (*Generator).openIdlePages,
	StayIdle:      (*Generator).stayIdle,
}

// Report is the result of a step.
type Report struct {
	Operations int
	Bytes      int64 // that the idle pages have sent and received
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

	pages     []io.Closer
	members   []member
	idlePages []idlePage

	proxy        *faultproxy.Network
	proxiedBytes atomic.Int64
}

// New returns a generator without clients.
func New(cfg Config) *Generator {
	g := &Generator{
		cfg: cfg, ledger: newLedger(), subscribers: map[topic][]string{}, proxy: faultproxy.New(nil),
		http:      &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: concurrency}},
		pages:     make([]io.Closer, cfg.Pages),
		members:   make([]member, roomSize*max(1, cfg.Pages/pagesPerRoom)),
		idlePages: make([]idlePage, cfg.Pages),
	}
	b := backend{cfg.Secret, g.http}
	if cfg.Centrifugo {
		g.server = centrifugo{b, g.ledger}
	} else {
		g.server = kleeblatt{b, g.ledger, "Bearer " + b.token("backend", object{"role": "backend"})}
	}
	return g
}

// Run runs a step, and waits for all its deliveries.
func (g *Generator) Run(ctx context.Context, step Step) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	g.proxiedBytes.Store(0)
	n, err := steps[step](g, ctx)
	g.ledger.fail(err)
	if err := cmp.Or(g.ledger.await(ctx), ctx.Err()); err != nil {
		return Report{}, fmt.Errorf("%s: %w", step, err)
	}
	return Report{Operations: n, Bytes: g.proxiedBytes.Load()}, nil
}

// Close disconnects the clients.
func (g *Generator) Close() {
	task.CloseAll(g.pages)
	task.CloseAll(g.members)
	task.CloseAll(g.idlePages)
	g.proxy.Close()
	g.http.CloseIdleConnections()
}
