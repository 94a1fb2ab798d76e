package compare

import (
	"errors"
	"slices"
	"strings"

	"kleeblatt/chaos/systems"
	"kleeblatt/internal/testutil/certs"
)

// table is programs that are given the same loads. Its ratio is that of the first one to the second, as are those of all further ones.
type table struct {
	programs []program
	rows     []row
}

type program struct {
	name       string // in the table
	system     string // of package systems
	nodes      int
	processors int    // all nodes share them; a node has a worker for each
	words      string // further ones of kleeblatt bench; these and what follows as a [systems.System] writes them
	listen     string // a further port
	url        string // where the generator goes; "": to the usual port
}

type row struct {
	what    string
	load    string  // the words of kleeblatt bench
	goal    float64 // of the ratio; 0: none
	latency float64 // the goal for the median latency, as a multiple of the second program's; 0: none
	timed   bool    // the load says itself how long it takes
	across  bool    // receivers are at the other nodes only, where there are others; else at all
}

const (
	fanOut = "pubsub --subscribers 100 --in-flight 64"
	pairs  = "pubsub --publishers 100 --subscribers 100 --topics 100 --in-flight "
	calls  = "rpc --callers 10 --callees 4 --in-flight 32"
	call   = "rpc --callers 1 --callees 1"

	secure = "wss://{host}:{status}/ws"
)

var againstNull = table{
	programs: []program{{name: "kleeblatt", system: "single", nodes: 1, processors: 1}, {name: "null router", system: "null", nodes: 1, processors: 1}},
	rows: []row{
		{what: "1 publisher, 100 subscribers, 64 in flight", load: fanOut, goal: 0.50},
		{what: "1 publisher, 1000 subscribers, 16 in flight", load: "pubsub --subscribers 1000 --in-flight 16", goal: 0.65},
		{what: "1 publisher, 100 subscribers, 64 in flight, 1 KiB", load: fanOut + " --payload 1024", goal: 0.60},
		{what: "1 publisher, 100 subscribers, 1 in flight", load: "pubsub --subscribers 100", goal: 0.90},
		{what: "100 pairs, 16 in flight each", load: pairs + "16", goal: 0.75},
		{what: "100 pairs, 1 in flight each", load: pairs + "1", goal: 0.85},
		{what: "10 callers, 4 callees, 32 calls in flight each", load: calls, goal: 0.60},
		{what: "100 callers, 10 callees, 1 call each", load: "rpc --callers 100 --callees 10", goal: 0.80},
		{what: "1 caller, 1 callee, 1 call", load: call, goal: 0.85},
		{what: "10 publishers, acknowledged, 1 in flight each, 10 subscribers", load: "pubsub --publishers 10 --subscribers 10 --ack", goal: 0.80},
		{what: "TCP connection to WELCOME", load: "connect --clients 32", goal: 0.75},
	},
}

var againstOneNode = table{
	programs: []program{{name: "three nodes", system: "kleeblatt", nodes: 3, processors: 1}, {name: "one node", system: "single", nodes: 1, processors: 1}},
	rows: []row{
		{what: "100 subscribers on three nodes, 64 in flight", load: fanOut, goal: 0.90},
		{what: "100 pairs, all across nodes, 16 in flight each", load: pairs + "16", goal: 0.60, across: true},
		{what: "100 pairs, all across nodes, 1 in flight each", load: pairs + "1", goal: 0.70, across: true},
		{what: "10 callers, 4 callees, across nodes, 32 calls each", load: calls, goal: 0.60, latency: 1.35, across: true},
		{what: "1 caller, 1 callee, across nodes, 1 call", load: call, goal: 0.60, latency: 1.35, across: true},
	},
}

var againstOneWorker = table{
	programs: []program{{name: "two workers", system: "single", nodes: 1, processors: 2}, {name: "one worker", system: "single", nodes: 1, processors: 1}},
	rows: []row{
		{what: "1 publisher, 100 subscribers, 64 in flight", load: fanOut, goal: 0.85},
		{what: "10 callers, 4 callees, 32 calls in flight each", load: calls, goal: 0.85},
	},
}

var overTLS = program{name: "TLS", system: "single", nodes: 1, processors: 1, listen: secure, url: secure, words: "--ca {dir}/cert.pem"}

var againstMsgPack = table{
	programs: []program{
		{name: "JSON", system: "single", nodes: 1, processors: 1, words: "--serializer json"},
		{name: "MessagePack", system: "single", nodes: 1, processors: 1},
		{name: "CBOR", system: "single", nodes: 1, processors: 1, words: "--serializer cbor"},
		{name: "RawSocket", system: "single", nodes: 1, processors: 1, url: "rs://{host}:{port}"},
		{name: "Unix", system: "single", nodes: 1, processors: 1, listen: "unix://{dir}/socket", url: "unix://{dir}/socket"},
		overTLS,
	},
	rows: []row{
		{what: "1 publisher, 100 subscribers, 64 in flight", load: fanOut},
		{what: "100 pairs, 16 in flight each", load: pairs + "16"},
		{what: "10 callers, 4 callees, 32 calls in flight each", load: calls},
		{what: "1 caller, 1 callee, 1 call", load: call},
	},
}

// open gives the program's system the further port.
func (p *program) open(s *systems.System) {
	if p.listen == "" {
		return
	}
	s.Command = append(slices.Clone(s.Command), "--listen", p.listen)
	if p.listen != secure {
		return
	}
	s.Command = append(s.Command, "--cert", "{dir}/cert.pem", "--key", "{dir}/cert.key")
	cert, key := certs.Loopback().PEM()
	s.Files = map[string]string{"cert.pem": cert, "cert.key": key}
}

// url is where the generator's senders go.
func (c contestant) url() string {
	if c.program.url != "" {
		return c.Fill(0, c.program.url)
	}
	return c.URLs[0]
}

// receivers are the nodes where subscribers and callees are.
func (r *row) receivers(urls []string) []string {
	if r.across && len(urls) > 1 {
		return urls[1:]
	}
	return urls
}

// Router is another router, in the words NAME URL COMMAND….
func Router(words string) (*systems.System, error) {
	f := strings.Fields(words)
	if len(f) < 3 {
		return nil, errors.New("expected NAME URL COMMAND…")
	}
	return &systems.System{
		Name: f[0], URL: f[1], Program: f[2], Command: append([]string{"{program}"}, f[3:]...), Realm: "realm1", Install: "program not found: " + f[2],
	}, nil
}
