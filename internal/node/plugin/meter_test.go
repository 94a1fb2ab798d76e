//go:build !slim

package plugin

import (
	"bytes"
	"context"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"
)

// author generates random programs. They are valid, terminate, and use every control flow
// instruction.
type author struct {
	*rand.Rand
	labels int // the number of enclosing blocks, without the function itself
	me     int // the function being generated; it calls only later ones
}

// The programs of an author have these functions and variables. Each function takes and returns an
// i32.
const (
	authorFirst, authorFunctions = 7, 4
	authorLocals                 = 4 // with the parameter
)

func (a *author) local() int { return a.IntN(authorLocals) }

func (a *author) inside(labels int, write func() []byte) []byte {
	a.labels += labels
	defer func() { a.labels -= labels }()
	return write()
}

// value generates code that leaves an i32 on the stack.
func (a *author) value(depth int) []byte {
	next := func() []byte { return a.value(depth - 1) }
	address := func() []byte { return code(next(), num(0xfff8), opI32And) }
	if depth <= 0 {
		if a.IntN(2) == 0 {
			return num(int32(a.Uint32()) >> a.IntN(32))
		}
		return code(opLocalGet, a.local())
	}
	switch a.IntN(12) {
	case 0:
		return code(next(), next(), []int{0x6a, 0x6b, 0x6c, 0x71, 0x72, 0x73, 0x74, 0x76, 0x48, 0x4f}[a.IntN(10)])
	case 1:
		return code(next(), next(), 0x6d+a.IntN(4)) // may divide by zero
	case 2:
		return code(address(), load32, 2, a.IntN(100))
	case 3:
		return code(opMemorySize, 0)
	case 4:
		return code(next(), num(1), opI32And, opMemoryGrow, 0)
	case 5:
		return code(next(), next(), next(), opSelect)
	case 6:
		return code(next(), opIf, typeI32, a.inside(1, next), opElse, a.inside(1, next), opEnd)
	case 7:
		return code(opBlock, typeI32, a.inside(1, next), a.inside(1, next), opBrIf, 0, opEnd)
	case 8:
		if a.me+1 < authorFunctions {
			return code(next(), opCall, authorFirst+a.me+1+a.IntN(authorFunctions-a.me-1))
		}
	case 9:
		if a.me+1 < authorFunctions { // through the table; its first type is that of the function
			return code(next(), num(int32(a.me+1+a.IntN(authorFunctions-a.me-1))), opCallIndirect, authorFirst, 0)
		}
	case 10:
		return code(next(), opLocalTee, a.local())
	}
	return code(next(), 0xac, num64(a.Int64()), 0x7e, 0xa7) // extend, multiply, wrap
}

// statement generates code that leaves nothing on the stack.
func (a *author) statement(depth int) []byte {
	some := func() (b []byte) {
		for range a.IntN(4) {
			b = append(b, a.statement(depth-1)...)
		}
		return b
	}
	value := func() []byte { return a.value(a.IntN(4)) }
	if depth <= 0 {
		return code(value(), opLocalSet, a.local())
	}
	switch a.IntN(12) {
	case 0:
		return code(opBlock, emptyBlockType, a.inside(1, some), opEnd)
	case 1: // a loop ends when global 0 is used up
		spent := code(opGlobalGet, 0, num(1), opI32Sub, opGlobalSet, 0, opGlobalGet, 0, num(0), opI32LtS, opIf,
			emptyBlockType, value(), opReturn, opEnd)
		return code(opLoop, emptyBlockType, spent, a.inside(1, some), a.inside(1, value), opBrIf, 0, opEnd)
	case 2:
		return code(value(), opIf, emptyBlockType, a.inside(1, some), opEnd)
	case 3:
		return code(value(), opIf, emptyBlockType, a.inside(1, some), opElse, a.inside(1, some), opEnd)
	case 4:
		if a.labels > 0 {
			return code(value(), opBrIf, a.IntN(a.labels))
		}
	case 5: // code after a jump is unreachable, but must still be valid
		if a.labels > 0 {
			return code(opBlock, emptyBlockType, opBr, a.IntN(a.labels+1), a.inside(1, some), opEnd)
		}
	case 6:
		if a.labels > 0 {
			return code(opBlock, emptyBlockType, value(), opBrTable, 2, a.IntN(a.labels+1), a.IntN(a.labels+1),
				a.IntN(a.labels+1), opEnd)
		}
	case 7:
		return code(value(), opIf, emptyBlockType, value(), opReturn, opEnd)
	case 8:
		return code(value(), num(0xfff8), opI32And, value(), store32, 2, a.IntN(100))
	case 9:
		return code(value(), num(0xfff), opI32And, value(), value(), num(0xfff), opI32And, opMisc, miscMemoryFill, 0)
	case 10:
		return code(value(), num(0x7fff), opI32And, value(), num(0x7fff), opI32And, value(), num(0xfff), opI32And,
			opMisc, miscMemoryCopy, 0, 0)
	case 11:
		return code(value(), num(1), opI32And, opMemoryGrow, 0, opDrop)
	}
	return code(value(), opDrop, opLocalGet, a.local(), opLocalSet, a.local())
}

