//go:build !slim

package plugin

import (
	"encoding/binary"
	"fmt"
	"strconv"
)

// The code of a plugin cannot be interrupted: neither Go's scheduler nor its collector of garbage gets a turn before it returns. So the code
// itself counts its steps. Two globals are added to the module, and an imported function, kb:more. The router sets the globals before each call:
//
//   - steps goes down with each straight run of instructions, and with the length of what is filled, copied or grown.
//   - stack goes down with each call of a function, by what the frame of the caller may take, and up again when the function returns.
//
// Each function and each round of a loop begins by looking at both. Below zero it calls kb:more, which lets Go do its work, and gives more steps or
// ends the call. What a function may do between two looks is bounded by its length, and that of all functions that wait for it by the stack.
// More looks would cost more than time: a compiler needs the square of the branches that a function has.
//
// All globals that can change are exported, so that the router can put an instance back into the state after kb_init.
const (
	moreImport  = "kb:more"
	stepsGlobal = "kb:steps"
	stackGlobal = "kb:stack"
	startExport = "kb:start"
	stateGlobal = "kb:global" // and its index
)

// Opcodes that the counting has to know.
const (
	opUnreachable, opBlock, opLoop, opIf, opElse, opEnd       = 0x00, 0x02, 0x03, 0x04, 0x05, 0x0b
	opBr, opBrIf, opBrTable, opReturn, opCall, opCallIndirect = 0x0c, 0x0d, 0x0e, 0x0f, 0x10, 0x11
	opDrop, opSelect, opSelectTyped                           = 0x1a, 0x1b, 0x1c
	opLocalGet, opLocalSet, opLocalTee                        = 0x20, 0x21, 0x22
	opGlobalGet, opGlobalSet                                  = 0x23, 0x24
	opI32Load, opI64Store32, opMemorySize, opMemoryGrow       = 0x28, 0x3e, 0x3f, 0x40
	opI32Const, opI64Const, opF32Const, opF64Const            = 0x41, 0x42, 0x43, 0x44
	opI32Eqz, opI32LtS, opI32Add, opI32Sub, opI32And, opI32Or = 0x45, 0x48, 0x6a, 0x6b, 0x71, 0x72
	opI32Shl, opI32ShrU, opI64Extend32S, opMisc               = 0x74, 0x76, 0xc4, 0xfc
	miscTruncLast, miscMemoryCopy, miscMemoryFill             = 7, 10, 11

	blockEmpty = 0x40
)

// What things cost in steps. A step takes about a nanosecond at most, unless the caches miss or the code is interpreted.
const (
	costRun     = 3 // the counting itself
	costMemory  = 2
	costDivide  = 10
	costCall    = 10
	costImport  = 100
	costLong    = 100 // to fill, copy or grow nothing
	lengthShift = 3   // 8 bytes that are filled or copied: 1
	pageShift   = 12  // a page of memory that grows: 4096

	// frameMin is what each frame on the stack costs in words of 8 bytes, beside its locals and values.
	frameMin = 64
)

// costs of the instructions that are more than a step.
var costs = func() (c [256]byte) {
	for op := opI32Load; op <= opI64Store32; op++ {
		c[op] = costMemory
	}
	for _, op := range []byte{0x6d, 0x6e, 0x6f, 0x70, 0x7f, 0x80, 0x81, 0x82, 0x91, 0x95, 0x9f, 0xa3} { // div, rem, sqrt
		c[op] = costDivide
	}
	c[opCall], c[opCallIndirect] = costCall, costCall
	return c
}()

// metered writes the module anew, with the counting in it.
func (m *module) metered() ([]byte, error) {
	out := []byte("\x00asm\x01\x00\x00\x00")
	section := func(id byte, content []byte) {
		if len(content) > 0 {
			out = appendU32(append(out, id), uint32(len(content)))
			out = append(out, content...)
		}
	}
	code, err := m.code()
	if err != nil {
		return nil, err
	}
	section(secType, appendEntries(m.sections[secType], len(m.types), "\x60\x00\x00"))
	more := string(appendU32(append(appendName(appendName(nil, "kb"), moreImport), kindFunction), uint32(len(m.types))))
	section(secImport, appendEntries(m.sections[secImport], len(m.imports), more))
	section(secFunction, m.sections[secFunction])
	section(secTable, m.sections[secTable])
	section(secMemory, appendU32(appendU32([]byte{1, 1}, uint32(m.memoryMin)), uint32(m.memoryMax)))
	const zero = "\x7f\x01\x41\x00\x0b" // a mutable i32
	section(secGlobal, appendEntries(m.sections[secGlobal], len(m.globals), zero, zero))
	section(secExport, m.exportSection())
	section(secElement, m.elementSection())
	section(secCode, code)
	section(secData, m.sections[secData])
	section(secCustom, m.nameSection())
	return out, nil
}

// appendEntries adds entries to a section that has n.
func appendEntries(old []byte, n int, entries ...string) []byte {
	b := appendU32(nil, uint32(n+len(entries)))
	if len(old) > 0 {
		r := &reader{b: old}
		r.u32()
		b = append(b, old[r.at:]...)
	}
	for _, e := range entries {
		b = append(b, e...)
	}
	return b
}

