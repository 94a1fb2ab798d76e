package lint

import (
	"go/parser"
	"slices"
	"strings"
	"testing"
)

// mayImport lists the packages of this module that each package may import. A name covers its
// folder and the folders below it, except for separatePackages. Every package needs a row, and may
// import whatever its own name covers.
var mayImport = map[string][]string{
	"crdt":   nil,
	"broker": {"internal/wamp", "internal/base/pagedarray"},
	"dealer": {"internal/wamp", "internal/base/pagedarray"},
	"gossip": {"crdt"},
	// reads the seed file
	"gossip/swim": {"internal/base/errno", "internal/base/tcpdial", "internal/base/textfile"},
	// codec: hooks decode payloads
	"gossip/node": {
		"internal/node", "internal/node/config", "internal/base/contain", "internal/base/logsample",
		"internal/ops/admin", "internal/ops/alarm", "internal/router/hook", "internal/wamp/codec", "internal/wamp",
		"transport",
	},
	"transport": {
		"internal/wamp", "internal/base/deflate", "internal/base/logsample", "internal/base/mempipe",
		"internal/base/pace", "internal/base/reserve", "internal/base/tcpdial", "internal/web/cors", "internal/web/sse",
	},
	"transport/js":     nil,
	"transport/link":   nil,
	"transport/client": {"internal/client", "internal/base/contain", "internal/auth", "internal/wamp"},
	"transport/client/outbox": {
		"internal/base/errno", "transport/client", "internal/client", "internal/wamp", "internal/base/boltfile",
	},
	"internal/auth": {"internal/wamp", "internal/base/pemfile"},
	"internal/auth/issuers": {
		"internal/ops/alarm", "internal/auth", "internal/node/config", "internal/store/datadir", "internal/auth/jwks",
	},
	"internal/auth/jwks":       {"internal/auth", "internal/store/datadir", "internal/base/textfile"},
	"internal/base/boltfile":   nil,
	"internal/base/contain":    nil,
	"internal/base/deflate":    nil,
	"internal/base/errno":      nil,
	"internal/base/logsample":  nil,
	"internal/base/machine":    nil,
	"internal/base/mempipe":    nil,
	"internal/base/pagedarray": nil,
	"internal/base/pemfile":    nil,
	"internal/base/portblock":  nil,
	"internal/base/pace":       nil,
	"internal/base/printable":  nil,
	"internal/base/recent":     nil,
	"internal/base/reserve":    nil,
	"internal/base/spelling":   nil,
	"internal/base/tcpdial":    nil,
	"internal/base/textfile":   nil,
	// auth: also holds the client side of each method
	"internal/client": {
		"internal/base/errno", "internal/wamp", "internal/wamp/codec", "internal/auth", "internal/base/deflate",
		"internal/client/resume", "internal/base/contain",
	},
	"internal/client/bench":  {"internal/client", "internal/wamp/codec", "internal/wamp"},
	"internal/client/resume": {"internal/wamp", "internal/wamp/codec"},
	"internal/client/sidecar": {
		"internal/client", "internal/wamp", "internal/wamp/codec", "internal/auth", "transport", "internal/web/cors",
		"internal/base/logsample",
	},
	"internal/cluster": {
		"internal/auth", "broker", "internal/store/placement", "crdt", "gossip", "transport", "internal/store/durable",
		"internal/store/eventstore", "internal/store/handover", "internal/store/history", "internal/store/pertopic",
		"internal/store/roll", "internal/base/machine", "internal/cluster/mesh", "internal/store/revocation",
		"internal/router/route", "internal/router/tables", "internal/wamp", "internal/router/wire",
		"internal/router/worker", "internal/store/safety",
	},
	"internal/cluster/integration": nil,
	"internal/cluster/mesh": {
		"internal/base/errno", "broker", "transport", "internal/auth", "internal/base/machine", "internal/router/wire",
	},
	"internal/cluster/peer":      {"gossip", "internal/base/machine", "internal/router/route", "internal/router/wire"},
	"internal/node":              {"broker", "gossip", "transport", "internal"},
	"internal/cluster/strangers": {"gossip", "internal/cluster/peer", "internal/router/wire"},
	"internal/node/pgrelay": {
		"internal/auth", "internal/cluster/strangers", "internal/ops/alarm", "internal/wamp", "internal/wamp/codec",
		"internal/web/pipe",
	},
	"internal/node/scaffold": {"internal/base/boltfile", "gossip/swim", "internal/node/crossbar"},
	"internal/node/crossbar": {"internal/wamp", "internal/auth", "internal/base/textfile", "internal/node/config"},
	// swim: validates node names and seeds
	"internal/node/config": {
		"internal/wamp", "internal/auth", "internal/web/cors", "internal/base/spelling", "internal/base/textfile",
		"internal/store/datadir", "internal/auth/jwks", "gossip/swim", "internal/base/pemfile",
	},
	"internal/ops/admin": {
		"internal/ops/alarm", "internal/base/logsample", "internal/ops/timeline", "internal/store/safety",
		"internal/router/tail", "internal/web/sse", "internal/auth", "internal/wamp",
	},
	"internal/ops/alarm": {"internal/base/printable"},
	"internal/ops/telemetry": {
		"gossip", "transport", "internal/ops/admin", "internal/ops/alarm", "internal/auth", "internal/cluster",
		"internal/store/eventstore", "internal/router/hook", "internal/base/logsample", "internal/router/route",
		"internal/ops/timeline", "internal/router/traffic", "internal/wamp", "internal/router/worker",
	},
	"internal/ops/timeline":    nil,
	"internal/ops/top":         {"internal/ops/admin", "internal/base/printable"},
	"internal/router/hook":     nil,
	"internal/router/crossing": nil,
	"internal/router/metaapi": {
		"broker", "dealer", "gossip", "internal/ops/admin", "internal/auth", "internal/cluster/peer",
		"internal/wamp/codec", "internal/store/history", "internal/store/pertopic", "internal/base/machine",
		"internal/store/revocation", "internal/router/route", "internal/router/tables", "internal/router/traffic",
		"internal/wamp", "internal/router/wire", "internal/router/worker",
	},
	"internal/router/plugin": {"internal/router/hook", "internal/base/textfile"},
	"internal/router/route": {
		"broker", "dealer", "internal/store/revocation", "internal/router/wire", "internal/wamp", "internal/wamp/codec",
		"internal/auth", "internal/base/reserve",
	},
	"internal/router/tables": {
		"broker", "dealer", "internal/base/pagedarray", "internal/router/route", "internal/router/wire",
		"internal/wamp", "internal/wamp/codec", "internal/auth", "internal/base/reserve",
	},
	"internal/router/tail":    {"broker", "internal/router/wire", "internal/wamp", "internal/wamp/codec"},
	"internal/router/traffic": {"internal/wamp", "internal/auth"},
	"internal/router/wire":    {"broker", "internal/wamp", "internal/wamp/codec", "internal/auth"},
	"internal/router/worker": {
		"broker", "dealer", "internal/base/pagedarray", "internal/store/revocation", "internal/router/route",
		"internal/store/eventstore", "internal/store/history", "internal/router/wire", "internal/wamp",
		"internal/wamp/codec", "internal/auth", "internal/router/hook", "internal/router/traffic",
		"internal/base/recent", "internal/base/reserve", "internal/router/tail", "internal/router/crossing",
	},
	"internal/store/boltstore": {
		"internal/base/errno", "internal/base/boltfile", "internal/store/durable", "internal/store/eventstore",
	},
	"internal/store/datadir": {"internal/base/errno", "gossip/swim"},
	"internal/store/durable": {"internal/store/eventstore", "internal/base/machine", "internal/router/wire"},
	"internal/store/eventstore": {
		"broker", "internal/store/placement", "internal/base/machine", "internal/router/wire", "internal/wamp",
	},
	"internal/store/handover": {
		"broker", "gossip", "internal/cluster/peer", "internal/base/machine", "internal/router/tables",
		"internal/router/wire",
	},
	"internal/store/integration": nil,
	"internal/store/history": {
		"broker", "internal/store/placement", "internal/store/eventstore", "internal/base/machine",
		"internal/router/route", "internal/router/wire", "internal/wamp", "internal/wamp/codec",
	},
	"internal/store/pertopic": {
		"broker", "internal/store/placement", "gossip", "internal/cluster/peer", "internal/store/roll",
		"internal/base/machine", "internal/base/reserve", "internal/router/route", "internal/router/wire",
		"internal/wamp", "internal/store/safety",
	},
	"internal/store/placement":  nil,
	"internal/store/revocation": {"internal/base/reserve"},
	"internal/store/revocation/replica": {
		"broker", "gossip", "internal/cluster/peer", "internal/base/machine", "internal/store/revocation",
		"internal/router/wire", "internal/store/safety",
	},
	"internal/store/roll": {
		"broker", "internal/store/placement", "gossip", "internal/cluster/peer", "internal/store/eventstore",
		"internal/base/machine", "internal/router/wire",
	},
	"internal/store/safety":        {"internal/base/reserve"},
	"internal/testing/certs":       nil,
	"internal/testing/child":       nil,
	"internal/testing/conformance": nil,
	"internal/testing/e2e": {
		"internal/auth", "internal/client", "internal/ops/admin", "internal/wamp", "internal/wamp/codec",
		"transport/client", "internal/testing/certs", "internal/testing/child", "internal/testing/netns",
		"internal/testing/platform", "internal/testing/ports", "internal/testing/procfs", "internal/testing/scrape",
		"internal/testing/task", "internal/testing/testutil",
	},
	"internal/testing/e2e/internal/patterns": {
		"chaos/degrade", "internal/testing/child", "internal/testing/e2e", "internal/testing/task",
		"internal/testing/testutil",
	},
	"internal/testing/faultproxy": {"internal/testing/task"},
	"internal/testing/golden":     nil,
	"internal/testing/layout":     nil,
	"internal/testing/lint":       nil,
	"internal/testing/netns":      {"internal/testing/child"},
	"internal/testing/pgserver":   {"internal/testing/child"},
	"internal/testing/ports":      {"internal/base/portblock"},
	"internal/testing/platform":   nil,
	"internal/testing/procfs":     nil,
	"internal/testing/reference":  nil,
	"internal/testing/scrape":     nil,
	"internal/testing/stats":      nil,
	"internal/testing/task":       nil,
	"internal/testing/testbed": {
		"chaos/systems", "internal/testing/scrape", "internal/testing/stats", "internal/testing/task",
	},
	"internal/testing/testutil": nil,
	"internal/testing/routertest": {
		"broker", "dealer", "internal/router/route", "internal/store/history", "internal/router/tables",
		"internal/router/worker", "internal/router/wire", "internal/wamp", "internal/wamp/codec", "internal/auth",
	},
	"internal/wamp":       {"internal/base/printable"},
	"internal/wamp/codec": {"internal/wamp"},
	"internal/web/backend": {
		"internal/wamp", "internal/wamp/codec", "internal/base/reserve", "internal/router/route",
		"internal/web/traceparent", "internal/base/textfile",
	},
	"internal/web/bridge": {
		"internal/wamp", "internal/wamp/codec", "internal/auth", "internal/client", "internal/client/resume",
		"internal/base/reserve", "internal/web/cors", "internal/web/intake", "internal/web/pipe", "internal/web/pool",
		"internal/web/traceparent", "internal/base/spelling", "internal/web/sse", "internal/base/textfile",
	},
	"internal/web/traceparent": nil,
	"internal/web/sse":         nil,
	"internal/web/cors":        nil,
	"internal/web/intake":      {"internal/base/reserve", "internal/web/pool"},
	"internal/web/longpoll": {
		"internal/wamp", "internal/wamp/codec", "internal/base/reserve", "internal/web/cors", "internal/web/intake",
		"internal/web/pipe", "internal/web/pool",
	},
	"internal/web/pipe": {"internal/wamp"},
	"internal/web/pool": {
		"internal/wamp", "internal/wamp/codec", "internal/auth", "internal/base/reserve",
	},
	"chaos": {"crdt", "broker", "dealer", "gossip", "transport", "internal", "cmd/release"},
	"cmd/kleeblatt": {
		"internal/node", "internal/base/portblock", "internal/store/boltstore", "internal/store/durable",
		"internal/store/eventstore", "internal/router/plugin", "internal/node/config", "internal/client",
		"internal/auth", "internal/wamp", "internal/ops/admin", "internal/ops/telemetry", "internal/ops/top",
		"internal/client/bench", "internal/client/sidecar", "internal/router/tail", "internal/base/textfile",
		"internal/base/printable",
	},
	"cmd/kleeblatt-chaos": {
		"chaos", "cmd/release", "transport/js", "internal/testing/task", "internal/testing/testbed",
	},
	"cmd/release":              nil,
	".ci/site":                 {"cmd/release"},
	"docs/examples/chat":       {"transport/client", "transport/js"}, // only what other modules can import
	"docs/examples/webapp":     {"gossip/node", "transport/client"},
	"docs/examples/whiteboard": {"transport/client"},

	"cmd/kleeblatt-chaos/internal/capacity": {
		"chaos", "gossip", "gossip/swim", "internal/auth", "internal/base/machine", "internal/testing/certs",
		"internal/wamp", "internal/router/wire", "transport/client",
		"transport/link", "internal/testing/scrape", "internal/testing/stats", "internal/testing/task",
		"internal/testing/testbed",
	},
	"cmd/kleeblatt-chaos/internal/clientcheck": {},
	"cmd/kleeblatt-chaos/internal/clientsuite": {
		"chaos", "cmd/kleeblatt-chaos/internal/clientcheck", "internal/testing/certs", "internal/testing/child",
		"internal/testing/faultproxy", "internal/testing/task", "internal/testing/testbed", "internal/wamp",
		"internal/wamp/codec", "internal/web/intake", "internal/web/longpoll", "internal/web/pipe", "internal/web/pool",
	},
	// internal/client: the timers
	"cmd/kleeblatt-chaos/internal/goadapter": {
		"cmd/kleeblatt-chaos/internal/clientsuite", "internal/client", "transport/client",
	},
	"cmd/kleeblatt-chaos/internal/streambench": {
		"chaos", "cmd/kleeblatt-chaos/internal/clientsuite", "internal/client", "internal/client/bench",
		"transport/client", "internal/testing/stats", "internal/testing/task", "internal/testing/testbed",
	},
	"cmd/kleeblatt-chaos/internal/histories": {
		"chaos", "transport/client", "internal/testing/child", "internal/testing/stats", "internal/testing/task",
		"internal/testing/testbed",
	},
}