func (a *author) module() *asm {
	m := hookModule(code(num(7), opCall, authorFirst, 0xac))
	m.nGlobals, m.globals = 1, code(typeI32, 1, num(200), opEnd)
	m.data = "some data to begin with"
	for a.me = range authorFunctions {
		var body []byte
		for range 4 {
			body = append(body, a.statement(4)...)
		}
		m.functions = append(m.functions, asmFunction{
			functionSignature{valueTypeI32, valueTypeI32}, strings.Repeat(valueTypeI32, authorLocals-1),
			append(body, a.value(2)...),
		})
		m.table = append(m.table, authorFirst+a.me)
	}
	return m
}

// TestMeteringPreservesBehavior checks that a module behaves the same with and without step
// counting.
func TestMeteringPreservesBehavior(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig().WithMemoryLimitPages(maxWasmPages))
	defer r.Close(ctx)
	if err := registerHostFunctions(ctx, r); err != nil {
		t.Fatal(err)
	}
	trapped := 0
	changed := 0
	for seed := range uint64(60) {
		file := (&author{Rand: rand.New(rand.NewPCG(seed, 1))}).module().bytes()
		original, err := r.InstantiateWithConfig(ctx, file, wazero.NewModuleConfig().WithName(""))
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		original.Memory().WriteByte(bufferAt, emptyOptionsMsgPack[0]) // as the router has written its settings
		i, _ := load(t, file, "")
		i.setStepLimit(maxInitSteps)
		want, errWant := original.ExportedFunction("kb_message").Call(ctx, 0)
		got, errGot := i.callWasmFunction(i.messageFunc, 0)
		switch {
		case (errWant == nil) != (errGot == nil):
			t.Fatalf("seed %d: %v, without counting %v", seed, errGot, errWant)
		case errWant != nil:
			trapped++
			if reason, _, _ := strings.Cut(errGot.Error(), ", in "); !strings.Contains(errWant.Error(), reason) {
				t.Errorf("seed %d: %v, without counting %v", seed, errGot, errWant)
			}
		case want[0] != got:
			t.Errorf("seed %d: %d, without counting %d", seed, got, want[0])
		}
		before, _ := original.Memory().Read(0, original.Memory().Size())
		after, _ := i.memory.Read(0, i.memory.Size())
		if !bytes.Equal(before, after) {
			t.Errorf("seed %d: the memories differ", seed)
		}
		if len(before) != 2*wasmPageBytes || !bytes.HasPrefix(before, []byte("some data")) {
			changed++
		}
		original.Close(ctx)
	}
	if trapped < 3 || trapped > 45 || changed < 6 {
		t.Errorf("%d programs trapped and %d changed their memory, of 60: the test looks in the wrong place",
			trapped, changed)
	}
}
