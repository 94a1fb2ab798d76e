//go:build !slim

package plugin

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"kleeblatt/internal/hook"
)

// Instance judges the messages of one worker.
type Instance struct {
	plugin   *Plugin
	log      func(text string)
	counters []Counter

	// The rest is made anew after a trap.

	module  api.Module // nil if that failed
	memory  api.Memory
	message api.Function
	// steps and stack are what the code counts down.
	steps, stack api.MutableGlobal
	left         int // all steps that it may still take
	buffer       buffer
	ctx          context.Context // what the functions of host.go find the instance by
	now          int64
	words        [1]uint64 // arguments and results
}

// buffer is where the plugin wants its messages.
type buffer struct{ at, size uint32 }

var _ hook.Hook = (*Instance)(nil)

// What a message looks like in the buffer. All numbers are little-endian. Behind the header stand the bytes of the texts, to which it points.
const (
	atKind, atSession, atTexts = 0, 8, 16
	headerSize                 = atTexts + 6*8
)

// noOptions is an empty map of MessagePack.
const noOptions = "\x80"

// bufferMin is the least that a plugin is asked for, so that it is asked seldom.
const bufferMin = 4 << 10

// Judge asks the plugin. If it fails, the verdict is Failed and Refuse, with an error that clients may read; the caller makes of it what the
// operator wants.
func (i *Instance) Judge(m *hook.Message) hook.Verdict {
	if i.module == nil {
		if err := i.renew(); err != nil {
			return i.failed(err)
		}
	}
	i.now = m.Now
	i.allow(stepsMessage)
	size := headerSize + len(m.Realm) + len(m.AuthID) + len(m.Role) + len(m.URI) + max(len(m.Options), len(noOptions)) + len(m.Payload)
	room, err := i.room(size)
	if err != nil {
		return i.broken(err)
	}
	i.write(room, m)
	answer, err := i.ask(i.message, uint64(size))
	if err != nil {
		return i.broken(err)
	}
	if answer == 0 {
		return hook.Verdict{}
	}
	v, err := i.verdict(answer)
	if err != nil {
		return i.broken(err)
	}
	return v
}

// write puts a message into the buffer.
func (i *Instance) write(room []byte, m *hook.Message) {
	binary.LittleEndian.PutUint64(room[atKind:], uint64(m.Kind))
	binary.LittleEndian.PutUint64(room[atSession:], m.Session)
	w := writer{room: room, base: i.buffer.at, header: atTexts, at: headerSize}
	put(&w, m.Realm)
	put(&w, m.AuthID)
	put(&w, m.Role)
	put(&w, m.URI)
	if len(m.Options) == 0 {
		put(&w, noOptions)
	} else {
		put(&w, m.Options)
	}
	put(&w, m.Payload)
}

type writer struct {
	room       []byte
	base       uint32
	header, at int
}

func put[text string | []byte](w *writer, t text) {
	binary.LittleEndian.PutUint32(w.room[w.header:], w.base+uint32(w.at))
	binary.LittleEndian.PutUint32(w.room[w.header+4:], uint32(len(t)))
	w.header += 8
	w.at += copy(w.room[w.at:], t)
}

// verdict reads an answer: what to do in the upper half, and in the lower one how many bytes of the buffer belong to it.
func (i *Instance) verdict(answer uint64) (hook.Verdict, error) {
	v := hook.Verdict{Action: hook.Action(answer >> 32)}
	if length := uint32(answer); length > i.buffer.size { // the plugin has made its buffer larger, and so may have moved it
		at, err := i.ask(i.module.ExportedFunction("kb_buffer"), uint64(length))
		if err != nil {
			return v, err
		}
		i.buffer = buffer{uint32(at), length}
	}
	data, ok := i.memory.Read(i.buffer.at, uint32(answer))
	switch {
	case answer>>32 > uint64(hook.Replace):
		return v, fmt.Errorf("the plugin returned the unknown verdict %d", answer>>32)
	case !ok:
		return v, fmt.Errorf("the plugin's response of %d bytes does not fit in its memory", uint32(answer))
	case v.Action == hook.Refuse:
		v.Error, v.Text, _ = strings.Cut(clean(data), " ")
		if v.Error == "" {
			v.Error = "wamp.error.invalid_argument"
		}
	case v.Action == hook.Replace:
		v.Payload = data
	}
	return v, nil
}