// separatePackages lie below another package's folder because they belong to its topic, but are not
// part of it.
var separatePackages = []string{
	"internal/auth/issuers", "internal/auth/jwks", "internal/client/bench", "internal/client/resume",
	"internal/client/sidecar", "internal/cluster/mesh",
	"internal/node/config", "internal/wamp/codec",
}

// covers reports whether a name in the import rules includes the package at path. The name
// "internal" includes all internal packages.
func covers(name, path string) bool {
	for _, separate := range separatePackages {
		if under(path, separate) && name == folderOf(separate) {
			return false
		}
	}
	return under(path, name)
}

func anyCovers(names []string, path string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return covers(name, path) })
}

// testsMayImport lists the additional imports of a package's tests, besides testHelpers.
var testsMayImport = map[string][]string{
	"docs/examples/chat":      {"gossip/node"},
	"transport":               {"internal/client", "internal/wamp/codec"},
	"gossip/node":             {"transport/client", "internal/client", "internal/auth", "internal/wamp"},
	"transport/client/outbox": {"internal/node"},
	"internal/client/sidecar": {"internal/node"},
	"transport/client":        {"internal/node", "internal/node/config"}, // a real router in process
	"internal/node":           {"internal/client", "github.com/tinylib/msgp"},
	"internal/router/worker":  {"internal/testing/routertest", "internal/router/tables"},
	"internal/router/tables":  {"internal/testing/routertest", "internal/router/worker"},
	// auth: the client side of each method; admin: the node's counters
	"internal/testing/conformance": {
		"internal/node", "internal/node/config", "internal/client", "internal/wamp/codec", "internal/wamp",
		"internal/auth", "internal/ops/admin", "internal/router/worker",
	},
	"internal/testing/reference": {"internal/node/config"},
	"internal/client/bench":      {"internal/node", "internal/node/config"}, // real routers in process
	"cmd/kleeblatt":              {"internal/testing/e2e"},
	"internal/testing/e2e": {
		"chaos/degrade", "cmd/release", "internal/testing/pgserver", "internal/ops/alarm", "internal/node",
		"github.com/goccy/go-yaml",
	},
	// yaml: the alert rules
	"cmd/release":             {"internal/node/config", "internal/ops/alarm", "github.com/goccy/go-yaml"},
	"internal/cluster/mesh":   {"internal/wamp"},
	"internal/store/handover": {"internal/wamp/codec", "internal/router/route", "internal/wamp"},
	// These tests run whole nodes with chaos/simnode/simtest.
	"internal/cluster/integration": {
		"broker", "crdt", "gossip", "internal/auth", "internal/base/machine", "internal/client/resume",
		"internal/cluster", "internal/cluster/mesh", "internal/node", "internal/node/config", "internal/ops/admin",
		"internal/ops/alarm", "internal/ops/telemetry", "internal/router/hook", "internal/router/metaapi",
		"internal/router/route", "internal/router/tables", "internal/router/traffic", "internal/router/wire",
		"internal/router/worker", "internal/store/boltstore", "internal/store/durable", "internal/store/eventstore",
		"internal/store/pertopic", "internal/store/revocation", "internal/store/safety", "internal/wamp",
		"internal/wamp/codec", "transport",
	},
	"internal/store/integration": {
		"gossip", "internal/auth", "internal/cluster", "internal/node/config", "internal/router/route",
		"internal/router/tables", "internal/router/wire", "internal/router/worker", "internal/store/durable",
		"internal/store/eventstore", "internal/store/handover", "internal/store/pertopic",
		"internal/store/revocation", "internal/store/safety", "internal/wamp", "internal/wamp/codec", "transport",
	},
}

