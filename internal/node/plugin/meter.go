//go:build !slim

package plugin

import (
	"encoding/binary"
	"fmt"
	"strconv"
)

// A plugin's code cannot be preempted: neither Go's scheduler nor its garbage collector can run on
// that thread until it returns. The code is therefore rewritten to count its own steps. The module
// gets an imported function, kb:more, and two globals, which the router sets before each call:
//
//   - kb:steps decreases with each basic block, and with the length of memory that is filled,
//     copied or grown.
//   - kb:stack decreases by the caller's maximum frame size before each call, and increases again
//     after it.
//
// Each function begins by checking both globals, and each loop iteration by checking kb:steps. If
// one is negative, the code calls kb:more, which lets the Go runtime run, and then grants more
// steps or ends the call. The work between two checks is bounded by the function's length, and the
// work after it returns is bounded by the stack limit. More checks would slow down compilation,
// whose time is quadratic in a function's branches.
//
// All mutable globals are exported, so that the router can restore an instance to the state after
// kb_init.
const (
	refillStepsImportName = "kb:more"
	stepsGlobalName       = "kb:steps"
	stackGlobalName       = "kb:stack"
	startExportName       = "kb:start"
	mutableGlobalPrefix   = "kb:global" // the prefix of an exported mutable global's name; its index follows
)

// The opcodes that metering needs.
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
	lastTruncSatSubopcode, miscMemoryCopy, miscMemoryFill     = 7, 10, 11

	emptyBlockType = 0x40
)

// These constants are the costs of instructions in steps, the unit in which a plugin's execution is
// limited. A step takes at most about a nanosecond, unless it misses the CPU cache or the code is
// interpreted.
const (
	basicBlockCostSteps   = 3 // the cost of the metering code in each basic block
	memoryAccessCostSteps = 2
	divideCostSteps       = 10
	callCostSteps         = 10
	hostCallCostSteps     = 100
	bulkMemoryCostSteps   = 100 // the base cost of filling, copying or growing memory
	bulkLengthCostShift   = 3   // filling or copying memory costs one step per 8 bytes
	pageGrowthCostShift   = 12  // growing memory costs 4096 steps per page

	// frameOverheadWords is the size of a stack frame without its locals and operands, in 8-byte
	// words.
	frameOverheadWords = 64
)

// stepCostByOpcode holds the cost of each opcode that takes more than one step.
var stepCostByOpcode = func() (c [256]byte) {
	for op := opI32Load; op <= opI64Store32; op++ {
		c[op] = memoryAccessCostSteps
	}
	// div, rem, sqrt
	for _, op := range []byte{0x6d, 0x6e, 0x6f, 0x70, 0x7f, 0x80, 0x81, 0x82, 0x91, 0x95, 0x9f, 0xa3} {
		c[op] = divideCostSteps
	}
	c[opCall] = callCostSteps
	c[opCallIndirect] = callCostSteps
	return c
}()

// encodeWithMetering returns the module's binary with the metering code added.
func (m *module) encodeWithMetering() ([]byte, error) {
	out := []byte("\x00asm\x01\x00\x00\x00")
	appendSection := func(id byte, content []byte) {
		if len(content) > 0 {
			out = appendU32(append(out, id), uint32(len(content)))
			out = append(out, content...)
		}
	}

	code, err := m.meteredCodeSection()
	if err != nil {
		return nil, err
	}

	appendSection(secType, appendSectionEntries(m.sections[secType], len(m.types), "\x60\x00\x00"))
	refillImportEntry := string(appendU32(
		append(appendName(appendName(nil, "kb"), refillStepsImportName), externKindFunction), uint32(len(m.types))))
	appendSection(secImport,
		appendSectionEntries(m.sections[secImport], len(m.importedFunctionNames), refillImportEntry))
	appendSection(secFunction, m.sections[secFunction])
	appendSection(secTable, m.sections[secTable])
	appendSection(secMemory, appendU32(appendU32([]byte{1, 1}, uint32(m.minMemoryPages)), uint32(m.maxMemoryPages)))
	const zero = "\x7f\x01\x41\x00\x0b" // a mutable i32
	appendSection(secGlobal, appendSectionEntries(m.sections[secGlobal], len(m.globals), zero, zero))
	appendSection(secExport, m.exportSection())
	appendSection(secElement, m.elementSection())
	appendSection(secCode, code)
	appendSection(secData, m.sections[secData])
	appendSection(secCustom, m.nameSection())

	return out, nil
}

