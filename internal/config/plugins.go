package config

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"kleeblatt/internal/wamp"
)

// Plugin is a WebAssembly module that judges messages, and what the operator says of it.
type Plugin struct {
	Name       string // for metrics and the log; of its own
	File       string
	Module     []byte // what the file holds
	Sum        string // SHA-256 of that, in hex
	Settings   string // JSON; "" for none
	Realms     []string
	URIs       []Pattern // both nil: all
	OnFailure  OnFailure
	ReportOnly bool   // it changes nothing
	At         string // where it stands in the configuration
}

// Pattern is a set of URIs.
type Pattern struct {
	URI   string
	Match wamp.Match
}

// OnFailure is what becomes of a message that a plugin fails to judge.
type OnFailure string

const (
	FailClosed OnFailure = "closed" // it is refused
	FailOpen   OnFailure = "open"   // it goes on
)

// pluginsKey is the key of the plugins; they stand in the file alone.
const pluginsKey = "plugins"

// settingsKey is the key of what a plugin wants to know. No other mapping has one of that name.
const settingsKey = "settings"

var (
	pluginKeys  = []string{"file", "name", "realms", "uris", settingsKey, "on_failure", "report_only"}
	patternKeys = []string{"uri", "match"}
)

const (
	// pluginsMax bounds the plugins of a node: each message may have to pass them all.
	pluginsMax = 32
	// moduleMax bounds a module, in bytes, as package plugin does.
	moduleMax = 4 << 20
	// patternsMax bounds the URIs of a plugin.
	patternsMax = 1024
)

// plugins reads the list of plugins, in the order in which they judge.
func (r *yamlReader) plugins(at place, n ast.Node) {
	r.p.config.Judged = true
	seq, ok := n.(*ast.SequenceNode)
	switch {
	case !ok:
		r.p.fail(at, "plugins takes a list: - {file: PLUGIN.wasm}; use [] for none")
		return
	case len(seq.Values) > pluginsMax:
		r.p.fail(at, "%d plugins are listed, but the maximum is %d", len(seq.Values), pluginsMax)
		return
	}
	seen := map[string]place{}
	for _, v := range seq.Values {
		before := len(r.p.problems)
		x := r.plugin(v)
		if len(r.p.problems) > before {
			continue
		}
		if first, twice := seen[x.Name]; twice {
			r.p.fail(r.at(v), "the plugin on line %d is also named %s: rename one of them", first.line, cut(x.Name))
		}
		seen[x.Name] = r.at(v)
		r.p.config.Plugins = append(r.p.config.Plugins, x)
		r.p.pluginAt = append(r.p.pluginAt, r.at(v))
	}
}

func (r *yamlReader) plugin(n ast.Node) Plugin {
	x := Plugin{OnFailure: FailClosed, At: r.at(n).String()}
	before := len(r.p.problems)
	r.keys(n, "a plugin", pluginKeys, func(k string, at place, v ast.Node) {
		switch k {
		case "file":
			x.File = r.text(k, at, v)
			if x.File == "" {
				return
			}
			var err error
			if x.Module, err = readBounded(x.File, moduleMax); err != nil {
				if st, _ := os.Stat(x.File); st != nil && st.Size() > moduleMax {
					err = fmt.Errorf("%w: compile it for size and without debug information. Modules built by the Go toolchain cannot "+
						"run at any size; try TinyGo (untested)", err)
				}
				r.p.fail(at, "file: %v", err)
			}
			sum := sha256.Sum256(x.Module)
			x.Sum = hex.EncodeToString(sum[:])
		case "name":
			x.Name = r.text(k, at, v)
			if err := setName(&x.Name, x.Name); err != nil {
				r.p.fail(at, "name: %v", err)
			}
		case "realms":
			if x.Realms = r.texts(k, at, v); len(x.Realms) == 0 {
				r.p.fail(at, "realms is empty, so the plugin would never run: list a realm, or remove the key to match all realms")
			}
		case "uris":
			x.URIs = r.patterns(at, v)
		case settingsKey:
			x.Settings = string(r.json(nil, v, false))
			r.hideSettings(v, false)
		case "on_failure":
			if err := setOneOf(&x.OnFailure, r.text(k, at, v), FailClosed, FailOpen); err != nil {
				r.p.fail(at, "on_failure: %v", err)
			}
		case "report_only":
			if err := setBool(&x.ReportOnly, r.text(k, at, v)); err != nil {
				r.p.fail(at, "report_only: %v", err)
			}
		}
	})
	if x.File == "" && len(r.p.problems) == before {
		r.p.fail(r.at(n), "a plugin requires a file: {file: PLUGIN.wasm}")
	}
	if x.Name == "" {
		x.Name = strings.TrimSuffix(filepath.Base(x.File), ".wasm")
	}
	return x
}