// testHelpers may be imported by the tests of any package.
var testHelpers = []string{
	"internal/testing/golden", "internal/testing/certs", "internal/testing/platform", "internal/testing/ports",
	"internal/testing/faultproxy",
	"internal/testing/child", "internal/testing/netns", "internal/testing/procfs", "internal/testing/scrape",
	"internal/testing/task",
	"internal/testing/testutil", "chaos/simnode",
}

// thirdParties lists the packages that may import each third-party module. Unlisted modules are
// forbidden.
var thirdParties = map[string][]string{
	"github.com/distribution/reference": {"cmd/release"}, // completes the name of an image as Docker does

	"github.com/hashicorp/serf":       {"gossip/swim"},
	"github.com/hashicorp/memberlist": {"gossip/swim"},
	"github.com/hashicorp/raft":       {"chaos/baseline"},
	"github.com/hashicorp/go-hclog":   {"chaos/baseline"}, // raft's logger
	"go.etcd.io/raft/v3":              {"chaos/baseline"},
	"google.golang.org/protobuf":      {"chaos/baseline"}, // encodes the messages of etcd's raft
	"github.com/google/pprof":         {"chaos/scenario"},
	"github.com/nats-io/nats.go": {
		"chaos/internal/jetstream", "chaos/internal/servicebench", "chaos/internal/viewerbench",
	},
	"go.etcd.io/bbolt": {
		"internal/store/boltstore", "internal/base/boltfile", "transport/client/outbox",
	},
	"github.com/go-chi/chi/v5":      {"docs/examples/webapp"},
	"github.com/gobwas/ws":          {"transport", "cmd/kleeblatt-chaos/internal/clientsuite"},
	"github.com/gobwas/httphead":    {"transport"}, // the type of an extension in gobwas/ws
	"github.com/klauspost/compress": {"internal/base/deflate", "transport/js"},
	"github.com/quic-go/quic-go":    {"transport", "internal/client", "cmd/kleeblatt-chaos/internal/capacity"},
	"github.com/goccy/go-yaml": {
		"internal/node/config", "internal/node/crossbar", "internal/router/plugin", "chaos/systems",
	},
	"github.com/golang-jwt/jwt/v5": {
		"internal/auth", "internal/testing/e2e", "docs/examples/chat", "docs/examples/whiteboard",
	},
	"github.com/tinylib/msgp": {
		"crdt", "gossip", "transport/link", "internal/router/wire", "internal/store/revocation",
		"internal/router/route", "internal/store/history", "internal/store/pertopic", "internal/store/roll",
		"internal/router/tables", "internal/cluster", "internal/router/metaapi", "internal/router/tail",
		"chaos/simnode/simtest", "chaos/compare/internal/browser", "chaos/compare/internal/lockstep",
	},
	"github.com/jackc/pgx/v5": {
		"internal/node/pgrelay", "internal/testing/pgserver", "docs/examples/whiteboard",
	},
	"github.com/tetratelabs/wazero": {"internal/router/plugin"},
	"golang.org/x/crypto":           {"internal/auth", "cmd/kleeblatt"},
	"golang.org/x/net":              {"internal/ops/admin"},
	"golang.org/x/sys": {
		"transport", "internal/store/boltstore", "internal/wamp/codec", "internal/store/datadir",
		"internal/base/tcpdial", "internal/testing/netns", "chaos/netlab", "chaos/null", "chaos/compare/internal/app",
		"chaos/compare/internal/floor", "cmd/kleeblatt",
	},
	"golang.org/x/term": {"cmd/kleeblatt"},
	"golang.org/x/text": {"internal/base/textfile"},
}