// appendSectionEntries returns a copy of a section that has n entries, with further entries added.
func appendSectionEntries(old []byte, n int, entries ...string) []byte {
	b := appendU32(nil, uint32(n+len(entries)))
	if len(old) > 0 {
		r := &binaryReader{data: old}
		r.readU32()
		b = append(b, old[r.offset:]...)
	}
	for _, e := range entries {
		b = append(b, e...)
	}
	return b
}

// meteredFunctionIndex converts a function's index in the original module to its index in the
// metered module, which has one more import.
func (m *module) meteredFunctionIndex(function int) uint32 {
	if function >= len(m.importedFunctionNames) {
		function++
	}
	return uint32(function)
}

func (m *module) elementSection() []byte {
	b := appendU32(nil, uint32(len(m.elements)))
	for _, e := range m.elements {
		b = appendU32(append(b, e.header...), uint32(len(e.functionIndexes)))
		for _, f := range e.functionIndexes {
			b = appendU32(b, m.meteredFunctionIndex(f))
		}
	}
	return b
}

func (m *module) nameSection() []byte {
	b := appendU32(nil, uint32(len(m.functionNames)))
	for i, name := range m.functionNames {
		b = appendName(appendU32(b, m.meteredFunctionIndex(i)), name)
	}
	return append(appendU32(append(appendName(nil, "name"), 1), uint32(len(b))), b...)
}

func (m *module) exportSection() []byte {
	all := m.exports
	add := func(name string, kind byte, index int) { all = append(all, export{name, kind, index}) }
	add(stepsGlobalName, externKindGlobal, m.stepsGlobalIndex())
	add(stackGlobalName, externKindGlobal, m.stackGlobalIndex())
	for i, g := range m.globals {
		if g.isMutable {
			add(mutableGlobalPrefix+strconv.Itoa(i), externKindGlobal, i)
		}
	}
	if m.startFunctionIndex >= 0 {
		add(startExportName, externKindFunction, m.startFunctionIndex)
	}

	b := appendU32(nil, uint32(len(all)))
	for _, e := range all {
		index := uint32(e.index)
		if e.externKind == externKindFunction {
			index = m.meteredFunctionIndex(e.index)
		}
		b = appendU32(append(appendName(b, e.name), e.externKind), index)
	}
	return b
}

func (m *module) stepsGlobalIndex() int { return len(m.globals) }

func (m *module) stackGlobalIndex() int { return len(m.globals) + 1 }

func (m *module) meteredCodeSection() ([]byte, error) {
	out := appendU32(nil, uint32(len(m.functionBodies)))
	var body []byte
	compileWork := 0
	for i, old := range m.functionBodies {
		f := functionRewriter{module: m, binaryReader: binaryReader{data: old}, output: body[:0]}
		f.rewriteFunction(m.types[m.typeIndexByFunction[len(m.importedFunctionNames)+i]])
		compileWork += f.weightedBranchCount * f.weightedBranchCount
		if f.err == nil && compileWork > maxSquaredBranchSum {
			f.fail("the code has too many branches to compile in a few seconds: "+
				"this function has %d; split large functions", f.weightedBranchCount)
		}
		if f.err != nil {
			return nil, fmt.Errorf("function %d: %w", len(m.importedFunctionNames)+i, f.err)
		}

		body = f.output
		out = append(appendU32(out, uint32(len(body))), body...)
	}
	return out, nil
}

// functionRewriter adds the metering code to one function.
type functionRewriter struct {
	*module
	binaryReader
	output []byte
	// the number of locals and parameters, which is also the index of the local that metering adds
	localCount int
	frameWords int // the maximum size of the function's stack frame, in 8-byte words
	// blockCostOffset is the offset in the output at which the cost of the current basic block will
	// be written, or 0 before the block's first instruction. blockCostSteps is the cost of that
	// block so far.
	blockCostOffset, blockCostSteps int
	startsLoop                      bool // the current basic block is the first of a loop
	weightedBranchCount             int  // the number of branches so far, weighted by their compilation time
}

