package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
	"testing"
)

// TestHeadersDoNotChangeState checks that no if or switch header assigns to an existing variable,
// or calls a function only for its effect, because readers overlook a state change there. The
// exception is the usual "if err = f(); err != nil". In chaos, the rule applies only to the
// simulator.
func TestHeadersDoNotChangeState(t *testing.T) {
	checked := func(path string) bool {
		return !under(path, "chaos") || under(path, "chaos/sim")
	}
	for _, s := range sources(t, checked, parser.ParseComments) {
		if ast.IsGenerated(s.file) {
			continue
		}
		for _, stmt := range headerAssignments(s.file) {
			t.Errorf("%s:%d: move the statement out of the header, to a line of its own", s.path, s.line(stmt))
		}
	}
}

// headerAssignments returns the statements in if and switch headers that break the rule.
func headerAssignments(file *ast.File) []ast.Stmt {
	var found []ast.Stmt
	ast.Inspect(file, func(n ast.Node) bool {
		var header ast.Stmt
		switch n := n.(type) {
		case *ast.IfStmt:
			if !isErrorCheck(n) {
				header = n.Init
			}
		case *ast.SwitchStmt:
			header = n.Init
		case *ast.TypeSwitchStmt:
			header = n.Init
		}
		if changesVariable(header) {
			found = append(found, header)
		}
		return true
	})
	return found
}

// changesVariable reports whether stmt is a call, an increment, a decrement, or an assignment other
// than a declaration.
func changesVariable(stmt ast.Stmt) bool {
	switch stmt := stmt.(type) {
	case *ast.IncDecStmt, *ast.ExprStmt:
		return true
	case *ast.AssignStmt:
		return stmt.Tok != token.DEFINE
	}
	return false
}

// isErrorCheck reports whether the header of stmt assigns only to blanks and to error variables
// that the condition tests. An error variable is named err, or has a name that ends in Err. Fields
// do not count.
func isErrorCheck(stmt *ast.IfStmt) bool {
	assign, ok := stmt.Init.(*ast.AssignStmt)
	if !ok || assign.Tok != token.ASSIGN {
		return false
	}
	for _, target := range assign.Lhs {
		id, ok := target.(*ast.Ident)
		if !ok {
			return false
		}
		isError := id.Name == "err" || strings.HasSuffix(id.Name, "Err")
		if id.Name != "_" && !(isError && usesName(stmt.Cond, id.Name)) {
			return false
		}
	}
	return true
}

// usesName reports whether e contains an identifier with the given name.
func usesName(e ast.Expr, name string) bool {
	for n := range ast.Preorder(e) {
		if id, ok := n.(*ast.Ident); ok && id.Name == name {
			return true
		}
	}
	return false
}

func TestHeaderAssignments(t *testing.T) {
	for code, want := range map[string]int{
		"if n := f(); n > 0 {}":                     0,
		"if err = f(); err != nil {}":               0,
		"if _, err = f(); errors.Is(err, errX) {}":  0,
		"if readErr = f(); readErr == nil {}":       0,
		"for i = 0; i < n; i++ {}":                  0,
		"if n, err = f(); err != nil {}":            1,
		"if err = f(); done {}":                     1,
		"if r.err = f(); r.err != nil {}":           1,
		"if r.deadline = 0; !r.serving {}":          1,
		"if q.pop(); q.isEmpty() {}":                1,
		"if n += 2; n > limit {}":                   1,
		"if n--; n == 0 {} else if m++; m > 1 {}":   2,
		"switch n = f(); n {}":                      1,
		"switch err = f(); {}":                      1,
		"switch v = f(); v.(type) {}":               1,
		"defer func() { if _, ok = m[k]; ok {} }()": 1,
	} {
		file, err := parser.ParseFile(token.NewFileSet(), "x.go", "package p\nfunc f() {"+code+"}",
			parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(headerAssignments(file)); got != want {
			t.Errorf("%s: found %d assignments, want %d", code, got, want)
		}
	}
}
