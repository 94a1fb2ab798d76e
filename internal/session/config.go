package session

import (
	"cmp"
	"time"

	"kleeblatt/internal/auth"
	"kleeblatt/internal/route"
	"kleeblatt/internal/session/hook"
	"kleeblatt/internal/wamp"
	"kleeblatt/internal/wamp/codec"
)

// Config configures a Worker.
type Config struct {
	Index  int    // this worker's index, which is less than Count
	Count  int    // the number of workers on this node, at most topics.MaxWorkers
	Node   string // the name of this node
	Realms *route.Realms

	// Rand returns uniformly distributed bits. It must be unpredictable, because session ids are
	// drawn from it.
	Rand     func() uint64
	Agent    string // the agent name that WELCOME reports
	Epoch    int64  // Unix time in milliseconds at which Input.Now is 0; used for timestamps
	Limits   Limits
	Throttle *auth.Throttle    // limits failed logins, and is shared by the workers; nil: no limit
	Hooks    []*hook.Installed // the message hooks that the worker starts with

	// KeptBytes bounds the replay buffers of the node, which its workers share; 0: the default.
	KeptBytes   int
	PageBytes   int // the size of a replay or replication message; 0 selects the default
	ReaderBatch int // the value of eventstore.Config.ReadersPerBatch
	OutboxBytes int // the capacity of a connection's outbox; 0 if unknown

	Key         []byte     // the key that authenticates positions and receipts; the same on all nodes
	KeyIsPublic bool       // the cluster has no secret, so clients can derive Key
	DrainClose  DrainClose // how a graceful shutdown ends the sessions

	// BacklogBytes returns how much output waits for a connection whose socket is full. It may be
	// nil.
	BacklogBytes func(Conn) int
	// WindowBytes returns how much more output a client can take without delay. It may be nil.
	WindowBytes func(Conn) int
	// DelayedBytes limits the node's events that wait for x_newest or for a resume. Each worker
	// gets an equal share. 0 means no limit.
	DelayedBytes int64
	ResumeGrace  time.Duration // how long a client may take to resume; 0: the default
	LeaveGrace   time.Duration // how long the peers keep the sessions of a silent node; 0 if unknown
	Started      int64         // the value of Input.Now when the worker is created

	// MetricsPrefixes lists URI prefixes. The traffic of the procedures and topics under them is
	// counted exactly, from the worker's start.
	MetricsPrefixes []string
	// IgnoredErrors are the error URIs that do not count for the alarm calls_failing.
	IgnoredErrors []string
	// NumbersInvocationsFromOne starts the invocation ids at 1 in all realms. Tests with scripted
	// callees set it.
	NumbersInvocationsFromOne bool
	Compress                  route.Compression // the compression of roles that specify none; 0 means off
	// StepLimit, unless 0, replaces the bounds on the sessions, subscriptions and positions that
	// one step handles. The simulator sets it.
	StepLimit             int
	BytesBetweenPositions int // the value of eventstore.Config.BytesBetweenPositions
}

// DrainClose selects the clients that a draining worker disconnects without GOODBYE or ABORT.
type DrainClose uint8

const (
	// DrainCloseNone selects no client, so all clients get GOODBYE or ABORT.
	DrainCloseNone DrainClose = iota
	// DrainCloseKnownLibraries selects the clients that take GOODBYE as final (except in strict
	// realms), and clients that have not sent HELLO.
	DrainCloseKnownLibraries
	// DrainCloseAll selects all clients except the HTTP bridge.
	DrainCloseAll
)

// AppliesToClient reports whether the client that sent this HELLO is to be disconnected without
// GOODBYE.
func (d DrainClose) AppliesToClient(inStrictRealm bool, h *codec.Hello) bool {
	if d != DrainCloseKnownLibraries || inStrictRealm {
		// The HTTP bridge needs GOODBYE, which it passes on to its event streams.
		return d == DrainCloseAll && string(h.Agent) != wamp.BridgeAgent
	}
	return h.TakesGoodbyeAsFinal()
}

// DefaultResumeGrace is how long kept subscriptions and memberships outlive their session, unless
// it is configured.
const DefaultResumeGrace = 30 * time.Second

func (c *Config) ResumeGraceNanos() int64 { return int64(cmp.Or(c.ResumeGrace, DefaultResumeGrace)) }

// GraceMillis returns how long a client may take to replace a silent node without losing events or
// memberships. Clients use it to decide how rarely they may ping.
func (c *Config) GraceMillis() uint64 {
	resumeGrace := time.Duration(c.ResumeGraceNanos())
	return uint64(min(resumeGrace, cmp.Or(c.LeaveGrace, resumeGrace)).Milliseconds())
}

// IndexOfSessionOwner returns the index of the worker that owns a session, on a node with that many
// workers.
func IndexOfSessionOwner(session uint64, workers int) int { return int(session % uint64(workers)) }
