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

// ABI is the version of the interface between router and plugins. docs/writing-plugins.md describes it.
const ABI = 1

// Bounds of an instance.
const (
	// stepsMessage are for one message: about a millisecond of compiled code, unless it misses the caches. The code itself counts them: meter.go.
	stepsMessage = 1_000_000
	// stepsInit are for starting, and for reading the settings. No message waits for it.
	stepsInit = 100 * stepsMessage
	// stackMax is for all frames together, in words of 8 bytes.
	stackMax = 512 << 10
	// stateMax is how much memory may differ after kb_init from that of the file, in bytes.
	stateMax = 4 << 20
)

// features are what modules may use of WebAssembly, beside what parse refuses.
const features = api.CoreFeaturesV2 &^ api.CoreFeatureSIMD

// Plugin is a module, checked and compiled.
type Plugin struct {
	name    string
	about   Description
	runtime wazero.Runtime
	code    wazero.CompiledModule
	mutable []int // the globals that can change
	ready   state
	// told is what the plugin logged when it read its settings. The first instance logs it.
	told atomic.Pointer[[]string]
}

// Compile reads a module, checks it, puts the counting of steps into it, compiles it and lets it read its settings. This may take seconds, so no
// worker does it. The settings are JSON, or empty.
func Compile(name string, module, settings []byte) (*Plugin, error) {
	return compile(name, module, settings, nil)
}

// compile remembers in the cache, if there is one, what it has made of a module.
func compile(name string, module, settings []byte, cache wazero.CompilationCache) (*Plugin, error) {
	p := &Plugin{name: name}
	if err := p.compile(module, settings, cache); err != nil {
		p.Close()
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	return p, nil
}

func (p *Plugin) compile(file, settings []byte, cache wazero.CompilationCache) (err error) {
	defer func() { // wazero panics at what it did not expect, and where the system refuses memory
		if r := recover(); r != nil {
			err = fmt.Errorf("cannot compile the module: %v", r)
		}
	}()
	m, err := parse(file)
	if err != nil {
		return err
	}
	metered, err := m.metered()
	if err != nil {
		return err
	}
	ctx := context.Background()
	config := newConfig().WithCoreFeatures(features).WithMemoryLimitPages(pagesMax).WithDebugInfoEnabled(false)
	if cache != nil {
		config = config.WithCompilationCache(cache)
	}
	p.runtime = wazero.NewRuntimeWithConfig(ctx, config)
	if err := offer(ctx, p.runtime); err != nil {
		return err
	}
	if p.code, err = p.runtime.CompileModule(ctx, metered); err != nil {
		return err
	}
	for n, g := range m.globals {
		if g.mutable {
			p.mutable = append(p.mutable, n)
		}
	}
	packed, err := settingsOf(settings)
	if err != nil {
		return err
	}
	var told []string
	i := &Instance{plugin: p, log: func(text string) { told = append(told, text) }}
	defer i.Close()
	if err := i.start(packed); err != nil {
		return err
	}
	p.told.Store(&told)
	p.about = m.describe(len(file))
	p.about.Compiled = i.compiled()
	return nil
}

// settingsOf makes MessagePack of the settings: a map, empty if there are none.
func settingsOf(text []byte) ([]byte, error) {
	var v any = map[string]any{}
	if len(text) > 0 {
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		if err := d.Decode(&v); err != nil {
			return nil, fmt.Errorf("the settings are not valid JSON: %w", err)
		}
	}
	return pack(nil, v), nil
}

func (m *module) describe(size int) Description {
	d := Description{
		ABI: ABI, Imports: slices.Clone(m.imports), Size: size, Functions: len(m.bodies),
		MemoryMin: uint64(m.memoryMin) * pageSize, MemoryMax: uint64(m.memoryMax) * pageSize,
	}
	for _, e := range m.exports {
		if _, known := exported[e.name]; known || e.name == "memory" {
			d.Exports = append(d.Exports, e.name)
		}
	}
	slices.Sort(d.Exports)
	slices.Sort(d.Imports)
	return d
}

// Describe tells what the module exports and needs.
func (p *Plugin) Describe() Description { return p.about }

// Instance makes an instance for one worker, in the state after kb_init. Each text that the plugin logs goes to log, in the worker's turn.
func (p *Plugin) Instance(log func(text string)) (*Instance, error) {
	i := &Instance{plugin: p, log: log}
	if err := i.renew(); err != nil {
		return nil, fmt.Errorf("plugin %s: %w", p.name, err)
	}
	if told := p.told.Swap(nil); told != nil {
		for _, text := range *told {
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

// state is what an instance has after kb_init: what differs from a new one.
type state struct {
	pages   uint32
	memory  []piece
	globals []uint64
	buffer  buffer
}

type piece struct {
	at    uint32
	bytes []byte
}

// pieceSize is the unit in which memory is compared and kept.
const pieceSize = 4 << 10

// differences are the pieces of memory that are not as they were before. What has grown was zero.
func differences(before, after []byte) (all []piece) {
	zero := make([]byte, pieceSize)
	for at := 0; at < len(after); at += pieceSize {
		old, now := zero, after[at:at+pieceSize]
		if at < len(before) {
			old = before[at : at+pieceSize]
		}
		if string(old) != string(now) {
			all = append(all, piece{uint32(at), slices.Clone(now)})
		}
	}
	return all
}
