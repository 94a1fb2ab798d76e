package wire_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strconv"
	"testing"
)

// The test reads the source, so that it also covers a kind that is added later.
func TestRequestKindsAreUnique(t *testing.T) {
	const firstReserved, lastReserved = 64, 67
	file, err := parser.ParseFile(token.NewFileSet(), "requestkinds.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	previous := 0
	for node := range ast.Preorder(file) {
		spec, ok := node.(*ast.ValueSpec)
		if !ok {
			continue
		}
		number, ok := literalValue(spec)
		switch {
		case !ok:
			t.Fatalf("%s needs a line of its own and a decimal number", spec.Names[0])
		case number <= previous:
			t.Errorf("%s is %d, but the kind before it is %d", spec.Names[0], number, previous)
		case firstReserved <= number && number <= lastReserved:
			t.Errorf("%s is %d, which is reserved", spec.Names[0], number)
		}
		previous = number
	}
	if previous == 0 {
		t.Error("found no request kinds")
	}
}

func literalValue(spec *ast.ValueSpec) (number int, ok bool) {
	if len(spec.Values) != 1 {
		return 0, false
	}
	literal, ok := spec.Values[0].(*ast.BasicLit)
	if !ok {
		return 0, false
	}
	number, err := strconv.Atoi(literal.Value)
	return number, err == nil
}
