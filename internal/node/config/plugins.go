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

// Plugin is a WebAssembly module that evaluates messages, together with its settings.
type Plugin struct {
	Name       string       // the plugin's unique name, used in metrics and the log
	File       string       // the path of the WebAssembly module
	Module     []byte       // the content of File
	Sum        string       // SHA-256 of Module, in hex
	Settings   string       // the settings that are passed to the plugin, as JSON; "" for none
	Realms     []string     // the realms whose messages the plugin evaluates; nil means all realms
	URIs       []URIPattern // the URIs whose messages the plugin evaluates; nil means all URIs
	OnFailure  OnFailure
	ReportOnly bool   // true if the plugin's decisions are reported but not applied
	At         string // the plugin's location in the configuration, as file:line
}

// URIPattern is a URI with a match policy (exact, prefix or wildcard).
type URIPattern struct {
	URI   string
	Match wamp.Match
}

// OnFailure specifies what happens to a message if the plugin fails while evaluating it.
type OnFailure string

const (
	FailClosed OnFailure = "closed" // the message is rejected
	FailOpen   OnFailure = "open"   // the message is routed
)

// pluginsKey is the top-level YAML key under which plugins are listed. It has no command-line flag.
const pluginsKey = "plugins"

// settingsKey is the YAML key of the settings that are passed to a plugin. inlineYAML recognizes
// plugin settings by this key alone, so no other part of the configuration may use it.
const settingsKey = "settings"

var (
	pluginKeys  = []string{"file", "name", "realms", "uris", settingsKey, "on_failure", "report_only"}
	patternKeys = []string{"uri", "match"}
)

const (
	// maxPlugins limits the plugins of a node, because a message may have to pass all of them.
	maxPlugins = 32
	// maxModuleBytes limits the size of a module. Package plugin has the same limit.
	maxModuleBytes = 4 << 20
	// maxPluginURIPatterns limits the number of entries in a plugin's "uris" setting.
	maxPluginURIPatterns = 1024
)

// readPlugins reads the list of plugins, in evaluation order.
func (r *yamlReader) readPlugins(at location, n ast.Node) {
	r.parser.config.PluginsSaid = true
	seq, ok := n.(*ast.SequenceNode)
	switch {
	case !ok:
		r.parser.addProblem(at, "plugins takes a list: - {file: PLUGIN.wasm}; use [] for none")
		return
	case len(seq.Values) > maxPlugins:
		r.parser.addProblem(at, "%d plugins are listed, but the maximum is %d", len(seq.Values), maxPlugins)
		return
	}

	seen := map[string]location{}
	for _, v := range seq.Values {
		earlierProblemCount := len(r.parser.problems)
		x := r.readPlugin(v)
		if len(r.parser.problems) > earlierProblemCount {
			continue
		}

		if first, duplicate := seen[x.Name]; duplicate {
			r.parser.addProblem(r.locationOf(v), "the plugin on line %d is also named %s: rename one of them",
				first.line, escapeForError(x.Name))
		}

		seen[x.Name] = r.locationOf(v)
		r.parser.config.Plugins = append(r.parser.config.Plugins, x)
		r.parser.pluginLocations = append(r.parser.pluginLocations, r.locationOf(v))
	}
}

func (r *yamlReader) readPlugin(n ast.Node) Plugin {
	x := Plugin{OnFailure: FailClosed, At: r.locationOf(n).String()}
	earlierProblemCount := len(r.parser.problems)
	r.forEachKey(n, "a plugin", pluginKeys, func(k string, at location, v ast.Node) {
		switch k {
		case "file":
			x.File = r.resolvePath(r.readString(k, at, v))
			if x.File == "" {
				return
			}

			var err error
			x.Module, err = readFileWithLimit(x.File, maxModuleBytes)
			if err != nil {
				if st, _ := os.Stat(x.File); st != nil && st.Size() > maxModuleBytes {
					err = fmt.Errorf(
						"%w: compile it for size and without debug information. "+
							"Modules built by the Go toolchain cannot run at any size; try TinyGo (untested)",
						err)
				}
				r.parser.addProblem(at, "file: %v", err)
			}

			sum := sha256.Sum256(x.Module)
			x.Sum = hex.EncodeToString(sum[:])
		case "name":
			x.Name = r.readString(k, at, v)
			if err := setNodeName(&x.Name, x.Name); err != nil {
				r.parser.addProblem(at, "name: %v", err)
			}
		case "realms":
			x.Realms = r.readStrings(k, at, v)
			if len(x.Realms) == 0 {
				r.parser.addProblem(at,
					"realms is empty, so the plugin would never run: "+
						"list a realm, or remove the key to match all realms")
			}
		case "uris":
			x.URIs = r.readURIPatterns(at, v)
		case settingsKey:
			x.Settings = string(r.appendJSON(nil, v, false))
			r.markSecretSettings(v, false)
		case "on_failure":
			if err := setOneOf(&x.OnFailure, r.readString(k, at, v), FailClosed, FailOpen); err != nil {
				r.parser.addProblem(at, "on_failure: %v", err)
			}
		case "report_only":
			if err := setBool(&x.ReportOnly, r.readString(k, at, v)); err != nil {
				r.parser.addProblem(at, "report_only: %v", err)
			}
		}
	})

	if x.File == "" && len(r.parser.problems) == earlierProblemCount {
		r.parser.addProblem(r.locationOf(n), "a plugin requires a file: {file: PLUGIN.wasm}")
	}
	if x.Name == "" {
		x.Name = strings.TrimSuffix(filepath.Base(x.File), ".wasm")
	}
	return x
}