// testTools are modules that only tests may import, in any package.
var testTools = []string{
	"pgregory.net/rapid", "go.uber.org/goleak", "github.com/fxamacker/cbor/v2", "github.com/vmihailenco/msgpack/v5",
	"github.com/google/go-cmp",
}

func TestImports(t *testing.T) {
	for _, s := range sources(t, func(string) bool { return true }, parser.ImportsOnly) {
		for _, path := range s.imports() {
			if why := forbidden(folderOf(s.path), path, isTest(s.path)); why != "" {
				t.Errorf("%s imports %s: %s", s.path, path, why)
			}
		}
	}
}

// forbidden returns the reason why package from may not import path, or "" if it may.
func forbidden(from, path string, test bool) string {
	if !strings.HasPrefix(path, ours) {
		return thirdParty(from, path, test)
	}
	to := strings.TrimPrefix(path, ours)
	key, known := rowOf(from)
	switch {
	case !known:
		return "this package has no row in mayImport"
	case covers(key, to):
		return ""
	case underAny(to, []string{"internal/client", "transport/client"}) && from == "internal/node" && !test:
		return "the router does not contain its client"
	case anyCovers(mayImport[key], to) || (test && (anyCovers(testsMayImport[key], to) || underAny(to, testHelpers))):
		return ""
	}
	return "not in its row of mayImport"
}

