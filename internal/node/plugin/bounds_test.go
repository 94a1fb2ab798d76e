//go:build !slim

package plugin

import (
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero"

	"kleeblatt/internal/session/hook"
)

// forever returns code that repeats body endlessly. It may use the variables 1 and 2 (i32) and 3
// (i64).
func forever(body ...any) []byte {
	return code(opLoop, emptyBlockType, code(body...), opBr, 0, opEnd, num64(0))
}

const load32, load64, store32, store64 = 0x28, 0x29, 0x36, 0x37

func hostile() map[string]*asm {
	many := func(n int, parts ...any) (b []byte) {
		for range n {
			b = append(b, code(parts...)...)
		}
		return b
	}
	// the next number in variable 3
	random := code(opLocalGet, 3, num64(6364136223846793005), 0x7e, num64(1442695040888963407), 0x7c, opLocalSet, 3)
	all := map[string]*asm{
		"nothing": hookModule(forever()),
		"adds":    hookModule(forever(many(100, opLocalGet, 1, num(1), opI32Add, opLocalSet, 1))),
		// i64.or, i64.div_u
		"divides": hookModule(forever(many(100, num64(1<<62+12345), opLocalGet, 3, num64(3), 0x84, 0x80,
			opLocalSet, 3))),
		"square roots": hookModule(forever(many(100, opLocalGet, 3, 0xbf, 0x9f, 0xbd, opLocalSet, 3))),
		"random": hookModule(forever(random, opLocalGet, 3, num64(40), 0x88, 0xa7, num(0xfffff8), opI32And,
			load64, 0, 0, opLocalGet, 3, 0x7c, opLocalSet, 3)),
		"chases": chase(forever(many(100, opLocalGet, 1, load32, 2, 0, opLocalSet, 1))),
		"touches": hookModule(forever(opLocalGet, 1, num(4096), opI32Add, num(0xffffff), opI32And, opLocalTee,
			1, num(1), store32, 2, 0)),
		"fills":            hookModule(forever(num(0), num(7), num(1<<24), opMisc, miscMemoryFill, 0)),
		"small fills":      hookModule(forever(num(0), num(7), num(15), opMisc, miscMemoryFill, 0)),
		"copies":           hookModule(forever(num(0), num(1<<23), num(1<<23), opMisc, miscMemoryCopy, 0, 0)),
		"small copies":     hookModule(forever(num(0), num(8), num(15), opMisc, miscMemoryCopy, 0, 0)),
		"grows":            hookModule(forever(num(1), opMemoryGrow, 0, opDrop)),
		"grows by nothing": hookModule(forever(num(0), opMemoryGrow, 0, opDrop)),
		"grows too much":   hookModule(forever(num(1<<30), opMemoryGrow, 0, opDrop)),
		"recursion": hookModule(code(num(0), opCall, 7, opDrop, num64(0)),
			asmFunction{functionSignature{valueTypeI32, valueTypeI32}, "", code(opLocalGet, 0, opCall, 7)}),
		"wide recursion": hookModule(code(num(0), opCall, 7, opDrop, num64(0)), asmFunction{
			functionSignature{valueTypeI32, valueTypeI32}, "",
			code(many(1000, opLocalGet, 0, load32, 2, 0), opLocalGet, 0, opCall, 7, many(1000, opI32Add)),
		}),
		"calls": hookModule(forever(num(0), opCall, 7, opDrop),
			asmFunction{functionSignature{valueTypeI32, valueTypeI32}, "", code(opLocalGet, 0)}),
		"now":   hookModule(forever(opCall, 1, opDrop)),
		"count": hookModule(forever(num(bufferAt), num(3), num64(1), opCall, 2)),
		"log":   hookModule(forever(num(bufferAt), num(3), opCall, 0)),
	}
	for _, name := range []string{"random", "touches", "fills", "copies"} {
		all[name].pages = maxWasmPages
	}
	return all
}

// chase prepares a pointer chase through all memory, which defeats the CPU's prefetcher: each 64
// bytes hold the next address to read.
func chase(message []byte) *asm {
	a := hookModule(message)
	a.pages = maxWasmPages
	a.functions[1].code = num(8 << 20) // the buffer comes after the chase
	a.functions[2].locals = valueTypeI32 + valueTypeI32
	a.functions[2].code = code(
		opLoop, emptyBlockType,
		opLocalGet, 1, num(6), opI32Shl,
		opLocalGet, 1, num(1664525), 0x6c, num(1013904223), opI32Add, num(1<<15-1), opI32And, opLocalTee, 1, num(6),
		opI32Shl, store32, 2, 0,
		opLocalGet, 2, num(1), opI32Add, opLocalTee, 2, num(1<<15), 0x49, opBrIf, 0, opEnd, num64(0))
	return a
}