// readURIPatterns reads plain URIs, or patterns in the form that rules use: {uri: URI, match:
// prefix}.
func (r *yamlReader) readURIPatterns(at location, n ast.Node) (out []URIPattern) {
	nodes := []ast.Node{n}
	if seq, ok := n.(*ast.SequenceNode); ok {
		nodes = seq.Values
	}
	if len(nodes) == 0 || len(nodes) > maxPluginURIPatterns {
		r.parser.addProblem(at, "uris takes 1 to %d URIs; remove the key to match all URIs", maxPluginURIPatterns)
	}

	for _, n := range nodes {
		var x URIPattern
		earlierProblemCount := len(r.parser.problems)
		at := r.locationOf(n)
		if _, keys := n.(ast.MapNode); !keys {
			x.URI = r.readString("uris", at, n)
		} else {
			hasURI := false
			r.forEachKey(n, "a URI", patternKeys, func(k string, at location, v ast.Node) {
				if k == "match" {
					x.Match = r.readMatchPolicy(at, v)
				} else {
					x.URI, hasURI = scalarText(v)
					if !hasURI { // an empty URI is valid as a prefix, so only a non-scalar value is an error
						r.parser.addProblem(at, "uri takes one value, not a list or a mapping")
					}
				}
			})
			if !hasURI && len(r.parser.problems) == earlierProblemCount {
				r.parser.addProblem(at, "uris: missing uri")
			}
		}

		switch {
		case len(r.parser.problems) > earlierProblemCount:
			// A problem with this entry has already been reported.
		case strings.Contains(x.URI, globWildcard):
			r.parser.addProblem(at, "uris: * is not a wildcard in %s: use {%s}",
				quoteForError(x.URI), suggestPattern(x.URI))
		case len(x.URI) > wamp.MaxURIBytes || !wamp.ValidURI([]byte(x.URI), x.Match, false):
			r.parser.addProblem(at, "uris: %s is not valid for match: %s", quoteForError(x.URI), x.Match)
		}
		out = append(out, x)
	}
	return out
}

// appendJSON appends the YAML value n to b as JSON, preserving the order of keys and the types of
// numbers. If redactSecrets is true, it replaces secrets with dots.
func (r *yamlReader) appendJSON(b []byte, n ast.Node, redactSecrets bool) []byte {
	appendString := func(b []byte, s string) []byte {
		quoted, _ := json.Marshal(s) // marshaling a string cannot fail
		return append(b, quoted...)
	}

	if redactSecrets && r.parser.secretYAMLNodes[n] {
		return appendString(b, redactedSecret)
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
		return appendString(b, n.Value)
	case *ast.LiteralNode:
		return appendString(b, n.Value.Value)
	case *ast.SequenceNode:
		b = append(b, '[')
		for i, v := range n.Values {
			if i > 0 {
				b = append(b, ',')
			}
			b = r.appendJSON(b, v, redactSecrets)
		}
		return append(b, ']')
	case ast.MapNode:
		b = append(b, '{')
		seen := map[string]bool{}
		for it := n.MapRange(); it.Next(); {
			k, at := r.readKey(it.KeyValue())
			if seen[k] {
				r.parser.addProblem(at, "settings: %s is specified twice: remove one of them", escapeForError(k))
			}
			if len(seen) > 0 {
				b = append(b, ',')
			}
			seen[k] = true
			b = r.appendJSON(append(appendString(b, k), ':'), it.Value(), redactSecrets)
		}
		return append(b, '}')
	}

	r.parser.addProblem(r.locationOf(n),
		"settings: this value cannot be represented in JSON, the format in which the plugin receives its settings")
	return b
}

// validatePlugins checks that the node serves the realms of each plugin.
func (p *parser) validatePlugins() {
	for i, x := range p.config.Plugins {
		for _, name := range x.Realms {
			if !p.servesRealm(name) {
				p.addProblem(p.pluginLocations[i], "plugin %s is for realm %s, which this node does not serve",
					escapeForError(x.Name), escapeForError(name))
			}
		}
	}
}

// comparablePluginSettings returns a copy of the plugins for comparison between nodes. It clears
// the File and At fields, which may differ between nodes, and the Module field, whose hash is
// already in the Sum field.
func comparablePluginSettings(plugins []Plugin) []Plugin {
	out := slices.Clone(plugins)
	for i := range out {
		out[i].File = ""
		out[i].Module = nil
		out[i].At = ""
	}
	return out
}