func thirdParty(from, path string, test bool) string {
	if first, _, _ := strings.Cut(path, "/"); !strings.Contains(first, ".") {
		return "" // the standard library
	}
	if row, _ := rowOf(from); test && (underAny(path, testTools) || underAny(path, testsMayImport[row])) {
		return ""
	}
	if underAny(path, testTools) {
		return "for tests only"
	}
	packages, listed := thirdParties[moduleOf(path)]
	switch {
	case !listed:
		return "a third party that is not listed"
	case !anyCovers(packages, from):
		return "only for " + strings.Join(packages, ", ")
	}
	return ""
}

// rowOf returns the key in mayImport for a package: its own directory or the nearest parent.
func rowOf(folder string) (string, bool) {
	for f := folder; f != ""; f = folderOf(f) {
		if _, ok := mayImport[f]; ok {
			return f, true
		}
	}
	return "", false
}

// TestNoUnusedImportRule checks that every allowed import is used, so that the rules stay minimal.
func TestNoUnusedImportRule(t *testing.T) {
	type need struct{ from, to string }
	needed := map[need]bool{}
	for _, s := range sources(t, func(p string) bool { return !isTest(p) }, parser.ImportsOnly) {
		from := folderOf(s.path)
		row, _ := rowOf(from)
		for _, path := range s.imports() {
			for _, to := range mayImport[row] {
				if covers(to, strings.TrimPrefix(path, ours)) {
					needed[need{row, to}] = true
				}
			}
			for _, by := range thirdParties[moduleOf(path)] {
				if covers(by, from) {
					needed[need{by, moduleOf(path)}] = true
				}
			}
		}
	}
	for row, all := range mayImport {
		for _, to := range all {
			if !needed[need{row, to}] {
				t.Errorf("%s may import %s, but does not: remove the rule", row, to)
			}
		}
	}
	for module, all := range thirdParties {
		for _, by := range all {
			if !needed[need{by, module}] {
				t.Errorf("%s may import %s, but does not: remove the rule", by, module)
			}
		}
	}
}

