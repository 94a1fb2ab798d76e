package compare

import (
	"errors"
	"slices"
	"strings"
	"time"

	"kleeblatt/internal/ops/bench"
	"kleeblatt/internal/testing/certs"
	"kleeblatt/internal/testing/systems"
	"kleeblatt/internal/wamp"
)

// table is programs that get the same loads. The first one is the baseline of the ratios.
type table struct {
	programs []program
	rows     []row
	// hasRivals adds NATS, and for one node also JetStream and the routers of Options.Also. Such a
	// table shows every throughput. Others show ratios, so that the page has one figure for each
	// workload.
	hasRivals     bool
	showsBaseline bool // the baseline's throughput is in no other table
}

func (t *table) part(name string) part {
	contestants := t.programs[1:] // the part node has the baseline
	if t.hasRivals || t.showsBaseline {
		contestants = t.programs
	}
	return part{name, t.measure, t.text, t.contests(contestants)}
}

type program struct {
	name       string // in the table
	system     string // of package systems
	nodes      int
	cpus       int             // all nodes share them; a node has a worker for each
	serializer wamp.Serializer // of the clients, if the workload names none; 0: MessagePack
	// an additional listener; this and url may contain the placeholders of a [systems.System]
	listen     string
	url        string // where the generator connects; "": to the usual port
	keep, once bool   // the options that its subscribers and publishers use
	onlyEvents bool   // it would repeat another program's result in the rows without events
}

// runs reports whether the program is measured under a row's load.
func (p *program) runs(w *row) bool {
	if p.system == natsSystem {
		return w.load.Flow != bench.Connect // NATS has no sessions
	}
	return !p.onlyEvents || w.load.Flow == bench.PubSub
}

type row struct {
	what   string
	load   load
	across bool // receivers are at the other nodes only, where there are others; else at all
	tls    bool // clients use TLS with the programs that support it
}

const secure = "wss://{host}:{status}/ws"

// The workloads that several tables share.
var (
	fanOut = subscribers(100, 64)
	calls  = rpc(10, 4, 32)

	fanOutRow     = row{what: "1 publisher, 100 subscribers, 64 in flight", load: fanOut}
	pairsRow      = row{what: "100 pairs, 16 in flight each", load: pairs(100, 16), across: true}
	lonePairsRow  = row{what: "100 pairs, 1 in flight each", load: pairs(100, 1), across: true}
	callsRow      = row{what: "10 callers, 4 callees, 32 calls in flight each", load: calls, across: true}
	singleCallRow = row{what: "1 caller, 1 callee, 1 call", load: rpc(1, 1, 1), across: true}
	documentsRow  = row{
		what: "100 pairs, 16 in flight each, 1 KB of JSON table rows over TLS",
		load: pairs(100, 16).ofJSON(rows1KB),
		tls:  true,
	}
)

var (
	oneNode = program{name: "kleeblatt", system: "single", nodes: 1, cpus: 1}
	// The clients of noOptions behave as kleeblatt's do by default, and those of plainRouting opt out.
	noOptions    = program{name: "no options", system: "single", nodes: 1, cpus: 1, keep: true, once: true}
	plainRouting = program{name: "plain", system: "single", nodes: 1, cpus: 1, onlyEvents: true}
	overTLS      = program{name: "TLS", system: "single", nodes: 1, cpus: 1, listen: secure, url: secure}
)

var againstRivals = table{
	hasRivals: true,
	programs:  []program{noOptions, plainRouting},
	rows: []row{
		fanOutRow,
		{what: "1 publisher, 1000 subscribers, 16 in flight", load: subscribers(1000, 16)},
		{what: "1 publisher, 100 subscribers, 1 in flight", load: subscribers(100, 1)},
		pairsRow,
		lonePairsRow,
		documentsRow,
		callsRow,
		singleCallRow,
		{what: "TCP connection to WELCOME", load: load{Flow: bench.Connect, Concurrency: 32}},
	},
}

var againstRivalCluster = table{
	hasRivals: true,
	programs:  []program{{name: noOptions.name, system: "kleeblatt", nodes: 3, cpus: 1, keep: true, once: true}},
	rows:      []row{fanOutRow, pairsRow},
}

var againstOneNode = table{
	programs: []program{oneNode, {name: "three nodes", system: "kleeblatt", nodes: 3, cpus: 1}},
	rows:     []row{fanOutRow, pairsRow, callsRow, singleCallRow},
}

var againstOneWorker = table{
	programs: []program{oneNode, {name: "two workers", system: "single", nodes: 1, cpus: 2}},
	rows:     []row{fanOutRow, callsRow},
}

var againstMsgPack = table{
	programs: []program{
		oneNode,
		{name: "JSON", system: "single", nodes: 1, cpus: 1, serializer: wamp.JSON},
		{name: "CBOR", system: "single", nodes: 1, cpus: 1, serializer: wamp.CBOR},
		{name: "RawSocket", system: "single", nodes: 1, cpus: 1, url: "rs://{host}:{port}"},
		{name: "Unix", system: "single", nodes: 1, cpus: 1, listen: "unix://{dir}/socket", url: "unix://{dir}/socket"},
		overTLS,
	},
	rows: []row{fanOutRow, callsRow},
}

// recoveryModes each have a cluster of their own, because replay buffers outlast a run.
var recoveryModes = []program{
	{name: "plain", system: "kleeblatt", nodes: 3, cpus: 1},
	{name: "keep", system: "kleeblatt", nodes: 3, cpus: 1, keep: true},
	{name: "once", system: "kleeblatt", nodes: 3, cpus: 1, once: true},
	{name: "keep and once", system: "kleeblatt", nodes: 3, cpus: 1, keep: true, once: true},
}

var againstPlain = table{
	showsBaseline: true,
	programs:      recoveryModes,
	rows: []row{
		{
			what:   "30 pairs, 16 acknowledged publications in flight each",
			load:   pairs(30, 16).acknowledged(),
			across: true,
		},
		{what: "1 publisher, 100 subscribers, 64 acknowledged publications in flight", load: fanOut.acknowledged()},
	},
}

var pacedRooms = table{
	programs: recoveryModes,
	rows: []row{{
		what: "50 rooms of 10, 1,000 acknowledged publications a second",
		load: load{
			Flow:        bench.PubSub,
			Senders:     50,
			Receivers:   500,
			Topics:      50,
			InFlight:    1,
			Rate:        1000,
			Acknowledge: true,
			Duration:    2 * time.Second,
		},
	}},
}

// open gives the program's system the further port.
func (p *program) open(s *systems.System) {
	if p.listen == "" {
		return
	}
	s.Command = append(slices.Clone(s.Command), "--listen", p.listen)
	if p.listen == secure {
		cert, key := certs.Loopback().PEM()
		addCertificate(s, "--cert", cert, "--key", key)
	}
}

// certFile is the server certificate of a node, which its clients also use as their CA.
const certFile = "{dir}/cert.pem"

// addCertificate gives a system a server certificate, with the flags that its program uses for it.
func addCertificate(s *systems.System, certFlag, cert, keyFlag, key string) {
	s.Command = append(s.Command, certFlag, certFile, keyFlag, "{dir}/cert.key")
	s.Files = map[string]string{"cert.pem": cert, "cert.key": key}
}

// url is where the generator's senders go.
func (p startedProgram) url() string {
	if p.program.url != "" {
		return p.Fill(0, p.program.url)
	}
	return p.URLs[0]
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
		Name: f[0], URL: f[1], Program: f[2], Command: append([]string{"{program}"}, f[3:]...), Realm: "realm1",
		Install: "program not found: " + f[2],
	}, nil
}
