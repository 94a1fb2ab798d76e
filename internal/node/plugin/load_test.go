//go:build !slim

package plugin

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// broken returns invalid modules and modules that are not plugins, with their expected errors.
func broken() map[string]string {
	with := func(change func(a *asm)) string {
		a := hookModule(num64(0))
		change(a)
		return string(a.bytes())
	}
	function := func(code []byte) string { return string(hookModule(code).bytes()) }
	all := map[string]string{
		"": "not a WebAssembly module",
		"\x7fELF\x02\x01\x01\x00\x00\x00\x00\x00": "not a WebAssembly module",
		"\x00asm\x0d\x00\x01\x00":                 "a WebAssembly component",
		"\x00asm\x01\x00\x00\x00":                 "does not export kb_abi, kb_buffer, kb_init, kb_message, memory",
		"\x00asm" + strings.Repeat("\x00",
			5<<20): "has 5242884 bytes, but the limit is 4194304",
		"\x00asm\x01\x00\x00\x00\x01\x06\xff\xff\xff\xff\x0f\x60":                           "element count 4294967295 exceeds",
		"\x00asm\x01\x00\x00\x00\x01\xff\xff\xff\xff\xff\x01":                               "integer encoding is too long",
		"\x00asm\x01\x00\x00\x00\x01\x05\x01":                                               "unexpected end of file",
		"\x00asm\x01\x00\x00\x00\x02\x23\x01\x16wasi_snapshot_preview1\x08fd_write\x00\x00": "imports wasi_snapshot_preview1.fd_write, but plugins have no access to files",
		with(func(a *asm) { a.extra = []byte{secType, 1, 0} }):                              "out of order",
		with(func(a *asm) {
			a.extra = []byte{99, 1, 0}
		}): "section 99 is unknown",
		with(func(a *asm) {
			a.pages = 257
		}): "initial memory is 16448 KiB, but the limit is 16384 KiB",
		with(func(a *asm) {
			a.functions[0].results = valueTypeI64
		}): "kb_abi has the signature () → (i64), but must have () → (i32)",
		with(func(a *asm) { a.functions[0].code = num(2) }): "ABI version 2",
		with(func(a *asm) {
			a.functions[0].code = code(opUnreachable)
		}): "kb_abi failed: unreachable",
		with(func(a *asm) {
			a.functions[1].code = num(-8)
		}): "kb_buffer did not provide a valid buffer of 4096 bytes",
		with(func(a *asm) {
			a.functions[1].code = num(4097)
		}): "kb_buffer did not provide a valid buffer of 4096 bytes",
		with(func(a *asm) {
			a.functions[2].code = forever()
		}): "failed with these settings: step limit exceeded",
		with(func(a *asm) {
			a.functions[2].code = code(storeText(0, "no good"), answer(1, 7))
		}): "rejected its settings: no good",
		with(func(a *asm) {
			a.functions[2].code = answer(1, -1)
		}): "rejected its settings",
		with(func(a *asm) {
			a.functions[3].locals = strings.Repeat(valueTypeI64, maxLocals+1)
		}): "more than 2000 local variables",
		with(func(a *asm) {
			a.data = strings.Repeat("x", 2*wasmPageBytes+1)
		}): "out of bounds memory access",
		with(func(a *asm) {
			delete(a.exports, "kb_init")
		}): "does not export kb_init",
		function(code(num64(0), opDrop)):                     "invalid function",
		function(code(opGlobalGet, 0, 0xac)):                 "unknown global 0",
		function(code(num(1<<30), opGlobalSet, 0, num64(0))): "unknown global 0",
		function(code(opLocalGet, 4,
			0xac)): "unknown local variable 4",
		function(code(opCall, 50, num64(0))): "invalid function",
		function(code(0xfd,
			12)): "instruction 0xfd is not allowed in plugins",
		function(code(num(0), num(0), num(0), opMisc, 8, 0, 0,
			num64(0))): "instruction 0xfc 8 is not allowed",
		function(code(strings.Repeat("\x03\x40", 1000), strings.Repeat("\x0b", 1000),
			num64(0))): "too many branches to compile in a few seconds",
		function([]byte(strings.Repeat("\x01", maxFunctionBytes))): "a function has 131",
	}
	// Go's linker marks its modules in two ways, and they may exceed the size limit.
	custom := func(name, content string) string {
		return string(appendName([]byte{secCustom}, string(appendName(nil, name))+content))
	}
	const head = "\x00asm\x01\x00\x00\x00"
	const wasi = "\x02\x23\x01\x16wasi_snapshot_preview1\x08fd_write\x00\x00"
	all[head+custom("go:buildid", "id")+wasi] = "built by the Go toolchain"
	all[head+wasi+custom("producers", "\x01\x0cprocessed-by\x01\x0eGo cmd/compile\x08go1.26.0")] = "TinyGo"
	all[head+custom("go:buildid", "id")+
		custom("name", strings.Repeat("\x00", MaxModuleBytes))] = "built by the Go toolchain"
	return all
}

func TestBrokenModules(t *testing.T) {
	for file, want := range broken() {
		p, err := Compile("test", []byte(file), nil)
		if err == nil {
			p.Close()
		}
		if err == nil || !strings.HasPrefix(err.Error(), "plugin test: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%.100q: %v, want %s", file, err, want)
		}
	}
}

// TestInvalidResultFailsOnlyThatMessage checks that an invalid result of a plugin fails the
// message, and that the next one is still evaluated.
func TestInvalidResultFailsOnlyThatMessage(t *testing.T) {
	for _, c := range [][]byte{
		answer(4, 0), answer(1, -1), answer(3, 1<<30), num64(-1), code(opUnreachable), code(num(-1), load64, 0, 0),
	} {
		// every second message gets an invalid result: variable 1 is 1 for it
		i, lines := load(t,
			hookModule(code(num(bufferAt), load32, 2, messageSessionOffset, num(1), opI32And, opIf, emptyBlockType, c,
				opReturn, opEnd, num64(0))).bytes(), "")
		for n := range uint64(6) {
			m := *message
			m.Session = n
			if v := i.Evaluate(&m); v.Failed != (n%2 == 1) {
				t.Errorf("%x: message %d: %+v %q", c, n, v, *lines)
			}
		}
	}
}

// FuzzLoad checks that no file makes the router panic or hang.
func FuzzLoad(f *testing.F) {
	for file := range broken() {
		if len(file) < 1<<16 {
			f.Add([]byte(file))
		}
	}
	for _, a := range hostile() {
		f.Add(a.bytes())
	}
	for seed := range uint64(20) {
		f.Add((&author{Rand: rand.New(rand.NewPCG(seed, 1))}).module().bytes())
	}
	rules, err := os.ReadFile("examples/rules/rules.wasm")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(rules)
	f.Fuzz(func(t *testing.T, file []byte) {
		p, err := Compile("fuzz", file, nil)
		if err != nil {
			return
		}
		defer p.Close()
		i, err := p.Instance(func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		defer i.Close()
		for range 2 {
			i.Evaluate(message)
		}
	})
}
