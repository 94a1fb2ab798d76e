package lint

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

const workerFolder = "internal/worker"

// eachWorkerName calls f for each identifier in the functions of the worker's files, with the
// function's name.
func eachWorkerName(t *testing.T, f func(s source, function string, name *ast.Ident)) {
	t.Helper()
	isWorkerSource := func(p string) bool { return isGo(p) && !isTest(p) && folderOf(p) == workerFolder }

	for _, s := range sources(t, isWorkerSource, 0) {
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
	eachWorkerName(t, func(s source, function string, name *ast.Ident) {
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
	parts := []string{"isCongested", "outboxCongestedFlag", "isHeldOutputOverLimit", "isHalfFull", "isCallerLagging"}

	uses := 0
	eachWorkerName(t, func(s source, _ string, name *ast.Ident) {
		if !slices.ContainsFunc(producers, func(prefix string) bool {
			return strings.HasPrefix(path.Base(s.path), prefix)
		}) {
			return
		}

		if name.Name == "isBackedUp" {
			uses++
		}
		if slices.Contains(parts, name.Name) {
			t.Errorf("%s:%d uses %s: use Worker.isBackedUp instead", s.path, s.line(name), name.Name)
		}
	})

	if uses == 0 {
		t.Error("found no use of isBackedUp: update this rule")
	}
}