func (f *functionRewriter) rewriteFunction(t functionSignature) {
	if len(f.data) > maxFunctionBytes {
		f.fail("a function has %d bytes, but the limit is %d", len(f.data), maxFunctionBytes)
		return
	}

	localGroupCount := f.readVectorLength()
	start := f.offset
	f.localCount = len(t.params)
	for range localGroupCount {
		n := f.readU32()
		readValueType(&f.binaryReader)
		if n > maxLocals || f.localCount+int(n) > maxLocals {
			f.fail("a function has more than %d local variables", maxLocals)
			return
		}
		f.localCount += int(n)
	}

	f.output = append(appendU32(f.output, uint32(localGroupCount+1)), f.bytesSince(start)...)
	f.output = append(f.output, 1, typeI32)

	// The frame size includes an upper bound for the operand stack: half the length of the code.
	// Apart from calls, no instruction pushes more than one value, and pushing a value takes at
	// least two bytes of code.
	f.frameWords = frameOverheadWords + f.localCount + f.remainingBytes()/2
	f.emitStepCheck(opGlobalGet, f.stackGlobalIndex(), opI32Or)

	for depth := 1; depth > 0 && f.err == nil; {
		switch f.rewriteInstruction() {
		case opBlock, opLoop, opIf:
			depth++
		case opEnd:
			depth--
		}
	}

	if f.err == nil && f.remainingBytes() > 0 {
		f.fail("a function has code after its end")
	}
}

// rewriteInstruction copies the next instruction, preceded by any metering code, and returns its
// opcode.
func (f *functionRewriter) rewriteInstruction() byte {
	at := f.offset
	op := f.readByte()

	calleeIndex := -1         // the index of the called function, or -1
	hasLengthOperand := false // whether the cost depends on a length operand
	switch {
	case op == opUnreachable, op == 0x01, op == opElse, op == opEnd, op == opReturn, op == opDrop, op == opSelect,
		op >= opI32Eqz && op <= opI64Extend32S:
		// These instructions have no immediate operands to read.
	case op == opBlock, op == opLoop, op == opIf:
		f.skipSignedLEB128(5)
	case op == opBr, op == opBrIf:
		f.readU32()
	case op == opBrTable:
		for range f.readVectorLength() + 1 {
			f.readU32()
		}
	case op == opCall:
		calleeIndex = f.readSizeOrIndex()
	case op == opCallIndirect:
		f.readU32()
		f.readU32()
		calleeIndex = len(f.typeIndexByFunction)
	case op == opSelectTyped:
		readValueTypes(&f.binaryReader)
	case op == opLocalGet, op == opLocalSet, op == opLocalTee:
		if l := f.readU32(); int64(l) >= int64(f.localCount) {
			f.fail("unknown local variable %d", l)
		}
	case op == opGlobalGet, op == opGlobalSet:
		if g := f.readU32(); int64(g) >= int64(len(f.globals)) {
			f.fail("unknown global %d", g)
		}
	case op >= opI32Load && op <= opI64Store32:
		f.readU32()
		f.readU32()
	case op == opMemorySize:
		f.readByte()
	case op == opMemoryGrow:
		f.readByte()
		hasLengthOperand = true
	case op == opI32Const:
		f.skipSignedLEB128(5)
	case op == opI64Const:
		f.skipSignedLEB128(10)
	case op == opF32Const:
		f.readBytes(4)
	case op == opF64Const:
		f.readBytes(8)
	case op == opMisc:
		hasLengthOperand = f.readPrefixedInstruction()
	default:
		f.fail("instruction 0x%02x is not allowed in plugins: "+
			"compile without SIMD, threads, exceptions, tail calls and reference types", op)
	}
	if f.err != nil {
		return opEnd
	}

	switch op {
	case opBlock, opIf, opElse, opBrIf:
		f.weightedBranchCount++
	case opLoop:
		f.weightedBranchCount += 10
	case opBrTable:
		f.weightedBranchCount += (f.offset - at) / 4
	}

	if op != opElse && op != opEnd && op != opBlock && op != opLoop {
		f.addBlockCost(max(1, int(stepCostByOpcode[op])))
	}

	switch {
	case hasLengthOperand:
		f.addBlockCost(bulkMemoryCostSteps)
		f.emitBulkMemoryCharge(op)
	case calleeIndex >= 0 && calleeIndex < len(f.importedFunctionNames):
		f.addBlockCost(hostCallCostSteps)
	case calleeIndex >= 0:
		f.emitGlobalAdjustment(f.stackGlobalIndex(), opI32Sub, f.frameWords)
		if op == opCall {
			f.output = appendU32(append(f.output, op), f.meteredFunctionIndex(calleeIndex))
		} else {
			f.output = append(f.output, f.bytesSince(at)...)
		}
		f.emitGlobalAdjustment(f.stackGlobalIndex(), opI32Add, f.frameWords)
		return op
	}
	f.output = append(f.output, f.bytesSince(at)...)

	switch op {
	case opLoop, opIf, opElse, opEnd, opBr, opBrIf, opBrTable, opReturn, opUnreachable:
		f.endBasicBlock()
		f.startsLoop = f.startsLoop || op == opLoop
	}
	return op
}

