package config

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net/netip"
	"time"

	"kleeblatt/internal/wamp"
)

// Config is the configuration of one node: complete, checked, with all defaults filled in.
type Config struct {
	File string // the file that it came from, "" for none
	Text []byte // what the file held

	Name string // of this node, unique in the cluster
	// NameSaid means that the name is configured, not generated.
	NameSaid bool
	Data     string // directory for what is to outlive the process, "" for none

	Listen         []Listener // for clients
	AllowedOrigins []string   // as transport.Listener has them
	// TrustedProxies are the addresses that the node believes when they say where a client comes from; nil:
	// none.
	TrustedProxies []netip.Prefix
	LongPoll       LongPoll // whether WAMP is carried in HTTP requests
	Bridge         string   // the realm of HTTP bridge requests, "" for none
	Cert, Key      string   // PEM files for wss and rss
	ClientCA       string   // PEM file with those who sign clients' certificates, "" for none
	TLS            *tls.Config
	Realms         []Realm
	RealmsSaid     bool      // the file has the key realms
	Histories      []History // subscriptions whose events are kept
	// ResumeGrace is how long a client may take to continue on another node.
	ResumeGrace time.Duration
	Users       []User // who may join
	// Guarded means that the file speaks of users or authenticators, were it to say that there are none.
	Guarded        bool
	Authenticators []Authenticator // procedures that know others who may join
	JWT            []JWT           // the issuers whose tokens let others in
	Roles          []Role          // those of which anything is said
	UnlistedRoles  UnlistedRoles   // what the others may do
	Anonymous      string          // the role of clients that join without a proof, "" (off) if they may not
	AnonymousSaid  bool            // that role is not the default
	// ReloadKeepsGrants lets sessions keep the subscriptions and registrations that new rules no longer allow.
	ReloadKeepsGrants bool
	Plugins           []Plugin // that judge messages, in this order
	// Judged means that the file speaks of plugins, were it to say that there are none.
	Judged       bool
	SlowConsumer SlowConsumer
	// Compress applies to the roles that specify no mode.
	Compress          Compression
	CompressThreshold int // bytes

	Gossip string // host:port of membership, "" (off) for a node that stays alone
	Link   string // host:port of router links, "" likewise
	// LinkCert, LinkKey and LinkCA are PEM files: this node's certificate, its key, and the authorities that
	// sign those of all nodes; "" if links are not encrypted.
	LinkCert, LinkKey, LinkCA string
	// what they hold: one of Certificates, and RootCAs; nil where links are plain
	LinkTLS         *tls.Config
	Advertise       string // host or host:port at which the other nodes reach this one, "" for the bound address
	SameHost        SameHost
	LaneConnections LaneConnections
	SlowLink        SlowLink
	Join            []string // seeds, as gossip/swim takes them
	Cluster         Cluster
	Directory       Directory
	ClusterKeyFile  []string
	ClusterKey      []byte   // what the first holds, nil for none
	AcceptedKeys    [][]byte // what the others hold
	IdentityFile    string
	Identity        []byte // what it holds; without it ClusterKey

	Admin      string   // host:port of health, metrics and status, "" for none
	AdminHosts []string // further names under which it may be asked
	// MetricsPrefixes selects the procedures and topics that get series of their own in /metrics.
	MetricsPrefixes []string
	// CallsFailingIgnore are the error URIs that do not count for the alarm calls_failing.
	CallsFailingIgnore []string
	// AdminTokenFile has what operators show there, "" if they use the node's socket alone.
	AdminTokenFile string
	Health         string // host:port of health alone, "" for none

	Insecure bool
	// DrainTimeout is what calls under way and clients get when the node is told to end.
	DrainTimeout time.Duration
	DrainDelay   time.Duration // the part of it in which the node still takes clients
	DrainClose   DrainClose
	Workers      int // loops and workers, one each per core
	LogLevel     slog.Level
	LogFormat    LogFormat
	Limits       Limits

	// Warnings are for the log: things that work and should not stay so.
	Warnings []string
}

// Listener is one port for clients.
type Listener struct {
	URL    string // normalized: scheme://host:port/path, unix:///path
	Scheme string // ws, wss, rs, rss, quic, unix
	Addr   string // host:port, or the path of a Unix socket
	Path   string // of ws and wss
}

// TLS reports whether the port needs a certificate.
func (l Listener) TLS() bool { return l.Scheme == "wss" || l.Scheme == "rss" || l.Scheme == "quic" }

// Realm is one realm that the node serves, or a template of realms, which come into being when a client joins
// them.
type Realm struct {
	Name   string // of a template a pattern, as wamp.RealmFits reads it
	Strict bool   // what the specification demands and common clients break: sequential request ids and the like
	// Conflict is what becomes of the later of two owners of a procedure that meet after a partition.
	Conflict Conflict
	// StrictURI takes only URIs whose components are of [0-9a-z_].
	StrictURI bool
	// NoPassthru takes no payload that the router cannot read: payload_passthru_mode is not announced there.
	NoPassthru bool
	Disclose   Disclose
	// Like is the router whose ways clients of the realm know: LikeCrossbar, or "" for none.
	Like   string
	Limits SessionLimits
	Roles  []Role `shared:"omitzero"` // replace the global roles of the same names
	// RetainFor is how long retained events last: 0 if it is not set, or Forever.
	RetainFor time.Duration `shared:"omitzero"`
	Durable   bool          `shared:"omitzero"`
}

// LikeCrossbar is for clients that were written for crossbar.
const LikeCrossbar = "crossbar"

// UnlistedRoles is what a role may do of which the configuration says nothing.
type UnlistedRoles string

