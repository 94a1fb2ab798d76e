package reference

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const root = "../../.."

// notProduct are folders with tools and test support, which the reference does not describe.
var notProduct = []string{
	"bin", "chaos", "cmd/kleeblatt-chaos", "cmd/release", "internal/release", "internal/ops/bench",
	"internal/testing/lint",
	"internal/node/nodetest", "internal/testing/routertest",
}

// timeStub replaces package time. Constants need nothing else from the standard library, and
// loading it would take seconds.
const timeStub = `package time
type Duration int64
const (Nanosecond Duration = 1; Microsecond = 1000*Nanosecond; Millisecond = 1000*Microsecond
	Second = 1000*Millisecond; Minute = 60*Second; Hour = 60*Minute)`

// source is the product's code, type-checked just enough to evaluate constant expressions.
type source struct {
	set      *token.FileSet
	files    map[string][]*ast.File // by folder
	packages map[string]*types.Package
	info     types.Info
}

func loadSource() (*source, error) {
	s := &source{set: token.NewFileSet(), files: map[string][]*ast.File{}, packages: map[string]*types.Package{}}
	s.info.Types = map[ast.Expr]types.TypeAndValue{}
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(file), root+"/")
		switch {
		case err != nil || file == root:
			return err
		case d.IsDir() && (slices.Contains(notProduct, name) || d.Name() == "testdata" || d.Name() == "node_modules" ||
			d.Name()[0] == '.'):
			return filepath.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") ||
			strings.HasSuffix(name, "_slim.go"):
			return nil
		}
		f, err := parser.ParseFile(s.set, file, nil, parser.ParseComments|parser.SkipObjectResolution)
		s.files[path.Dir(name)] = append(s.files[path.Dir(name)], f)
		return err
	})
	if err != nil {
		return nil, err
	}
	stub, err := parser.ParseFile(s.set, "time.go", timeStub, 0)
	if err != nil {
		return nil, err
	}
	s.packages["time"] = s.check("time", []*ast.File{stub})
	for folder := range s.files {
		s.Import(folder)
	}
	return s, nil
}

// Import implements types.Importer. Packages from outside the module are empty.
func (s *source) Import(importPath string) (*types.Package, error) {
	folder := strings.TrimPrefix(importPath, "kleeblatt/")
	if s.packages[folder] == nil {
		s.packages[folder] = s.check(folder, s.files[folder])
	}
	return s.packages[folder], nil
}

// check ignores type errors, which the empty imports cause. A constant that they affect has no
// value.
func (s *source) check(folder string, files []*ast.File) *types.Package {
	conf := types.Config{Importer: s, IgnoreFuncBodies: true, Error: func(error) {}}
	p, _ := conf.Check(folder, s.set, files, &s.info)
	return p
}

// integer returns the value of a constant such as "internal/session.maxBarrierMillis".
func (s *source) integer(name string) (int64, bool) {
	folder, ident, _ := strings.Cut(name, ".")
	if p := s.packages[folder]; p != nil {
		if c, ok := p.Scope().Lookup(ident).(*types.Const); ok {
			return constant.Int64Val(constant.ToInt(c.Val()))
		}
	}
	return 0, false
}

// value evaluates a constant expression outside a function. Like the helpers below, it panics if
// the code does not have the expected form; text/template turns that into an error.
func (s *source) value(e ast.Expr) constant.Value {
	v := s.info.Types[e].Value
	if v == nil {
		panic(fmt.Sprintf("%s: the reference needs a constant here", s.set.Position(e.Pos())))
	}
	return v
}

func (s *source) text(e ast.Expr) string { return constant.StringVal(s.value(e)) }

// textOf returns the value of a named string constant.
func (s *source) textOf(folder, name string) string {
	return constant.StringVal(s.packages[folder].Scope().Lookup(name).(*types.Const).Val())
}

// inspect calls visit for each node of type N in a package.
func inspect[N ast.Node](s *source, folder string, visit func(N)) {
	for _, f := range s.files[folder] {
		ast.Inspect(f, func(n ast.Node) bool {
			if n, ok := n.(N); ok {
				visit(n)
			}
			return true
		})
	}
}

// elements returns the elements of the composite literal that initializes a variable.
func (s *source) elements(folder, name string) (found []ast.Expr) {
	inspect(s, folder, func(spec *ast.ValueSpec) {
		if spec.Names[0].Name == name && len(spec.Values) == 1 {
			found = spec.Values[0].(*ast.CompositeLit).Elts
		}
	})
	if found == nil {
		panic(folder + " has no table " + name)
	}
	return found
}

// literals returns the position of each string literal in the product, by value.
func (s *source) literals() map[string]token.Position {
	all := map[string]token.Position{}
	for folder := range s.files {
		inspect(s, folder, func(l *ast.BasicLit) {
			if text, err := strconv.Unquote(l.Value); err == nil {
				all[text] = s.set.Position(l.Pos())
			}
		})
	}
	return all
}
