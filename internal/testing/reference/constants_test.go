package reference

import (
	"fmt"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
)

// libraryNames are the options, details and meta procedures that only a client library or the
// PostgreSQL relay uses. They are described beside the client specification.
var libraryNames = []string{
	"x_complete", "x_corrections", "x_missing", "x_stored_value", "x_early", "x_late_response", "x_member",
	"x_order", "x_published_details", "x_repeat", "x_fallback", "x_reach_above", "x_run", "x_timeout",
	"x_first", "x_copy_of", "x_held",
	"x_heartbeat", "x_limits", "x_limit_changes", "x_position_parts", "x_final_gaps", "x_resume",
	"kleeblatt.session.resume", "kleeblatt.session.unconfirmed", "kleeblatt.session.replace",
	"kleeblatt.session.on_position", "kleeblatt.session.on_large",
}

var (
	docLeadIn    = regexp.MustCompile(`^\w+ (means that |is )?`)
	secondClause = regexp.MustCompile(`^\w+ means that .*, (or |and )?that `)
	docField     = regexp.MustCompile(`^([A-Z][a-z]+): `)
)

// entry is a constant of package wamp. Its comment is a description followed by paragraphs of the
// form "Label: text".
type entry struct {
	name, value string
	description string
	paragraphs  []string
}

// field returns the text of the paragraph with a label, or "".
func (e entry) field(label string) string {
	for _, p := range e.paragraphs {
		if text, ok := strings.CutPrefix(p, label+": "); ok {
			return text
		}
	}
	return ""
}

// constants returns the block of constants in package wamp whose comment starts with title.
func (g *generator) constants(title string) (entries []entry, err error) {
	var specs []ast.Spec
	inspect(g.source, "internal/wamp", func(block *ast.GenDecl) {
		if block.Tok == token.CONST && strings.HasPrefix(block.Doc.Text(), title) {
			specs = append(specs, block.Specs...)
		}
	})
	if specs == nil {
		return nil, fmt.Errorf("package wamp has no block of constants titled %q", title)
	}

	for _, spec := range specs {
		c := spec.(*ast.ValueSpec)
		e, err := parseEntry(c.Names[0].Name, g.text(c.Values[0]), strings.TrimSpace(c.Doc.Text()))
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func parseEntry(name, value, doc string) (entry, error) {
	if missing := missingPart(name, doc); missing != "" {
		return entry{}, fmt.Errorf("the comment of wamp.%s lacks %q", name, missing)
	}

	paragraphs := strings.Split(doc, "\n\n")
	for i := range paragraphs {
		paragraphs[i] = unwrap(paragraphs[i])
	}
	if first, _, _ := strings.Cut(paragraphs[0], ". "); secondClause.MatchString(first) {
		return entry{}, fmt.Errorf(
			`the reference omits "means that" from the comment of wamp.%s, so remove its second "that"`, name)
	}

	return entry{name, value, capital(docLeadIn.ReplaceAllString(paragraphs[0], "")), paragraphs[1:]}, nil
}

func forApplications(entries []entry) []entry {
	return slices.DeleteFunc(entries, func(e entry) bool { return slices.Contains(libraryNames, e.value) })
}

func forLibraries(entries []entry) []entry {
	return slices.DeleteFunc(entries, func(e entry) bool { return !slices.Contains(libraryNames, e.value) })
}

// sections formats each entry below a heading of its own.
func (g *generator) sections(entries []entry) string {
	var b strings.Builder
	for _, e := range entries {
		g.shown[e.value] = true
		fmt.Fprintf(&b, "### `%s`\n\n%s\n\n", e.value, e.description)

		for _, p := range e.paragraphs {
			b.WriteString(docField.ReplaceAllString(p, "- **$1:** ") + "\n")
		}
		if len(e.paragraphs) > 0 {
			b.WriteString("\n")
		}
	}
	return strings.TrimSpace(b.String())
}

// errorTable formats error or close URIs.
func (g *generator) errorTable(entries []entry) string {
	table := header("URI", "Meaning", "Remedy")
	for _, e := range entries {
		g.shown[e.value] = true
		table += row(code(e.value), e.description, e.field("Remedy"))
	}
	return strings.TrimSpace(table)
}

// metaTables formats a part of the meta API. WAMP's own procedures and all events go into tables,
// unless a table cannot hold their text. The other procedures get sections.
func (g *generator) metaTables(entries []entry) string {
	var procedures, events string
	var others []entry
	for _, e := range entries {
		g.shown[e.value] = true
		isEvent := strings.HasPrefix(e.name, "Topic")

		switch {
		case isEvent && e.fitsColumns("Arguments"):
			events += row(code(e.value), e.description, e.field("Arguments"))
		case strings.HasPrefix(e.value, "wamp.") && e.fitsColumns("Arguments", "Keywords", "Result", "Errors"):
			procedures += row(code(e.value), e.description, e.cell("Arguments", "Keywords"), e.cell("Result", "Errors"))
		default:
			others = append(others, e)
		}
	}

	text := ""
	if procedures != "" {
		text += header("Procedure", "Description", "Arguments", "Result") + procedures + "\n"
	}
	if events != "" {
		text += header("Event", "Description", "Arguments") + events + "\n"
	}
	return strings.TrimSpace(text + g.sections(others))
}

// fitsColumns reports whether each paragraph has one of the labels, and no list.
func (e entry) fitsColumns(labels ...string) bool {
	for _, p := range e.paragraphs {
		label, _, _ := strings.Cut(p, ": ")
		if !slices.Contains(labels, label) || strings.Contains(p, "\n") {
			return false
		}
	}
	return true
}

// cell returns the text of a field, followed by that of an optional one with its label.
func (e entry) cell(label, optional string) string {
	if text := e.field(optional); text != "" {
		return fmt.Sprintf("%s **%s:** %s", e.field(label), optional, text)
	}
	return e.field(label)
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
