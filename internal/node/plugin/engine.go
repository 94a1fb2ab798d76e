//go:build !slim

package plugin

import (
	"reflect"
	"strings"
	_ "unsafe" // for go:linkname

	"github.com/tetratelabs/wazero"
)

// The WebAssembly runtime wazero has two engines: a compiler for amd64 and arm64, and an
// interpreter for other CPUs and for systems that forbid executable memory. A plugin must return
// the same verdicts on both. All limits are therefore enforced by code that meter.go inserts into
// the plugin, and none by an engine.

// newRuntimeConfig selects the engine. Tests replace it.
var newRuntimeConfig = wazero.NewRuntimeConfig

// maxInterpreterFrames is the limit on nested calls in wazero's interpreter. The default of 2,000
// would stop a plugin before its stack reaches maxStackWords. wazero has no setting for the limit,
// so this package links to the private variable and raises it. TestEnginesAgreeOnDepth fails if a
// new version of wazero renames the variable.
//
//go:linkname maxInterpreterFrames github.com/tetratelabs/wazero/internal/engine/interpreter.callStackCeiling
var maxInterpreterFrames int

func init() { maxInterpreterFrames = max(maxInterpreterFrames, 2*maxStackWords/frameOverheadWords) }

// runsAsMachineCode reports whether the plugin runs as machine code rather than in the interpreter.
// wazero has no API for this, so the method checks which Go package implements the plugin's
// function.
func (i *Instance) runsAsMachineCode() bool {
	return !strings.HasSuffix(reflect.TypeOf(i.messageFunc).Elem().PkgPath(), "/interpreter")
}