// textMax is how many bytes of a text of the plugin are read.
const textMax = 1000

// clean makes a text for people out of what the plugin has in its memory.
func clean(b []byte) string {
	text := strings.ToValidUTF8(string(b[:min(len(b), textMax)]), "")
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

// broken gives the instance up after a trap, since nobody knows in what state it is. The next message gets a new one.
func (i *Instance) broken(err error) hook.Verdict {
	i.free()
	if i.left < 0 {
		err = fmt.Errorf("%w. %s", err, warmUpAdvice)
	}
	return i.failed(err)
}

// warmUpAdvice is for plugins that initialize lazily. The failure discards that work, so they fail on every message.
var warmUpAdvice = fmt.Sprintf("The limit is %d steps per message, and a failure resets the plugin. If every message fails, warm up in kb_init: "+
	"do one-time work there, such as compiling a Rust regex and running its first match", stepsMessage)

func (i *Instance) failed(err error) hook.Verdict {
	i.log("failed to process a message: " + err.Error())
	return hook.Verdict{
		Action: hook.Refuse, Failed: true, Error: "wamp.error.unavailable", Text: "plugin " + i.plugin.name + " failed to process this message",
	}
}

// portion is how many steps the code takes before it asks for more. Go waits no longer for it, even if each step misses the caches.
const portion = 10_000

// allow says how many steps the plugin may take from now on.
func (i *Instance) allow(steps int) {
	i.left = steps
	i.steps.Set(portion)
	i.stack.Set(stackMax)
}

var (
	errSteps = errors.New("step limit exceeded")
	errDeep  = errors.New("call stack limit exceeded")
)

// more gives the code another portion, or ends it. It reads no clock, so that a verdict does not depend on the engine or on the machine's load.
func (i *Instance) more() {
	if int32(i.stack.Get()) < 0 {
		panic(errDeep)
	}
	used := portion - int(int32(i.steps.Get()))
	if i.left -= used; i.left < 0 {
		panic(errSteps)
	}
	i.steps.Set(portion)
}

// taken is how many steps the last message took.
func (i *Instance) taken() int { return stepsMessage - i.left + portion - int(int32(i.steps.Get())) }

// spend takes steps for what a function of the router does.
func (i *Instance) spend(steps int32) {
	left := int32(i.steps.Get()) - steps
	i.steps.Set(uint64(uint32(left)))
	if left < 0 {
		i.more()
	}
}

// room is where a message of this size may be written.
func (i *Instance) room(size int) ([]byte, error) {
	if uint64(size) > uint64(i.buffer.size) {
		want := bufferMin
		for want < size {
			want *= 2
		}
		at, err := i.ask(i.module.ExportedFunction("kb_buffer"), uint64(want))
		if err != nil {
			return nil, err
		}
		if _, ok := i.memory.Read(uint32(at), uint32(want)); !ok || at == 0 || at%8 != 0 {
			return nil, fmt.Errorf("kb_buffer did not provide a valid buffer of %d bytes: it returned %d", want, uint32(at))
		}
		i.buffer = buffer{uint32(at), uint32(want)}
	}
	b, _ := i.memory.Read(i.buffer.at, uint32(size))
	return b, nil
}

// ask calls a function of the plugin with one argument. Without a result it returns something else than an error.
func (i *Instance) ask(f api.Function, argument uint64) (uint64, error) {
	i.words[0] = argument
	if err := f.CallWithStack(i.ctx, i.words[:]); err != nil {
		return 0, i.why(err)
	}
	return i.words[0], nil
}

// why says in a line what stopped the plugin, and in which of its functions.
func (i *Instance) why(err error) error {
	reason, trace, _ := strings.Cut(err.Error(), "\nwasm stack trace:")
	reason = strings.TrimSuffix(strings.TrimPrefix(reason, "wasm error: "), " (recovered by wazero)")
	for _, frame := range strings.Split(trace, "\n\t") {
		if frame != "" && !strings.HasPrefix(frame, "kb.") {
			return fmt.Errorf("%s, in %s", reason, readable(strings.TrimPrefix(frame, ".")))
		}
	}
	return errors.New(reason)
}

// renew makes an instance in the state after kb_init.
func (i *Instance) renew() error {
	if err := i.instantiate(); err != nil {
		return err
	}
	ready := &i.plugin.ready
	i.memory.Grow(ready.pages - i.memory.Size()/pageSize)
	for _, p := range ready.memory {
		i.memory.Write(p.at, p.bytes)
	}
	for n, g := range i.globals() {
		g.Set(ready.globals[n])
	}
	i.buffer = ready.buffer
	return nil
}

// start makes the first instance of a plugin, lets it read the settings, and keeps its state.
func (i *Instance) start(settings []byte) error {
	if err := i.instantiate(); err != nil {
		return err
	}
	i.allow(stepsInit)
	all, _ := i.memory.Read(0, i.memory.Size())
	before := append([]byte(nil), all...)
	for _, name := range []string{startExport, "_initialize"} {
		if f := i.module.ExportedFunction(name); f != nil {
			if len(f.Definition().ParamTypes()) > 0 {
				return fmt.Errorf("%s must not have parameters", name)
			}
			if _, err := i.ask(f, 0); err != nil {
				return fmt.Errorf("the module failed to start: %w", err)
			}
		}
	}
	abi, err := i.ask(i.module.ExportedFunction("kb_abi"), 0)
	if err != nil {
		return fmt.Errorf("kb_abi failed: %w", err)
	}
	if uint32(abi) != ABI {
		return fmt.Errorf("the module was built for ABI version %d, but this router supports version %d", uint32(abi), ABI)
	}
	room, err := i.room(len(settings))
	if err != nil {
		return fmt.Errorf("cannot pass the settings to the plugin: %w", err)
	}
	copy(room, settings)
	answer, err := i.ask(i.module.ExportedFunction("kb_init"), uint64(len(settings)))
	if err != nil {
		return fmt.Errorf("kb_init failed with these settings: %w", err)
	}
	if answer != 0 {
		text, _ := i.memory.Read(i.buffer.at, uint32(answer))
		return fmt.Errorf("the plugin rejected its settings: %s", clean(text))
	}
	all, _ = i.memory.Read(0, i.memory.Size())
	ready := state{pages: i.memory.Size() / pageSize, memory: differences(before, all), buffer: i.buffer}
	if n := len(ready.memory) * pieceSize; n > stateMax {
		return fmt.Errorf("the plugin wrote %d KiB of memory during initialization, but the limit is %d KiB, because that memory is restored after every failure", n>>10, stateMax>>10)
	}
	for _, g := range i.globals() {
		ready.globals = append(ready.globals, g.Get())
	}
	i.plugin.ready = ready
	return nil
}

// globals are those of the plugin that can change.
func (i *Instance) globals() (all []api.MutableGlobal) {
	for _, n := range i.plugin.mutable {
		all = append(all, i.module.ExportedGlobal(stateGlobal+strconv.Itoa(n)).(api.MutableGlobal))
	}
	return all
}

// instantiate makes a new instance, as the file describes it.
func (i *Instance) instantiate() error {
	i.free()
	memory, err := allocate(pagesMax * pageSize)
	if err != nil {
		return fmt.Errorf("cannot allocate the plugin's memory: %w", err)
	}
	ctx := experimental.WithMemoryAllocator(context.Background(), experimental.MemoryAllocatorFunc(func(_, _ uint64) experimental.LinearMemory { return memory }))
	m, err := i.plugin.runtime.InstantiateModule(ctx, i.plugin.code, wazero.NewModuleConfig().WithName("").WithStartFunctions())
	if err != nil {
		memory.Free()
		return err
	}
	i.module, i.memory, i.message = m, m.Memory(), m.ExportedFunction("kb_message")
	i.steps = m.ExportedGlobal(stepsGlobal).(api.MutableGlobal)
	i.stack = m.ExportedGlobal(stackGlobal).(api.MutableGlobal)
	i.ctx = context.WithValue(context.Background(), instanceKey{}, i)
	i.buffer = buffer{}
	return nil
}

// Counters are what the plugin has counted since the instance was made. Only the worker may call it.
func (i *Instance) Counters() []Counter { return i.counters }

// Close frees the instance.
func (i *Instance) Close() { i.free() }

func (i *Instance) free() {
	if i.module != nil {
		i.module.Close(context.Background()) // frees the memory, too
		i.module = nil
	}
}