// moved is the number of a function in the new module, where one more is imported.
func (m *module) moved(function int) uint32 {
	if function >= len(m.imports) {
		function++
	}
	return uint32(function)
}

func (m *module) elementSection() []byte {
	b := appendU32(nil, uint32(len(m.elements)))
	for _, e := range m.elements {
		b = appendU32(append(b, e.where...), uint32(len(e.functions)))
		for _, f := range e.functions {
			b = appendU32(b, m.moved(f))
		}
	}
	return b
}

func (m *module) nameSection() []byte {
	b := appendU32(nil, uint32(len(m.names)))
	for i, name := range m.names {
		b = appendName(appendU32(b, m.moved(i)), name)
	}
	return append(appendU32(append(appendName(nil, "name"), 1), uint32(len(b))), b...)
}

func (m *module) exportSection() []byte {
	all := m.exports
	add := func(name string, kind byte, index int) { all = append(all, export{name, kind, index}) }
	add(stepsGlobal, kindGlobal, m.stepsIndex())
	add(stackGlobal, kindGlobal, m.stackIndex())
	for i, g := range m.globals {
		if g.mutable {
			add(stateGlobal+strconv.Itoa(i), kindGlobal, i)
		}
	}
	if m.start >= 0 {
		add(startExport, kindFunction, m.start)
	}
	b := appendU32(nil, uint32(len(all)))
	for _, e := range all {
		index := uint32(e.index)
		if e.kind == kindFunction {
			index = m.moved(e.index)
		}
		b = appendU32(append(appendName(b, e.name), e.kind), index)
	}
	return b
}

func (m *module) stepsIndex() int { return len(m.globals) }

func (m *module) stackIndex() int { return len(m.globals) + 1 }

func (m *module) code() ([]byte, error) {
	out := appendU32(nil, uint32(len(m.bodies)))
	var body []byte
	work := 0
	for i, old := range m.bodies {
		f := function{module: m, reader: reader{b: old}, out: body[:0]}
		f.rewrite(m.types[m.functions[len(m.imports)+i]])
		if work += f.branches * f.branches; f.err == nil && work > workMax {
			f.fail("the code has too many branches to compile in a few seconds: this function has %d; split large functions", f.branches)
		}
		if f.err != nil {
			return nil, fmt.Errorf("function %d: %w", len(m.imports)+i, f.err)
		}
		body = f.out
		out = append(appendU32(out, uint32(len(body))), body...)
	}
	return out, nil
}

// function is one on its way into the new module.
type function struct {
	*module
	reader
	out    []byte
	locals int // with the parameters; behind them stands one that the counting uses
	frame  int // what a frame of it may take on the stack
	// charge is where the steps of this straight run are to be written, 0 before its first instruction. steps are those so far.
	charge, steps int
	loop          bool // the run is the first of a loop
	branches      int  // weighed by the time that each takes the compiler
}

func (f *function) rewrite(t signature) {
	if len(f.b) > bodyMax {
		f.fail("a function has %d bytes, but the limit is %d", len(f.b), bodyMax)
		return
	}
	groups := f.count()
	start := f.at
	f.locals = len(t.params)
	for range groups {
		n := f.u32()
		if valueType(&f.reader); n > localsMax || f.locals+int(n) > localsMax {
			f.fail("a function has more than %d local variables", localsMax)
			return
		}
		f.locals += int(n)
	}
	f.out = append(appendU32(f.out, uint32(groups+1)), f.since(start)...)
	f.out = append(f.out, 1, typeI32)
	// No instruction leaves more than one value on the stack, but for calls; a value takes two bytes to make.
	f.frame = frameMin + f.locals + f.left()/2
	f.look(opGlobalGet, f.stackIndex(), opI32Or)
	for depth := 1; depth > 0 && f.err == nil; {
		switch f.instruction() {
		case opBlock, opLoop, opIf:
			depth++
		case opEnd:
			depth--
		}
	}
	if f.err == nil && f.left() > 0 {
		f.fail("a function has code after its end")
	}
}

