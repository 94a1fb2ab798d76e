//go:build !slim

package plugin

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The limits of a module.
const (
	maxCodeBytes     = 1 << 20 // the total size of all function bodies
	maxFunctionBytes = 128 << 10
	maxFunctions     = 10_000
	maxLocals        = 2_000 // the most local variables in one function
	// maxSquaredBranchSum limits the sum, over all functions, of the square of the function's
	// branch count. Compilation time is proportional to that sum.
	maxSquaredBranchSum = 40_000_000
	maxTableEntries     = 10_000
	wasmPageBytes       = 64 << 10
	maxWasmPages        = 256
)

// The ids of sections, export kinds and value types in the binary format.
const (
	secCustom, secType, secImport, secFunction, secTable, secMemory, secGlobal = 0, 1, 2, 3, 4, 5, 6
	secExport, secStart, secElement, secCode, secData, secDataCount            = 7, 8, 9, 10, 11, 12

	externKindFunction, externKindTable, externKindMemory, externKindGlobal = 0, 1, 2, 3

	typeI32, typeI64, typeF32, typeF64, typeFuncref = 0x7f, 0x7e, 0x7d, 0x7c, 0x70
)

// functionSignature is a function type. Each string has one byte per value type.
type functionSignature struct{ params, results string }

const valueTypeI32, valueTypeI64 = string(rune(typeI32)), string(rune(typeI64))

type export struct {
	name       string
	externKind byte
	index      int
}

// elementSegment is an element segment, which fills part of a table with functions.
type elementSegment struct {
	header          []byte // the encoded segment up to its list of functions
	functionIndexes []int
}

type global struct {
	valueType byte
	isMutable bool
}

// module is a parsed WebAssembly file. sections holds the original bytes, so that metering can copy
// the sections that it does not change.
type module struct {
	sections              [secDataCount + 1][]byte
	types                 []functionSignature
	importedFunctionNames []string // the names of the imported host functions
	typeIndexByFunction   []int    // the type index of each function, the imported ones first
	globals               []global
	exports               []export
	functionBodies        [][]byte
	elements              []elementSegment
	functionNames         []string // the names of the functions, for messages about traps
	startFunctionIndex    int      // the index of the module's start function, or -1
	// minMemoryPages and maxMemoryPages are the initial and the maximum size of the module's
	// memory, in pages.
	minMemoryPages, maxMemoryPages int
}

// hostFunctions lists the functions that plugins may import from the module kb.
var hostFunctions = map[string]functionSignature{
	"log":   {valueTypeI32 + valueTypeI32, ""},
	"now":   {"", valueTypeI64},
	"count": {valueTypeI32 + valueTypeI32 + valueTypeI64, ""},
}

// requiredExports lists the functions that every plugin must export.
var requiredExports = map[string]functionSignature{
	"kb_abi":     {"", valueTypeI32},
	"kb_buffer":  {valueTypeI32, valueTypeI32},
	"kb_init":    {valueTypeI32, valueTypeI64},
	"kb_message": {valueTypeI32, valueTypeI64},
}

var errNotWasm = errors.New("not a WebAssembly module")

// parseModule parses a WebAssembly module and validates it enough to rewrite it safely. It also
// checks the element counts in the file, because the wazero runtime does not.
func parseModule(file []byte) (*module, error) {
	switch {
	case builtByGo(file): // checked first, because a Go module also fails the checks below, with misleading advice
		return nil, errBuiltByGo
	case len(file) > MaxModuleBytes:
		return nil, fmt.Errorf("the file has %d bytes, but the limit is %d: "+
			"optimize for size and strip debug information", len(file), MaxModuleBytes)
	case !bytes.HasPrefix(file, []byte("\x00asm")) || len(file) < 8:
		return nil, errNotWasm
	case !bytes.Equal(file[4:8], []byte{1, 0, 0, 0}):
		return nil, errors.New("the file is a WebAssembly component or has an unsupported version: " +
			"plugins must be core modules (in Rust, use the target wasm32-unknown-unknown)")
	}

	m := &module{startFunctionIndex: -1, minMemoryPages: -1}
	r := &binaryReader{data: file, offset: 8}
	lastSectionOrder := 0
	for r.err == nil && r.remainingBytes() > 0 {
		id := int(r.readByte())
		size := r.readSizeOrIndex()
		start := r.offset
		r.readBytes(size)
		if r.err != nil {
			break
		}

		section := &binaryReader{data: file[:r.offset], offset: start}
		if id == secCustom {
			if section.readName() == "name" {
				m.readFunctionNames(section)
			}
			continue // other custom sections are ignored, even if they are malformed
		}

		if id > secDataCount || sectionPosition(id) <= lastSectionOrder {
			r.fail("section %d is unknown or out of order", id)
			break
		}
		lastSectionOrder = sectionPosition(id)

		m.sections[id] = section.data[start:]
		m.readSection(id, section)
		if section.err == nil && section.remainingBytes() > 0 {
			section.fail("section %d is longer than its contents", id)
		}
		r.err = section.err
	}
	if r.err != nil {
		return nil, r.err
	}

	return m, m.validate()
}

