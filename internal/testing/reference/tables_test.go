package reference

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/token"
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

// options formats all options, with a heading for each group.
func (g *generator) options() string {
	var b strings.Builder
	group := ""
	ranges := g.ranges()
	for _, o := range config.Options() {
		if o.Group != group {
			group = o.Group
			fmt.Fprintf(&b, "## %s\n\n", group)
		}
		fmt.Fprintf(&b, "### `%s`\n\n%s\n\n- Flag: %s",
			o.Key, sentence(o.Help), code(strings.TrimSpace(o.Flag+" "+o.ValuePlaceholder)))
		if o.IsRepeatable {
			b.WriteString(" (repeatable)")
		}
		fmt.Fprintf(&b, "\n- Variable: `%s`\n- Default: %s\n", o.EnvVar, defaultOf(o))
		if r := ranges[o.Key]; r != "" {
			fmt.Fprintf(&b, "- Range: %s\n", r)
		}
		if config.IsReloadable(o.Key) {
			b.WriteString("- Reloads: yes\n")
		}
		b.WriteString("\n")
	}
	return strings.TrimSpace(b.String())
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

// metrics formats the metrics whose names start with a prefix and that no earlier table lists. It
// returns "" if there are none.
func (g *generator) metrics(prefixes ...string) string {
	rows := ""
	add := func(name, kind, label, help string) {
		if g.shown[name] || !slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) }) {
			return
		}
		g.shown[name] = true
		if label != "" {
			label = code(label)
		}
		rows += row(code(name), kind, label, prose(help))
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

	if rows == "" {
		return ""
	}
	return strings.TrimSpace(header("Metric", "Type", "Label", "Description") + rows)
}

var (
	docLeadIn    = regexp.MustCompile(`^\w+ (means that |is )?`)
	secondClause = regexp.MustCompile(`^\w+ means that .*, (or |and )?that `)
	docField     = regexp.MustCompile(`^([A-Z][a-z]+): `)
)

// constants formats the block of constants in package wamp whose comment starts with title. A
// constant's comment is a description followed by paragraphs of the form "Label: text".
func (g *generator) constants(title string) (string, error) {
	var b strings.Builder
	var err error
	inspect(g.source, "internal/wamp", func(block *ast.GenDecl) {
		if block.Tok != token.CONST || !strings.HasPrefix(block.Doc.Text(), title) {
			return
		}
		for _, spec := range block.Specs {
			c := spec.(*ast.ValueSpec)
			name, value, doc := c.Names[0].Name, g.text(c.Values[0]), strings.TrimSpace(c.Doc.Text())
			if missing := missingPart(name, doc); missing != "" {
				err = fmt.Errorf("the comment of wamp.%s lacks %q", name, missing)
				return
			}
			g.shown[value] = true
			paragraphs := strings.Split(doc, "\n\n")
			if first, _, _ := strings.Cut(unwrap(paragraphs[0]), ". "); secondClause.MatchString(first) {
				err = fmt.Errorf(
					`the reference omits "means that" from the comment of wamp.%s, so remove its second "that"`, name)
				return
			}
			description := capital(docLeadIn.ReplaceAllString(paragraphs[0], ""))
			if kind := kindOf(name); kind != "" {
				description = "*" + kind + ".* " + description
			}
			fmt.Fprintf(&b, "### `%s`\n\n%s\n\n", value, unwrap(description))
			for _, p := range paragraphs[1:] {
				b.WriteString(docField.ReplaceAllString(unwrap(p), "- **$1:** ") + "\n")
			}
			if len(paragraphs) > 1 {
				b.WriteString("\n")
			}
		}
	})
	if err == nil && b.Len() == 0 {
		err = fmt.Errorf("package wamp has no block of constants titled %q", title)
	}
	return strings.TrimSpace(b.String()), err
}

func kindOf(name string) string {
	switch {
	case strings.HasPrefix(name, "Procedure"):
		return "Procedure"
	case strings.HasPrefix(name, "Topic"):
		return "Event"
	}
	return ""
}

// missingPart returns a part that a constant's comment needs and lacks, or "".
func missingPart(name, doc string) string {
	if !strings.HasPrefix(doc, name+" ") {
		return name
	}
	for prefix, labels := range map[string][]string{
		"Err": {"Remedy:"}, "Procedure": {"Arguments:", "Result:"}, "Topic": {"Arguments:"},
		"Option": {"Message:", "Value:"}, "Detail": {"Message:", "Value:"},
	} {
		for _, label := range labels {
			if strings.HasPrefix(name, prefix) && !strings.Contains(doc, "\n\n"+label) {
				return label
			}
		}
	}
	return ""
}

