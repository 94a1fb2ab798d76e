package lint

import (
	"go/parser"
	"slices"
	"strings"
	"testing"
)

// layers lists the parts of the module from the top down. A part is a folder with the folders below
// it. It may import only itself and the parts of lower layers.
var layers = [][]string{
	{"cmd", ".ci", "docs/examples"},
	{"chaos"},
	{"internal/testing"},
	{"gossip/node", "transport/client", "internal/release"},
	{"internal/node"},
	{"internal/ops", "internal/web"},
	{"internal/cluster", "internal/client"},
	{"internal/worker"},
	{"broker", "dealer"},
	{"internal/session", "internal/store"},
	{"internal/route"},
	{"transport", "gossip"},
	{"crdt", "internal/auth"},
	{"internal/wamp"},
	{"internal/base"},
}

// partOf returns the part that contains the package in folder, and its layer, or -1 if there is
// none.
func partOf(folder string) (part string, layer int) {
	for part = folder; part != ""; part = folderOf(part) {
		for layer, parts := range layers {
			if slices.Contains(parts, part) {
				return part, layer
			}
		}
	}
	return "", -1
}

// thirdParties lists the packages that may import each third-party module. Unlisted modules are
// forbidden.
var thirdParties = map[string][]string{
	"github.com/distribution/reference": {"internal/release"}, // completes the name of an image as Docker does

	"github.com/centrifugal/centrifuge-go": {"chaos/bench/clients/goworker"}, // a module of its own

	"github.com/hashicorp/serf":       {"gossip/swim"},
	"github.com/hashicorp/memberlist": {"gossip/swim"},
	"github.com/hashicorp/raft":       {"chaos/eval/baseline"},
	"github.com/hashicorp/go-hclog":   {"chaos/eval/baseline"}, // raft's logger
	"go.etcd.io/raft/v3":              {"chaos/eval/baseline"},
	"google.golang.org/protobuf":      {"chaos/eval/baseline"}, // encodes the messages of etcd's raft
	"github.com/google/pprof":         {"chaos/eval/scenario"},
	"github.com/nats-io/nats.go":      {"chaos/eval/jetstream", "chaos/bench/clients/goworker"},
	"go.etcd.io/bbolt": {
		"internal/store/boltstore", "internal/base/boltfile", "transport/client/outbox",
	},
	"github.com/go-chi/chi/v5":      {"docs/examples/webapp"},
	"github.com/gobwas/ws":          {"transport", "chaos/clients/clientsuite"},
	"github.com/gobwas/httphead":    {"transport"}, // the type of an extension in gobwas/ws
	"github.com/klauspost/compress": {"internal/base/deflate", "transport/js"},
	"github.com/quic-go/quic-go":    {"transport", "internal/client", "chaos/bench/capacity"},
	"github.com/goccy/go-json":      {"transport/client"},
	"github.com/goccy/go-yaml": {
		"internal/node/config", "internal/node/crossbar", "internal/node/plugin", "internal/testing/systems",
	},
	"github.com/golang-jwt/jwt/v5": {
		"internal/auth", "internal/testing/e2e", "docs/examples/chat", "docs/examples/whiteboard",
	},
	"github.com/tinylib/msgp": {
		"crdt", "gossip", "transport/link", "internal/route/wire", "internal/auth/revocation",
		"internal/route", "broker/history", "internal/cluster/pertopic", "internal/cluster/roll",
		"internal/cluster/tables", "internal/cluster", "internal/ops/metaapi", "internal/session/tail",
		"internal/testing/simnode/simtest", "chaos/bench/browser", "chaos/bench/lockstep",
	},
	"github.com/jackc/pgx/v5": {
		"internal/node/pgrelay", "internal/testing/pgserver", "docs/examples/whiteboard",
	},
	"github.com/tetratelabs/wazero": {"internal/node/plugin"},
	"golang.org/x/crypto":           {"internal/auth", "cmd/kleeblatt"},
	"golang.org/x/net":              {"internal/ops/admin"},
	"golang.org/x/sys": {
		"transport", "internal/store/boltstore", "internal/wamp/codec", "internal/store/datadir",
		"internal/base/tcpdial", "internal/testing/netns", "chaos/faults/netlab", "chaos/bench/app",
		"chaos/bench/floor", "cmd/kleeblatt",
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
	importer, above := partOf(from)
	imported, below := partOf(to)
	switch {
	case above < 0:
		return "this package is in no layer"
	case importer == "docs/examples" && under(to, "internal") && !test:
		return "an example imports only what other modules can"
	case importer == imported || above < below:
		return ""
	case test && imported != "chaos" && imported != "cmd":
		return "" // a test may run the layers above its own
	}
	return imported + " is not in a layer below " + importer
}

func thirdParty(from, path string, test bool) string {
	if first, _, _ := strings.Cut(path, "/"); !strings.Contains(first, ".") {
		return "" // the standard library
	}
	if test && (underAny(path, testTools) || moduleOf(path) != "") {
		return ""
	}
	if underAny(path, testTools) {
		return "for tests only"
	}
	packages, listed := thirdParties[moduleOf(path)]
	switch {
	case !listed:
		return "a third party that is not listed"
	case !underAny(from, packages):
		return "only for " + strings.Join(packages, ", ")
	}
	return ""
}

// TestNoUnusedImportRule checks that every allowed third-party import is used, so that the rules
// stay minimal.
func TestNoUnusedImportRule(t *testing.T) {
	type need struct{ from, to string }
	needed := map[need]bool{}
	for _, s := range sources(t, func(p string) bool { return !isTest(p) }, parser.ImportsOnly) {
		from := folderOf(s.path)
		for _, path := range s.imports() {
			for _, by := range thirdParties[moduleOf(path)] {
				if under(from, by) {
					needed[need{by, moduleOf(path)}] = true
				}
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
		{"crdt", ours + "gossip", false, false},
		{"broker", ours + "internal/session", false, true},
		{"broker", ours + "dealer", false, false},
		{"dealer", ours + "broker/history", false, false},
		{"broker", ours + "internal/worker", false, false},
		{"gossip", ours + "gossip/swim", false, true},
		{"gossip", ours + "gossip/node", false, false},
		{"transport", ours + "gossip", false, false},
		{"internal/node", ours + "transport/link", false, true},
		{"internal/node", ours + "transport/client", false, false},
		{"internal/worker", ours + "internal/cluster/tables", false, false},
		{"internal/worker", ours + "internal/cluster/tables", true, true},
		{"internal/worker", ours + "chaos/sim", true, false},
		{"docs/examples/chat", ours + "internal/auth", false, false},
		{"newroom", ours + "crdt", false, false},
		{"gossip/swim", "github.com/hashicorp/serf/serf", false, true},
		{"gossip", "github.com/hashicorp/serf/serf", false, false},
		{"internal/client", "github.com/gobwas/ws", false, false},
		{"chaos", "github.com/hashicorp/raft", false, false},
		{"chaos/eval/baseline", "github.com/hashicorp/raft", false, true},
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
