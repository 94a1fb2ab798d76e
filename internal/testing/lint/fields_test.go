package lint

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

// maxFields limits the direct fields of the large state machines. Further state goes into a named part that has its own
// methods and invariants.
const maxFields = 40

func TestFieldCount(t *testing.T) {
	for _, c := range []struct{ folder, name string }{
		{"internal/router/worker", "Worker"},
		{"transport", "loop"},
		{"transport/link", "Machine"},
	} {
		fields := 0
		for _, s := range sources(t, func(p string) bool { return folderOf(p) == c.folder && !isTest(p) }, 0) {
			ast.Inspect(s.file, func(n ast.Node) bool {
				if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == c.name {
					fields = max(fields, spec.Type.(*ast.StructType).Fields.NumFields())
				}
				return true
			})
		}
		if fields == 0 || fields > maxFields {
			t.Errorf("%s.%s has %d fields, want 1 to %d", c.folder, c.name, fields, maxFields)
		}
	}
}

// workerMethods is the number of methods that Worker declares outside tests. It may only fall: a new feature is a type
// with a small host interface, like hookRunner or eventstore.Store.
const workerMethods = 440

func TestWorkerMethodCount(t *testing.T) {
	methods := 0
	for _, s := range sources(t, func(p string) bool { return folderOf(p) == "internal/router/worker" && !isTest(p) }, 0) {
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") == "Worker" {
				methods++
			}
		}
	}
	switch {
	case methods > workerMethods:
		t.Errorf("Worker has %d methods, more than %d; give the new code a type of its own", methods, workerMethods)
	case methods < workerMethods:
		t.Errorf("Worker has only %d methods; lower workerMethods from %d to that number", methods, workerMethods)
	}
}
