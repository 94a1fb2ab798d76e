//go:build !slim

package plugin

import (
	"context"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// These constants are the numbers of steps charged to a plugin for the work of kb.log and kb.count,
// in addition to the cost of the call itself. A step is the unit in which a plugin's execution is
// limited.
const (
	logCallCostSteps   = 5_000
	countCallCostSteps = 100
)

// maxCounters limits the number of a plugin's counters, and maxCounterNameBytes the length of their
// names.
const (
	maxCounters         = 32
	maxCounterNameBytes = 64
)

type instanceContextKey struct{}

// registerHostFunctions adds to the runtime r the functions that plugins may import. A panic in one
// of them aborts the plugin's call, as a WebAssembly trap does.
func registerHostFunctions(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder("kb")
	for name, f := range map[string]func(i *Instance, stack []uint64){
		"log":                 hostLog,
		"now":                 hostNow,
		"count":               hostIncrementCounter,
		refillStepsImportName: hostRefillSteps,
	} {
		s := hostFunctions[name]
		b.NewFunctionBuilder().WithGoFunction(api.GoFunc(func(ctx context.Context, stack []uint64) {
			f(ctx.Value(instanceContextKey{}).(*Instance), stack)
		}), []byte(s.params), []byte(s.results)).Export(name)
	}

	_, err := b.Instantiate(ctx)
	return err
}

func hostRefillSteps(i *Instance, _ []uint64) { i.refillSteps() }

func hostNow(i *Instance, stack []uint64) {
	i.chargeSteps(0)
	stack[0] = uint64(i.now)
}

func hostLog(i *Instance, stack []uint64) {
	i.chargeSteps(logCallCostSteps)
	i.log(sanitizePluginText(i.stringArgument(stack)))
}

func hostIncrementCounter(i *Instance, stack []uint64) {
	i.chargeSteps(countCallCostSteps)
	name := i.stringArgument(stack)
	for n := range i.counters {
		if c := &i.counters[n]; c.Name == string(name) {
			c.Value += stack[2]
			return
		}
	}

	if len(i.counters) == maxCounters || len(name) == 0 || len(name) > maxCounterNameBytes || !utf8.Valid(name) {
		panic(fmt.Errorf("the plugin uses more than %d counters, or a counter name is empty or longer than %d bytes",
			maxCounters, maxCounterNameBytes))
	}
	i.counters = append(i.counters, Counter{string(name), stack[2]})
}

// stringArgument returns the plugin's memory at the address and length in the first two arguments
// of a host function.
func (i *Instance) stringArgument(stack []uint64) []byte {
	b, ok := i.memory.Read(uint32(stack[0]), uint32(stack[1]))
	if !ok {
		panic(errors.New("the plugin passed a string that is outside its memory"))
	}
	return b
}