// moduleOf returns the module in thirdParties that contains path, or "".
func moduleOf(path string) string {
	for module := range thirdParties {
		if under(path, module) {
			return module
		}
	}
	return ""
}

// TestForbiddenImportsAreDetected runs the import check on known good and bad imports.
func TestForbiddenImportsAreDetected(t *testing.T) {
	for _, c := range []struct {
		from, path string
		test, ok   bool
	}{
		{"gossip", ours + "crdt", false, true},
		{"broker", ours + "crdt", false, false},
		{"broker", ours + "internal/wamp/pattern", false, true},
		{"broker", ours + "internal/wamp/codec", false, false},
		{"internal/auth", ours + "internal/auth/jwks", false, false},
		{"broker", ours + "dealer", false, false},
		{"broker", ours + "dealer", true, false},
		{"gossip", ours + "internal/wamp", false, false},
		{"gossip", ours + "gossip/swim", false, true},
		{"transport", ours + "gossip", false, false},
		{"internal/node", ours + "transport/link", false, true},
		{"internal/node", ours + "internal/client", false, false},
		{"internal/node", ours + "internal/client", true, true},
		{"internal/node", ours + "transport/client", false, false},
		{"internal/wamp/codec", ours + "internal/router/worker", false, false},
		{"internal/router/worker", ours + "internal/router/tables", false, false},
		{"internal/router/tables", ours + "internal/router/worker", false, false},
		{"internal/router/wire", ours + "internal/router/worker", false, false},
		{"newroom", ours + "crdt", false, false},
		{"gossip/swim", "github.com/hashicorp/serf/serf", false, true},
		{"gossip", "github.com/hashicorp/serf/serf", false, false},
		{"internal/client", "github.com/gobwas/ws", false, false},
		{"chaos", "github.com/hashicorp/raft", false, false},
		{"chaos/baseline", "github.com/hashicorp/raft", false, true},
		{"crdt", "pgregory.net/rapid", true, true},
		{"crdt", "pgregory.net/rapid", false, false},
		{"crdt", "example.org/unknown", false, false},
		{"crdt", "slices", false, true},
	} {
		if why := forbidden(c.from, c.path, c.test); (why == "") != c.ok {
			t.Errorf("%s imports %s (test %v): %q", c.from, c.path, c.test, why)
		}
	}
}