// unwrap joins the lines of a paragraph, except where a list item starts.
func unwrap(paragraph string) string {
	items := strings.Split(paragraph, "\n  - ")
	for i := range items {
		items[i] = strings.Join(strings.Fields(items[i]), " ")
	}
	return strings.Join(items, "\n  - ")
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

var (
	commandLine = regexp.MustCompile(`(?m)^  ([a-z][a-z-]*) +(\S.*)$`)
	flagEntry   = regexp.MustCompile(`(?m)^  (-\S.*)\n((?: {8}.*\n)+)`)
)

// commands formats the flags that several commands share, followed by the help of each.
func (g *generator) commands() string {
	groups := []flagGroup{
		g.flagGroup("client", "pub", "", "--url", "--realm", "--authid", "--authmethod", "--secret-file", "--ca"),
		g.flagGroup("admin", "drain", "Without `--admin`", "--admin", "--token-file", "--ca"),
	}
	sections := ""
	for _, group := range groups {
		sections += fmt.Sprintf("\n## %s flags\n%s\n%s%s",
			capital(group.name), group.note, flagHeader, strings.Join(group.rows, ""))
	}
	for _, m := range commandLine.FindAllStringSubmatch(g.run("help"), -1) {
		text := command(m[1], m[2], g.run(m[1], "--help"))
		for _, group := range groups {
			text = group.replaceWithLink(text)
		}
		sections += fmt.Sprintf("\n## %s\n\n%s", m[1], text)
	}
	return strings.TrimSpace(sections)
}

var flagHeader = header("Flag", "Description")

// flagGroup is a set of flags that several commands share, and that the page describes once.
type flagGroup struct {
	name string
	note string   // a paragraph about the flags, or ""
	rows []string // their rows in the table of flags
}

// flagGroup takes the flags, and the paragraph that starts with note, from the help of one command.
func (g *generator) flagGroup(name, from, note string, flags ...string) flagGroup {
	lines := slices.Collect(strings.Lines(command(from, from, g.run(from, "--help"))))
	find := func(prefix string) string {
		i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, prefix) })
		if i < 0 {
			panic(fmt.Sprintf("the help of kleeblatt %s has no line that starts with %q", from, prefix))
		}
		return lines[i]
	}
	group := flagGroup{name: name}
	if note != "" {
		group.note = "\n" + find(note)
	}
	for _, flag := range flags {
		group.rows = append(group.rows, find("| `"+flag+" "))
	}
	return group
}

// replaceWithLink replaces the group in a command's section. A section that lacks a part of the
// group, or words it differently, stays as it is.
func (f flagGroup) replaceWithLink(section string) string {
	rest := section
	for _, part := range append([]string{f.note}, f.rows...) {
		before, after, found := strings.Cut(rest, part)
		if !found {
			return section
		}
		rest = before + after
	}
	return strings.TrimSuffix(rest, "\n"+flagHeader) + fmt.Sprintf("\nIt takes the [%s flags](#%[1]s-flags).\n", f.name)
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

// command converts a help text: the synopsis, the summary, paragraphs, and flags below a heading.
func command(name, summary, help string) string {
	synopsis, body, _ := strings.Cut(help, "\n\n")
	_, synopsis, _ = strings.Cut(synopsis, ": ")
	text := fmt.Sprintf("```text\n%s\n```\n\n%s\n", wrapSynopsis(synopsis), sentence(summary))
	body = strings.TrimPrefix(body, summary)
	flags := flagEntry.FindAllStringSubmatch(body, -1)
	if len(flags) > 0 {
		body = body[:strings.Index(body, flags[0][0])]
		if heading := strings.LastIndex(body, "\n\n"); heading >= 0 && strings.HasSuffix(body, ":\n") {
			body = body[:heading]
		}
	}
	for paragraph := range strings.SplitSeq(strings.Trim(body, "\n"), "\n\n") {
		paragraph = helpParagraph(paragraph)
		if rest, ok := strings.CutPrefix(paragraph, "\n"+name+" "); ok {
			paragraph = "\n" + code(name) + " " + rest
		}
		text += paragraph
	}
	if name == "serve" { // the configuration reference describes --config and the options
		flags = slices.DeleteFunc(flags, func(f []string) bool {
			return f[1] == "--config FILE" || slices.ContainsFunc(config.Options(), func(o config.OptionInfo) bool {
				return o.Flag == strings.Fields(f[1])[0]
			})
		})
		text += "\n`--config` names a YAML file. The [configuration reference](configuration.md) lists its keys and all other flags.\n"
	}
	if len(flags) > 0 {
		text += "\n" + flagHeader
	}
	for _, f := range flags {
		text += row(code(f[1]), sentence(f[2]))
	}
	return text
}

// helpParagraph converts a paragraph of a help text. Lines that are indented or aligned in columns
// become a code block, together with all lines after them.
func helpParagraph(paragraph string) (text string) {
	lines := strings.Split(paragraph, "\n")
	block := slices.IndexFunc(lines, func(line string) bool { return strings.Contains(line, "  ") })
	switch {
	case block < 0:
		block = len(lines)
	case !strings.HasPrefix(lines[block], "  "):
		block = 0
	}
	if lead := prose(strings.Join(lines[:block], " ")); lead != "" {
		text = "\n" + lead + "\n"
	}
	if block < len(lines) {
		text += "\n```text\n" + strings.Join(lines[block:], "\n") + "\n```\n"
	}
	return text
}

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
