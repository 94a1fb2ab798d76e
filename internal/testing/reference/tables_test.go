package reference

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"kleeblatt/internal/node/config"
)

// generator holds the state of the template functions.
type generator struct {
	*source
	binary string          // a built kleeblatt
	shown  map[string]bool // the constants, URIs, x_ keys and metrics that the pages describe
	keys   map[string]bool // the nested keys that they describe, as "LIST KEY"
	list   string          // the parser's key list that the current table describes

	sectionSeverity string // the severity of the alarms that the current section describes
}

// limit returns a template function that formats a constant, multiplied by the optional factors.
func (g *generator) limit(format func(int64) string) func(string, ...int64) (string, error) {
	return func(name string, factors ...int64) (string, error) {
		n, ok := g.integer(name)
		if !ok {
			return "", fmt.Errorf("there is no integer constant %s", name)
		}
		for _, f := range factors {
			n *= f
		}
		g.shown[name] = true
		return format(n), nil
	}
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

// options formats all options, with a heading for each group. The help of the option realm repeats
// the page's table of realm keys, so realmText replaces it.
func (g *generator) options(realmText string) (string, error) {
	var b strings.Builder
	group := ""
	ranges := g.ranges()
	for _, o := range config.Options() {
		if o.EnvVar != "KLEEBLATT_"+strings.ToUpper(strings.ReplaceAll(o.Flag[2:], "-", "_")) {
			return "", fmt.Errorf("the variable %s does not follow the page's rule for its flag", o.EnvVar)
		}

		if o.Group != group {
			group = o.Group
			fmt.Fprintf(&b, "## %s\n\n", group)
		}
		text := sentence(o.Help)
		if o.Key == "realm" {
			text = realmText
		}

		fmt.Fprintf(&b, "### `%s`\n\n%s\n\n- Flag: %s",
			o.Key, text, code(strings.TrimSpace(o.Flag+" "+o.ValuePlaceholder)))
		if o.IsRepeatable {
			b.WriteString(" (repeatable)")
		}
		fmt.Fprintf(&b, "\n- Default: %s\n", defaultOf(o))
		if r := ranges[o.Key]; r != "" {
			fmt.Fprintf(&b, "- Range: %s\n", r)
		}
		if config.IsReloadable(o.Key) {
			b.WriteString("- Reloads: yes\n")
		}
		b.WriteString("\n")
	}
	return strings.TrimSpace(b.String()), nil
}

func defaultOf(o config.OptionInfo) string {
	if o.Default == "none" || strings.Contains(o.Default, " ") {
		return prose(o.Default)
	}
	return code(o.Default)
}

// ranges returns the bounds that the option table passes to its numeric setters, by key.
func (g *generator) ranges() map[string]string {
	formats := map[string]func(int64) string{
		"intOption":      formatCount,
		"rateOption":     formatCount,
		"bytesOption":    formatSize,
		"durationOption": formatTime,
	}
	ranges := map[string]string{}
	for _, e := range g.elements("internal/node/config", "options") {
		fields := map[string]ast.Expr{}
		for _, f := range e.(*ast.CompositeLit).Elts {
			kv := f.(*ast.KeyValueExpr)
			fields[kv.Key.(*ast.Ident).Name] = kv.Value
		}
		if call, ok := fields["set"].(*ast.CallExpr); ok {
			format := formats[call.Fun.(*ast.Ident).Name]
			lo, _ := constant.Int64Val(g.value(call.Args[1]))
			hi, _ := constant.Int64Val(g.value(call.Args[2]))
			ranges[g.text(fields["key"])] = format(lo) + " to " + format(hi)
		}
	}
	return ranges
}

// nestedKeys returns the keys that only the file has, as "LIST KEY". The parser declares the keys
// of each mapping in a list named …Keys. The top-level ones are the arguments of append in
// knownKeyNames.
func (g *generator) nestedKeys() (all []string) {
	const folder = "internal/node/config"
	inspect(g.source, folder, func(spec *ast.ValueSpec) {
		// linkKeys lists options, which the option table covers.
		if name := spec.Names[0].Name; strings.HasSuffix(name, "Keys") && name != "linkTLSOptionKeys" &&
			len(spec.Values) == 1 {
			for _, e := range g.elements(folder, name) {
				all = append(all, name+" "+g.text(e))
			}
		}
	})
	inspect(g.source, folder, func(f *ast.FuncDecl) {
		if f.Name.Name == "knownKeyNames" {
			for _, arg := range f.Body.List[0].(*ast.AssignStmt).Rhs[0].(*ast.CallExpr).Args[1:] {
				all = append(all, "keyNames "+g.textOf(folder, arg.(*ast.Ident).Name))
			}
		}
	})
	return all
}

// keyTable starts a table that describes the keys of a list.
func (g *generator) keyTable(list string, columns ...string) string {
	g.list = list
	return strings.TrimSpace(header(append([]string{"Key"}, columns...)...))
}

// key marks a key of the current list as described.
func (g *generator) key(name string) string {
	g.keys[g.list+" "+name] = true
	return code(name)
}

type metric struct{ name, kind, label, help string }

// takeMetrics returns the metrics whose names start with a prefix, and that the page has not listed
// yet.
func (g *generator) takeMetrics(prefixes []string) (found []metric) {
	add := func(name, kind, label, help string) {
		if g.shown[name] || !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			return
		}
		g.shown[name] = true
		found = append(found, metric{name, kind, label, help})
	}

	for _, e := range g.elements("internal/ops/telemetry", "countersAndGauges") {
		f := e.(*ast.CompositeLit).Elts
		add(g.text(f[0]), g.text(f[1]), g.text(f[2]), g.text(f[3]))
	}
	for _, e := range g.elements("internal/ops/telemetry", "histograms") {
		f := e.(*ast.CompositeLit).Elts
		add(g.text(f[0]), "histogram", "le", g.text(f[1]))
	}
	for _, t := range []struct{ table, kind, labels string }{
		{"procedureMetrics", "counter", "realm, uri"}, {"procedureHistograms", "histogram", "realm, uri, le"},
		{"topicMetrics", "counter", "realm, uri"},
	} {
		for _, e := range g.elements("internal/ops/telemetry", t.table) {
			f := e.(*ast.CompositeLit).Elts
			add(g.text(f[0]), t.kind, t.labels, g.text(f[1]))
		}
	}
	return found
}

