package contain

import (
	"reflect"
	"runtime"
	"sync/atomic"
)

// runningCalls counts the calls that Runners are making. While it is 0, InRunner reads no stack.
var runningCalls atomic.Int32

// callMarked calls f below a stack frame that InRunner recognizes.
//
//go:noinline
func callMarked(f func()) {
	runningCalls.Add(1)
	defer runningCalls.Add(-1)

	f()
}

// InRunner reports whether the caller is the function of a Runner, or was called by it on the same
// goroutine. Such a caller must not wait for the goroutine that has called Runner.Run.
func InRunner() bool { return runningCalls.Load() > 0 && hasMarkedFrame() }

func hasMarkedFrame() bool {
	marker := reflect.ValueOf(callMarked).Pointer()

	var frames [64]uintptr
	for skip := 0; ; skip += len(frames) {
		count := runtime.Callers(skip, frames[:])
		for _, returnAddress := range frames[:count] {
			if f := runtime.FuncForPC(returnAddress - 1); f != nil && f.Entry() == marker {
				return true
			}
		}

		if count < len(frames) {
			return false
		}
	}
}