// sectionPosition returns a section's position in the file. The data count section precedes the
// code section.
func sectionPosition(id int) int {
	switch id {
	case secDataCount:
		return secCode
	case secCode, secData:
		return id + 1
	}
	return id
}

func (m *module) readSection(id int, r *binaryReader) {
	switch id {
	case secDataCount:
		r.readU32()
		return
	case secStart:
		m.startFunctionIndex = r.readSizeOrIndex()
		return
	}

	n := r.readVectorLength()
	if (id == secFunction && n > maxFunctions) || (id == secCode && len(m.sections[id]) > maxCodeBytes) {
		r.fail("the module is too large: the limits are %d functions and %d bytes of code", maxFunctions, maxCodeBytes)
	}

	for i := 0; i < n && r.err == nil; i++ {
		switch id {
		case secType:
			m.readType(r)
		case secImport:
			m.readImport(r)
		case secFunction:
			m.typeIndexByFunction = append(m.typeIndexByFunction, m.readTypeIndex(r))
		case secTable:
			m.readTable(r)
		case secMemory:
			m.readMemory(r)
		case secGlobal:
			g := global{readValueType(r), r.readByte() == 1}
			skipConstantExpression(r)
			m.globals = append(m.globals, g)
		case secExport:
			m.exports = append(m.exports, export{r.readName(), r.readByte(), r.readSizeOrIndex()})
		case secElement:
			m.readElementSegment(r)
		case secCode:
			m.functionBodies = append(m.functionBodies, r.readBytes(r.readSizeOrIndex()))
		case secData:
			if flags := r.readU32(); flags == 2 {
				r.readU32()
			} else if flags != 0 {
				r.fail("the module has passive data segments: compile without threads")
			}
			skipConstantExpression(r)
			r.readBytes(r.readSizeOrIndex())
		}
	}
}

func readValueType(r *binaryReader) byte {
	t := r.readByte()
	if t < typeF64 || t > typeI32 {
		r.fail("unsupported value type 0x%x: compile without SIMD and reference types", t)
	}
	return t
}

func readValueTypes(r *binaryReader) string {
	types := make([]byte, r.readVectorLength())
	for i := range types {
		types[i] = readValueType(r)
	}
	return string(types)
}

// skipConstantExpression skips the constant expression of an initializer.
func skipConstantExpression(r *binaryReader) {
	switch op := r.readByte(); op {
	case opI32Const:
		r.skipSignedLEB128(5)
	case opI64Const:
		r.skipSignedLEB128(10)
	case opF32Const:
		r.readBytes(4)
	case opF64Const:
		r.readBytes(8)
	default:
		r.fail("an initializer is not a constant (0x%x): compile without position-independent code", op)
	}

	if r.readByte() != opEnd {
		r.fail("an initializer is not a single constant")
	}
}

func (m *module) readType(r *binaryReader) {
	if form := r.readByte(); form != 0x60 {
		r.fail("0x%x is not a function type", form)
	}
	m.types = append(m.types, functionSignature{readValueTypes(r), readValueTypes(r)})
}

func (m *module) readTypeIndex(r *binaryReader) int {
	t := r.readSizeOrIndex()
	if t >= len(m.types) {
		r.fail("unknown type %d", t)
		return 0
	}
	return t
}

func (m *module) readImport(r *binaryReader) {
	moduleName := r.readName()
	name := r.readName()
	kind := r.readByte()

	want, known := hostFunctions[name]
	switch {
	case r.err != nil:
		return
	case strings.HasPrefix(moduleName, "wasi"), moduleName == "gojs":
		r.fail("the module imports %s.%s, but plugins have no access to files, clocks or the network: "+
			"compile for a freestanding target (wasm32-unknown-unknown in Rust, wasm-unknown in TinyGo)",
			moduleName, name)
	case kind == externKindMemory:
		r.fail("the module imports its memory: it must export its own")
	case moduleName != "kb" || kind != externKindFunction || !known:
		r.fail("the module imports %s.%s, but the router provides only kb.log, kb.now and kb.count", moduleName, name)
	}

	t := m.readTypeIndex(r)
	if r.err == nil && m.types[t] != want {
		r.fail("the module imports kb.%s as %v, but its signature is %v", name, m.types[t], want)
	}

	m.importedFunctionNames = append(m.importedFunctionNames, name)
	m.typeIndexByFunction = append(m.typeIndexByFunction, t)
}