// metrics formats the metrics of takeMetrics as a table. It returns "" if there are none.
func (g *generator) metrics(prefixes ...string) string {
	rows := ""
	for _, m := range g.takeMetrics(prefixes) {
		if m.label != "" {
			m.label = code(m.label)
		}
		rows += row(code(m.name), m.kind, m.label, prose(m.help))
	}

	if rows == "" {
		return ""
	}
	return strings.TrimSpace(header("Metric", "Type", "Label", "Description") + rows)
}

// metricNames lists only the names of the metrics of takeMetrics.
func (g *generator) metricNames(prefixes ...string) string {
	var names []string
	for _, m := range g.takeMetrics(prefixes) {
		names = append(names, code(m.name))
	}
	return strings.Join(names, ", ")
}

func (g *generator) run(args ...string) string {
	cmd := exec.Command(g.binary, args...)
	cmd.Env = []string{} // KLEEBLATT_* variables would change the defaults
	out, err := cmd.Output()
	if err != nil {
		panic(fmt.Sprintf("kleeblatt %s: %v", strings.Join(args, " "), err))
	}
	return string(out)
}

var commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +(\S.*)$`)

// commands formats the summary and the synopsis of each command, as the lines of a code block.
func (g *generator) commands() string {
	var b strings.Builder
	for _, m := range commandLine.FindAllStringSubmatch(g.run("help"), -1) {
		usage, _, _ := strings.Cut(g.run(m[1], "--help"), "\n\n")
		_, synopsis, _ := strings.Cut(strings.TrimSpace(usage), ": ")
		fmt.Fprintf(&b, "# %s\n%s\n\n", m[2], wrapSynopsis(synopsis))
	}
	return strings.TrimSpace(b.String())
}

// wrapSynopsis breaks a synopsis that is too wide for the manual after its last optional flag that
// fits.
func wrapSynopsis(synopsis string) string {
	const maxColumns = 100
	if utf8.RuneCountInString(synopsis) <= maxColumns {
		return synopsis
	}
	flags := optionalFlag.FindAllStringIndex(string([]rune(synopsis)[:maxColumns]), -1)
	if len(flags) == 0 {
		return synopsis
	}
	end := flags[len(flags)-1][1]
	return synopsis[:end-1] + "\n" + wrapSynopsis("    "+synopsis[end:])
}

var optionalFlag = regexp.MustCompile(`\[-[^]]*\] `)

// builtins returns the URIs in the worker's table of meta procedures.
func (g *generator) builtins() (uris []string) {
	inspect(g.source, "internal/worker", func(table *ast.CompositeLit) {
		if table.Type == nil || types.ExprString(table.Type) != "[]metaProcedure" {
			return
		}
		for _, e := range table.Elts {
			uri := e.(*ast.CompositeLit).Elts[0].(*ast.KeyValueExpr).Value
			if name, ok := uri.(*ast.SelectorExpr); ok {
				uris = append(uris, g.textOf("internal/wamp", name.Sel.Name))
			} else {
				uris = append(uris, types.ExprString(uri))
			}
		}
	})
	if uris == nil {
		panic("internal/worker has no table of meta procedures")
	}
	return uris
}