// instruction copies the next instruction, with what has to be counted in front of it.
func (f *function) instruction() byte {
	at := f.at
	op := f.byte()
	call, long := -1, false // the index of a function; whether the length on the stack has a price
	switch {
	case op == opUnreachable, op == 0x01, op == opElse, op == opEnd, op == opReturn, op == opDrop, op == opSelect, op >= opI32Eqz && op <= opI64Extend32S:
	case op == opBlock, op == opLoop, op == opIf:
		f.skipSigned(5)
	case op == opBr, op == opBrIf:
		f.u32()
	case op == opBrTable:
		for range f.count() + 1 {
			f.u32()
		}
	case op == opCall:
		call = f.number()
	case op == opCallIndirect:
		f.u32()
		f.u32()
		call = len(f.functions)
	case op == opSelectTyped:
		valueTypes(&f.reader)
	case op == opLocalGet, op == opLocalSet, op == opLocalTee:
		if l := f.u32(); int64(l) >= int64(f.locals) {
			f.fail("unknown local variable %d", l)
		}
	case op == opGlobalGet, op == opGlobalSet:
		if g := f.u32(); int64(g) >= int64(len(f.globals)) {
			f.fail("unknown global %d", g)
		}
	case op >= opI32Load && op <= opI64Store32:
		f.u32()
		f.u32()
	case op == opMemorySize:
		f.byte()
	case op == opMemoryGrow:
		f.byte()
		long = true
	case op == opI32Const:
		f.skipSigned(5)
	case op == opI64Const:
		f.skipSigned(10)
	case op == opF32Const:
		f.take(4)
	case op == opF64Const:
		f.take(8)
	case op == opMisc:
		long = f.misc()
	default:
		f.fail("instruction 0x%02x is not allowed in plugins: compile without SIMD, threads, exceptions, tail calls and reference types", op)
	}
	if f.err != nil {
		return opEnd
	}
	switch op {
	case opBlock, opIf, opElse, opBrIf:
		f.branches++
	case opLoop:
		f.branches += 10
	case opBrTable:
		f.branches += (f.at - at) / 4
	}
	if op != opElse && op != opEnd && op != opBlock && op != opLoop {
		f.step(max(1, int(costs[op])))
	}
	switch {
	case long:
		f.step(costLong)
		f.chargeLength(op)
	case call >= 0 && call < len(f.imports):
		f.step(costImport)
	case call >= 0:
		f.change(f.stackIndex(), opI32Sub, f.frame)
		if op == opCall {
			f.out = appendU32(append(f.out, op), f.moved(call))
		} else {
			f.out = append(f.out, f.since(at)...)
		}
		f.change(f.stackIndex(), opI32Add, f.frame)
		return op
	}
	f.out = append(f.out, f.since(at)...)
	switch op {
	case opLoop, opIf, opElse, opEnd, opBr, opBrIf, opBrTable, opReturn, opUnreachable:
		f.settle()
		f.loop = f.loop || op == opLoop
	}
	return op
}

// misc reads the rest of an instruction of two numbers, and says whether it has a length.
func (f *function) misc() bool {
	switch sub := f.u32(); {
	case sub <= miscTruncLast:
		return false
	case sub == miscMemoryCopy:
		f.byte()
		f.byte()
	case sub == miscMemoryFill:
		f.byte()
	default:
		f.fail("instruction 0xfc %d is not allowed: plugins cannot modify tables or use passive data segments", sub)
	}
	return true
}

// step adds to what the straight run costs. It is charged before the first instruction of the run.
func (f *function) step(n int) {
	if f.charge == 0 {
		f.charge, f.steps = f.change(f.stepsIndex(), opI32Sub, 0), costRun
		if f.loop {
			f.look()
			f.loop = false
		}
	}
	f.steps += n
}

// settle writes down what the run costs that ends here.
func (f *function) settle() {
	if f.charge > 0 {
		putFixed(f.out[f.charge:], f.steps)
	}
	f.charge, f.steps = 0, 0
}

// emit writes opcodes and numbers below 128, and the numbers of globals, which may be larger.
func (f *function) emit(parts ...int) {
	for _, p := range parts {
		f.out = appendU32(f.out, uint32(p))
	}
}

// change writes code that adds n to a global, or subtracts it. It returns where n stands.
func (f *function) change(global, op, n int) (at int) {
	f.emit(opGlobalGet, global, opI32Const)
	at = len(f.out)
	f.out = append(f.out, 0, 0, 0, 0, 0)
	putFixed(f.out[at:], n)
	f.emit(op, opGlobalSet, global)
	return at
}

// look writes code that asks for more if steps, or what more makes of it, is below zero.
func (f *function) look(more ...int) {
	f.emit(opGlobalGet, f.stepsIndex())
	f.emit(more...)
	f.emit(opI32Const, 0, opI32LtS, opIf, blockEmpty, opCall, len(f.imports), opEnd)
}

// chargeLength writes code that charges for a length, which lies on the stack and stays there. Memory that would grow by more than it may have
// does not grow, which costs nothing.
func (f *function) chargeLength(op byte) {
	f.emit(opLocalTee, f.locals, opGlobalGet, f.stepsIndex(), opLocalGet, f.locals)
	if op == opMemoryGrow {
		f.out = append(f.out, opI32Const, 0xff, 0x03, opI32And, opI32Const, pageShift, opI32Shl) // 511
	} else {
		f.emit(opI32Const, lengthShift, opI32ShrU)
	}
	f.emit(opI32Sub, opGlobalSet, f.stepsIndex())
	f.look()
}

// putFixed writes a number below 1<<28 in the 5 bytes that are kept free for it.
func putFixed(b []byte, n int) {
	binary.LittleEndian.PutUint32(b, uint32(n&0x7f|n>>7&0x7f<<8|n>>14&0x7f<<16|n>>21&0x7f<<24)|0x80808080)
	b[4] = 0
}
