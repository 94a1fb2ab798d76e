package lint

import (
	"bytes"
	"go/ast"
	"go/format"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// These tests protect the interfaces that other programs depend on: the packages that they import,
// and the URIs that clients use. The list of URIs is from version 0.1, and later versions may add
// to it.

// forPrograms lists the packages that other modules import.
var forPrograms = []string{"gossip/node", "transport/client"}

// TestProgramsSeeNoInternalTypes checks that the public API uses no internal types, because other
// modules cannot name them.
func TestProgramsSeeNoInternalTypes(t *testing.T) {
	seen := map[string]bool{}
	for _, s := range sources(t, func(p string) bool {
		return slices.Contains(forPrograms, folderOf(p)) && !isTest(p)
	}, 0) {
		seen[folderOf(s.path)] = true
		for _, spec := range s.file.Imports {
			path := strings.Trim(spec.Path.Value, `"`)
			if !strings.HasPrefix(path, ours+"internal/") {
				continue
			}
			internal := regexp.MustCompile(`\b` + importName(spec, path) + `\.`)
			for _, d := range s.file.Decls {
				for _, line := range declarations(t, d) {
					if internal.MatchString(line) {
						t.Errorf("%s exports %s, with a type of %s", s.path, line, path)
					}
				}
			}
		}
	}
	if len(seen) != len(forPrograms) {
		t.Errorf("expected the packages %q, but found only %v", forPrograms, seen)
	}
}

func TestURIsStay(t *testing.T) {
	there := map[string]bool{}
	for _, s := range sources(t, func(p string) bool { return !isTest(p) && !under(p, "chaos") }, 0) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			if l, ok := n.(*ast.BasicLit); ok && l.Kind == token.STRING {
				if v, err := strconv.Unquote(l.Value); err == nil {
					there[v] = true
				}
			}
			return true
		})
	}
	for uri := range promised(t, "testdata/uris.txt") {
		if !there[uri] {
			t.Errorf("the URI %s is no longer in the code, but clients may use it", uri)
		}
	}
}

func promised(t *testing.T, file string) map[string]bool {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string]bool{}
	for line := range strings.Lines(string(b)) {
		lines[strings.TrimSpace(line)] = true
	}
	if len(lines) < 50 {
		t.Fatalf("%s has %d lines", file, len(lines))
	}
	return lines
}

// declarations returns one line for each exported declaration in d, without parameter names.
func declarations(t *testing.T, d ast.Decl) (lines []string) {
	t.Helper()
	switch d := d.(type) {
	case *ast.FuncDecl:
		if !d.Name.IsExported() || (d.Recv != nil && !ast.IsExported(receiver(d.Recv.List[0].Type))) {
			return nil
		}
		line := "func "
		if d.Recv != nil {
			line += "(" + oneLine(t, d.Recv.List[0].Type) + ") "
		}
		lines = append(lines, line+d.Name.Name+strings.TrimPrefix(oneLine(t, nameless(d.Type)), "func"))
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			switch s := spec.(type) {
			case *ast.ValueSpec:
				for _, n := range s.Names {
					if n.IsExported() {
						lines = append(lines, d.Tok.String()+" "+n.Name)
					}
				}
			case *ast.TypeSpec:
				lines = append(lines, typeLines(t, s)...)
			}
		}
	}
	return lines
}

func typeLines(t *testing.T, s *ast.TypeSpec) []string {
	t.Helper()
	if !s.Name.IsExported() {
		return nil
	}
	x, ok := s.Type.(*ast.StructType)
	if !ok {
		return []string{"type " + s.Name.Name + " " + oneLine(t, s.Type)}
	}
	lines := []string{"type " + s.Name.Name + " struct"}
	for _, f := range x.Fields.List {
		for _, n := range f.Names {
			if n.IsExported() {
				lines = append(lines, s.Name.Name+"."+n.Name+" "+oneLine(t, f.Type))
			}
		}
	}
	return lines
}

// receiver returns the name of a receiver's type.
func receiver(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e.Name
	}
	return ""
}

// nameless returns f without parameter and result names.
func nameless(f *ast.FuncType) *ast.FuncType {
	strip := func(l *ast.FieldList) *ast.FieldList {
		if l == nil {
			return nil
		}
		out := &ast.FieldList{}
		for _, field := range l.List {
			for range max(len(field.Names), 1) {
				out.List = append(out.List, &ast.Field{Type: field.Type})
			}
		}
		return out
	}
	return &ast.FuncType{TypeParams: f.TypeParams, Params: strip(f.Params), Results: strip(f.Results)}
}

// oneLine formats n on a single line.
func oneLine(t *testing.T, n ast.Node) string {
	t.Helper()
	var b bytes.Buffer
	if err := format.Node(&b, token.NewFileSet(), n); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(b.String()), " ")
}
