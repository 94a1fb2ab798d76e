//go:build !slim

package plugin

import "encoding/binary"

// asm is a WebAssembly module that a test assembles. Its functions are numbered after the imported
// ones.
type asm struct {
	imports   []string
	functions []asmFunction
	globals   []byte // their sections' entries, one after the other
	nGlobals  int
	pages     int
	data      string // at address 0
	table     []int  // functions
	start     int    // a function, if above 0
	exports   map[string]int
	extra     []byte // an additional section after the others
}

type asmFunction struct {
	functionSignature
	locals string // types
	code   []byte // without the end
}

// code concatenates opcodes and numbers. Use one of the functions below for a number above 255 or
// below 0.
func code(parts ...any) (b []byte) {
	for _, p := range parts {
		switch p := p.(type) {
		case int:
			b = append(b, byte(p))
		case []byte:
			b = append(b, p...)
		case string:
			b = append(b, p...)
		}
	}
	return b
}

// num is an i32.const.
func num(n int32) []byte { return appendSigned([]byte{opI32Const}, int64(n)) }

// num64 is an i64.const.
func num64(n int64) []byte { return appendSigned([]byte{opI64Const}, n) }

func appendSigned(b []byte, n int64) []byte {
	for {
		low := byte(n & 0x7f)
		n >>= 7
		if (n == 0 && low&0x40 == 0) || (n == -1 && low&0x40 != 0) {
			return append(b, low)
		}
		b = append(b, low|0x80)
	}
}

func (a *asm) bytes() []byte {
	out := []byte("\x00asm\x01\x00\x00\x00")
	section := func(id byte, n int, content []byte) {
		if n > 0 {
			count := appendU32(nil, uint32(n))
			out = appendU32(append(out, id), uint32(len(count)+len(content)))
			out = append(append(out, count...), content...)
		}
	}
	var types, imports, functions, exports, bodies, elements []byte
	n := 0
	typeOf := func(s functionSignature) uint32 {
		types = appendName(appendName(append(types, 0x60), s.params), s.results)
		n++
		return uint32(n - 1)
	}
	for _, name := range a.imports {
		imports = appendU32(append(appendName(appendName(imports, "kb"), name), externKindFunction),
			typeOf(hostFunctions[name]))
	}
	for _, f := range a.functions {
		functions = appendU32(functions, typeOf(f.functionSignature))
		body := appendU32(nil, uint32(len(f.locals)))
		for i := range len(f.locals) {
			body = append(body, 1, f.locals[i])
		}
		body = append(append(body, f.code...), opEnd)
		bodies = append(appendU32(bodies, uint32(len(body))), body...)
	}
	for name, f := range a.exports {
		exports = appendU32(append(appendName(exports, name), externKindFunction), uint32(f))
	}
	exports = append(appendName(exports, "memory"), externKindMemory, 0)
	for _, f := range a.table {
		elements = appendU32(elements, uint32(f))
	}
	section(secType, n, types)
	section(secImport, len(a.imports), imports)
	section(secFunction, len(a.functions), functions)
	if len(a.table) > 0 {
		section(secTable, 1, appendU32([]byte{typeFuncref, 0}, uint32(len(a.table))))
	}
	section(secMemory, 1, appendU32([]byte{0}, uint32(max(1, a.pages))))
	section(secGlobal, a.nGlobals, a.globals)
	section(secExport, len(a.exports)+1, exports)
	if a.start > 0 {
		out = append(out, secStart, 1, byte(a.start))
	}
	if len(a.table) > 0 {
		section(secElement, 1, append(appendU32([]byte{0, opI32Const, 0, opEnd}, uint32(len(a.table))), elements...))
	}
	section(secCode, len(a.functions), bodies)
	if a.data != "" {
		section(secData, 1, appendName([]byte{0, opI32Const, 0, opEnd}, a.data))
	}
	return append(out, a.extra...)
}

// bufferAt is the address of the buffer in the plugins that judge builds. The test's data is below
// it.
const bufferAt = 4096

// hookModule returns a plugin whose function kb_message has this code. Its only argument is the
// length of the message. The router's functions have the numbers 0 (log), 1 (now) and 2 (count),
// and those in more begin at 7.
func hookModule(message []byte, more ...asmFunction) *asm {
	a := &asm{
		imports: []string{"log", "now", "count"},
		functions: []asmFunction{
			{functionSignature{"", valueTypeI32}, "", code(num(ABIVersion))},
			{functionSignature{valueTypeI32, valueTypeI32}, "", code(num(bufferAt))},
			{functionSignature{valueTypeI32, valueTypeI64}, "", code(num64(0))},
			{functionSignature{valueTypeI32, valueTypeI64}, valueTypeI32 + valueTypeI32 + valueTypeI64, message},
		},
		exports: map[string]int{"kb_abi": 3, "kb_buffer": 4, "kb_init": 5, "kb_message": 6},
		pages:   2,
	}
	a.functions = append(a.functions, more...)
	return a
}

// answer returns code that pushes a verdict, whose text of the given length is in the buffer.
func answer(verdict, length int) []byte { return num64(int64(verdict)<<32 | int64(length)) }

// storeText returns code that writes a text of up to 8 bytes into the buffer.
func storeText(at int, text string) []byte {
	var b [8]byte
	copy(b[:], text)
	return code(num(int32(bufferAt+at)), num64(int64(binary.LittleEndian.Uint64(b[:]))), 0x37, 0, 0)
}