// patterns reads URIs as they are, or as rules have them: {uri: URI, match: prefix}.
func (r *yamlReader) patterns(at place, n ast.Node) (out []Pattern) {
	nodes := []ast.Node{n}
	if seq, ok := n.(*ast.SequenceNode); ok {
		nodes = seq.Values
	}
	if len(nodes) == 0 || len(nodes) > patternsMax {
		r.p.fail(at, "uris takes 1 to %d URIs; remove the key to match all URIs", patternsMax)
	}
	for _, n := range nodes {
		var x Pattern
		before, at := len(r.p.problems), r.at(n)
		if _, keys := n.(ast.MapNode); !keys {
			x.URI = r.text("uris", at, n)
		} else {
			given := false
			r.keys(n, "a URI", patternKeys, func(k string, at place, v ast.Node) {
				if k == "match" {
					x.Match = r.matchPolicy(at, v)
				} else if x.URI, given = scalar(v); !given { // "" is a prefix
					r.p.fail(at, "uri takes one value, not a list or a mapping")
				}
			})
			if !given && len(r.p.problems) == before {
				r.p.fail(at, "uris: missing uri")
			}
		}
		switch {
		case len(r.p.problems) > before:
		case strings.Contains(x.URI, star):
			r.p.fail(at, "uris: * is not a wildcard in %s: use {%s}", quote(x.URI), withoutStar(x.URI))
		case len(x.URI) > wamp.URIBytesMax || !wamp.ValidURI([]byte(x.URI), x.Match, false):
			r.p.fail(at, "uris: %s is not valid for match: %s", quote(x.URI), x.Match)
		}
		out = append(out, x)
	}
	return out
}

// json appends what stands there as JSON: keys in their order, numbers as numbers. With hide it writes dots for secrets.
func (r *yamlReader) json(b []byte, n ast.Node, hide bool) []byte {
	text := func(b []byte, s string) []byte {
		quoted, _ := json.Marshal(s) // text has a form in JSON
		return append(b, quoted...)
	}
	if hide && r.p.secrets[n] {
		return text(b, hidden)
	}
	switch n := n.(type) {
	case *ast.NullNode:
		return append(b, "null"...)
	case *ast.BoolNode:
		return strconv.AppendBool(b, n.Value)
	case *ast.IntegerNode:
		number, _ := json.Marshal(n.Value)
		return append(b, number...)
	case *ast.FloatNode:
		if !math.IsInf(n.Value, 0) && !math.IsNaN(n.Value) {
			return strconv.AppendFloat(b, n.Value, 'g', -1, 64)
		}
	case *ast.StringNode:
		return text(b, n.Value)
	case *ast.LiteralNode:
		return text(b, n.Value.Value)
	case *ast.SequenceNode:
		b = append(b, '[')
		for i, v := range n.Values {
			if i > 0 {
				b = append(b, ',')
			}
			b = r.json(b, v, hide)
		}
		return append(b, ']')
	case ast.MapNode:
		b = append(b, '{')
		seen := map[string]bool{}
		for it := n.MapRange(); it.Next(); {
			k, at := r.key(it.KeyValue())
			if seen[k] {
				r.p.fail(at, "settings: %s is specified twice: remove one of them", cut(k))
			}
			if len(seen) > 0 {
				b = append(b, ',')
			}
			seen[k] = true
			b = r.json(append(text(b, k), ':'), it.Value(), hide)
		}
		return append(b, '}')
	}
	r.p.fail(r.at(n), "settings: this value cannot be represented in JSON, the format in which the plugin receives its settings")
	return b
}

// pluginRules looks for the realms of plugins.
func (p *parser) pluginRules() {
	for i, x := range p.config.Plugins {
		for _, name := range x.Realms {
			if !p.serves(name) {
				p.fail(p.pluginAt[i], "plugin %s is for realm %s, which this node does not serve", cut(x.Name), cut(name))
			}
		}
	}
}

// withoutPlaces are the plugins without what may differ from node to node.
func withoutPlaces(plugins []Plugin) []Plugin {
	out := slices.Clone(plugins)
	for i := range out {
		out[i].File, out[i].Module, out[i].At = "", nil, ""
	}
	return out
}
