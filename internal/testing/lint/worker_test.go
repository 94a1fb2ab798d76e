package lint

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

// eachName calls f for each identifier in the functions of a package, with the function's name.
func eachName(t *testing.T, folder string, f func(s source, function string, name *ast.Ident)) {
	t.Helper()
	isSource := func(p string) bool { return isGo(p) && !isTest(p) && folderOf(p) == folder }

	for _, s := range sources(t, isSource, 0) {
		for _, decl := range s.file.Decls {
			function, ok := decl.(*ast.FuncDecl)
			if !ok || function.Body == nil {
				continue
			}

			for n := range ast.Preorder(function.Body) {
				if name, ok := n.(*ast.Ident); ok {
					f(s, function.Name.Name, name)
				}
			}
		}
	}
}

// A second queue of incoming messages would need its own rules for pauses, limits and order.
func TestOnlyTheInboxGivesAMessageItsTurn(t *testing.T) {
	uses := 0
	eachName(t, "internal/worker", func(s source, function string, name *ast.Ident) {
		if name.Name != "onMessage" && name.Name != "onTruncatedMessage" {
			return
		}

		uses++
		if function != "Step" && path.Base(s.path) != "inbox.go" {
			t.Errorf("%s:%d uses %s: let the message wait in the session's inbox instead",
				s.path, s.line(name), name.Name)
		}
	})

	if uses == 0 {
		t.Error("found no use of onMessage: update this rule")
	}
}

// A producer that asks about only some of the places where output waits overflows the others.
func TestReplaysAskWhetherOutputIsBackedUp(t *testing.T) {
	producers := []string{"retained_", "recovery", "history"}
	parts := []string{"IsCongested", "OutboxCongestedFlag", "IsHeldOutputOverLimit"}

	uses := 0
	eachName(t, "broker", func(s source, _ string, name *ast.Ident) {
		if !slices.ContainsFunc(producers, func(prefix string) bool {
			return strings.HasPrefix(path.Base(s.path), prefix)
		}) {
			return
		}

		if name.Name == "IsBackedUp" {
			uses++
		}
		if slices.Contains(parts, name.Name) {
			t.Errorf("%s:%d uses %s: use Core.IsBackedUp instead", s.path, s.line(name), name.Name)
		}
	})

	if uses == 0 {
		t.Error("found no use of IsBackedUp: update this rule")
	}
}
