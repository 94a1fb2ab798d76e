//go:build !slim

package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// ABIVersion is the version of the interface between router and plugins.
// docs/internals/plugin-abi.md describes it.
const ABIVersion = 1

// The limits of an instance.
const (
	// maxMessageSteps limits the work for one message to about a millisecond of compiled code, or
	// more if the code misses the CPU cache. See meter.go.
	maxMessageSteps = 1_000_000
	// maxInitSteps limits the steps that a plugin may take to start and to read its settings. The
	// limit is high, because no client message waits for initialization.
	maxInitSteps = 100 * maxMessageSteps
	// maxStackWords limits the total size of all stack frames, in 8-byte words.
	maxStackWords = 512 << 10
	// maxInitStateBytes limits the memory that initialization may modify.
	maxInitStateBytes = 4 << 20
)

// enabledWasmFeatures is the set of WebAssembly features that the wazero runtime accepts. The
// module parser in module.go rejects some of these features before wazero sees them.
const enabledWasmFeatures = api.CoreFeaturesV2 &^ api.CoreFeatureSIMD

// Plugin is a validated and compiled module.
type Plugin struct {
	name                 string
	description          Description
	runtime              wazero.Runtime
	compiledModule       wazero.CompiledModule
	mutableGlobalIndexes []int // the indexes of the mutable globals
	stateAfterInit       initState
	// initLogLines holds the lines that the plugin logged during initialization, until the first
	// Instance logs them.
	initLogLines atomic.Pointer[[]string]
}

// Compile validates a module, adds the code that counts its steps, compiles it, and initializes it
// with its settings, which are JSON or empty. Compile may take seconds, so it must not run on a
// worker.
func Compile(name string, module, settings []byte) (*Plugin, error) {
	return compile(name, module, settings, nil)
}

// compile is Compile with an optional compilation cache.
func compile(name string, module, settings []byte, cache wazero.CompilationCache) (*Plugin, error) {
	p := &Plugin{name: name}
	if err := p.compile(module, settings, cache); err != nil {
		p.Close()
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	return p, nil
}

func (p *Plugin) compile(file, settings []byte, cache wazero.CompilationCache) (err error) {
	defer func() { // wazero panics on unexpected input, and when the system refuses memory
		if r := recover(); r != nil {
			err = fmt.Errorf("cannot compile the module: %v", r)
		}
	}()

	m, err := parseModule(file)
	if err != nil {
		return err
	}
	meteredBinary, err := m.encodeWithMetering()
	if err != nil {
		return err
	}

	ctx := context.Background()
	config := newRuntimeConfig().
		WithCoreFeatures(enabledWasmFeatures).
		WithMemoryLimitPages(maxWasmPages).
		WithDebugInfoEnabled(false)
	if cache != nil {
		config = config.WithCompilationCache(cache)
	}
	p.runtime = wazero.NewRuntimeWithConfig(ctx, config)
	if err := registerHostFunctions(ctx, p.runtime); err != nil {
		return err
	}

	p.compiledModule, err = p.runtime.CompileModule(ctx, meteredBinary)
	if err != nil {
		return err
	}

	for n, g := range m.globals {
		if g.isMutable {
			p.mutableGlobalIndexes = append(p.mutableGlobalIndexes, n)
		}
	}

	msgpackSettings, err := encodeSettings(settings)
	if err != nil {
		return err
	}
	var logged []string
	i := &Instance{plugin: p, log: func(text string) { logged = append(logged, text) }}
	defer i.Close()
	if err := i.runInitialization(msgpackSettings); err != nil {
		return err
	}

	p.initLogLines.Store(&logged)
	p.description = m.describe(len(file))
	p.description.RunsAsMachineCode = i.runsAsMachineCode()
	return nil
}

// encodeSettings converts JSON settings to MessagePack. Empty input yields an empty map.
func encodeSettings(text []byte) ([]byte, error) {
	var v any = map[string]any{}
	if len(text) > 0 {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		if err := d.Decode(&v); err != nil {
			return nil, fmt.Errorf("the settings are not valid JSON: %w", err)
		}
	}
	return appendMsgPack(nil, v), nil
}

func (m *module) describe(size int) Description {
	d := Description{
		ABIVersion: ABIVersion, Imports: slices.Clone(m.importedFunctionNames), FileBytes: size,
		FunctionCount:      len(m.functionBodies),
		InitialMemoryBytes: uint64(m.minMemoryPages) * wasmPageBytes,
		MaxMemoryBytes:     uint64(m.maxMemoryPages) * wasmPageBytes,
	}
	for _, e := range m.exports {
		if _, known := requiredExports[e.name]; known || e.name == "memory" {
			d.Exports = append(d.Exports, e.name)
		}
	}

	slices.Sort(d.Exports)
	slices.Sort(d.Imports)
	return d
}

// Describe returns the module's exports, imports and sizes.
func (p *Plugin) Describe() Description { return p.description }

// Instance creates an instance for one worker, in the state after kb_init. It calls log, on that
// worker's goroutine, for each line that the plugin logs.
func (p *Plugin) Instance(log func(text string)) (*Instance, error) {
	i := &Instance{plugin: p, log: log}
	if err := i.restoreInitState(); err != nil {
		return nil, fmt.Errorf("plugin %s: %w", p.name, err)
	}

	if logged := p.initLogLines.Swap(nil); logged != nil {
		for _, text := range *logged {
			log(text)
		}
	}
	return i, nil
}

// Close frees the compiled code. No instance may be in use any more.
func (p *Plugin) Close() {
	if p.runtime != nil {
		p.runtime.Close(context.Background())
	}
}

// initState holds the memory and globals that a new module instance needs to reach the state after
// the plugin's kb_init function has run.
type initState struct {
	memoryPageCount uint32
	memoryChunks    []memoryChunk
	globalValues    []uint64
	messageBuffer   memoryRegion
}

type memoryChunk struct {
	address uint32
	bytes   []byte
}

// memoryChunkBytes is the unit in which memory is compared and saved.
const memoryChunkBytes = 4 << 10

// changedChunks compares two copies of a plugin's memory, and returns the chunks of the later copy
// that have changed. If the memory has grown, the added part is compared with zeros.
func changedChunks(before, after []byte) (all []memoryChunk) {
	zero := make([]byte, memoryChunkBytes)
	for at := 0; at < len(after); at += memoryChunkBytes {
		old := zero
		now := after[at : at+memoryChunkBytes]
		if at < len(before) {
			old = before[at : at+memoryChunkBytes]
		}
		if string(old) != string(now) {
			all = append(all, memoryChunk{uint32(at), slices.Clone(now)})
		}
	}
	return all
}
