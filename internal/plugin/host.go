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

// What the functions of the router cost a plugin in steps, beside the call.
const (
	stepsLog   = 5_000
	stepsCount = 100
)

// countersMax is how many names a plugin may count by, and counterName how long one may be.
const (
	countersMax = 32
	counterName = 64
)

type instanceKey struct{}

// offer makes the functions that plugins import. A panic in one of them ends the call of the plugin as a trap does.
func offer(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder("kb")
	for name, f := range map[string]func(i *Instance, stack []uint64){"log": hostLog, "now": hostNow, "count": hostCount, moreImport: hostMore} {
		s := imported[name]
		b.NewFunctionBuilder().WithGoFunction(api.GoFunc(func(ctx context.Context, stack []uint64) {
			f(ctx.Value(instanceKey{}).(*Instance), stack)
		}), []byte(s.params), []byte(s.results)).Export(name)
	}
	_, err := b.Instantiate(ctx)
	return err
}

func hostMore(i *Instance, _ []uint64) { i.more() }

func hostNow(i *Instance, stack []uint64) {
	i.spend(0)
	stack[0] = uint64(i.now)
}

func hostLog(i *Instance, stack []uint64) {
	i.spend(stepsLog)
	i.log(clean(i.text(stack)))
}

func hostCount(i *Instance, stack []uint64) {
	i.spend(stepsCount)
	name := i.text(stack)
	for n := range i.counters {
		if c := &i.counters[n]; c.Name == string(name) {
			c.Value += stack[2]
			return
		}
	}
	if len(i.counters) == countersMax || len(name) == 0 || len(name) > counterName || !utf8.Valid(name) {
		panic(fmt.Errorf("the plugin uses more than %d counters, or a counter name is empty or longer than %d bytes", countersMax, counterName))
	}
	i.counters = append(i.counters, Counter{string(name), stack[2]})
}

// text is what the first two arguments of a function point to.
func (i *Instance) text(stack []uint64) []byte {
	b, ok := i.memory.Read(uint32(stack[0]), uint32(stack[1]))
	if !ok {
		panic(errors.New("the plugin passed a string that is outside its memory"))
	}
	return b
}