// readLimits reads the minimum and maximum size of a memory or table. The maximum is -1 if there is
// none.
func readLimits(r *binaryReader) (minimum, maximum int) {
	flags := r.readByte()
	minimum = r.readSizeOrIndex()
	maximum = -1
	if flags == 1 {
		maximum = r.readSizeOrIndex()
	}

	if flags > 1 || (maximum >= 0 && maximum < minimum) {
		r.fail("a memory or table is shared, is 64-bit, or has invalid limits")
	}
	return minimum, maximum
}

func (m *module) readTable(r *binaryReader) {
	if r.readByte() != typeFuncref {
		r.fail("a table has an element type other than funcref")
	}
	if minimum, _ := readLimits(r); minimum > maxTableEntries {
		r.fail("a table has %d entries, but the limit is %d", minimum, maxTableEntries)
	}
}

func (m *module) readMemory(r *binaryReader) {
	if m.minMemoryPages >= 0 {
		r.fail("the module has more than one memory")
	}

	m.minMemoryPages, m.maxMemoryPages = readLimits(r)
	if m.maxMemoryPages < 0 || m.maxMemoryPages > maxWasmPages {
		m.maxMemoryPages = maxWasmPages
	}
	if m.minMemoryPages > maxWasmPages {
		r.fail("the module's initial memory is %d KiB, but the limit is %d KiB", m.minMemoryPages*64, maxWasmPages*64)
	}
}

func (m *module) readElementSegment(r *binaryReader) {
	start := r.offset
	switch flags := r.readU32(); flags {
	case 0:
		skipConstantExpression(r)
	case 2:
		r.readU32()
		skipConstantExpression(r)
		r.readByte()
	default:
		r.fail("unsupported element segment (flags %d)", flags)
	}

	e := elementSegment{header: r.bytesSince(start), functionIndexes: make([]int, r.readVectorLength())}
	for i := range e.functionIndexes {
		e.functionIndexes[i] = r.readSizeOrIndex()
	}
	m.elements = append(m.elements, e)
}

// readFunctionNames reads the function names from the name section. If it is malformed, traps are
// reported without names.
func (m *module) readFunctionNames(r *binaryReader) {
	for r.err == nil && r.remainingBytes() > 0 {
		subsectionID := r.readByte()
		content := &binaryReader{data: r.readBytes(r.readSizeOrIndex())}
		if subsectionID != 1 {
			continue
		}

		names := make([]string, min(content.readVectorLength(), maxFunctions))
		for range names {
			i := content.readSizeOrIndex()
			name := content.readName()
			if i < len(names) {
				names[i] = name
			}
		}
		if content.err == nil {
			m.functionNames = names
		}
	}
}

// validate returns an error if the module is inconsistent or lacks an export that plugins must
// have.
func (m *module) validate() error {
	switch {
	case len(m.functionBodies) != len(m.typeIndexByFunction)-len(m.importedFunctionNames):
		return errors.New("the function and code sections have different lengths")
	case m.startFunctionIndex >= len(m.typeIndexByFunction) ||
		(m.startFunctionIndex >= 0 && m.types[m.typeIndexByFunction[m.startFunctionIndex]] != functionSignature{}):
		return errors.New("the start function must exist and have no parameters or results")
	}

	var missing []string
	for name, want := range requiredExports {
		e := m.findExport(name, externKindFunction)
		if e == nil {
			missing = append(missing, name)
		} else if got := m.types[m.typeIndexByFunction[e.index]]; got != want {
			return fmt.Errorf("%s has the signature %v, but must have %v", name, got, want)
		}
	}
	if m.minMemoryPages < 0 || m.findExport("memory", externKindMemory) == nil {
		missing = append(missing, "memory")
	}

	if len(missing) > 0 {
		slices.Sort(missing)
		return fmt.Errorf("the module does not export %s, which every plugin must export", strings.Join(missing, ", "))
	}
	return nil
}

// findExport returns the export with that name and kind, or nil.
func (m *module) findExport(name string, kind byte) *export {
	for i := range m.exports {
		e := &m.exports[i]
		if e.name != name || e.externKind != kind {
			continue
		}
		if kind != externKindFunction || e.index < len(m.typeIndexByFunction) {
			return e
		}
	}
	return nil
}

func (s functionSignature) String() string {
	list := func(types string) string {
		var names []string
		for _, t := range []byte(types) {
			names = append(names, map[byte]string{typeI32: "i32", typeI64: "i64", typeF32: "f32", typeF64: "f64"}[t])
		}
		return "(" + strings.Join(names, ", ") + ")"
	}
	return list(s.params) + " → " + list(s.results)
}
