package sidecar

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/base/logsample"
	"kleeblatt/internal/client"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
	"kleeblatt/transport"
)

const (
	// DefaultOutageTimeout equals the default of resume_grace, after which a node has no reason to
	// keep a subscriber's events.
	DefaultOutageTimeout = 30 * time.Second
	// DefaultStallTimeout is the default of Config.StallTimeout.
	DefaultStallTimeout = 30 * time.Second
	// DefaultCloseSpread is the default of Config.CloseSpread.
	DefaultCloseSpread = 5 * time.Second

	// maxPrograms limits the connections.
	maxPrograms = 1024
	// maxQueuedBytes limits the messages of the cluster that wait for one program.
	maxQueuedBytes = 32 << 20
	// partingTimeout is how long Close keeps the connections of programs that do not close them.
	partingTimeout = 5*time.Second + closeTimeout
)

// Config configures a Sidecar.
type Config struct {
	// Listen is a ws or rs URL with a loopback address, or a unix URL.
	Listen string
	// Client is the template for each program's client. If it has Credentials, they replace the
	// program's login, and GetCredentials may supply newer ones.
	Client client.Config
	// LocalTicket, if set, returns the ticket with which programs log in to use Client.Credentials.
	LocalTicket func() auth.Secret
	// Agent, if set, replaces the agent in each program's HELLO.
	Agent string
	// MemoryLimit is the memory that the process may use, in bytes; 0 means no limit.
	MemoryLimit int64
	// CloseSpread is the time over which the sessions end when a node has died with events that may
	// be lost; 0 means DefaultCloseSpread.
	CloseSpread time.Duration
	// OutageTimeout is how long a session lasts without a node; 0 means DefaultOutageTimeout.
	OutageTimeout time.Duration
	// StallTimeout is how long a program may leave its full output unread; 0 means
	// DefaultStallTimeout.
	StallTimeout time.Duration
	// ShutdownPatience is how long Close waits for the next acknowledgement of a publication; 0
	// means client.DefaultClosePatience.
	ShutdownPatience time.Duration
	Log              *slog.Logger
}

// Sidecar serves the programs of one listener.
type Sidecar struct {
	cfg        Config
	url        string
	server     *transport.Server
	budget     budget
	logSampler *logsample.Sampler
	socketPath string // the path of the Unix socket, or ""

	closing      context.Context // ends when Close is called
	startClosing context.CancelFunc
	mu           sync.Mutex // orders the start of a program and startClosing
	programs     sync.WaitGroup

	lostAtShutdown atomic.Int64 // the publications that Close has given up
}

// Start begins to listen. It needs no node until a program connects.
func Start(cfg Config) (*Sidecar, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	cfg.OutageTimeout = cmp.Or(cfg.OutageTimeout, DefaultOutageTimeout)
	cfg.StallTimeout = cmp.Or(cfg.StallTimeout, DefaultStallTimeout)
	cfg.CloseSpread = cmp.Or(cfg.CloseSpread, DefaultCloseSpread)
	cfg.ShutdownPatience = cmp.Or(cfg.ShutdownPatience, client.DefaultClosePatience)
	cfg.Client.MaxQueuedBytes = cmp.Or(cfg.Client.MaxQueuedBytes, maxQueuedBytes)

	s := &Sidecar{cfg: cfg, logSampler: logsample.New(cfg.Log)}
	s.budget.maxBytes = budgetFor(cfg.MemoryLimit)
	s.closing, s.startClosing = context.WithCancel(context.Background())

	var err error
	s.server, err = transport.New(transport.Config{
		Loops: 1,
		NewHandler: func(_ int, l transport.Loop) transport.Handler {
			return newLoopHandler(l, cfg.StallTimeout, &s.budget, s.startProgram)
		},
		CheckOrigin: checkOrigin,
		SharesCPU:   true,
		LastWord: func(s wamp.Serializer, reason string) []byte {
			return codec.AppendAbort(nil, s, wamp.ErrPayloadSizeExceeded, reason)
		},
		Limits: transport.Limits{
			ConnectionsMax: maxPrograms,
			OutboxBytesMax: outboxBytes,
		},
		Log: cfg.Log,
	})
	if err != nil {
		return nil, err
	}

	if err := s.listen(); err != nil {
		s.Close()
		return nil, err
	}
	return s, s.server.Start()
}

// URL returns the listener's URL, with its actual port.
func (s *Sidecar) URL() string { return s.url }

func (s *Sidecar) startProgram(c *connection) observer {
	p := newProgram(s, c)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Err() != nil {
		c.close(nil, endShutdown.String())
		c.releaseShares()
	} else {
		s.programs.Go(p.run)
	}
	return p
}

// Close ends all sessions, and waits for their last publications. It fails if some remain
// unacknowledged.
func (s *Sidecar) Close() error {
	s.server.StopAccepting()
	s.removeSocket()

	s.mu.Lock()
	s.startClosing()
	s.mu.Unlock()

	// A program that neither reads nor closes its connection must not delay the exit.
	ctx, cancel := context.WithTimeout(context.Background(), partingTimeout)
	defer cancel()
	go func() {
		s.programs.Wait()
		cancel()
	}()
	<-ctx.Done()

	stopCtx, cancelStop := context.WithTimeout(context.Background(), closeTimeout)
	defer cancelStop()
	s.server.Stop(stopCtx)

	s.programs.Wait()
	s.logSampler.Close()

	if lost := s.lostAtShutdown.Swap(0); lost > 0 {
		return fmt.Errorf(
			"no node has acknowledged the last %d publications of the programs, so they may be lost",
			lost,
		)
	}
	return nil
}