// bothEngines runs a test with compiled and with interpreted code.
func bothEngines(t *testing.T, test func(t *testing.T)) {
	t.Run("compiled", test)
	old := newRuntimeConfig
	defer func() { newRuntimeConfig = old }()
	newRuntimeConfig = wazero.NewRuntimeConfigInterpreter
	t.Run("interpreted", test)
}

// TestRunawayPluginsHitTheSameLimitInBothEngines: whatever a plugin does, its message ends after
// the same number of steps in both engines, which takes milliseconds when compiled.
func TestRunawayPluginsHitTheSameLimitInBothEngines(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	steps := map[string]int{}
	bothEngines(t, func(t *testing.T) {
		for name, a := range hostile() {
			i, lines := load(t, a.bytes(), "")
			best := time.Hour // a round may include a garbage collection, but not each one
			isTooSlow := func() bool { return i.plugin.description.RunsAsMachineCode && best > 100*time.Millisecond }
			for round := 0; round < 2 || (round < 10 && isTooSlow()); round++ {
				start := cpuTime()
				if v := i.Evaluate(message); !v.Failed || v.Action != hook.Refuse {
					t.Fatalf("the runaway plugin %q got the verdict %+v, want a failure that refuses the message",
						name, v)
				}
				best = min(best, cpuTime()-start)
				if before, seen := steps[name]; seen && before != i.stepsTaken() {
					t.Errorf("%s: ended after %d steps, and before after %d", name, i.stepsTaken(), before)
				}
				steps[name] = i.stepsTaken()
			}
			reason := (*lines)[len(*lines)-1]
			t.Logf("%-17s %8v %.70s", name, best.Round(time.Microsecond), reason)
			if isTooSlow() {
				t.Errorf("%s: a message takes %v of CPU time", name, best)
			}
			if !strings.Contains(reason, "step limit exceeded") &&
				!strings.Contains(reason, "call stack limit exceeded") {
				t.Errorf("the runaway plugin %q ended with %q, want the step or call stack limit", name, reason)
			}
		}
	})
}

// countDown is a plugin that passes a message after n iterations of a loop.
func countDown(n int32) *asm {
	return hookModule(code(num(n), opLocalSet, 1, opLoop, emptyBlockType, opLocalGet, 1, num(1), opI32Sub, opLocalTee,
		1, opBrIf, 0, opEnd, num64(0)))
}

// A message just below the step limit passes and one just above fails, however slow the engine is.
func TestEnginesAgreeOnSteps(t *testing.T) {
	const stepsPerIteration = basicBlockCostSteps + 5
	bothEngines(t, func(t *testing.T) {
		for percent, fails := range map[int32]bool{98: false, 102: true} {
			i, lines := load(t, countDown(maxMessageSteps/100*percent/stepsPerIteration).bytes(), "")
			if v := i.Evaluate(message); v.Failed != fails {
				t.Errorf("%d %% of the limit: %+v after %d steps", percent, v, i.stepsTaken())
			}
			if log := strings.Join(*lines, "\n"); fails !=
				(strings.Contains(log, "kb_init") && strings.Contains(log, "regex")) {
				t.Errorf("%d %% of the limit: the log has %q", percent, log)
			}
		}
	})
}

// Both engines allow the recursion that fits the stack, which is deeper than the interpreter's own
// default.
func TestEnginesAgreeOnDepth(t *testing.T) {
	recurse := asmFunction{
		functionSignature{valueTypeI32, ""}, "",
		code(opLocalGet, 0, opIf, emptyBlockType, opLocalGet, 0, num(1), opI32Sub, opCall, 7, opEnd),
	}
	bothEngines(t, func(t *testing.T) {
		for depth, fails := range map[int32]bool{7000: false, maxStackWords / frameOverheadWords: true} {
			i, lines := load(t, hookModule(code(num(depth), opCall, 7, num64(0)), recurse).bytes(), "")
			if v := i.Evaluate(message); v.Failed != fails ||
				(fails && !strings.Contains((*lines)[0], errStackLimit.Error())) {
				t.Errorf("depth %d: %+v, the log has %q", depth, v, *lines)
			}
		}
	})
}
