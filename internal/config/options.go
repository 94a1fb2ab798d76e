package config

import (
	"log/slog"
	"strings"
)

// option is one thing that can be configured: a flag, a key of the file, a line of the help text.
type option struct {
	key   string // in the file; "limits.x" is x below limits, "cluster.x" x below cluster
	arg   string // what the value is called; "" for a switch
	list  bool   // may be given several times
	group string
	help  string
	def   string // the default, as a value or as a formula
	set   func(c *Config, value string) error
}

// closes tells the options that a key without a value closes; elsewhere it is a mistake.
func (o *option) closes() bool { return o.key == "anonymous" || o.key == "bridge" }

// flag is the option's name on the command line.
func (o *option) flag() string {
	key := strings.TrimPrefix(strings.Replace(o.key, "limits.", "limit-", 1), "cluster.")
	return strings.ReplaceAll(key, "_", "-")
}

const (
	groupNode    = "The node"
	groupClients = "Clients"
	groupCluster = "Cluster"
	groupAdmin   = "Operation"
	groupLimits  = "Limits"
)

// sections are the keys of the file that hold other keys.
var sections = []string{"limits", "cluster"}

// options is the table. It is not changed.
var options = []option{
	{key: "name", arg: "NAME", group: groupNode, def: "the host's name and a suffix; with --data the same at every start",
		help: "name of this node, unique in the cluster: 1 to 64 of A-Z a-z 0-9 . _ -",
		set:  func(c *Config, v string) error { return setName(&c.Name, v) }},
	{key: "data", arg: "DIR", group: groupNode, def: "none",
		help: "directory for what should outlive the process (the node's name, its epoch, and where the other nodes are)",
		set:  func(c *Config, v string) error { return setData(&c.Data, v) }},
	{key: "workers", arg: "N", group: groupNode, def: "one per processor",
		help: "event loops, each of which serves a part of the sessions",
		set:  intOption(func(c *Config) *int { return &c.Workers }, 1, workersMax)},

	{key: "listen", arg: "URL", list: true, group: groupClients, def: defaultListen,
		help: "port for clients: ws://HOST:PORT/PATH, rs://HOST:PORT or unix:///PATH; with a certificate " +
			"also wss://, rss:// and quic://. A ws, wss or unix port takes both WebSocket and RawSocket",
		set: func(c *Config, v string) error {
			l, err := parseListener(v)
			c.Listen = append(c.Listen, l)
			return err
		}},
	{key: "realm", arg: "NAME[,FLAG...]", list: true, group: groupClients, def: defaultRealm,
		help: "realm to serve. A component * makes the name a template: tenant.* makes the realm tenant.a " +
			"when a client joins it. strict enforces rules of WAMP that common clients break. strict-uri " +
			"allows only a-z, 0-9 and _ between the dots of a URI. no-passthru refuses payload passthru " +
			"mode, so that payloads can be read on their way. conflict=standby keeps a registration that " +
			"lost to an earlier one after a partition in reserve, instead of ending it. disclose=never " +
			"names no callers and publishers to others, disclose=always names all. like=crossbar gives " +
			"clients that were written for crossbar what they expect. The file also takes {name: NAME, " +
			"strict: true, conflict: standby}, or realms: {NAME: {strict: true}}",
		set: func(c *Config, v string) error {
			r, err := parseRealm(v)
			c.Realms = append(c.Realms, r)
			return err
		}},
	{key: "anonymous", arg: "ROLE", group: groupClients, def: "anonymous; off in a file with users",
		help: "role of clients that do not prove who they are; off: they cannot join. The file lists the " +
			"others as users, and what each role may do as roles. A role that is not listed there may do " +
			"everything except end the sessions, registrations and subscriptions of others",
		set: setAnonymous},
	{key: "history", arg: "REALM,TOPIC[,match=POLICY][,events=N][,bytes=BYTES]", list: true, group: groupClients, def: "none",
		help: "subscription whose latest events two nodes keep for wamp.subscription.get_events; match is " +
			"exact, prefix or wildcard. They keep 1000 events and 1MiB unless events= or bytes= say " +
			"otherwise, and never more than 8MiB",
		set: func(c *Config, v string) error {
			h, err := parseHistory(v)
			c.Histories = append(c.Histories, h)
			return err
		}},
	{key: "resume_grace", arg: "TIME", group: groupClients, def: "30s",
		help: "how long the events of a topic are still buffered after its last x_keep subscriber has gone, " +
			"so that the subscriber can resume on any node",
		set: timeOption(func(c *Config) *dur { return &c.ResumeGrace }, ms, hour/60)},
	{key: "allowed_origins", arg: "ORIGIN", list: true, group: groupClients, def: "the same host",
		help: "origin of further web pages that may connect: https://app.example, https://*.app.example, " +
			"http://dev.example:*, capacitor://localhost for an app, or * for all. Pages of the same site " +
			"may always connect, and so may pages of this machine that connect to localhost",
		set: func(c *Config, v string) error {
			c.AllowedOrigins = append(c.AllowedOrigins, v)
			return checkOrigin(v)
		}},
	{key: "trusted_proxies", arg: "ADDRESS", list: true, group: groupClients, def: "none",
		help: "address or network (10.0.0.0/8) of a proxy or load balancer in front of this node. The node " +
			"believes what these say about a client's address, and nobody else",
		set: func(c *Config, v string) error {
			p, err := parseNetwork(v)
			c.TrustedProxies = append(c.TrustedProxies, p)
			return err
		}},
	{key: "unlisted_roles", arg: "RULE", group: groupClients, def: string(AllowUnlisted),
		help: "what roles may do that the file does not list below roles: allow (everything except ending " +
			"the sessions, registrations and subscriptions of others) or refuse (nothing)",
		set: func(c *Config, v string) error {
			return setOneOf(&c.UnlistedRoles, v, AllowUnlisted, RefuseUnlisted)
		}},
	{key: "reload_keeps_grants", group: groupClients, def: "no",
		help: "let sessions keep the subscriptions, registrations and testaments that the rules no longer allow after a " +
			"reload, instead of revoking them",
		set: func(c *Config, v string) error { return setBool(&c.ReloadKeepsGrants, v) }},
	{key: "cert", arg: "FILE", group: groupClients, def: "none",
		help: "PEM file with the certificate and its chain, for wss, rss and quic ports",
		set:  func(c *Config, v string) error { return setPath(&c.Cert, v) }},
	{key: "key", arg: "FILE", group: groupClients, def: "none",
		help: "PEM file with the certificate's private key",
		set:  func(c *Config, v string) error { return setPath(&c.Key, v) }},
	{key: "client_ca", arg: "FILE", group: groupClients, def: "none",
		help: "PEM file with the authorities that sign certificates of clients. A user may then join by " +
			"the certificate that its entry names",
		set: func(c *Config, v string) error { return setPath(&c.ClientCA, v) }},
	{key: "bridge", arg: "REALM", group: groupClients, def: "off",
		help: "accept POST /publish and POST /call, with JSON, on the ws, wss and unix ports, from every " +
			"client that may join. A request acts in REALM unless it names another by ?realm=NAME",
		set: setBridge},
	{key: "longpoll", arg: "HOW", group: groupClients, def: off,
		help: "carry WAMP in HTTP requests below /longpoll, on the ws, wss and unix ports, for clients " +
			"whose network blocks WebSocket: on or accepted. They differ in the answer to a send: on gives " +
			"204, which autobahn-js expects, and accepted gives 202, as the specification says",
		set: setLongPoll},
	{key: "slow_consumer", arg: "POLICY", group: groupClients, def: string(Disconnect),
		help: "what happens when a client does not read and its queue is full: disconnect (the node " +
			"disconnects it) or drop (it loses events, which are counted)",
		set: func(c *Config, v string) error {
			return setOneOf(&c.SlowConsumer, v, Disconnect, Drop)
		}},

	{key: "gossip", arg: "HOST:PORT", group: groupCluster, def: defaultGossip,
		help: "address of this node for the cluster's membership (UDP and TCP); off: the node stays alone",
		set:  func(c *Config, v string) error { return setPort(&c.Gossip, v) }},
	{key: "link", arg: "HOST:PORT", group: groupCluster, def: "the gossip address, port + 1",
		help: "address of this node for links from other nodes (TCP, and UDP if links have certificates)",
		set:  func(c *Config, v string) error { return setHostPort(&c.Link, v) }},
	{key: "link_cert", arg: "FILE", group: groupCluster, def: "none",
		help: "PEM file with this node's certificate and its chain, for links over TLS 1.3. Its DNS name " +
			"is the node's name. Both ends of a link show a certificate, so either all nodes have one or " +
			"none has",
		set: func(c *Config, v string) error { return setPath(&c.LinkCert, v) }},
	{key: "link_key", arg: "FILE", group: groupCluster, def: "none",
		help: "PEM file with that certificate's private key",
		set:  func(c *Config, v string) error { return setPath(&c.LinkKey, v) }},
	{key: "link_ca", arg: "FILE", group: groupCluster, def: "none",
		help: "PEM file with the authorities that sign the certificates of nodes",
		set:  func(c *Config, v string) error { return setPath(&c.LinkCA, v) }},
	{key: "advertise", arg: "HOST[:PORT]", group: groupCluster, def: "the host that is bound",
		help: "address at which the other nodes reach this one, if it is not the one that this node binds. PORT " +
			"replaces the gossip port, and PORT + 1 the link port if that follows the gossip port. A node that " +
			"binds all addresses chooses the one that routes to its seeds",
		set: setAdvertise},
	{key: "same_host", arg: "KIND", group: groupCluster, def: string(OverUnix),
		help: "how nodes on one host link to each other. unix: over a Unix socket where there is one, " +
			"unencrypted; with --link-cert only if there is also a cluster key. tcp: through --link, like " +
			"all others",
		set: func(c *Config, v string) error { return setOneOf(&c.SameHost, v, OverUnix, OverTCP) }},
	{key: "join", arg: "SEED", list: true, group: groupCluster, def: "none",
		help: "gossip address of another node: HOST:PORT (a name stands for all of its addresses), " +
			"srv+NAME (DNS SRV) or file:PATH (one address per line, # starts a comment; read again at each try). The list may " +
			"have this node in it",
		set: func(c *Config, v string) error {
			c.Join = append(c.Join, v)
			return checkSeed(v)
		}},
	{key: "directory", arg: "MODE", group: groupCluster, def: string(Replicate),
		help: "replicate: the nodes tell each other of their sessions, so the session meta API and its " +
			"events cover the whole cluster. query: a node asks the others when a client wants to know, " +
			"and the events cover its own sessions only",
		set: func(c *Config, v string) error {
			return setOneOf(&c.Directory, v, Replicate, Query)
		}},
	{key: "cluster_key_file", arg: "FILE", list: true, group: groupCluster, def: "none",
		help: "file with the secret that all nodes of the cluster share, at least 16 bytes. Of several " +
			"keys the node uses the first and accepts the others: so a cluster changes its key",
		set: func(c *Config, v string) error {
			c.ClusterKeyFile = append(c.ClusterKeyFile, "")
			return setPath(&c.ClusterKeyFile[len(c.ClusterKeyFile)-1], v)
		}},
	{key: "identity_file", arg: "FILE", group: groupCluster, def: "none",
		help: "file with the secret from which the nodes derive the ids of subscriptions, the salts of " +
			"users and the router's own key; the same on all nodes. Without it they use the cluster key, " +
			"which then cannot change",
		set: func(c *Config, v string) error { return setPath(&c.IdentityFile, v) }},

	{key: "cluster.leave_grace", arg: "TIME", group: groupCluster, def: "30s",
		help: "time from when a node is no longer routed to until its sessions count as over. Clients are " +
			"not told of a node that is back sooner",
		set: timeOption(func(c *Config) *dur { return &c.Cluster.LeaveGrace }, ms, day)},
	{key: "cluster.retain", arg: "TIME", group: groupCluster, def: "10m",
		help: "time from when a node is no longer routed to until the others drop what it had in the " +
			"tables. A node that is back sooner sends only its changes. Never less than leave_grace",
		set: timeOption(func(c *Config) *dur { return &c.Cluster.Retain }, ms, 30*day)},
	{key: "cluster.retain_bytes", arg: "BYTES", group: groupCluster, def: "64MiB",
		help: "memory for the tables of all nodes whose sessions count as over. The node that has been " +
			"away for longest is dropped first",
		set: bytesOption(func(c *Config) *int { return &c.Cluster.RetainBytes }, 1<<10, 1<<40)},

	{key: "admin", arg: "HOST:PORT", group: groupAdmin, def: defaultAdmin,
		help: "address of /livez, /readyz, /metrics, /cluster and a status page. off: for none, and for no " +
			"socket by which commands on this machine reach the node",
		set: func(c *Config, v string) error { return setPort(&c.Admin, v) }},
	{key: "admin_hosts", arg: "NAME", list: true, group: groupAdmin, def: "none",
		help: "further host names of the admin address. It refuses requests for any other name, against " +
			"DNS rebinding",
		set: func(c *Config, v string) error {
			c.AdminHosts = append(c.AdminHosts, v)
			return checkHostName(v)
		}},
	{key: "admin_token_file", arg: "FILE", group: groupAdmin, def: "none",
		help: "file with the tokens, at least 16 bytes each, by which operators change the node and see its " +
			"sessions at the admin address: one token, or lines of NAME full TOKEN and NAME read-only TOKEN. " +
			"Without it only the node's own user may, on this machine. An admin address that other machines " +
			"can reach needs a token and --cert, and speaks HTTPS",
		set: func(c *Config, v string) error { return setPath(&c.AdminTokenFile, v) }},
	{key: "health", arg: "HOST:PORT", group: groupAdmin, def: off,
		help: "another address that has /livez and /readyz and nothing else, so everybody may ask it",
		set:  func(c *Config, v string) error { return setPort(&c.Health, v) }},
	{key: "insecure", group: groupAdmin, def: "no",
		help: "allow addresses that other machines can reach without authentication or a cluster key; for " +
			"tests and private networks",
		set: func(c *Config, v string) error { return setBool(&c.Insecure, v) }},
	{key: "drain_timeout", arg: "TIME", group: groupAdmin, def: "8s",
		help: "time that the calls under way and the clients get when the node is told to end. Whatever " +
			"ends the node has to wait longer than this before it kills it (docker stop waits 10s)",
		set: timeOption(func(c *Config) *dur { return &c.DrainTimeout }, 0, hour)},
	{key: "drain_delay", arg: "TIME", group: groupAdmin, def: "0s",
		help: "the first part of drain_timeout, in which the node still takes clients although /readyz says " +
			"that it is not ready: as long as load balancers need to notice",
		set: timeOption(func(c *Config) *dur { return &c.DrainDelay }, 0, hour)},
	{key: "drain_close", arg: "MODE", group: groupAdmin, def: string(DrainAuto),
		help: "how a draining node ends sessions: goodbye sends GOODBYE, close only closes the connection " +
			"(WebSocket code 1001), and auto closes for the client libraries that do not reconnect after GOODBYE",
		set: func(c *Config, v string) error {
			return setOneOf(&c.DrainClose, v, DrainAuto, DrainGoodbye, DrainCloseOnly)
		}},
	{key: "log_level", arg: "LEVEL", group: groupAdmin, def: "info",
		help: "debug, info, warn or error",
		set:  func(c *Config, v string) error { return setLevel(&c.LogLevel, v) }},
	{key: "log_format", arg: "FORMAT", group: groupAdmin, def: string(Auto),
		help: "text, json, or auto: text on a terminal, else json",
		set:  func(c *Config, v string) error { return setOneOf(&c.LogFormat, v, Auto, Text, JSON) }},

	{key: "limits.message", arg: "BYTES", group: groupLimits, def: "16MiB",
		help: "largest message from a client; 16MiB is the most that RawSocket can announce",
		set:  bytesOption(func(c *Config) *int { return &c.Limits.MessageBytes }, 512, 16<<20)},
	{key: "limits.first_message", arg: "BYTES", group: groupLimits, def: "64KiB",
		help: "largest message before WELCOME, so that unknown clients take little memory",
		set:  bytesOption(func(c *Config) *int { return &c.Limits.FirstMessageBytes }, 512, 16<<20)},
	{key: "limits.handshake", arg: "TIME", group: groupLimits, def: "10s",
		help: "time for the transport's handshake, from the connection on",
		set:  timeOption(func(c *Config) *dur { return &c.Limits.HandshakeTimeout }, ms, hour)},
	{key: "limits.hello", arg: "TIME", group: groupLimits, def: "10s",
		help: "time from the end of the handshake to HELLO",
		set:  timeOption(func(c *Config) *dur { return &c.Limits.HelloTimeout }, ms, hour)},
	{key: "limits.connections", arg: "N", group: groupLimits, def: "1048576",
		help: "connections of clients to this node",
		set:  intOption(func(c *Config) *int { return &c.Limits.Connections }, 1, 1<<24)},
	{key: "limits.connections_per_address", arg: "N", group: groupLimits, def: "4096",
		help: "client connections from one address (IPv6: one /64 network); loopback and Unix sockets are " +
			"not counted; 0: unlimited",
		set: intOption(func(c *Config) *int { return &c.Limits.ConnectionsPerAddress }, 0, 1<<24)},
	{key: "limits.failed_logins", arg: "N", group: groupLimits, def: "100",
		help: "failed logins per minute from one address (IPv6: one /64 network), after which the node refuses its " +
			"logins. One authid at that address gets a tenth, but at least 10. Loopback and Unix sockets are exempt; " +
			"0: unlimited",
		set: intOption(func(c *Config) *int { return &c.Limits.FailedLogins }, 0, 1<<24)},
	{key: "limits.outbox", arg: "BYTES", group: groupLimits, def: "8MiB",
		help: "bytes queued for one client before slow_consumer decides. A queue that is a quarter full or " +
			"less takes any one message",
		set: bytesOption(func(c *Config) *int { return &c.Limits.OutboxBytes }, 4<<10, 1<<30)},
	{key: "limits.outbox_total", arg: "BYTES", group: groupLimits, def: "1GiB",
		help: "bytes queued for all clients of this node",
		set:  bytesOption(func(c *Config) *int64 { return &c.Limits.OutboxTotalBytes }, 1<<20, 1<<40)},
	{key: "limits.input_total", arg: "BYTES", group: groupLimits, def: "128MiB",
		help: "unfinished messages of all clients of this node together",
		set:  bytesOption(func(c *Config) *int64 { return &c.Limits.InputTotalBytes }, 1<<20, 1<<40)},
	{key: "limits.pause", arg: "TIME", group: groupLimits, def: "50ms",
		help: "how long a receiver that does not read holds up a publisher, once",
		set:  timeOption(func(c *Config) *dur { return &c.Limits.PauseTime }, ms, minute)},
	{key: "limits.subscriptions", arg: "N", group: groupLimits, def: "65536",
		help: "subscriptions of one session",
		set:  intOption(func(c *Config) *int { return &c.Limits.SubscriptionsPerSession }, 1, 1<<24)},
	{key: "limits.registrations", arg: "N", group: groupLimits, def: "65536",
		help: "registrations of one session",
		set:  intOption(func(c *Config) *int { return &c.Limits.RegistrationsPerSession }, 1, 1<<24)},
	{key: "limits.body", arg: "BYTES", group: groupLimits, def: "1MiB",
		help: "largest body of an HTTP request to the bridge or to long polling. Each of the two takes 256 " +
			"requests at a time",
		set: bytesOption(func(c *Config) *int { return &c.Limits.BodyBytes }, 1<<10, 16<<20)},
	{key: "limits.realms", arg: "N", group: groupLimits, def: "4096",
		help: "realms that templates create. A realm takes a few kilobytes, and is freed when it has no " +
			"sessions and no retained events",
		set: intOption(func(c *Config) *int { return &c.Limits.RealmsOnDemand }, 1, 32768)},
	{key: "limits.calls", arg: "N", group: groupLimits, def: "16384",
		help: "unanswered calls of one session",
		set:  intOption(func(c *Config) *int { return &c.Limits.CallsPerSession }, 1, 1<<24)},
	{key: "limits.invocations", arg: "N", group: groupLimits, def: "65536",
		help: "unanswered invocations of one callee, from all callers together",
		set:  intOption(func(c *Config) *int { return &c.Limits.InvocationsPerSession }, 1, 1<<24)},
	{key: "limits.testaments", arg: "N", group: groupLimits, def: "16",
		help: "testaments of one session; every node keeps them",
		set:  intOption(func(c *Config) *int { return &c.Limits.TestamentsPerSession }, 1, 1<<16)},
	{key: "limits.testament_bytes", arg: "BYTES", group: groupLimits, def: "64KiB",
		help: "size of all testaments of one session together",
		set:  bytesOption(func(c *Config) *int { return &c.Limits.TestamentBytes }, 1<<10, 16<<20)},
	{key: "limits.retained_events", arg: "N", group: groupLimits, def: "65536",
		help: "retained events of a realm, in the whole cluster. Past the limit, subscribers still get the " +
			"event, but no node retains it",
		set: intOption(func(c *Config) *int { return &c.Limits.RetainedEvents }, 1, 1<<24)},
	{key: "limits.retained_bytes", arg: "BYTES", group: groupLimits, def: "32MiB",
		help: "size of all retained events of a realm together; one event has at most 28 KiB",
		set:  bytesOption(func(c *Config) *int { return &c.Limits.RetainedBytes }, 1<<10, 1<<40)},
	{key: "limits.retained_total", arg: "BYTES", group: groupLimits, def: "1/8 of the memory limit; without one 256MiB",
		help: "memory for the retained events of all realms. The last quarter is reserved for sessions and realms that hold little",
		set:  bytesOption(func(c *Config) *int64 { return &c.Limits.RetainedTotalBytes }, 64<<10, 1<<40)},
	{key: "limits.tables_total", arg: "BYTES", group: groupLimits, def: "1/6 of the memory limit; without one 1GiB",
		help: "memory for the subscriptions, registrations, testaments and session records of the whole cluster. " +
			"The last quarter is reserved for sessions and realms that hold little",
		set: bytesOption(func(c *Config) *int64 { return &c.Limits.TablesTotalBytes }, 64<<10, 1<<40)},
	{key: "limits.link_total", arg: "BYTES", group: groupLimits, def: "limits.outbox_total, at most 1/4 of the memory limit",
		help: "bytes that wait for acknowledgement by other nodes. Past the limit, the nodes that are furthest behind lose events",
		set:  bytesOption(func(c *Config) *int64 { return &c.Limits.LinkTotalBytes }, 1<<20, 1<<40)},
	{key: "limits.kept_bytes", arg: "BYTES", group: groupLimits, def: "64MiB, at most 1/16 of the memory limit",
		help: "size of the replay buffers of this node, including its copies for other nodes; one subscription has at " +
			"most 1MiB at each worker",
		set: bytesOption(func(c *Config) *int { return &c.Limits.KeptBytes }, 1<<10, 1<<40)},
	{key: "limits.rate", arg: "N", group: groupLimits, def: "200000",
		help: "messages per second that one session may send in the long run, a fifth of what a processor " +
			"carries. The node pauses reading from a session that sends more. A message that changes what " +
			"all nodes know (SUBSCRIBE, REGISTER) counts as 20; 0: unlimited",
		set: intOption(func(c *Config) *int { return &c.Limits.Rate }, 0, 1<<24)},
	{key: "limits.rate_burst", arg: "N", group: groupLimits, def: "0",
		help: "messages that a session may send at once before limits.rate counts; 0: as many as in a second",
		set:  intOption(func(c *Config) *int { return &c.Limits.RateBurst }, 0, 1<<24)},
	{key: "limits.rate_grace", arg: "TIME", group: groupLimits, def: "0",
		help: "time after which the node closes a session that exceeds its rate without a break; 0: it " +
			"only slows the session down",
		set: timeOption(func(c *Config) *dur { return &c.Limits.RateGrace }, 0, day)},
	{key: "limits.ping", arg: "TIME", group: groupLimits, def: "30s",
		help: "silence after which the node pings a WebSocket client; 0: never",
		set:  timeOption(func(c *Config) *dur { return &c.Limits.PingInterval }, 0, day)},
	{key: "limits.pong", arg: "TIME", group: groupLimits, def: "30s",
		help: "time that the client has to answer the ping",
		set:  timeOption(func(c *Config) *dur { return &c.Limits.PongTimeout }, ms, day)},
}

const (
	defaultListen = "ws://127.0.0.1:8080/ws"
	defaultGossip = "127.0.0.1:7946"
	// off in place of an address: there is no such port.
	off          = "off"
	defaultRealm = "realm1"
	defaultAdmin = "127.0.0.1:9090"
	// workersMax is what a set of workers can hold (broker.WorkerSet has 64 bits).
	workersMax = 64
)

// formulas are the defaults that setDefaults computes; those of other options are applied as if they had been
// given.
var formulas = map[string]bool{
	"name": true, "data": true, "workers": true, "history": true, "anonymous": true, "allowed_origins": true, "trusted_proxies": true, "cert": true, "key": true, "client_ca": true, "link": true,
	"link_cert": true, "link_key": true, "link_ca": true,
	"advertise": true, "join": true, "cluster_key_file": true, "identity_file": true, "admin_hosts": true, "admin_token_file": true, "insecure": true,
	"reload_keeps_grants":   true,
	"limits.retained_total": true, "limits.tables_total": true, "limits.link_total": true, "limits.kept_bytes": true,
}

var levels = map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}

// find gives the option of that key, nil if there is none.
func find(key string) *option {
	for i := range options {
		if options[i].key == key {
			return &options[i]
		}
	}
	return nil
}