// readPrefixedInstruction reads the rest of an instruction with the prefix 0xfc, and reports
// whether it has a length operand.
func (f *functionRewriter) readPrefixedInstruction() bool {
	switch sub := f.readU32(); {
	case sub <= lastTruncSatSubopcode:
		return false
	case sub == miscMemoryCopy:
		f.readByte()
		f.readByte()
	case sub == miscMemoryFill:
		f.readByte()
	default:
		f.fail("instruction 0xfc %d is not allowed: plugins cannot modify tables or use passive data segments", sub)
	}
	return true
}

// addBlockCost adds n steps to the cost of the current basic block. The metering code charges that
// cost before the block's first instruction.
func (f *functionRewriter) addBlockCost(n int) {
	if f.blockCostOffset == 0 {
		f.blockCostOffset = f.emitGlobalAdjustment(f.stepsGlobalIndex(), opI32Sub, 0)
		f.blockCostSteps = basicBlockCostSteps
		if f.startsLoop {
			f.emitStepCheck()
			f.startsLoop = false
		}
	}
	f.blockCostSteps += n
}

// endBasicBlock ends the current basic block and fills in its cost.
func (f *functionRewriter) endBasicBlock() {
	if f.blockCostOffset > 0 {
		putPaddedLEB128(f.output[f.blockCostOffset:], f.blockCostSteps)
	}
	f.blockCostOffset = 0
	f.blockCostSteps = 0
}

// emitLEB128 appends each argument to the output as an unsigned LEB128 number. Opcodes and
// constants must be below 128, but indexes may be larger.
func (f *functionRewriter) emitLEB128(parts ...int) {
	for _, p := range parts {
		f.output = appendU32(f.output, uint32(p))
	}
}

// emitGlobalAdjustment writes code that adds n to a WebAssembly global or subtracts n from it,
// depending on the opcode op. It returns the offset of n in f.output, so that the caller can
// overwrite the value later.
func (f *functionRewriter) emitGlobalAdjustment(global, op, n int) (at int) {
	f.emitLEB128(opGlobalGet, global, opI32Const)
	at = len(f.output)
	f.output = append(f.output, 0, 0, 0, 0, 0)
	putPaddedLEB128(f.output[at:], n)
	f.emitLEB128(op, opGlobalSet, global)
	return at
}

// emitStepCheck writes code that calls the host function kb:more if the steps global is negative.
// The optional arguments are instructions to run before the comparison. A function's prologue uses
// them to check the stack global as well.
func (f *functionRewriter) emitStepCheck(extraCode ...int) {
	f.emitLEB128(opGlobalGet, f.stepsGlobalIndex())
	f.emitLEB128(extraCode...)
	f.emitLEB128(opI32Const, 0, opI32LtS, opIf, emptyBlockType, opCall, len(f.importedFunctionNames), opEnd)
}

// emitBulkMemoryCharge writes code that charges steps for a bulk memory instruction, in proportion
// to the length on top of the operand stack. The code leaves that length on the stack. For
// memory.grow only the low 9 bits of the page count are charged, because a larger request fails
// without doing any work.
func (f *functionRewriter) emitBulkMemoryCharge(op byte) {
	f.emitLEB128(opLocalTee, f.localCount, opGlobalGet, f.stepsGlobalIndex(), opLocalGet, f.localCount)
	if op == opMemoryGrow {
		// 0xff 0x03 is the mask 511 in LEB128
		f.output = append(f.output, opI32Const, 0xff, 0x03, opI32And, opI32Const, pageGrowthCostShift, opI32Shl)
	} else {
		f.emitLEB128(opI32Const, bulkLengthCostShift, opI32ShrU)
	}
	f.emitLEB128(opI32Sub, opGlobalSet, f.stepsGlobalIndex())
	f.emitStepCheck()
}

// putPaddedLEB128 writes a number below 1<<28 as LEB128 in exactly 5 bytes.
func putPaddedLEB128(b []byte, n int) {
	binary.LittleEndian.PutUint32(b, uint32(n&0x7f|n>>7&0x7f<<8|n>>14&0x7f<<16|n>>21&0x7f<<24)|0x80808080)
	b[4] = 0
}
