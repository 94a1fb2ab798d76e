//go:build !slim

package plugin

import (
	"bytes"
	"errors"
)

var errBuiltByGo = errors.New("the module was built by the Go toolchain and cannot run as a plugin: " +
	"Go's runtime needs a clock, random numbers and output from WASI or JavaScript, which plugins do not have. " +
	"Use Rust, AssemblyScript or C, or try TinyGo with -target=wasm-unknown (untested)")

// builtByGo reports whether the standard Go toolchain built the module. Go's linker adds a custom
// section named "go:buildid" (unless the build ID is empty), and writes "Go cmd/compile" into the
// section named "producers". TinyGo does neither.
func builtByGo(file []byte) bool {
	if !bytes.HasPrefix(file, []byte("\x00asm\x01\x00\x00\x00")) {
		return false
	}

	for r := (&binaryReader{data: file, offset: 8}); r.err == nil && r.remainingBytes() > 0; {
		id := r.readByte()
		section := &binaryReader{data: r.readBytes(r.readSizeOrIndex())}
		if id != secCustom {
			continue
		}

		name := section.readName()
		if name == "go:buildid" || (name == "producers" && bytes.Contains(section.data, []byte("Go cmd/compile"))) {
			return true
		}
	}
	return false
}
