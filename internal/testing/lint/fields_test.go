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

// workerMethods is the number of methods that Worker and its adapters declare outside tests. It may only fall: a new feature is a
// type with state of its own, like hookRunner.
const workerMethods = 435

// isWorkerAdapter reports whether a type has no state other than a Worker.
func isWorkerAdapter(definition ast.Expr) bool {
	if s, ok := definition.(*ast.StructType); ok && s.Fields.NumFields() == 1 {
		definition = s.Fields.List[0].Type
	}
	return baseTypeName(definition) == "Worker"
}

func baseTypeName(e ast.Expr) string { return strings.TrimPrefix(types.ExprString(e), "*") }

func TestWorkerMethodCount(t *testing.T) {
	methodsByType := map[string]int{}
	counted := []string{"Worker"}
	for _, s := range sources(t, func(p string) bool { return folderOf(p) == "internal/router/worker" && !isTest(p) }, 0) {
		for n := range ast.Preorder(s.file) {
			if f, ok := n.(*ast.FuncDecl); ok && f.Recv != nil {
				methodsByType[baseTypeName(f.Recv.List[0].Type)]++
			} else if spec, ok := n.(*ast.TypeSpec); ok && isWorkerAdapter(spec.Type) {
				counted = append(counted, spec.Name.Name)
			}
		}
	}
	methods := 0
	for _, name := range counted {
		methods += methodsByType[name]
	}
	switch {
	case methods > workerMethods:
		t.Errorf("Worker and its adapters have %d methods, more than %d; give the new code a type of its own", methods, workerMethods)
	case methods < workerMethods:
		t.Errorf("Worker and its adapters have only %d methods; lower workerMethods from %d to that number", methods, workerMethods)
	}
}