const (
	AllowUnlisted  UnlistedRoles = "allow"  // everything but ending what others hold
	RefuseUnlisted UnlistedRoles = "refuse" // nothing
)

// LongPoll is whether WAMP is carried in HTTP requests, below /longpoll.
type LongPoll string

const (
	LongPollOff      LongPoll = off
	LongPollOn       LongPoll = "on"
	LongPollAccepted LongPoll = "accepted" // what is sent is answered 202, as the specification's text has it
)

// Disclose is whether callers and publishers are named to others.
type Disclose string

const (
	OnRequest Disclose = "" // where they ask for it, or rules say so
	Never     Disclose = "never"
	Always    Disclose = "always"
)

// History is one subscription whose latest events are kept; a zero bound stands for its default.
type History struct {
	Realm  string
	Match  wamp.Match
	Topic  string
	Events int
	Bytes  int
	// PerTopic, if not 0, gives each matching topic a history of its own with that many events. Bytes then applies to each.
	PerTopic int           `shared:"omitzero"`
	MaxAge   time.Duration `shared:"omitzero"` // with PerTopic; 0: none
}

// Conflict is what becomes of a registration that loses against an earlier one.
type Conflict string

const (
	Revoke  Conflict = "revoke"  // it ends, and the callee is told
	Standby Conflict = "standby" // it is called when the earlier one is gone
)

// SlowConsumer is what happens to a session that does not read fast enough.
type SlowConsumer string

const (
	Disconnect SlowConsumer = "disconnect"
	Drop       SlowConsumer = "drop"
)

// DrainClose is how a draining node ends its sessions.
type DrainClose string

const (
	DrainAuto      DrainClose = "auto" // like DrainCloseOnly for libraries that do not reconnect after GOODBYE
	DrainGoodbye   DrainClose = "goodbye"
	DrainCloseOnly DrainClose = "close"
)

// Directory is what the nodes tell each other of their sessions.
type Directory string

const (
	// who is there: each node answers for the cluster, and tells of joins and leaves everywhere
	Replicate Directory = "replicate"
	Query     Directory = "query" // nothing: each node knows and tells of its own sessions alone
)

// LaneConnections is when the lanes of a link get connections of their own.
type LaneConnections string

const (
	LanesAuto   LaneConnections = "auto"   // while they are busy
	LanesAlways LaneConnections = "always" // while they have any traffic
	LanesOff    LaneConnections = "off"
)

// SlowLink is what happens when a link cannot keep up with the events for its peer.
type SlowLink string

const (
	PausePublishers SlowLink = "wait"
	DropEvents      SlowLink = "drop"
)

// SameHost is how nodes of one host link.
type SameHost string

const (
	OverUnix SameHost = "unix" // over a Unix socket, where there is one
	OverTCP  SameHost = "tcp"  // like nodes of different hosts
)

// LogFormat is how log lines look.
type LogFormat string

const (
	Auto LogFormat = "auto" // text on a terminal, else json
	Text LogFormat = "text"
	JSON LogFormat = "json"
)

// Cluster is how long nodes that are away are remembered, see gossip.Config.
type Cluster struct {
	LeaveGrace  time.Duration // from hidden until their sessions are over
	Retain      time.Duration // from hidden until their part of the tables is dropped
	RetainBytes int           // of such parts altogether
}

// Limits are the bounds that an operator may want to change. Their defaults and reasons stand in the table of
// options.
type Limits struct {
	MessageBytes            int           // a message from a client
	FirstMessageBytes       int           // one before WELCOME
	HandshakeTimeout        time.Duration // from accept to the end of the transport's handshake
	HelloTimeout            time.Duration // from there to HELLO
	Connections             int           // of clients, on this node
	ConnectionsPerAddress   int           // 0: unlimited; loopback and Unix sockets are not counted
	FailedLogins            int           // per minute and client address; 0: unlimited
	OutboxBytes             int           // queued for one client
	OutboxTotalBytes        int64         // queued for all of them
	InputTotalBytes         int64         // of unfinished messages of all clients
	Compressors             int           // sessions that are compressed with context
	PauseTime               time.Duration // that a publisher waits for one slow receiver
	SubscriptionsPerSession int
	RegistrationsPerSession int
	BodyBytes               int // of a request to the HTTP bridge or of long polling
	RealmsOnDemand          int // that are made by templates, on this node
	CallsPerSession         int // pending, of a caller
	InvocationsPerSession   int // pending, of a callee
	TestamentsPerSession    int
	TestamentBytes          int // of a session's together
	RetainedEvents          int // of a realm, in the whole cluster
	RetainedBytes           int // of them
	RetainedTombstones      int // of a realm
	KeptTopicBytes          int // of the replay buffer of one subscription at one worker
	// The node-wide budgets. Zero stands for the default, which depends on the memory limit.
	KeptBytes                                            int // of the replay buffers
	HistoryBytes                                         int // of the per-topic histories
	RetainedTotalBytes, TablesTotalBytes, LinkTotalBytes int64
	// messages per second from a session, and how many it may be ahead; 0: any
	Rate, RateBurst int
	// that a session may be held up for its rate at a stretch before it is closed; zero: never closed
	RateGrace    time.Duration
	PingInterval time.Duration // of silence before a WebSocket ping; 0: never
	PongTimeout  time.Duration
}

// Parse makes a configuration of the words behind "kleeblatt serve". The error is flag.ErrHelp for --help,
// else a Problems.
func Parse(args []string) (Config, error) { return parse(args, systemEnv()) }

// Usage writes the help text of all options.
func Usage(w io.Writer) { usage(w) }
